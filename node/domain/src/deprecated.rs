//! Deprecated names of earlier releases. `node/docs/upgrading.md` describes them.
//!
//! The module `x` re-exports the contents of `in_x`.
#![doc(hidden)]
#![expect(non_upper_case_globals, reason = "these constants were variants")]

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use super::anti_entropy::partition_tree::{PartitionTree, Progress};
use super::anti_entropy::{PartitionRange, exchange, schedule};
use super::key::Key;
use super::membership::{JoinState, Machine};
use super::object::Object;
use super::quorum::{ReadTally, TallyState, WriteTally};
use super::ring::{DatacenterId, NodeIndex, PartitionId, Ring};
use starling_runtime::time::Instant;

#[deprecated = "use `domain::tombstones`"]
pub mod forgetting {
    pub use crate::tombstones::{
        Candidate, Round, RunningTime, candidates, entries_for as entries, quiet,
    };

    #[deprecated = "use `domain::tombstones::TICK`"]
    pub const BEAT: std::time::Duration = crate::tombstones::TICK;

    #[deprecated = "use `domain::tombstones::FOLLOW_UP_MAX`"]
    pub const CALLS: std::time::Duration = crate::tombstones::FOLLOW_UP_MAX;

    #[deprecated = "use `domain::tombstones::Proof`"]
    pub type Proven = crate::tombstones::Proof;

    #[deprecated = "use `domain::tombstones::IDLE_MAX`"]
    pub const SILENCE: std::time::Duration = crate::tombstones::IDLE_MAX;

    #[deprecated = "use `domain::tombstones::message`"]
    pub mod message {
        pub use crate::tombstones::message::{Answer, KEYS_MAX, Process, Question};

        #[deprecated = "use `domain::tombstones::message::Survey`"]
        pub type Holding = crate::tombstones::message::Survey;
    }
}

#[deprecated = "use `domain::hint_pace`"]
pub mod hint {
    pub use crate::client_latency::any_slow as is_crowded;
    pub use crate::hint_pace::{Limits, Pacer, Sent};

    #[deprecated = "use `domain::client_latency::LatencyWatch`"]
    pub type Courtesy = crate::client_latency::LatencyWatch;
}

#[deprecated = "use `domain::anti_entropy`"]
pub mod merkle {
    pub use crate::anti_entropy::{digest, digest_of, message, schedule, tree};

    #[deprecated = "use `domain::anti_entropy::PartitionRange`"]
    pub type Section = crate::anti_entropy::PartitionRange;

    #[deprecated = "use `domain::anti_entropy::answering`"]
    pub mod answering {
        pub use crate::anti_entropy::answering::{keys, nodes, root};

        #[deprecated = "use `domain::anti_entropy::answering::LocalEntry`"]
        pub type Held = crate::anti_entropy::answering::LocalEntry;
    }

    #[deprecated = "use `domain::anti_entropy::exchange`"]
    pub mod exchange {
        pub use crate::anti_entropy::exchange::{Exchange, Step, Summary};

        #[deprecated = "use `domain::anti_entropy::exchange::ExchangeError`"]
        pub type Broken = crate::anti_entropy::exchange::ExchangeError;
    }

    #[deprecated = "use `domain::anti_entropy::partition_tree`"]
    pub mod holding {
        pub use crate::anti_entropy::partition_tree::{Progress, RECENT, RECENT_MAX};

        #[deprecated = "use `domain::anti_entropy::partition_tree::PartitionTree`"]
        pub type Holding = crate::anti_entropy::partition_tree::PartitionTree;
    }

    #[deprecated = "use `domain::throttle`"]
    pub mod throttle {
        pub use crate::throttle::{Limits, Throttle, Turn};
    }

    #[deprecated = "use `domain::anti_entropy::verification`"]
    pub mod vouching {
        pub use crate::anti_entropy::verification::reconcile as settle;

        #[deprecated = "use `domain::anti_entropy::verification::Reconciled`"]
        pub type Settled = crate::anti_entropy::verification::Reconciled;

        #[deprecated = "use `domain::anti_entropy::verification::PeerCopy`"]
        pub type Testimony = crate::anti_entropy::verification::PeerCopy;
    }
}

pub(super) mod in_hash {
    #[deprecated = "use `domain::hash::WordHash`"]
    pub type Words = crate::hash::WordHash;
}

pub(super) mod in_membership {
    #[deprecated = "use `domain::membership::JoinState`"]
    pub type Standing = crate::membership::JoinState;
}

pub(super) mod in_quorum {
    #[deprecated = "use `domain::quorum::TallyState`"]
    pub type Standing = crate::quorum::TallyState;
}

