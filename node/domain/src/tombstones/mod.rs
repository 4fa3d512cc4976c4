//! Tombstones: when a deleted key may be removed for good.
//!
//! A delete stores a tombstone. If it was removed too early, an old copy of the value could come
//! back: from a replica that was down, a hint, a message on its way, or an old disk. Many stores
//! remove tombstones after some days, and hope that no replica is away for longer. Here time alone
//! is never enough. All owners answer the same *survey* twice, and only their answers prove that
//! nothing old is left.
//!
//! ```text
//! driver                                        owners
//!   ── survey: keys with digests, partitions ─▶ home replicas: which of them do you hold?
//!                                               all: for which partitions do you keep no hint?
//!   … quiet time: every owner runs on, and raises the generation of its folder …
//!   ── the same survey ───────────────────────▶ the same answers, from the same processes
//!   ── collect ───────────────────────────────▶ home replicas: remove the keys that did not change
//! ```
//!
//! The driver of a partition is its first home replica. Owners are all members with vnodes.
//!
//! An object is *collectable* when all its siblings are tombstones or expired values: no client
//! sees anything of it. Expired values are not rewritten as tombstones, so replicas stay equal, and
//! each judges by its own clock when it is asked.
//!
//! # Why nothing comes back
//!
//! Let `T` be a collectable object. A value that `T` replaced could be in five places:
//!
//! 1. **A home replica.** Each one holds exactly `T`, on disk, at both surveys. A home replica that
//!    is down, unverified or being rebuilt does not confirm this. Then nothing is collected,
//!    however long that takes.
//! 2. **A hint.** Every owner has to confirm that it keeps no hint for the key. A home
//!    replica is told the keys, and does not confirm those with a hint. Other owners name the
//!    partitions with hints, and are then told their keys too: a full node takes no hints until
//!    its other keys are collected. While replicas move, a hint counts for its whole partition.
//!    The removal of hints must be in the synced log, or a restart would bring them back.
//! 3. **A message, or a request that has read the old value.** Both end within the quiet time. Each
//!    owner counts it in *running time*, which stands still while the process is paused
//!    ([`RunningTime`]). So a paused owner first has to run on for the quiet time, and by then it
//!    has read its sockets or closed its connections. An owner that was restarted is another
//!    process, and its old requests died with it. The quiet time is the longest request, plus the
//!    longest call that may follow it ([`FOLLOW_UP_MAX`]), plus the silence after which a
//!    connection is closed ([`IDLE_MAX`]). A request that began after the first survey has read
//!    `T`, or left a hint that the second survey finds.
//! 4. **An old disk.** A folder that was rolled back, restored or damaged is unverified. A folder
//!    that was copied before the first survey has a lower generation: each owner has raised its
//!    own since, on disk, and the others have saved it. A folder that was copied later holds `T`.
//!    An unverified copy confirms nothing and sends nothing old. It is compared with the others
//!    before it is verified ([`verification`](super::anti_entropy::verification)), and its old
//!    hints are dropped.
//! 5. **A proxy.** It stores nothing. If its process was paused, the deadlines of its requests have
//!    passed when it runs on. After a suspend it reads again, and repeats no call. So it is not
//!    asked.
//!
//! If a home replica misses the last message, or a crash undoes the removal, `T` stays there. An
//! exchange gives it back to the others, and a later round collects it again. `T` still replaces
//! what it replaced, so no value comes back.
//!
//! A collected key has no state. So its next write gets a new actor ([`mint`](super::mint)), which
//! no old context of a client covers.
//!
//! # Known limits
//!
//! - A rolled-back folder counts as verified until it meets a node that knows a later generation.
//! - A process may answer the second survey and then be paused for longer than the quiet time. It
//!   could still send an old value that it had read before.
//! - A proxy may be suspended for that long in the middle of a PATCH, an import or a proposal. It
//!   could still send what it had read, since its deadlines do not count that time.
//! - If two copies of a partition are unverified at one time and there is no third one, each takes
//!   what the other holds.
//!
//! Sources: Golding, "Weak-Consistency Group Communication and Membership" (1992), for tombstones
//! that are dropped once all have acknowledged them; Demers et al., "Epidemic Algorithms for
//! Replicated Database Maintenance" (1987), 2, for the cost of time-outs.

pub mod backlog;
pub mod candidates;
pub mod message;
mod round;
mod unlisted;
pub mod waiting;
pub mod watermark;

use std::time::Duration;

pub use round::{Candidate, Proof, Round, entries_for};
use starling_runtime::mutant;

/// Longest call that may follow the deadline of a request: a copy on a further replica, a read
/// repair, or a question of an exchange.
pub const FOLLOW_UP_MAX: Duration = Duration::from_secs(5);

/// A receiver closes a connection on which it has heard nothing for this long.
pub const IDLE_MAX: Duration = Duration::from_secs(5);

/// Time that every owner must run on between the two surveys. `request_max`: the longest request.
pub fn quiet(request_max: Duration) -> Duration {
    if mutant("tombstones-are-collected-at-once") {
        return TICK;
    }
    request_max + FOLLOW_UP_MAX + IDLE_MAX
}

/// Clock that stands still while the process is paused: a tick counts at most twice [`TICK`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunningTime {
    ran: Duration,
}

/// Interval at which [`RunningTime::tick`] is to be called.
pub const TICK: Duration = Duration::from_millis(200);

impl RunningTime {
    /// Adds the time that has passed since the last tick.
    pub fn tick(&mut self, passed: Duration) {
        self.ran +=
            if mutant("pause-counts-as-running-time") { passed } else { passed.min(TICK * 2) };
    }

    /// Time that the process has run.
    pub fn ran(&self) -> Duration {
        self.ran
    }
}
