//! The time by which values expire: what a majority of their replicas' wall clocks say.
//!
//! A node reads the clock of a peer with each ping and each vote. The peer looked at its clock at
//! some moment of that round trip, so a [`Reading`] is an interval (Cristian, 1989). A delay or a
//! pause widens it, and never makes it wrong.
//!
//! ```text
//! clocks that are known      a TTL counts from    values expire by
//! right, right, fast         right                right
//! slow, right, right         right                right
//! right, fast                fast                 right
//! slow, right                right                slow
//! ```
//!
//! So a minority of wrong clocks ends no value early. It can delay an end only while too few right
//! clocks are known.

use std::time::Duration;

use starling_runtime::mutant;
use starling_runtime::time::Instant;

use crate::quorum::{Need, Slots};
use crate::register::tally::is_quorum;

/// The time for which a reading counts, from its request on. Pings are a second apart.
const FRESH_FOR: Duration = Duration::from_secs(4);
/// A clock that may be this close to the own one counts as equal to it. So among right clocks, the
/// delays of links shift nothing.
const TOLERANCE_MS: u64 = 100;
/// The offset from which on a clock is reported to operators.
pub const REPORTED_MS: u64 = 2_000;

/// What a peer's wall clock showed at some moment between a request and its response.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// In Unix milliseconds.
    pub wall_ms: u64,
    /// When the request was sent.
    pub sent: Instant,
    /// When the response came.
    pub heard: Instant,
}

/// The bounds of what one clock shows, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    min_ms: u64,
    max_ms: u64,
}

/// The time at the replicas of a key, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MajorityTime {
    /// A majority has certainly reached this. Registers expire by it, which cannot be undone.
    pub certain_ms: u64,
    /// The same, but without the lag of the links. Reads hide other values by it.
    pub now_ms: u64,
    /// A majority has not passed this. A TTL counts from it.
    pub latest_ms: u64,
}

impl Reading {
    /// What the clock shows at `now`; `None`: the reading is too old to tell.
    pub fn at(self, now: Instant) -> Option<Interval> {
        self.roughly_at(now).filter(|_| now.since(self.sent) <= FRESH_FOR)
    }

    /// The same if only the response is recent, as at the end of a partition.
    pub fn roughly_at(self, now: Instant) -> Option<Interval> {
        let since = |then| self.wall_ms.saturating_add(now.since(then).as_millis() as u64);
        (now.since(self.heard) <= FRESH_FOR)
            .then(|| Interval { min_ms: since(self.heard), max_ms: since(self.sent) })
    }
}

impl Interval {
    /// A clock that shows exactly `wall_ms`.
    pub const fn exactly(wall_ms: u64) -> Self {
        Self { min_ms: wall_ms, max_ms: wall_ms }
    }

    /// By how much it is certainly ahead of `other`, in milliseconds; negative: behind.
    pub fn lead_ms(self, other: Self) -> i64 {
        let gap =
            |a: Self, b: Self| i64::try_from(a.min_ms.saturating_sub(b.max_ms)).unwrap_or(i64::MAX);
        gap(self, other) - gap(other, self)
    }

    /// The own clock if this one may be equal to it, and otherwise this one.
    fn or_own(self, own_ms: u64) -> Self {
        let own = Self::exactly(own_ms);
        if self.lead_ms(own).unsigned_abs() <= TOLERANCE_MS { own } else { self }
    }
}

impl MajorityTime {
    /// The time by one clock alone.
    pub const fn of_one(wall_ms: u64) -> Self {
        Self { certain_ms: wall_ms, now_ms: wall_ms, latest_ms: wall_ms }
    }

    /// The time by the own clock and by `clocks` that are no majority. None of them ends a value
    /// much earlier than another would.
    pub fn of_few(clocks: impl Iterator<Item = Interval>, own_ms: u64) -> Self {
        let differs = |clock: &Interval| {
            clock.lead_ms(Interval::exactly(own_ms)).unsigned_abs() >= REPORTED_MS
        };
        clocks.filter(differs).fold(Self::of_one(own_ms), |time, clock| {
            let now_ms = time.now_ms.min(clock.max_ms);
            Self { certain_ms: now_ms, now_ms, latest_ms: time.latest_ms.max(clock.min_ms) }
        })
    }

    /// The time by the `clocks` of the replicas in these slots, at a node whose clock shows
    /// `own_ms`. `None`: they do not make the `majorities`.
    pub fn of(clocks: &[(usize, Interval)], majorities: &[Need], own_ms: u64) -> Option<Self> {
        let suffice = |agrees: &dyn Fn(Interval) -> bool| {
            let slots = clocks.iter().filter(|(_, clock)| agrees(*clock)).map(|(slot, _)| *slot);
            is_quorum(majorities, slots.collect::<Slots>())
        };
        let all = || clocks.iter().map(|(_, clock)| *clock);
        let reached = |read: &dyn Fn(Interval) -> u64| {
            let is_reached = |at_ms: &u64| {
                suffice(&|clock| read(clock) >= *at_ms) || mutant("fastest-clock-expires-values")
            };
            all().map(read).filter(is_reached).max()
        };
        let nearest = |clock: Interval| {
            let clock = clock.or_own(own_ms);
            own_ms.max(clock.min_ms).min(clock.max_ms)
        };
        let latest = |clock: Interval| clock.or_own(own_ms).max_ms;
        let is_not_passed = |at_ms: &u64| suffice(&|clock| latest(clock) <= *at_ms);
        Some(Self {
            certain_ms: reached(&|clock| clock.min_ms)?,
            now_ms: reached(&nearest)?,
            latest_ms: all().map(latest).filter(is_not_passed).min()?,
        })
    }

