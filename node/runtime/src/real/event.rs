//! The flight recorder: keeps the last events of this process in memory.
//!
//! A server notes what matters when something goes wrong: a peer was lost, a table was written.
//! [`note`] takes some nanoseconds, most of them to read the clock. It takes no lock and allocates
//! nothing: the ring of 2 MiB is part of the program. [`noted`] returns the events, for a page or a
//! crash report.
//!
//! No kind of event pushes out all others. Of each kind the recorder keeps a burst of 1,000, and
//! then 50 a second. An event says how many of its kind were skipped before it.

mod ring;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::time::{self, Instant};
use ring::Ring;

/// True if the simulator reads events. Only then is it worth the work to gather what they say.
pub const ARE_READ: bool = false;

/// Events that the ring holds. Each takes 32 bytes.
const SLOTS: usize = 65_536;
/// Different names of events that are recorded. More are ignored.
const KINDS_MAX: usize = 512;
/// Each kind may have one event in this time, after its burst.
const EVERY_US: u64 = 20_000;
/// Events of one kind that are kept however fast they come.
const BURST: u64 = 1_000;

/// Kinds that can be noted all the time, and the ring still holds the last minute.
const BUSY_KINDS: u64 = 16;
const _: () = assert!(BUSY_KINDS * (BURST + 60_000_000 / EVERY_US) <= SLOTS as u64);

/// The last events. All its bytes are zero, so it takes no room in the program's file.
static RING: Ring<SLOTS> = Ring::new();
static KINDS: [Kind; KINDS_MAX] = [const { Kind::new() }; KINDS_MAX];

/// An event that the recorder has kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Noted {
    /// When it was noted, in whole microseconds.
    pub at: Instant,
    /// Its name.
    pub kind: &'static str,
    /// Token of the key, or another number whose meaning depends on the kind.
    pub token: u64,
    /// A number whose meaning depends on the kind.
    pub detail: u64,
    /// Events of this kind that were not kept, since the last one that was. At most 65,535.
    pub skipped: u16,
}

/// Notes an event. `kind` is a `snake_case` name from a fixed set, `token` that of the key (0:
/// none), `detail` a number whose meaning depends on the kind.
///
/// In production the flight recorder keeps it for [`noted`]. The simulator adds it to the run's
/// trace, digest and counters.
pub fn note(kind: &'static str, token: u64, detail: u64) {
    let now_us = time::now().as_nanos() / 1_000;
    let Some(tag) = tag_of(&KINDS, kind) else { return };
    if let Some(skipped) = KINDS[usize::from(tag)].admit(now_us) {
        RING.push(tag, [now_us << 16 | u64::from(skipped), token, detail]);
    }
}

/// Shows a value to the `always` and `sometimes` assertions of a simulation, which see the values
/// of all nodes. In production `make` is not called.
pub fn observe<T: std::fmt::Debug + Send + Sync + 'static>(make: impl FnOnce() -> T) {
    drop(make);
}

/// Returns the events of the `last` time that the recorder still has, in their order. In simulation
/// there are none: they are in the run's trace.
pub fn noted(last: Duration) -> Vec<Noted> {
    let now = time::now();
    let entries = RING.entries().into_iter().map(|(tag, [time, token, detail])| Noted {
        at: Instant::from_nanos((time >> 16) * 1_000),
        kind: KINDS[usize::from(tag)].name.get().copied().unwrap_or_default(),
        token,
        detail,
        skipped: time as u16,
    });
    entries.filter(|event| now.since(event.at) <= last).collect()
}

/// What the recorder knows of one kind of event.
struct Kind {
    name: OnceLock<&'static str>,
    /// Each event that is kept moves this time on by [`EVERY_US`]. It may be ahead of the clock by
    /// a [`BURST`] of events.
    paid_until_us: AtomicU64,
    skipped: AtomicU64,
}

impl Kind {
    const fn new() -> Self {
        Self { name: OnceLock::new(), paid_until_us: AtomicU64::new(0), skipped: AtomicU64::new(0) }
    }

    /// Decides if an event at `now_us` is kept. Returns how many were skipped before it.
    ///
    /// Two threads may decide at the same time, and then both events count as one.
    fn admit(&self, now_us: u64) -> Option<u16> {
        let paid_until_us = self.paid_until_us.load(Ordering::Relaxed).max(now_us);
        if paid_until_us >= now_us + BURST * EVERY_US {
            self.skipped.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        self.paid_until_us.store(paid_until_us + EVERY_US, Ordering::Relaxed);
        let skipped = match self.skipped.load(Ordering::Relaxed) {
            0 => 0,
            _ => self.skipped.swap(0, Ordering::Relaxed),
        };
        Some(u16::try_from(skipped).unwrap_or(u16::MAX))
    }
}

/// Finds the place of `name` in `kinds`, or gives it one. `None`: the table is full.
///
/// Names are compared by their address, which takes less time. A name that the compiler stored
/// twice has two places.
fn tag_of(kinds: &[Kind; KINDS_MAX], name: &'static str) -> Option<u16> {
    let hash = (name.as_ptr() as usize as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    (0..KINDS_MAX as u64).map(|step| ((hash + step) % KINDS_MAX as u64) as u16).find(|tag| {
        let known = *kinds[usize::from(*tag)].name.get_or_init(|| name);
        std::ptr::eq(known, name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_returned_in_order_with_all_that_was_noted() {
        (0..100).for_each(|at| note(["first", "second"][at % 2], at as u64, u64::MAX));
        let ours: Vec<Noted> =
            noted(Duration::MAX).into_iter().filter(|e| e.detail == u64::MAX).collect();
        assert!(ours.iter().map(|event| event.token).eq(0..100), "{ours:?}");
        assert_eq!((ours[0].kind, ours[99].kind), ("first", "second"));
        assert!(ours.is_sorted_by_key(|event| event.at));
        assert!(noted(Duration::ZERO).iter().all(|event| event.detail != u64::MAX));
    }

    #[test]
    fn kind_that_floods_is_thinned_out_and_counted() {
        let kind = Kind::new();
        // 10,000 events a second, for a minute.
        let kept: Vec<u16> =
            (0..600_000).filter_map(|at| kind.admit(1_000_000 + at * 100)).collect();
        assert_eq!(kept.len() as u64, BURST + 60_000_000 / EVERY_US);
        assert_eq!((kept[BURST as usize - 1], *kept.last().unwrap()), (0, 199));
        // After a pause it may burst again.
        let later_us = 200_000_000;
        assert!((0..BURST).all(|_| kind.admit(later_us).is_some()));
        assert_eq!(kind.admit(later_us), None);
    }

    #[test]
    fn table_of_kinds_finds_each_name_and_ignores_those_beyond() {
        static TABLE: [Kind; KINDS_MAX] = [const { Kind::new() }; KINDS_MAX];
        let all: &'static str = "x".repeat(KINDS_MAX + 1).leak();
        let names: Vec<&'static str> = (0..=KINDS_MAX).map(|at| &all[at..]).collect();
        let mut tags: Vec<u16> =
            names[..KINDS_MAX].iter().map(|name| tag_of(&TABLE, name).unwrap()).collect();
        assert_eq!(tag_of(&TABLE, names[7]), Some(tags[7]));
        assert_eq!(tag_of(&TABLE, names[KINDS_MAX]), None);
        tags.sort_unstable();
        tags.dedup();
        assert_eq!(tags.len(), KINDS_MAX);
    }
}
