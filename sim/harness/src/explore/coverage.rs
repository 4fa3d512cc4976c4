//! What a search has tried, and what came of it: in one line, and as a sequence diagram.

use super::choices::Choice;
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
}

impl Outcome {
    /// Why the fault is left out. `None`: it was tried.
    pub(crate) const fn gap(self) -> Option<&'static str> {
        match self {
            Self::Passed | Self::Failed | Self::Known => None,
            Self::NotBegun => Some("could not begin"),
            Self::OtherShard => Some("in other shards"),
            Self::Untried => Some("not reached"),
        }
    }
}

/// Such as "187 faults, all tried; 2 fail".
pub(crate) fn in_words(outcomes: &[Outcome], noun: &str) -> String {
    let count = |wanted| outcomes.iter().filter(|outcome| **outcome == wanted).count();
    let tried = outcomes.iter().filter(|outcome| outcome.gap().is_none()).count();
    let mut text = counted(outcomes.len(), noun);
    text += &if tried == outcomes.len() {
        ", all tried".to_owned()
    } else {
        format!(", {tried} tried")
    };
    for outcome in [Outcome::OtherShard, Outcome::Untried, Outcome::NotBegun] {
        if let Some(why) = outcome.gap().filter(|_| count(outcome) > 0) {
            text += &format!(", {} {why}", count(outcome));
        }
    }
    text += &match count(Outcome::Failed) {
        0 => "; none fails".to_owned(),
        1 => "; 1 fails".to_owned(),
        many => format!("; {many} fail"),
    };
    if count(Outcome::Known) > 0 {
        text += &format!(", beside {}", counted(count(Outcome::Known), "known failure"));
    }
    text
}

pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl Coverage {
    pub(crate) fn line(&self) -> String {
        format!("{}, {}", counted(self.steps.len(), "step"), in_words(&self.outcomes, "fault"))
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
                         faults there: ✓ passes, ✗ fails, – left out."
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
    use super::in_words;

    #[test]
    fn the_line_says_what_was_left_out() {
        assert_eq!(in_words(&[Passed], "fault"), "1 fault, all tried; none fails");
        assert_eq!(
            in_words(&[Failed, Failed, Known, OtherShard, Untried, NotBegun], "fault"),
            "6 faults, 3 tried, 1 in other shards, 1 not reached, 1 could not begin; 2 fail, \
             beside 1 known failure"
        );
    }
}
