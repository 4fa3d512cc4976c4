//! The time by which registers expire: this node's view of [all clocks](Clocks).

use super::{Coordinator, lock};
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::register::clocks::{Clocks, Now};
use crate::rpc::message::register::VoterClock;
use crate::runtime::time;

fn now() -> Now {
    Now { at: time::now(), wall_ms: time::wall_clock_ms() }
}

impl Coordinator {
    /// Notes that the wall clock of `peer` has just shown `wall_ms`.
    pub(in crate::service) fn note_clock(&self, peer: &str, wall_ms: u64) {
        let ahead_ms = lock(&self.proposing.clocks).note(peer, wall_ms, now());
        if let Some(ahead_ms) = ahead_ms {
            tracing::warn!(
                peer,
                ahead_ms,
                "the peer's clock is ahead of this node's: correct the wrong one, since values may \
                 expire early"
            );
        }
    }

    /// The time that registers expire by, in Unix milliseconds.
    pub(crate) fn latest_clock_ms(&self) -> u64 {
        self.clocks(Clocks::latest_ms)
    }

    /// The earliest time from which a TTL counts, in Unix milliseconds.
    pub(super) fn median_clock_ms(&self) -> u64 {
        self.clocks(Clocks::median_ms)
    }

    /// What a vote of this node says of the time.
    pub(in crate::service) fn voter_clock(&self) -> VoterClock {
        self.clocks(|clocks, now| VoterClock {
            wall_ms: now.wall_ms,
            latest_ms: clocks.latest_ms(now),
        })
    }

    /// True if this node knows the clocks of a majority of the replicas of `key`. It does after a
    /// round.
    pub(super) fn knows_clocks(&self, key: &Key) -> bool {
        let view = self.cluster.view();
        self.clocks(|clocks, now| {
            let is_known = |node| Some(node) == view.me() || clocks.knows(view.name(node), now);
            super::round::is_majority(&view, key, is_known)
        })
    }

    fn clocks<T>(&self, read: impl FnOnce(&Clocks, Now) -> T) -> T {
        read(&lock(&self.proposing.clocks), now())
    }
}

/// True if `register` has a value with an expiry.
pub(super) fn expires(register: &Object) -> bool {
    register.register_value().is_some_and(|value| value.expires_at_ms.is_some())
}