    /// True if the clocks agree, so that a further one would change nothing.
    pub const fn is_undisputed(self) -> bool {
        self.latest_ms.abs_diff(self.now_ms) <= TOLERANCE_MS
    }
}

/// By how many milliseconds `clock` is ahead of at least half of `all` clocks, its own among them;
/// negative: behind. `None`: not by [`REPORTED_MS`].
pub fn offset_ms(clock: Interval, all: &[Interval]) -> Option<i64> {
    let mut leads: Vec<i64> = all.iter().map(|other| clock.lead_ms(*other)).collect();
    leads.sort_unstable();
    let middle = [*leads.get(all.len() / 2)?, leads[(all.len() - 1) / 2]];
    middle.into_iter().find(|lead_ms| lead_ms.unsigned_abs() >= REPORTED_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOW: u64 = 3_600_000;
    const RIGHT: u64 = 2 * SLOW;
    const FAST: u64 = 3 * SLOW;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn of_three(clocks: impl Iterator<Item = Interval>, own_ms: u64) -> Option<MajorityTime> {
        let majority = Need { of: (0..3).collect(), required: 2 };
        MajorityTime::of(&clocks.enumerate().collect::<Vec<_>>(), &[majority], own_ms)
    }

    #[test]
    fn without_a_majority_any_other_clock_keeps_a_value() {
        let late = Reading { wall_ms: RIGHT, sent: at(0), heard: at(9_000) };
        assert_eq!((late.at(at(9_000)), late.roughly_at(at(13_001))), (None, None));
        for (own_ms, expected) in [
            (SLOW, (SLOW, RIGHT)),
            (RIGHT - 1_999, (RIGHT - 1_999, RIGHT - 1_999)),
            (FAST, (RIGHT + 9_000, FAST)),
        ] {
            let time = MajorityTime::of_few(late.roughly_at(at(9_000)).into_iter(), own_ms);
            assert_eq!((time.now_ms, time.latest_ms), expected);
        }
    }

    #[test]
    fn no_minority_ends_a_value_early_whatever_the_own_clock_shows() {
        for (known, expected) in [
            (&[RIGHT, RIGHT, FAST][..], Some((RIGHT, RIGHT))),
            (&[SLOW, RIGHT, RIGHT], Some((RIGHT, RIGHT))),
            (&[FAST, SLOW, RIGHT], Some((RIGHT, RIGHT))),
            (&[RIGHT, FAST], Some((RIGHT, FAST))),
            (&[SLOW, RIGHT], Some((SLOW, RIGHT))),
            (&[FAST], None),
        ] {
            let expected = expected.map(|(now_ms, latest_ms)| MajorityTime {
                certain_ms: now_ms,
                now_ms,
                latest_ms,
            });
            for own_ms in [SLOW, RIGHT, FAST] {
                let time = of_three(known.iter().copied().map(Interval::exactly), own_ms);
                assert_eq!(time, expected, "{known:?} at {own_ms}");
            }
        }
    }

    #[test]
    fn a_late_response_neither_shortens_a_ttl_nor_outvotes_a_right_clock() {
        let late = Reading { wall_ms: RIGHT, sent: at(0), heard: at(3_000) };
        let time = |own_ms| of_three([late.at(at(3_000)).unwrap(); 2].into_iter(), own_ms).unwrap();
        let now_ms = RIGHT + 3_000;
        assert_eq!(time(now_ms), MajorityTime { certain_ms: RIGHT, now_ms, latest_ms: now_ms });
        assert_eq!((time(SLOW).latest_ms, time(FAST).certain_ms), (now_ms, RIGHT));
        assert!(late.at(at(4_000)).is_some() && late.at(at(4_001)).is_none());
    }

    #[test]
    fn only_a_clock_that_half_of_all_contradict_is_off() {
        for (all, expected) in [
            (&[RIGHT, RIGHT, RIGHT + 2_000][..], &[None, None, Some(2_000)][..]),
            (&[RIGHT, RIGHT, RIGHT + 1_999], &[None; 3]),
            (&[RIGHT - 5_000, RIGHT, RIGHT, RIGHT], &[Some(-5_000), None, None, None]),
            (&[RIGHT, RIGHT + 5_000], &[Some(-5_000), Some(5_000)]),
        ] {
            let all: Vec<_> = all.iter().copied().map(Interval::exactly).collect();
            assert_eq!(all.iter().map(|one| offset_ms(*one, &all)).collect::<Vec<_>>(), expected);
        }
    }
}
