//! The evidence that the oracle judges: what happened in a run, as its clients saw it.
//!
//! One [`Operation`] is one HTTP request of one client: what it asked, when, and what it heard. The
//! harness adds what only it knows: the faults that it injected ([`Disturbance`]), what home
//! replicas hold after healing ([`FinalState`]), and sampled gauges ([`Sample`]). Dots, vectors and
//! tokens are not in here.
//!
//! Rules for recording:
//!
//! - All times are nanoseconds of *simulated true time*, the same clock for all machines.
//! - An operation's id is its index in [`History::ops`], given when the request starts. So
//!   operations stand in order of their start. A request without an answer by the end of the run is
//!   [`Outcome::Unknown`].
//! - Every write has a [`ValueId`] and bytes of its own. A retry is a new operation with the same
//!   `ValueId`, and `retry_of` set.
//! - Values are recognised by all of their bytes. What no client ever sent goes to
//!   [`Got::strange`].
//! - [`Outcome::Refused`] needs a proof that the request is never executed. Without one it is
//!   [`Outcome::Unknown`].
//!
//! The default of each part means "unknown", and leads to no violation. So a test of one check
//! fills only what that check reads.

pub mod calm;
pub mod checkup;
mod concern;
pub mod contract;
pub mod core;
pub mod crowd;
pub mod data;
pub mod disaster;
pub mod engines;
mod membership;
pub mod network;
mod notes;
pub mod operator;
pub mod policies;
pub mod protocol;
pub mod registers;
pub mod removals;
mod ring;
pub mod witness;
mod words;

use std::fmt;
use std::ops::Range;

use crate::machine::{ClientNo, NodeNo};

pub use crate::events::clients::OpId;
pub use concern::Concern;
pub use membership::{
    Belief, Ending, Health, HintChange, HintNote, Hints, HintsLeft, Listed, Membership, Process,
    View,
};
pub use notes::{Note, Noted, Vote, Written};
pub use ring::{Cleared, Held, Removed, Ring, RingTaken, Rings};
pub use starling_harness::effect::{Disturbance, Effect, Fault, Target};
pub use words::Words;

/// A key: its index in [`History::keys`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct KeyIndex(pub u32);

/// The value of one write. Its retries share it; no other write does, not even on another key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ValueId(pub u64);

impl fmt::Display for ValueId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}", self.0)
    }
}

/// All that the oracle is given.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The client operations, the final reads among them.
    pub history: History,
    /// One for each key that any operation touched. Empty for a run that was cut short.
    pub finals: Vec<FinalState>,
    /// What each home replica of each key holds when all hints are delivered, before the final
    /// reads repair anything. Empty for a run that was cut short.
    pub unrepaired: Vec<Unrepaired>,
    /// The effects of all faults.
    pub disturbances: Vec<Disturbance>,
    /// Gauges of the nodes, as sampled through the run.
    pub samples: Vec<Sample>,
    /// What nodes believed of each other; `None`: they do not gossip.
    pub membership: Option<Membership>,
    /// What became of hints; `None`: nodes keep none.
    pub hints: Option<Hints>,
    /// When nodes noted that they collected a key: it was deleted, or had expired, everywhere.
    pub collected: Vec<(KeyIndex, u64)>,
    /// When a node noted that it had no room to save writes of a key from damage.
    pub unsalvaged: Vec<(KeyIndex, NodeNo, u64)>,
    /// The old actors that nodes dropped from the context of a key.
    pub pruned: Vec<Pruned>,
    /// When writes of the keys in `pruned` were minted, in order of time. Keys with one token
    /// count as one.
    pub minted: Vec<(KeyIndex, u64)>,
    /// When nodes kept copies of a key, in order of time; `None`: they do not note it.
    pub kept: Option<Vec<Kept>>,
    /// What nodes did, step by step. Empty: they do not note it.
    pub notes: Vec<Note>,
    /// The ways of clients' writes through the cluster, in the order in which they were stored.
    pub writes: Vec<Written>,
    /// The rings of the run, if the ring changed.
    pub rings: Rings,
    /// The datacenter of each node, in the order of their numbers. Empty: there is only one.
    pub datacenters: Vec<u32>,
    /// What the cluster was configured to promise.
    pub rules: Rules,
    pub terms: contract::Terms,
    pub network: network::Network,
    /// `None`: the plan has no outages.
    pub core: Option<core::Core>,
    pub crowd: Vec<crowd::Request>,
    /// `None`: the plan has none, or the run was cut short.
    pub checkup: Option<checkup::Checkup>,
    pub data: data::Data,
    /// From the fault that exceeds the budget to the end of the recovery.
    pub disaster: Option<Range<u64>>,
    pub engines: engines::Engines,
    pub leftovers: Vec<Leftover>,
    pub protocol: protocol::Protocol,
    pub operator: operator::Operator,
    pub policies: policies::Policies,
    pub registers: registers::Registers,
    pub removals: removals::Removals,
}

/// The lowest value that a count of work in flight had at the end of a run.
#[derive(Clone, Copy, Debug)]
pub struct Leftover {
    pub node: NodeNo,
    pub what: &'static str,
    pub count: usize,
}

