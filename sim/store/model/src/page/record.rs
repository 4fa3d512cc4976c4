//! What one run leaves for its page, beside its report.

use starling_harness::page::Event;

use crate::evidence::{Concern, Evidence, ValueId};

/// A finished run. One that ended early leaves the default.
#[derive(Debug, Default)]
pub struct Record {
    /// What the oracle judged.
    pub evidence: Evidence,
    /// The whole trace, oldest event first.
    pub events: Vec<Event>,
    /// The values that clients sent, by the words that stand for them in events.
    pub values: Vec<(u64, ValueId)>,
    /// The keys of the run that the history lacks, such as those that the oracle writes.
    pub other_keys: Vec<String>,
    /// What the first finding is about.
    pub concern: Concern,
    /// The page that nodes serve, with a film of the run; `None`: the run was not filmed.
    pub player: Option<String>,
}
