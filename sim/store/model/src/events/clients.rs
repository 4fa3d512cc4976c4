//! The events of clients.

use std::fmt;

use crate::machine::NodeNo;

/// An operation: its index in the [history](crate::evidence::History::ops).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OpId(pub u32);

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

starling_events::fields! { OpId: Number, |op| op.0.into(), |n| OpId(n as u32); }

starling_events::events! {
    [Counted]
    ClientContextOfYesterday { age_ms: u64 } "sends a context that is over a day old";
    ClientContextWrong { bytes: u64 } "sends a wrong context";
    ClientPairAtLimit { bytes: u64 } "sends a key and value of the largest size";
    ClientPairTooLarge { bytes: u64 } "sends a key and value that are too large";
    ClientPilesUp { writes: u32 } "piles siblings up with writes that have no context";
    ClientPipelined { requests: usize, node: NodeNo } "pipelines {requests} requests to n{node}";

    [Step]
    ClientGet { op: OpId, node: NodeNo } "sends a GET to n{node}";
    ClientPut { op: OpId, node: NodeNo } "sends a PUT to n{node}";
    ClientDelete { op: OpId, node: NodeNo } "sends a DELETE to n{node}";
    ClientGot { op: OpId, digest: u64 } "gets values";
    ClientNextPage { op: OpId } "gets a page of keys";
    ClientRefused { op: OpId, status: u16 } "is refused";
    ClientUnsure { op: OpId, status: u16 } "does not know what came of its request";
    RegisterRequest { key: usize, node: NodeNo } "sends a request for a register to n{node}";
    RegisterSeen { key: usize, etag: u64 } "sees a version of a register";
}