/// A node kept a copy of a key, as durably as an ack asks for, and is about to ack it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Kept {
    /// The key, or another one with its token.
    pub key: KeyIndex,
    /// The node.
    pub node: NodeNo,
    /// When.
    pub at_ns: u64,
    /// True: it keeps a hint, for a home replica. False: it is a home replica.
    pub hinted: bool,
}

/// An actor that a node dropped from the context of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pruned {
    /// The key.
    pub key: KeyIndex,
    /// Each time that a node dropped it, in order.
    pub dropped_ns: Vec<u64>,
    /// When dots were minted under it, for that key or another one with its token.
    pub minted_ns: Vec<u64>,
}

/// What the clients did and heard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// The keys in use.
    pub keys: Vec<KeyInfo>,
    /// Every operation; `ops[i].id` is `i`.
    pub ops: Vec<Operation>,
}

impl History {
    /// The name of `key`, or `?` if there is no such key.
    pub fn key_name(&self, key: KeyIndex) -> &str {
        self.keys.get(key.0 as usize).map_or("?", |info| &info.name)
    }

    /// The key with this name.
    pub(crate) fn key_called(&self, name: &str) -> Option<KeyIndex> {
        self.keys.iter().position(|info| info.name == name).map(|place| KeyIndex(place as u32))
    }
}

/// A key and its replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyInfo {
    /// The name, `bucket/key`.
    pub name: String,
    /// The home replicas in the end, primary first. [`Rings`] tells where they were before.
    pub homes: Vec<NodeNo>,
    /// The nodes that may take a sloppy write in place of a home replica.
    pub fallbacks: Vec<NodeNo>,
    /// True if the last of concurrent writes wins.
    pub last_write: bool,
}

/// One request of one client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// The index in [`History::ops`].
    pub id: OpId,
    /// The client.
    pub client: ClientNo,
    /// The node that was asked.
    pub node: NodeNo,
    /// The key.
    pub key: KeyIndex,
    /// What it does.
    pub kind: Kind,
    /// The parameters.
    pub asked: Asked,
    /// The earlier operation on the same key whose token it used; `None`: it used none. The answer
    /// to a GET must cover what that token does.
    pub context_from: Option<OpId>,
    /// The attempt that it repeats; `None`: it is a first attempt.
    pub retry_of: Option<OpId>,
    /// When the client began (before it connected).
    pub start_ns: u64,
    /// When it had the whole answer, or gave up.
    pub end_ns: u64,
    /// What the client heard.
    pub outcome: Outcome,
}

/// What a request does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Reads. With a time to live it [renews](Operation::is_renewal) what it reads.
    Get,
    /// Writes the value.
    Put {
        /// The value.
        value: ValueId,
    },
    /// Deletes what the context covers.
    Delete,
}

impl Operation {
    /// True for a PATCH. It is acked like a write, but adds no value and replaces none.
    pub const fn is_renewal(&self) -> bool {
        matches!(self.kind, Kind::Get) && self.asked.ttl_ns.is_some()
    }

    /// True for a sloppy write that replaces all values. It first asks every fallback for hints.
    pub(crate) const fn searches_fallbacks(&self) -> bool {
        self.asked.sloppy && self.asked.reads.is_some() && !self.is_renewal()
    }

    /// True for a request that changes nothing.
    pub(crate) const fn is_read(&self) -> bool {
        matches!(self.kind, Kind::Get) && !self.is_renewal()
    }

    /// True if it was answered with enough acks.
    pub const fn is_acked(&self) -> bool {
        matches!(self.outcome, Outcome::Acked { .. })
    }
}

/// The parameters of a request, resolved to numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Asked {
    /// R of a read, W of a write.
    pub need: u8,
    /// N of the key, in one datacenter.
    pub n: u8,
    /// The number of datacenters in each of which so many must answer; `None`: only that of the
    /// asked node counts.
    pub each: Option<u8>,
    /// True if fallbacks may answer in place of home replicas.
    pub sloppy: bool,
    /// How long the client waits, which is also the deadline that it sends along.
    pub timeout_ns: u64,
    /// The value's time to live, from when a node takes the request; `None`: no limit.
    pub ttl_ns: Option<u64>,
    /// R of the read with which a write begins that replaces all that is there; `None`: the write
    /// does not read.
    pub reads: Option<u8>,
    /// True for a key that a listing covers.
    pub listed: bool,
    /// How long a GET waits for a write that its token does not cover; 0: not at all. For the
    /// listing of a whole bucket: the longest time of all its pages.
    pub waits_ns: u64,
    /// Why the contract refuses the request; `None`: it is valid.
    pub flaw: Option<Flaw>,
}

impl Asked {
    /// True for a listing of a whole bucket.
    pub(crate) const fn lists_bucket(&self) -> bool {
        self.listed && self.waits_ns > 0
    }
}

/// What is wrong with a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// The context is of another key: 400.
    WrongContext,
    /// Key and value are larger than a pair may be: 413.
    TooLarge,
}

