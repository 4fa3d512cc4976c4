//! Evidence about many clients at one key of a healed cluster.

use crate::machine::NodeNo;

/// The request of a client that did not give up.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// What it asked, in words.
    pub(crate) what: String,
    pub(crate) node: NodeNo,
    /// The statuses that are right.
    pub(crate) wanted: &'static [u16],
    /// 0: there was no response.
    pub(crate) status: u16,
    pub(crate) end_ns: u64,
    /// The first and the last time at which it may end.
    pub(crate) window_ns: (u64, u64),
}
