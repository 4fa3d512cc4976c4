//! The timestamps of writes, and the highest one that this process has seen where they count.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Replica;
use crate::domain::causality::{CausalContext, Dot};
use crate::domain::clocks::REPORTED_MS;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::object::lww::{self, Seen, TooFarAhead};
use crate::domain::policy::Policy;

/// What decides the timestamp of a write, beside the local copy and the client's token.
#[derive(Debug)]
pub(in crate::service) struct Stamping {
    /// The time of the write, in Unix milliseconds.
    pub(in crate::service) now_ms: u64,
    /// What other replicas hold of the key, if they were asked. The write must win over it.
    pub(in crate::service) rival: Option<Arc<Object>>,
    /// The highest timestamp that a member is known to hold. A token with it is not forged.
    pub(in crate::service) known_ms: u64,
}

impl Stamping {
    pub(in crate::service) const fn at(now_ms: u64) -> Self {
        Self { now_ms, rival: None, known_ms: 0 }
    }

    /// [`lww::check`], for a token that no member accounts for.
    pub(super) fn check(
        &self,
        state: Option<&Object>,
        seen: Seen<'_>,
        skew_max_ms: u64,
    ) -> Result<(), TooFarAhead> {
        // The margin is for writes since the members told their timestamps.
        if seen.newest_ms < self.known_ms.saturating_add(REPORTED_MS) {
            return Ok(());
        }
        lww::check(state, seen, self.now_ms, skew_max_ms)
    }

    /// [`lww::stamp`], also above the rival.
    pub(super) fn stamp(&self, state: Option<&Object>, seen: Seen<'_>, dot: Dot) -> u64 {
        let nothing = Seen { context: &CausalContext::new(), newest_ms: 0 };
        lww::stamp(state, seen, lww::stamp(self.rival.as_deref(), nothing, self.now_ms, dot), dot)
    }
}

impl Replica {
    /// Notes an object that this node stores, or finds in the scan after its start.
    pub(in crate::service) fn note_stamp(&self, key: &Key, object: &Object) {
        let ms = object.newest_ms();
        if ms > self.highest_stamp_ms() && self.policy(key.bucket()) == Policy::LastWrite {
            self.highest_stamp_ms.fetch_max(ms, Ordering::Relaxed);
        }
    }

    /// The highest timestamp of those in last-write-wins buckets, in Unix milliseconds.
    pub(in crate::service) fn highest_stamp_ms(&self) -> u64 {
        self.highest_stamp_ms.load(Ordering::Relaxed)
    }

    /// The same, with that of `key` also if the scan has not come to it yet.
    pub(in crate::service) async fn highest_stamp_with(&self, key: &Key) -> u64 {
        if self.leaf_hash(key.token()).is_none() {
            let own = self.read(key).await.ok().and_then(|copy| copy.into_unchecked());
            own.iter().chain(&self.hinted(key)).for_each(|object| self.note_stamp(key, object));
        }
        self.highest_stamp_ms()
    }
}
