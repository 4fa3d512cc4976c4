//! A sequence diagram: what the machines have sent each other around a failure.

use serde::{Deserialize, Serialize};

use super::{Tone, seconds};
use crate::text::shorten;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sequence {
    pub(crate) about: String,
    /// The names of the machines, from left to right.
    pub(crate) lanes: Vec<String>,
    pub(crate) rows: Vec<Row>,
}

/// A message, or a note between messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) at_ns: u64,
    /// The lanes of the sender and the receiver.
    pub(crate) lanes: Option<[usize; 2]>,
    pub(crate) text: String,
    /// The number of its connection, and whether it comes from the server.
    pub(crate) flow: (usize, bool),
    /// Empty if it arrives in the usual time.
    pub(crate) fate: String,
    pub(crate) tone: Tone,
    pub(crate) marks: Vec<Mark>,
}

/// A fault that `explore` has for a step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(crate) label: String,
    pub(crate) sentence: String,
    pub(crate) outcome: Outcome,
}

/// What came of one fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Passed,
    Failed,
    /// It fails in a way that the user has listed.
    Known,
    /// It leaves the same state as one that fails, and stands in no list of failures.
    Alike,
    /// Nothing fails, but the test that has met the fault has no verdict.
    Inconclusive,
    /// Its run passes, but the fault has not begun.
    NotBegun,
    OtherShard,
    /// It was not tried, since another one between the same two effects stands for it.
    Represented,
    /// The search has stopped before it.
    Untried,
}

impl Sequence {
    /// A paragraph, with an empty line before it.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        let width = 2 * self.lanes.iter().map(String::len).max().unwrap_or(0) + 3;
        let line = move |row: &Row| {
            let way = row
                .lanes
                .map(|ends| ends.map(|at| &*self.lanes[at]).join(" > "))
                .unwrap_or_default();
            format!(
                "{:>10}  {way:<width$}  {} {}",
                seconds(row.at_ns),
                shorten(&row.text, 160),
                row.fate
            )
            .trim_end()
            .to_owned()
        };
        self.rows
            .first()
            .map(|_| format!("\n{}", self.about))
            .into_iter()
            .chain(self.rows.iter().map(line))
    }
}
