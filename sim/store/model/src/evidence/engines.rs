//! Evidence about each storage engine by itself, and about its disk.

use std::collections::BTreeMap;

use crate::events::node::Promise;
use crate::machine::NodeNo;

/// The steps of each node in their order, each with its time.
pub(crate) type Engines = BTreeMap<NodeNo, Vec<(u64, Step)>>;

/// A key with the digest of its object, or 0 for none.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub token: u64,
    pub word: u64,
    pub digest: u64,
}

/// What happened to an engine. A read began `after` so many writes of its process.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// A process starts.
    Started,
    /// The world has put other data on the disk.
    Replaced,
    /// The world has damaged a file.
    Rotted,
    /// The node finds damage in this range of tokens.
    Damaged(u64, u64),
    /// It has compared this range with other replicas.
    Compared(u64, u64),
    Written {
        entry: Entry,
        batch: u64,
    },
    Read {
        entry: Entry,
        after: u64,
        is_verified: bool,
    },
    /// The last `entries` reads were a scan, which found no more strictly between these tokens.
    Scanned {
        between: (u64, u64),
        entries: usize,
        after: u64,
    },
    /// The node takes this batch for durable.
    Logged(u64),
    FileTrusted {
        promise: Promise,
        is_durable: bool,
    },
    LogTrusted {
        promise: Promise,
        batch: u64,
    },
    /// The object with this digest has a value that never expires.
    Lasts(u64),
    /// Its last write was the collection of a key.
    Collected,
    /// It votes with this object, or else acks it to a node that removes its own copy next.
    Vouched {
        word: u64,
        digest: u64,
        is_vote: bool,
    },
    /// It will ack its copy of the key with this word once `batch` is durable.
    TicketTaken {
        word: u64,
        batch: u64,
    },
}
