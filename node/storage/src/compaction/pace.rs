//! Decides how much of its time compaction works. It works all the time until this node's clients
//! wait longer than usual; then less. When level 0 is full, writes make it work all the time again.
//!
//! Every write waits for a sync, and compaction loads the same disk. So the time of a sync tells
//! whether clients wait. While it is normal, the share of time grows by a little with each step;
//! when it rises, the share is halved (additive increase, multiplicative decrease, as for
//! [hints](starling_domain::hint_pace)).
//!
//! While clients only read, no table is added, so compaction has time. It then leaves most of the
//! processor to them.
//!
//! Invariants: the share lies between [`SHARE_MIN`] and 1; a pause is at most [`PAUSE_MAX`].

use std::time::Duration;

use super::picker::LEVEL0_FULL;
use starling_domain::client_latency::LatencyWatch;
use starling_runtime::time::Instant;

/// Smallest share, even while clients wait: compaction makes their reads cheaper.
const SHARE_MIN: f64 = 0.1;
/// Largest share while clients only read, and do so busily.
const SHARE_BESIDE_READS: f64 = SHARE_MIN;
/// Reads from one step to the next that count as busy.
const BUSY_READS: u64 = 16;
/// Growth of the share with each step while clients do not wait.
const SHARE_STEP: f64 = 0.02;
/// Longest pause.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Changes of the sync time up to this are noise.
const NOISE: Duration = Duration::from_millis(2);
/// Weight of a new sync in the smoothed time.
const GAIN: f64 = 0.25;

/// Gives the pause after each step of compaction.
#[derive(Debug)]
pub(super) struct Pace {
    share: f64,
    latency_watch: LatencyWatch,
    /// Number of syncs when the last one was recorded.
    syncs: u64,
    /// Number of reads at the last step.
    reads: u64,
    /// True if clients only read during the last step.
    only_reads: bool,
    /// Smoothed time of a sync in seconds; `None` before the first.
    smoothed: Option<f64>,
}

impl Pace {
    pub(super) fn new() -> Self {
        Self {
            share: 1.0,
            latency_watch: LatencyWatch::new(NOISE),
            syncs: 0,
            reads: 0,
            only_reads: false,
            smoothed: None,
        }
    }

    /// Adapts the share to the time of the last sync. `syncs` is the number of syncs so far, which
    /// tells whether there was a new one. Call it once after each step.
    fn record_sync(&mut self, now: Instant, last_sync: Duration, syncs: u64) {
        let mut latency = None;
        if syncs != self.syncs {
            self.syncs = syncs;
            let last_sync = last_sync.as_secs_f64();
            let smoothed = self.smoothed.map_or(last_sync, |old| old + GAIN * (last_sync - old));
            self.smoothed = Some(smoothed);
            latency = Some(Duration::from_secs_f64(smoothed));
        }
        if self.latency_watch.is_slow(now, latency) {
            self.share = (self.share / 2.0).max(SHARE_MIN);
        } else {
            self.share = (self.share + SHARE_STEP).min(1.0);
        }
    }

    /// Like [`record_sync`](Self::record_sync). `reads` is the number of reads so far.
    pub(super) fn record(&mut self, now: Instant, (last_sync, syncs): (Duration, u64), reads: u64) {
        self.only_reads = syncs == self.syncs && reads - self.reads >= BUSY_READS;
        self.reads = reads;
        self.record_sync(now, last_sync, syncs);
        if self.only_reads {
            self.share = self.share.min(SHARE_BESIDE_READS);
        }
    }

    /// Returns the pause after a step that took `worked`, with a level 0 that is `level0` deep.
    pub(super) fn pause(&self, worked: Duration, level0: usize) -> Duration {
        if level0 >= LEVEL0_FULL && !self.only_reads {
            // Without room for a flush, clients would wait even longer.
            return Duration::ZERO;
        }
        worked.mul_f64(1.0 / self.share - 1.0).min(PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKED: Duration = Duration::from_millis(10);

    /// Does `count` steps during which each sync takes `sync_ms`. Returns the last pause.
    fn steps(pace: &mut Pace, count: u64, sync_ms: u64, level0: usize) -> Duration {
        let mut pause = Duration::ZERO;
        for _ in 0..count {
            let syncs = pace.syncs + 1;
            let now = Instant::from_nanos(1_000_000_000 + syncs * 10_000_000);
            pace.record_sync(now, Duration::from_millis(sync_ms), syncs);
            pause = pace.pause(WORKED, level0);
            assert!(pause <= PAUSE_MAX);
        }
        pause
    }

    #[test]
    fn compaction_pauses_only_while_clients_wait() {
        let mut pace = Pace::new();
        assert_eq!(steps(&mut pace, 20, 3, 2), Duration::ZERO);
        let busy = steps(&mut pace, 20, 30, 2);
        assert_eq!(busy, WORKED * 9, "a tenth of the time");
        let later = steps(&mut pace, 30, 3, 2);
        assert!(later < WORKED, "{later:?}");
        assert_eq!(steps(&mut pace, 60, 3, 2), Duration::ZERO);
    }

    #[test]
    fn full_level_0_allows_no_pause() {
        let mut pace = Pace::new();
        steps(&mut pace, 20, 3, 2);
        assert_eq!(steps(&mut pace, 20, 30, LEVEL0_FULL), Duration::ZERO);
        assert!(steps(&mut pace, 1, 30, LEVEL0_FULL - 1) > Duration::ZERO);
    }

    #[test]
    fn without_new_syncs_the_pauses_end() {
        let mut pace = Pace::new();
        steps(&mut pace, 5, 3, 2);
        steps(&mut pace, 5, 30, 2);
        let now = Instant::from_nanos(9_000_000_000);
        for _ in 0..61 {
            pace.record_sync(now, Duration::from_millis(30), 10);
        }
        assert_eq!(pace.pause(WORKED, 2), Duration::ZERO);
    }

    #[test]
    fn busy_readers_get_most_of_the_time_until_a_write_comes() {
        let (mut pace, worked) = (Pace::new(), Duration::from_millis(4));
        let mut step = |syncs, reads| {
            pace.record(Instant::default(), (Duration::ZERO, syncs), reads);
            (pace.pause(worked, 1).as_millis(), pace.pause(worked, LEVEL0_FULL).as_millis())
        };
        assert_eq!(step(1, 1_000), (0, 0), "writers read too");
        assert_eq!(step(1, 1_003), (0, 0));
        assert_eq!(step(1, 2_000), (36, 36));
        assert_eq!(step(2, 3_000), (29, 0));
    }
}
