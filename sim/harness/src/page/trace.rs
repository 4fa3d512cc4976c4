//! The lines of a trace, and which of them a reader wants to see.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::Step;
use crate::report::Report;

/// A run that was repeated for a reader.
#[derive(Debug, Serialize, Deserialize)]
pub struct Replay {
    /// The result.
    pub report: Report,
    /// The trace, if it was kept.
    pub lines: Vec<TraceLine>,
    /// What led to the failure, if the report's own evidence does not say that.
    pub steps: Vec<Step>,
}

/// An event, or a line of a log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TraceLine {
    /// When, in simulated nanoseconds. `None`: the line is only text.
    pub at_ns: Option<u64>,
    /// The name of the machine. `None`: it is the harness, or the run has no machines.
    pub machine: Option<String>,
    /// The number of the machine's process, from 1.
    pub epoch: u32,
    /// The place of the event in the trace.
    pub place: Option<usize>,
    /// The name of the event and its numbers, or the text of the line.
    pub raw: String,
    /// The same as the rest of a sentence that begins with the machine.
    pub words: Option<String>,
    /// The keys that it may be about, even if its words name none.
    pub keys: Vec<String>,
    /// True if only `-vv` shows it, as it does with packets and disk calls.
    pub is_detail: bool,
}

/// The lines that a reader wants. An empty list selects all.
#[derive(Debug)]
pub(crate) struct TraceFilter<'a> {
    pub(crate) has_details: bool,
    pub(crate) machines: &'a [String],
    pub(crate) keys: &'a [String],
    pub(crate) times_ns: RangeInclusive<u64>,
}

impl TraceLine {
    /// A line that has no machine and no event.
    pub fn of_text(at_ns: Option<u64>, text: String) -> Self {
        Self { at_ns, raw: text, ..Self::default() }
    }

    /// True if it is of the machine or the role `name`, or is a fault or a step that names it.
    pub(crate) fn is_of_machine(&self, name: &str) -> bool {
        let Some(machine) = &self.machine else { return self.mentions(name) };
        let replica = machine.strip_prefix(name).and_then(|rest| rest.strip_prefix('-'));
        machine == name || replica.is_some_and(|number| number.parse::<u32>().is_ok())
    }

    pub(crate) fn is_of_key(&self, key: &str) -> bool {
        self.keys.iter().any(|own| own == key) || self.mentions(key)
    }

    /// True if its text has `name`, and not only as a part of a longer word.
    fn mentions(&self, name: &str) -> bool {
        let text = self.words.as_ref().unwrap_or(&self.raw);
        text.match_indices(name).any(|(at, _)| {
            let is_continued = text[at + name.len()..].starts_with(char::is_alphanumeric);
            !text[..at].ends_with(char::is_alphanumeric) && !is_continued
        })
    }

    fn with_head(&self, text: &str) -> String {
        let Some(at_ns) = self.at_ns else { return text.to_owned() };
        let process = match &self.machine {
            Some(name) if self.epoch > 1 => format!("{name}#{}", self.epoch),
            Some(name) => name.clone(),
            None if self.place.is_some() => "harness".to_owned(),
            None => String::new(),
        };
        format!("{:>13.6}  {process:<12} {text}", at_ns as f64 / 1e9).trim_end().to_owned()
    }
}

/// All that the line has: the name and the numbers of its event, and then its words.
impl fmt::Display for TraceLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.words {
            Some(words) => f.write_str(&self.with_head(&format!("{}  ({words})", self.raw))),
            None => f.write_str(&self.with_head(&self.raw)),
        }
    }
}

impl TraceFilter<'_> {
    /// The text of `line`. `None`: it is not wanted.
    pub(crate) fn text_of(&self, line: &TraceLine) -> Option<String> {
        let has_machine =
            self.machines.is_empty() || self.machines.iter().any(|name| line.is_of_machine(name));
        let has_key = self.keys.is_empty() || self.keys.iter().any(|key| line.is_of_key(key));
        let is_in_time = line.at_ns.is_none_or(|at_ns| self.times_ns.contains(&at_ns));
        if !has_machine || !has_key || !is_in_time {
            None
        } else if self.has_details {
            Some(line.to_string())
        } else if line.is_detail {
            None
        } else {
            Some(line.with_head(line.words.as_ref().unwrap_or(&line.raw)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(machine: Option<&str>, words: &str) -> TraceLine {
        TraceLine {
            machine: machine.map(str::to_owned),
            words: Some(words.to_owned()),
            ..TraceLine::of_text(Some(2_000_000_000), "hint_stored 7 9".to_owned())
        }
    }

    #[test]
    fn a_name_selects_no_longer_one() {
        assert!(line(Some("n1"), "").is_of_machine("n1"));
        assert!(!line(Some("n10"), "suspects n1").is_of_machine("n1"));
        assert!(line(Some("app-2"), "").is_of_machine("app"));
        assert!(!line(Some("app-db-1"), "").is_of_machine("app"));
        assert!(line(None, "n10 and n1 are killed").is_of_machine("n1"));
        assert!(!line(None, "n10 is killed").is_of_machine("n1"));
        assert!(line(Some("n1"), "holds v1 of b/k1").is_of_key("b/k1"));
        assert!(!line(Some("n1"), "holds v1 of b/k12 and ab/k1").is_of_key("b/k1"));
    }

    #[test]
    fn details_and_other_times_are_left_out() {
        let text = |line: &TraceLine, has_details, times_ns| {
            TraceFilter { has_details, machines: &[], keys: &[], times_ns }.text_of(line)
        };
        let hint = line(Some("n4"), "keeps a hint");
        let packet = TraceLine { is_detail: true, ..hint.clone() };
        let brief = "     2.000000  n4           keeps a hint";
        assert_eq!(text(&hint, false, 0..=2_000_000_000).unwrap(), brief);
        assert_eq!(text(&hint, false, 0..=1_999_999_999), None);
        assert_eq!(text(&packet, false, 0..=u64::MAX), None);
        let whole = "     2.000000  n4           hint_stored 7 9  (keeps a hint)";
        assert_eq!(text(&packet, true, 0..=u64::MAX).unwrap(), whole);
    }
}