#[doc(hidden)]
impl Machine {
    #[deprecated = "use `join_state`"]
    pub fn standing(&self) -> JoinState {
        self.join_state()
    }

    #[deprecated = "`receive` follows the seeds to a new cluster id by itself"]
    pub fn follow_founders(&mut self, _founders: &[String], _now: Instant) {}

    #[deprecated = "nodes follow their seeds whether or not those have started fresh"]
    pub fn note_fresh_start(&mut self) {}

    #[deprecated = "use `set_addresses`"]
    pub fn note_unresolved_seeds(&mut self, has_any: bool) {
        self.set_unresolved_seeds(has_any.into());
    }
}

#[doc(hidden)]
impl super::mint::Minter {
    #[deprecated = "use `advance_clock`"]
    pub fn at(&mut self, now_s: u64) {
        self.advance_clock(now_s);
    }

    #[deprecated = "use `has_learned_own_dots`"]
    pub fn is_news_of_itself(&self, before: Option<&Object>, after: &Object) -> bool {
        self.has_learned_own_dots(before, after)
    }
}

#[doc(hidden)]
impl Object {
    #[deprecated = "use `collectable_at_ms`"]
    pub fn spent_at_ms(&self) -> Option<u64> {
        self.collectable_at_ms()
    }
}

#[doc(hidden)]
impl ReadTally {
    #[deprecated = "use `state`"]
    pub fn standing(&self) -> TallyState {
        self.state()
    }
}

#[doc(hidden)]
impl WriteTally {
    #[deprecated = "use `state`"]
    pub fn standing(&self) -> TallyState {
        self.state()
    }
}

#[doc(hidden)]
impl TallyState {
    #[deprecated = "use `Failed`"]
    pub const Unmeetable: Self = Self::Failed;
}

#[doc(hidden)]
impl Ring {
    #[deprecated = "use `homes`: this has only the first datacenter"]
    pub fn home(&self, partition: PartitionId) -> &[NodeIndex] {
        let first = DatacenterId(0);
        &self.preference_list(partition, first)[..self.homes_part(first).len()]
    }
}

#[doc(hidden)]
impl super::tombstones::RunningTime {
    #[deprecated = "use `tick`"]
    pub fn beat(&mut self, now: Duration) {
        self.tick(now);
    }
}

#[doc(hidden)]
impl super::client_latency::LatencyWatch {
    #[deprecated = "use `is_slow`"]
    pub fn is_crowded(&mut self, now: Instant, latency: Option<Duration>) -> bool {
        self.is_slow(now, latency)
    }
}

#[doc(hidden)]
impl exchange::ExchangeError {
    #[deprecated = "use `UnexpectedAnswer`"]
    pub const Strange: Self = Self::UnexpectedAnswer;
}

#[doc(hidden)]
impl PartitionTree {
    #[deprecated = "use `discard`"]
    pub fn distrust(&mut self) {
        self.discard();
    }

    #[deprecated = "use `begin_page`"]
    pub fn page_begins(&mut self) -> Option<Bound<Key>> {
        self.begin_page()
    }

    #[deprecated = "use `end_page`"]
    pub fn page_ends(&mut self, page: &[(Key, u64)]) -> Progress {
        self.end_page(page)
    }

    #[deprecated = "use `range`"]
    pub fn section(&self) -> &PartitionRange {
        self.range()
    }

    #[deprecated = "use `request_rescan`"]
    pub fn want_rescan(&mut self) {
        self.request_rescan();
    }

    #[deprecated = "use `needs_build`"]
    pub fn wants_build(&self) -> bool {
        self.needs_build()
    }
}

#[doc(hidden)]
impl Progress {
    #[deprecated = "use `Abandoned`"]
    pub const GivenUp: Self = Self::Abandoned;
}

#[doc(hidden)]
impl schedule::Outcome {
    #[deprecated = "use `Partial`"]
    pub const LeftOut: Self = Self::Partial;
}

#[doc(hidden)]
impl schedule::Schedule {
    #[deprecated = "use `request`"]
    pub fn ask(&mut self, now: Instant, partition: Option<u32>) {
        self.request(now, partition);
    }

    #[deprecated = "use `mark_unverified`"]
    pub fn doubt(&mut self, now: Instant, partitions: &BTreeSet<u32>, anew: bool) {
        self.mark_unverified(now, partitions, anew);
    }

    #[deprecated = "use `resets`"]
    pub fn round(&self) -> u64 {
        self.resets()
    }

    #[deprecated = "use `verifiable`"]
    pub fn trustworthy(&self, is_live: impl Fn(NodeIndex) -> bool) -> Vec<u32> {
        self.verifiable(is_live)
    }
}