/// What a client heard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// An answered GET: 200, 300 or 404.
    Got(Got),
    /// An answered PUT or DELETE: 200.
    Acked {
        /// Siblings that the coordinator held after the write.
        siblings: u32,
        /// Acks that were asked for.
        required: u8,
        /// Acks that were counted, fallbacks included.
        received: u8,
        /// The acks of fallbacks among them.
        hinted: u8,
    },
    /// The request is surely not executed, now or later. With status 304: a GET waited, and nothing
    /// new came.
    Refused {
        /// The HTTP status; `None`: no request was sent, since no connection opened.
        status: Option<u16>,
    },
    /// The page of a listing ended before this key. The next page tells of it.
    NextPage,
    /// The request may have been executed, or may be later. For a GET: it failed.
    Unknown {
        /// 503 or 504; `None`: the connection broke, or the client gave up.
        status: Option<u16>,
        /// The body's `required`, when it had one.
        required: Option<u8>,
        /// The body's `received`, when it had one.
        received: Option<u8>,
    },
}

/// What a GET showed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Got {
    /// The values as shown, duplicates included.
    pub values: Vec<ValueId>,
    /// Values that no client ever sent, shortened.
    pub strange: Vec<String>,
    /// True if a deleted sibling was shown as well (300).
    pub deleted_shown: bool,
    /// True if a non-empty token came along. With a 404 it says that a tombstone is known.
    pub context: bool,
    /// True if a listing passed over the key: it is deleted, or there is nothing.
    pub passed_over: bool,
}

/// A key after healing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FinalState {
    /// The key.
    pub key: KeyIndex,
    /// The last GET of it, with `r=all` and `sloppy=false`. It began after every other operation on
    /// the key had begun and, if it was answered, had been answered.
    pub read: OpId,
    /// What each home replica holds once that read's repair has settled, encoded; `None`: nothing.
    pub copies: Vec<ReplicaCopy>,
}

/// One replica's copy of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaCopy {
    /// The home replica.
    pub node: NodeNo,
    /// The encoded object; `None`: the replica holds nothing for the key.
    pub bytes: Option<Vec<u8>>,
}

/// What one home replica would show of a key if a client asked it alone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unrepaired {
    /// The home replica.
    pub node: NodeNo,
    /// The key.
    pub key: KeyIndex,
    /// The answer.
    pub got: Got,
}

/// One gauge of one node at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sample {
    /// When.
    pub at_ns: u64,
    /// The node.
    pub node: NodeNo,
    /// The name of the gauge, with its unit: `rpc_in_flight`, `siblings_max`, `memtable_bytes` …
    pub gauge: String,
    /// The reading.
    pub value: u64,
    /// The configured bound; the reading may equal it.
    pub bound: u64,
}

/// What the cluster was configured to promise.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rules {
    /// True: acks wait for fsync (`sync: always`). False: a power loss or a disk in trouble may
    /// take what was acked up to `sync_lag_ns` before.
    pub sync_always: bool,
    /// The longest time from an ack to its fsync under `sync: interval`.
    pub sync_lag_ns: u64,
    /// How long a fault excuses failures after its end: the longest pause before a reconnect, one
    /// retransmission, and the time in which a restarted process reads its log.
    pub recovery_ns: u64,
    /// How long a dead node may still count as up. After this no request is sent to it.
    pub detection_ns: u64,
    /// How long a node waits for one replica that does not answer before it turns to the next.
    pub failover_ns: u64,
    /// The longest time of a request when nothing is wrong.
    pub service_ns: u64,
    /// The longest time until a fallback keeps a write for a home replica that does not ack it, if
    /// nothing else is wrong.
    pub fallback_ns: u64,
    /// The longest time of an answered request when nothing is wrong and it waits for no other.
    pub answer_ns: u64,
    /// What a request takes longer that needs other datacenters.
    pub far_ns: u64,
    /// The most client requests that a node answers at one time. It may refuse more.
    pub in_flight_max: u64,
    /// True: limits are so tight that nodes may refuse each other's requests, or close a connection
    /// that a client is about to use. Then no failed request is accused.
    pub tight: bool,
    /// True: the number of replicas changes. Then all requests are strict, with quorums, so that
    /// each read meets each write. Each [`Asked`] has the highest number as W and N.
    pub n_changes: bool,
    /// The siblings that a key may have before writes are refused; `None`: unknown.
    pub siblings_max: Option<u32>,
    /// True if replicas never compare their data in this run.
    pub no_exchanges: bool,
}

impl Default for Rules {
    fn default() -> Self {
        const SECOND: u64 = 1_000_000_000;
        Self {
            sync_always: true,
            sync_lag_ns: SECOND / 100,
            recovery_ns: 10 * SECOND,
            detection_ns: 10 * SECOND,
            failover_ns: SECOND,
            service_ns: SECOND,
            fallback_ns: SECOND,
            answer_ns: SECOND,
            far_ns: 0,
            in_flight_max: u64::MAX,
            tight: false,
            n_changes: false,
            siblings_max: None,
            no_exchanges: false,
        }
    }
}
