//! The store's one source of time. [`Clocks`] says by which time a key's values are stamped and
//! expire: that of a majority of its replicas' wall clocks.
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
//!
//! A reading is counted on with the monotonic clock, which stands still while the machine is
//! suspended. A node cannot tell a suspend from a step of its wall clock. So a reading is void once
//! the two [local clocks](LocalTime) have parted, and the node has to ask again.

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
/// The local clocks have parted if one has gained more than this. Time services slew both alike.
const PARTED_MS: u64 = 20;
/// The offset from which on a clock or a timestamp counts as wrong.
pub const REPORTED_MS: u64 = 2_000;

/// Both clocks of this machine, at one moment.
#[derive(Clone, Copy, Debug)]
pub struct LocalTime {
    /// It does not count a suspend.
    pub monotonic: Instant,
    /// In Unix milliseconds.
    pub wall_ms: u64,
}

/// What a wall clock showed at some moment between a request and its response.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// In Unix milliseconds.
    pub wall_ms: u64,
    /// When the request was sent.
    pub sent: LocalTime,
    /// When the response came.
    pub heard: Instant,
}

/// What a node knows of the clocks of one key's replicas.
#[derive(Clone, Debug)]
pub struct Clocks {
    /// The moment for which it gives the time.
    pub now: LocalTime,
    /// The last reading of each replica, of any age, with its slot.
    pub replicas: Vec<(usize, Reading)>,
    /// The slots that make a majority.
    pub majorities: Vec<Need>,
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
    /// The best estimate between those two. Writes are stamped with it.
    pub stamp_ms: u64,
}

impl LocalTime {
    /// The milliseconds that one clock has gained on the other since `earlier`.
    fn gap_ms(self, earlier: Self) -> u64 {
        let lead = |at: Self| at.wall_ms.wrapping_sub(at.monotonic.as_nanos() / 1_000_000);
        (lead(self).wrapping_sub(lead(earlier)) as i64).unsigned_abs()
    }

    /// True if there was a suspend or a step of the wall clock since `earlier`, or both.
    pub fn has_parted_since(self, earlier: Self) -> bool {
        self.gap_ms(earlier) > PARTED_MS
    }

    /// True if that may have been a suspend of seconds. Deadlines from before it have not passed,
    /// however old the data is that they were to bound.
    pub fn may_have_slept_since(self, earlier: Self) -> bool {
        self.gap_ms(earlier) >= REPORTED_MS && !mutant("read-outlasts-a-suspend")
    }
}

impl Reading {
    /// The reading of the own clock.
    pub const fn own(now: LocalTime) -> Self {
        Self { wall_ms: now.wall_ms, sent: now, heard: now.monotonic }
    }

    /// What the clock shows at `now`; `None`: the reading is too old to tell, or void.
    pub fn at(self, now: LocalTime) -> Option<Interval> {
        if mutant("old-clock-readings-count") {
            return self.counted_on(now);
        }
        self.counted_on(now).filter(|_| now.monotonic.since(self.sent.monotonic) <= FRESH_FOR)
    }

    /// The same if only the response is recent, as at the end of a partition.
    pub fn roughly_at(self, now: LocalTime) -> Option<Interval> {
        self.counted_on(now).filter(|_| now.monotonic.since(self.heard) <= FRESH_FOR)
    }

    /// What the clock shows at `now`, unless it was set since; `None`: the reading is void.
    fn counted_on(self, now: LocalTime) -> Option<Interval> {
        let since =
            |then| self.wall_ms.saturating_add(now.monotonic.since(then).as_millis() as u64);
        (!now.has_parted_since(self.sent) || mutant("clock-readings-outlast-a-suspend"))
            .then(|| Interval { min_ms: since(self.heard), max_ms: since(self.sent.monotonic) })
    }
}

impl Clocks {
    /// The time by fresh readings; `None`: they make no majority.
    pub fn majority(&self) -> Option<MajorityTime> {
        self.vote(Reading::at)
    }

    /// The time for a request that needs no majority. Without one, a value lives as long as any of
    /// these allows: the own clock, those that are still `heard`, and the last majority.
    pub fn time<I: IntoIterator<Item = Reading>>(&self, heard: impl FnOnce() -> I) -> MajorityTime {
        let majority = self.majority();
        if let Some(time) = majority.filter(|time| time.is_undisputed()) {
            return time;
        }
        let own_ms = self.now.wall_ms;
        let remembered_ms = self.vote(Reading::counted_on).map_or(own_ms, |time| time.stamp_ms);
        let time = majority.unwrap_or_else(|| {
            let heard = heard().into_iter().filter_map(|reading| reading.roughly_at(self.now));
            MajorityTime::of_few(heard.chain([Interval::exactly(remembered_ms)]), own_ms)
        });
        time.nearest_to(remembered_ms)
    }

    fn vote(&self, read: fn(Reading, LocalTime) -> Option<Interval>) -> Option<MajorityTime> {
        let clock = |&(slot, reading): &(usize, Reading)| Some((slot, read(reading, self.now)?));
        let clocks: Vec<_> = self.replicas.iter().filter_map(clock).collect();
        MajorityTime::of(&clocks, &self.majorities, self.now.wall_ms)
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
        let tolerance_ms = if mutant("small-skew-is-ignored") { REPORTED_MS } else { TOLERANCE_MS };
        if self.lead_ms(own).unsigned_abs() <= tolerance_ms { own } else { self }
    }
}

impl MajorityTime {
    /// The time by one clock alone.
    pub const fn of_one(wall_ms: u64) -> Self {
        Self { certain_ms: wall_ms, now_ms: wall_ms, latest_ms: wall_ms, stamp_ms: wall_ms }
    }

    /// The time by the own clock and by `clocks` that are no majority. None of them ends a value
    /// much earlier than another would.
    fn of_few(clocks: impl Iterator<Item = Interval>, own_ms: u64) -> Self {
        let differs = |clock: &Interval| {
            clock.lead_ms(Interval::exactly(own_ms)).unsigned_abs() >= REPORTED_MS
        };
        clocks.filter(differs).fold(Self::of_one(own_ms), |time, clock| {
            let now_ms = time.now_ms.min(clock.max_ms);
            Self { certain_ms: now_ms, now_ms, latest_ms: time.latest_ms.max(clock.min_ms), ..time }
        })
    }

    /// The time by the `clocks` of the replicas in these slots, at a node whose clock shows
    /// `own_ms`. `None`: they do not make the `majorities`.
    fn of(clocks: &[(usize, Interval)], majorities: &[Need], own_ms: u64) -> Option<Self> {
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
        let is_not_passed = |at_ms: &u64| {
            suffice(&|clock| latest(clock) <= *at_ms) || mutant("slowest-clock-starts-a-ttl")
        };
        let time = Self {
            certain_ms: reached(&|clock| clock.min_ms)?,
            now_ms: reached(&nearest)?,
            latest_ms: all().map(latest).filter(is_not_passed).min()?,
            stamp_ms: own_ms,
        };
        Some(time.nearest_to(own_ms))
    }

    fn nearest_to(self, ms: u64) -> Self {
        Self { stamp_ms: ms.min(self.latest_ms).max(self.now_ms), ..self }
    }

    /// True if only a wrong clock explains the timestamp `ms`.
    pub const fn is_future(self, ms: u64) -> bool {
        ms >= self.stamp_ms.saturating_add(REPORTED_MS)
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
mod tests;
