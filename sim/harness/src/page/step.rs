//! What a page tells step by step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The most steps that are shown. More are cut out of the middle.
const STEPS_MAX: usize = 80;

/// How often the same step is told. A node that cannot start tries again each second.
const REPEATS_MAX: usize = 2;

/// One thing that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// When, in simulated nanoseconds.
    #[serde(rename = "t")]
    pub at_ns: u64,
    /// The machine.
    pub who: String,
    /// What, in words.
    pub text: String,
    /// How it is shown.
    pub tone: Tone,
}

/// How a step is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tone {
    /// As usual.
    Plain,
    /// A gain, such as one more copy.
    Good,
    /// A loss that has a reason.
    Less,
    /// What a correct node never does.
    Wrong,
}

/// Leaves out what is repeated, and steps in the middle if there are still too many. What is wrong
/// stays.
pub fn shorten(steps: Vec<Step>) -> Vec<Step> {
    let mut kept: Vec<Step> = Vec::new();
    // How often each step came, and the place at which it was told last.
    let mut told: BTreeMap<(String, String), (usize, usize)> = BTreeMap::new();
    for step in steps {
        let (times, place) = told.entry((step.who.clone(), step.text.clone())).or_default();
        *times += 1;
        if *times <= REPEATS_MAX {
            *place = kept.len();
            kept.push(step);
        }
    }
    for (times, place) in told.into_values().filter(|(times, _)| *times > REPEATS_MAX) {
        kept[place].text += &format!(" (and {} times more)", times - REPEATS_MAX);
    }
    if kept.len() > STEPS_MAX {
        let (first, last) = (STEPS_MAX / 3, kept.len() - STEPS_MAX * 2 / 3);
        let middle = kept.drain(first..last);
        let (wrong, cut): (Vec<Step>, Vec<Step>) =
            middle.partition(|step| step.tone == Tone::Wrong);
        let text = format!("… {} steps are left out", cut.len());
        let at_ns = cut.first().map_or(0, |step| step.at_ns);
        let note = Step { at_ns, who: String::new(), text, tone: Tone::Plain };
        kept.splice(first..first, std::iter::once(note).chain(wrong));
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_steps_are_counted_and_the_middle_of_many_is_left_out() {
        let step = |at_ns: u64, text: String| {
            let who = "n1".to_owned();
            Step { at_ns, who, text, tone: Tone::Plain }
        };
        let again = shorten((0..9).map(|at| step(at, "starts".to_owned())).collect());
        let texts: Vec<&str> = again.iter().map(|step| step.text.as_str()).collect();
        assert_eq!(texts, ["starts", "starts (and 7 times more)"]);

        let many = shorten((0..100).map(|at| step(at, at.to_string())).collect());
        assert_eq!(many.len(), STEPS_MAX);
        assert_eq!(many[STEPS_MAX / 3].text, "… 21 steps are left out");
        assert_eq!(many.last().map(|step| step.at_ns), Some(99));
    }
}
