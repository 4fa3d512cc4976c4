//! The gauges of the flight recorder: 40 numbers of the node, every 5 seconds, for 15 minutes.
//!
//! They take 200 KB of memory. In simulation they are not sampled: a run has gauges of its own.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use super::line::{Clock, Line};
use crate::domain::membership::Health;
use crate::http::App;
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};

/// Time between two samples.
pub const SAMPLE_EVERY: Duration = Duration::from_secs(5);
/// Samples that are kept.
const SAMPLES_MAX: usize = 15 * 60 / 5;

/// The last samples of a node.
#[derive(Debug, Default)]
pub struct Gauges(Mutex<Samples>);

#[derive(Debug, Default)]
struct Samples {
    kept: VecDeque<Sample>,
    /// What the node had counted at the last sample.
    totals: Vec<u64>,
}

#[derive(Debug)]
struct Sample {
    at: Instant,
    values: Vec<(&'static str, u64)>,
}

/// A number of the node.
#[derive(Clone, Copy)]
enum Gauge {
    /// As it is now.
    Now(u64),
    /// Counted since the start. The sample has what came since the last one.
    Total(u64),
}

/// What the process tells beside the node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Process {
    /// Open HTTP connections.
    pub connections: u64,
    /// Resident memory. 0: the system does not tell.
    pub memory_bytes: u64,
}

impl Gauges {
    /// Takes a sample, in place of the oldest one.
    pub fn sample(&self, app: &App, process: Process) {
        let read = read(app, process);
        let mut samples = self.lock();
        samples.add(time::now(), &read);
    }

    /// Formats the samples of the `last` time, a JSON object a line.
    pub(super) fn lines(&self, node: &str, last: Duration) -> String {
        let clock = Clock::read();
        let now = time::now();
        let samples = self.lock();
        let shown =
            samples.kept.iter().filter(|sample| now.since(sample.at) <= last).map(|sample| {
                let mut line = Line::new(clock, sample.at, node);
                sample.values.iter().for_each(|(name, value)| line.add(name, *value));
                line.end()
            });
        shown.collect()
    }

    fn lock(&self) -> MutexGuard<'_, Samples> {
        lock(&self.0)
    }
}

impl Samples {
    fn add(&mut self, at: Instant, read: &[(&'static str, Gauge)]) {
        self.totals.resize(read.len(), 0);
        let since_last = |((name, gauge), before): (&(&'static str, Gauge), &mut u64)| {
            let value = match *gauge {
                Gauge::Now(value) => value,
                Gauge::Total(total) => total.saturating_sub(std::mem::replace(before, total)),
            };
            (*name, value)
        };
        let values = read.iter().zip(&mut self.totals).map(since_last).collect();
        if self.kept.len() == SAMPLES_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back(Sample { at, values });
    }
}

/// Reads all gauges. `cargo sim import` uses some of them by their names.
fn read(app: &App, process: Process) -> [(&'static str, Gauge); 40] {
    use Gauge::{Now, Total};
    let metrics = &app.metrics;
    let stats = app.replica.engine().stats();
    let members = app.gossip.members();
    let up = members.iter().filter(|view| view.health == Health::Up).count();
    let view = app.coordinator.cluster().view();
    let (unverified, partitions) = app.anti_entropy.progress();
    let us = |time: Option<Duration>| Now(time.map_or(0, |time| time.as_micros() as u64));
    let [put, get] = metrics.foreground.smoothed(time::now());
    [
        ("reads", Total(metrics.reads.get())),
        ("writes", Total(metrics.writes.get())),
        ("read_us", us(get)),
        ("write_us", us(put)),
        ("quorum_unmet", Total(metrics.quorum_unmet.get())),
        ("deadline_exceeded", Total(metrics.deadline_exceeded.get())),
        ("overloaded", Total(metrics.http_overloaded.get())),
        ("hints_refused", Total(metrics.hints_refused.get())),
        ("http_connections", Now(process.connections)),
        ("in_flight", Now(app.in_flight() as u64)),
        ("body_bytes", Now(app.body_memory.used() as u64)),
        ("conflicts", Total(metrics.conflicts.get())),
        ("forwarded", Total(metrics.forwarded.get())),
        ("fallback_writes", Total(metrics.fallback_writes.get())),
        ("hedged_reads", Total(metrics.hedged_reads.get())),
        ("read_repairs", Total(metrics.read_repairs.get())),
        ("hints", Now(stats.hints)),
        ("hint_bytes", Now(stats.hint_bytes)),
        ("hints_stored", Total(metrics.hints_stored.get())),
        ("hints_delivered", Total(metrics.hints_delivered.get())),
        ("repair_differing", Total(metrics.repair_differing.get())),
        ("repair_failed", Total(metrics.repair_failed.get())),
        ("repair_bytes", Total(metrics.repair_bytes.get())),
        ("members", Now(members.len() as u64)),
        ("members_up", Now(up as u64)),
        ("ring", Now(u64::from(view.ring().number().number))),
        ("copies", Now(view.ring().n() as u64)),
        ("partitions", Now(partitions as u64)),
        ("partitions_unverified", Now(unverified as u64)),
        ("keys", Now(stats.keys)),
        ("memtable_bytes", Now(stats.memtable_bytes)),
        ("log_bytes", Now(stats.log_bytes)),
        ("log_pending_bytes", Now(stats.pending_bytes)),
        ("log_syncs", Total(stats.syncs)),
        ("log_sync_us", us(Some(stats.last_sync))),
        ("log_failures", Total(stats.failures)),
        ("table_bytes", Now(stats.table_bytes)),
        ("tables_new", Now(stats.tables_level0)),
        ("cache_misses", Total(stats.cache_misses)),
        ("memory_bytes", Now(process.memory_bytes)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_since_the_last_sample_and_old_samples_go() {
        let gauges = Gauges::default();
        for count in 1..=200 {
            let read = [("writes", Gauge::Total(count * 10)), ("keys", Gauge::Now(count))];
            let at = if count < 200 { Instant::from_nanos(0) } else { time::now() };
            gauges.lock().add(at, &read);
        }
        let lines = gauges.lines("n1", Duration::MAX);
        assert_eq!(lines.lines().count(), SAMPLES_MAX);
        assert!(
            lines.lines().next().unwrap().ends_with(r#""n1","writes":10,"keys":21}"#),
            "{lines}"
        );
        let last = gauges.lines("n1", Duration::from_millis(900));
        assert!(last.ends_with("\"writes\":10,\"keys\":200}\n"), "{last}");
        assert_eq!(last.lines().count(), 1);
    }
}
