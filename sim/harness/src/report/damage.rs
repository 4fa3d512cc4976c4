//! What a fault has done to the files of a command.

use serde::{Deserialize, Serialize};

/// A finding about a command, with the way to see it outside of the simulator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Damage {
    /// Such as "app.py is empty".
    pub sentence: String,
    /// A line for a shell that injects the same fault on a real kernel.
    pub real: Option<String>,
    /// How that may differ.
    pub caveats: Vec<String>,
    /// A time of the run at which the disk has the damaged files, before any check has run.
    pub at_ns: u64,
}

impl Damage {
    /// One that no line can repeat.
    pub const fn new(sentence: String, at_ns: u64) -> Self {
        Self { sentence, real: None, caveats: Vec::new(), at_ns }
    }

    /// The whole failure in one sentence. `fault` is the `about` of its plan.
    pub(crate) fn after(&self, fault: &str) -> String {
        match fault {
            "" => self.sentence.clone(),
            _ => format!("{}: {}", crate::output::plain(fault.as_bytes()), self.sentence),
        }
    }

    /// The way to repeat it, as lines with labels.
    pub(crate) fn real_lines(&self) -> Vec<String> {
        let real = self.real.iter().map(|line| format!("real:  {line}"));
        real.chain(self.caveats.iter().map(|text| format!("note:  {text}"))).collect()
    }
}
