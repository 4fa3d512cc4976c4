//! Compares failure detectors: Starling's, and those of two other Rust crates.
//!
//! ```text
//! seed -> schedule -> simulation of one detector -> judge -> experiment -> table
//! ```
//!
//! A [`schedule`] lists the crashes, restarts, pauses, cut links and loss of a run. It is drawn
//! from the seed before the run, so that every detector meets the same faults. A [`simulation`]
//! runs one [`Detector`] for each member, without threads, clocks or whole nodes, and records each
//! change of a [`Belief`]. The [`judge`] compares the record with the schedule.
//!
//! | detector | what it is |
//! |---|---|
//! | [`starling`] | `starling::domain::membership`, as the node runs it, with either rule |
//! | `foca` | SWIM with indirect probes (foca 2.0), `Config::new_lan` (feature `compare`) |
//! | `chitchat` | gossip and phi accrual (chitchat 0.13), its defaults (feature `compare`) |
//!
//! All detectors are measured by the same rules. An observer is a member that runs. "For good"
//! means until the restart.
//!
//! | figure | meaning |
//! |---|---|
//! | detection | time from a crash until an observer has the member down for good |
//! | agreement | time from a crash until the last observer does |
//! | missed | observers that do not believe the member down when it restarts |
//! | mistake | an observer changes from up or suspect to down, but the member runs |
//! | back | time from a restart until an observer that had the member down has it up |
//! | bytes | payload of the datagrams, without the headers of UDP and IP |
//!
//! A paused member counts as running: if a store takes it for dead, it moves data for nothing.
//!
//! The simulation does not cover sockets, schedulers and damaged datagrams.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};

use ::starling::runtime::time::Instant;
use rand_chacha::ChaCha8Rng;

pub mod experiment;
pub mod judge;
pub mod network;
pub mod schedule;
pub mod simulation;
pub mod starling;
pub mod table;

#[cfg(feature = "compare")]
pub mod chitchat;
#[cfg(feature = "compare")]
pub mod foca;

#[cfg(test)]
mod tests;

/// Index of a member, from 0.
pub type MemberIndex = usize;

/// The belief of one member about another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Belief {
    /// Never heard from.
    #[default]
    Unknown,
    /// Alive.
    Up,
    /// Suspected, but still used. Not every protocol has this state.
    Suspect,
    /// Dead: its work moves to other members.
    Down,
}

/// A datagram between two members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The sender.
    pub from: MemberIndex,
    /// The bytes that the receiving detector gets.
    pub content: Vec<u8>,
    /// Size that is counted as traffic. It differs from the length of `content` only for a detector
    /// that does not expose its encoded messages.
    pub bytes: usize,
}

/// The effects of one step of a detector.
#[derive(Debug, Default)]
pub struct Outbox {
    datagrams: VecDeque<(MemberIndex, Vec<u8>, usize)>,
    beliefs: Vec<(MemberIndex, Belief)>,
}

impl Outbox {
    /// Sends `content` to `to`.
    pub fn send(&mut self, to: MemberIndex, content: Vec<u8>) {
        let bytes = content.len();
        self.datagrams.push_back((to, content, bytes));
    }

    /// Sends `content` to `to`, and counts it as `bytes` of traffic.
    pub fn send_as(&mut self, to: MemberIndex, content: Vec<u8>, bytes: usize) {
        self.datagrams.push_back((to, content, bytes));
    }

    /// Sets what the detector believes of `other`. Repeating a belief changes nothing.
    pub fn believe(&mut self, other: MemberIndex, belief: Belief) {
        self.beliefs.push((other, belief));
    }
}

/// A failure detector at one member, from a start of the member to its crash.
pub trait Detector {
    /// The time at which [`tick`](Self::tick) is due.
    fn next_tick(&self) -> Instant;

    /// Does the work that is due at `now`. After a pause, the call is late.
    fn tick(&mut self, now: Instant, rng: &mut ChaCha8Rng, out: &mut Outbox);

    /// Handles a datagram.
    fn receive(
        &mut self,
        now: Instant,
        from: MemberIndex,
        content: &[u8],
        rng: &mut ChaCha8Rng,
        out: &mut Outbox,
    );
}

/// Everything that a detector gets at its start.
#[derive(Clone, Debug)]
pub struct StartInfo {
    /// The member that starts.
    pub index: MemberIndex,
    /// Its datacenter.
    pub datacenter: usize,
    /// Number of members, for protocols that are configured with it.
    pub members: usize,
    /// Members to ask for the others, without the member itself. Empty for the only seed.
    pub seeds: Vec<MemberIndex>,
    /// Number of earlier starts of this member.
    pub starts: u64,
    /// The time of the start.
    pub now: Instant,
    /// A random generator for this start. Every detector gets the same numbers.
    pub rng: ChaCha8Rng,
}

/// Starts detectors of one kind.
pub trait Factory {
    /// The name in the tables.
    fn name(&self) -> &'static str;

    /// The settings in a few words, for the notes below the tables.
    fn settings(&self) -> String;

    /// Largest cluster to simulate, and why no larger one; `None`: no limit.
    fn limit(&self) -> Option<(usize, &'static str)> {
        None
    }

    /// Divides the simulated time of long runs and large clusters, for a detector that is slow to
    /// simulate. The table shows the hours that remain.
    fn slowness(&self) -> u64 {
        1
    }

    /// Starts a detector that remembers nothing of earlier starts.
    fn start(&self, info: StartInfo) -> Box<dyn Detector>;
}

/// The port of every member.
const PORT: u16 = 7_000;

const NET: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 0);

/// The address of a member, for detectors that identify members by address.
pub fn address_of(index: MemberIndex) -> SocketAddr {
    let host = u32::try_from(index).expect("a cluster has fewer than 2^32 members");
    (Ipv4Addr::from(u32::from(NET) + host), PORT).into()
}

/// The member with this address, which must come from [`address_of`].
pub fn index_of(address: SocketAddr) -> MemberIndex {
    let SocketAddr::V4(address) = address else { panic!("{address} is no member's address") };
    usize::try_from(u32::from(*address.ip()) - u32::from(NET)).expect("an index fits")
}
