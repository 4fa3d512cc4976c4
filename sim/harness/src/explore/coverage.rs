//! What a search has tried, and what came of it: in one line, and as a sequence diagram.

use std::collections::BTreeSet;

use serde::Serialize;

use super::choices::Choice;
use super::gaps::{self, Gap};
use crate::machine::Machine;
use crate::page::Tone;
use crate::page::sequence::{Mark, Outcome, Row, Sequence};
use crate::plan::Stage;
use crate::plan::step::called;
use crate::report::steps::Taken;

/// The most steps on a page.
const ROWS_MAX: usize = 1_000;

/// The faults at the steps of the calm trial.
pub(crate) struct Coverage {
    pub(crate) steps: Vec<Taken>,
    pub(crate) choices: Vec<Choice>,
    /// One for each choice.
    pub(crate) outcomes: Vec<Outcome>,
    /// Those of the second faults, if the search has any.
    pub(crate) second: Option<Vec<Outcome>>,
}

impl Outcome {
    /// Why the fault is left out. `None`: it was tried.
    pub(crate) const fn gap(self) -> Option<&'static str> {
        match self {
            Self::Passed | Self::Failed | Self::Known | Self::Alike | Self::Inconclusive => None,
            Self::NotBegun => Some("could not begin"),
            Self::OtherShard => Some("in other shards"),
            Self::Represented => Some("like one that is tried"),
            Self::Untried => Some("not reached"),
        }
    }
}

/// How many faults have come to what.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct Tally {
    /// Those with a verdict, also those that fail.
    checked: usize,
    inconclusive: usize,
    left_out: usize,
    pub(crate) failed: usize,
    known: usize,
}

impl Tally {
    pub(crate) fn of(outcomes: &[Outcome]) -> Self {
        let mut tally = Self::default();
        for outcome in outcomes {
            match outcome {
                Outcome::Passed | Outcome::Failed | Outcome::Known | Outcome::Alike => {
                    tally.checked += 1
                }
                Outcome::Inconclusive => tally.inconclusive += 1,
                Outcome::NotBegun
                | Outcome::OtherShard
                | Outcome::Represented
                | Outcome::Untried => tally.left_out += 1,
            }
            tally.failed += usize::from(*outcome == Outcome::Failed);
            tally.known += usize::from(*outcome == Outcome::Known);
        }
        tally
    }
}

/// Such as "187 faults: 180 checked, 5 inconclusive, 2 left out (2 not reached)".
fn in_words(outcomes: &[Outcome], noun: &str) -> String {
    let Tally { checked, inconclusive, left_out, .. } = Tally::of(outcomes);
    let mut reasons = Vec::new();
    for outcome in [Outcome::Represented, Outcome::OtherShard, Outcome::Untried, Outcome::NotBegun]
    {
        let count = outcomes.iter().filter(|own| **own == outcome).count();
        reasons.extend(outcome.gap().filter(|_| count > 0).map(|why| format!("{count} {why}")));
    }
    let why = if reasons.is_empty() { String::new() } else { format!(" ({})", reasons.join(", ")) };
    let all = counted(outcomes.len(), noun);
    format!("{all}: {checked} checked, {inconclusive} inconclusive, {left_out} left out{why}")
}

pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl Coverage {
    pub(crate) fn new(steps: Vec<Taken>, choices: Vec<Choice>) -> Self {
        Self { outcomes: vec![Outcome::OtherShard; choices.len()], steps, choices, second: None }
    }

    /// Adds the steps and faults of another trial behind its own.
    pub(crate) fn append(&mut self, other: Self) {
        let shifted = |choice: Choice| Choice { place: choice.place + self.steps.len(), ..choice };
        self.choices.extend(other.choices.into_iter().map(shifted));
        self.steps.extend(other.steps);
        self.outcomes.extend(other.outcomes);
    }

    /// Of its first and second faults together.
    pub(crate) fn tally(&self) -> Tally {
        Tally::of(&[&self.outcomes, self.second.as_deref().unwrap_or_default()].concat())
    }

    /// The last line of a search.
    pub(crate) fn line(&self, gaps: &BTreeSet<Gap>) -> String {
        let steps = counted(self.steps.len(), "step");
        let mut parts = vec![format!("{steps}, {}", in_words(&self.outcomes, "fault"))];
        parts.extend(self.second.iter().map(|second| in_words(second, "second fault")));
        let (Tally { left_out, failed, known, .. }, amounts) = (self.tally(), gaps::amounts(gaps));
        if !amounts.is_empty() {
            parts.push(format!("not covered: {}", amounts.join(", ")));
        } else if left_out == 0 && !self.outcomes.is_empty() {
            parts.push("all tried".to_owned());
        }
        parts.push(match failed {
            0 => "none fails".to_owned(),
            1 => "1 fails".to_owned(),
            many => format!("{many} fail"),
        });
        let mut text = parts.join("; ");
        if known > 0 {
            text += &format!(", beside {}", counted(known, "known failure"));
        }
        text
    }

    /// Each step with a mark for each of its faults.
    pub(crate) fn sequence(&self, stage: &Stage) -> Sequence {
        let mut lanes = vec!["client".to_owned()];
        let mut lane = |machine: Machine| {
            if matches!(machine, Machine::Client(_)) {
                return 0;
            }
            let name = called(machine, stage);
            if !lanes[1..].contains(&name) {
                lanes.push(name.clone());
            }
            lanes.iter().rposition(|known| *known == name).unwrap_or_default()
        };
        let mut rows = Vec::new();
        for Taken { step, text, connection, at_ns, times, .. } in self.steps.iter().take(ROWS_MAX) {
            rows.push(Row {
                at_ns: *at_ns,
                lanes: Some([lane(step.machine), lane(step.to.unwrap_or(step.machine))]),
                text: if *times > 1 { format!("({times}×) {text}") } else { text.clone() },
                flow: (*connection, step.response),
                fate: String::new(),
                tone: Tone::Plain,
                marks: Vec::new(),
            });
        }
        for (choice, outcome) in self.choices.iter().zip(self.outcomes.iter().copied()) {
            let Some(row) = rows.get_mut(choice.place) else { break };
            let (label, sentence) = (choice.label.clone(), choice.sentence.clone());
            row.marks.push(Mark { label, sentence, outcome });
            if outcome == Outcome::Failed {
                row.tone = Tone::Wrong;
            }
        }
        let mut about = "One step of each shape from the run without faults, and below it the \
                         faults there."
            .to_owned();
        if self.steps.len() > ROWS_MAX {
            about += &format!(" Only the first {ROWS_MAX} steps are shown.");
        }
        Sequence { about, lanes, rows }
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::*;
    use super::{Coverage, Gap, Outcome};

    fn line<const N: usize>(outcomes: &[Outcome], gaps: [Gap; N]) -> String {
        let empty = Coverage::new(Vec::new(), Vec::new());
        Coverage { outcomes: outcomes.to_vec(), ..empty }.line(&gaps.into())
    }

    #[test]
    fn the_line_says_what_was_left_out() {
        assert_eq!(
            line(&[Failed, Failed, Known, Inconclusive, OtherShard, Untried, NotBegun], []),
            "0 steps, 7 faults: 3 checked, 1 inconclusive, 3 left out (1 in other shards, 1 not \
             reached, 1 could not begin); 2 fail, beside 1 known failure"
        );
    }

    #[test]
    fn all_is_tried_only_without_a_gap() {
        let chosen = line(&[Passed], [Gap::ForbiddenKinds(vec!["crash"])]);
        assert!(chosen.ends_with("0 left out; all tried; none fails"));
        let gaps = [Gap::UnfitKinds(vec!["crash"]), Gap::KindsOfSweeps(vec!["pause"])];
        assert!(line(&[Passed], gaps).ends_with("out; not covered: 2 allowed kinds; none fails"));
    }
}
