//! What a page tells step by step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The most steps that are shown. More are cut out of the middle.
const STEPS_MAX: usize = 80;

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

impl Step {
    /// One line of text.
    pub(crate) fn line(&self) -> String {
        format!("{:>10}  {:<4} {}", super::seconds(self.at_ns), self.who, self.text)
    }
}

/// Leaves out what is repeated, and steps in the middle if there are still too many. What is wrong
/// stays. Of a repeated step, the first one stays, and the last one, which is nearest to a failure.
pub fn shorten(steps: Vec<Step>) -> Vec<Step> {
    let mut places: BTreeMap<(&str, &str), Vec<usize>> = BTreeMap::new();
    for (place, step) in steps.iter().enumerate() {
        places.entry((&step.who, &step.text)).or_default().push(place);
    }
    let mut kept: Vec<Step> = Vec::new();
    for (place, step) in steps.iter().enumerate() {
        let alike = &places[&(step.who.as_str(), step.text.as_str())];
        if place == alike[0] && alike.len() > 2 {
            let text = match alike.len() - 2 {
                1 => format!("{} (and once more)", step.text),
                times => format!("{} (and {times} times more)", step.text),
            };
            kept.push(Step { text, ..step.clone() });
        } else if place == alike[0] || Some(&place) == alike.last() {
            kept.push(step.clone());
        }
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
        assert_eq!(texts, ["starts (and 7 times more)", "starts"]);
        assert_eq!(again[1].at_ns, 8);

        let many = shorten((0..100).map(|at| step(at, at.to_string())).collect());
        assert_eq!(many.len(), STEPS_MAX);
        assert_eq!(many[STEPS_MAX / 3].text, "… 21 steps are left out");
        assert_eq!(many.last().map(|step| step.at_ns), Some(99));
    }
}
