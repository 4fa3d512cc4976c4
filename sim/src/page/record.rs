//! All that one run leaves, as plain data: it goes from the process of the run to the one that
//! writes the page.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use starling_harness::page::Event;

use crate::history::{Evidence, ValueId};
use crate::machine::{ClientNo, NodeNo};
use crate::oracle::Violation;
use crate::report::Report;

/// A finished run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The result.
    pub report: Report,
    /// What the oracle judged.
    pub evidence: Evidence,
    /// What the oracle found.
    pub violations: Vec<Violation>,
    /// Sentences: what did not happen in time, and what an operator found wrong.
    pub complaints: Vec<String>,
    /// The whole trace, oldest event first.
    pub events: Vec<Event>,
    /// The requests to [another server](crate::system) than Starling.
    pub asked: Vec<Asked>,
    /// The values that clients sent, by the words that stand for them in events.
    pub values: Vec<(u64, ValueId)>,
    /// What a node's own page would have shown, once a second.
    pub film: Vec<Value>,
}

/// A request to another server than Starling.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asked {
    /// The number of the request.
    pub id: u32,
    /// The client.
    pub client: ClientNo,
    /// The server that it asked first.
    pub node: NodeNo,
    /// What it was about.
    pub key: String,
    /// When it began.
    pub from_ns: u64,
    /// When it ended.
    pub to_ns: u64,
    /// What the client saw, in the words of the server's test.
    pub seen: String,
}

impl Record {
    /// The record of a run that ended early: its report is all there is.
    pub fn broken(report: Report) -> Self {
        Self {
            report,
            evidence: Evidence::default(),
            violations: Vec::new(),
            complaints: Vec::new(),
            events: Vec::new(),
            asked: Vec::new(),
            values: Vec::new(),
            film: Vec::new(),
        }
    }
}
