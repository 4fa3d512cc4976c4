//! Evidence about many clients at one key of a healed cluster.

use crate::machine::NodeNo;

/// The request of a client that did not give up.
#[derive(Clone, Debug)]
pub struct Request {
    /// What it asked, in words.
    pub what: String,
    pub node: NodeNo,
    /// The statuses that are right.
    pub wanted: &'static [u16],
    /// 0: there was no response.
    pub status: u16,
    pub end_ns: u64,
    /// The first and the last time at which it may end.
    pub window_ns: (u64, u64),
}
