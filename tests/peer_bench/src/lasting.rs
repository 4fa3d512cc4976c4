//! Writes new keys for 15 minutes, at half of the highest rate. All of them expire or are deleted,
//! so disk, memory and latency should stay level.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep_until;

use crate::processes::Processes;
use crate::{Result, starling, usage};

const CONNECTIONS: u32 = 64;
const TTL_S: u32 = 30;
/// One of so many keys has no TTL, and is deleted.
const DELETED_EVERY: u32 = 4;
/// The minutes at full speed, on a cluster of their own. The last one gives the highest rate: only
/// by then does each write also cost a collection and its compactions.
const CALIBRATION_MINUTES: u32 = 4;
const MINUTE: Duration = Duration::from_secs(60);
const SAMPLES_PER_MINUTE: u32 = 30;

/// What was measured in some time.
#[derive(Default)]
struct Period {
    latencies: Vec<Duration>,
    failures: usize,
    /// Samples of the mean over the nodes.
    disk_mb: Vec<f64>,
    memory_mb: Vec<f64>,
}

/// Runs the load for three times `third_minutes`.
pub async fn run(binary: &Path, third_minutes: u32) -> Result<()> {
    let rate = highest_rate(binary).await? / 2.0;
    println!("half of the highest rate: {rate:.0} writes/s");
    let processes = starling::start(binary).await?;
    let (current, began) = (Rc::new(RefCell::new(Period::default())), Instant::now());
    let interval = Duration::from_secs_f64(f64::from(CONNECTIONS) / rate);
    let writers = start_writers(&processes, interval, &current).await?;
    let mut minutes = Vec::new();
    for minute in 0..3 * third_minutes {
        for sample in 1..=SAMPLES_PER_MINUTE {
            sleep_until((began + MINUTE * minute + MINUTE * sample / SAMPLES_PER_MINUTE).into())
                .await;
            let mut period = current.borrow_mut();
            period.disk_mb.push(usage::disk_mb(processes.folder()) / 3.0);
            period.memory_mb.push(usage::resident_mb(&processes.ids()) / 3.0);
        }
        minutes.push(current.take());
        print_period(&format!("minute {}", minute + 1), &minutes[minute as usize..]);
    }
    for writer in writers {
        writer.abort();
    }
    let thirds: Vec<Summary> = minutes.chunks(third_minutes as usize).map(Summary::of).collect();
    for (what, last, earlier) in [
        ("disk, last third over middle third", thirds[2].disk_mb, thirds[1].disk_mb),
        ("memory, last third over middle third", thirds[2].memory_mb, thirds[1].memory_mb),
        ("p99, last third over first third", thirds[2].p99_ms, thirds[0].p99_ms),
    ] {
        println!("{what}: {last:.1} / {earlier:.1} = {:.2}", last / earlier);
    }
    print_period("all", &minutes);
    Ok(())
}

async fn highest_rate(binary: &Path) -> Result<f64> {
    let processes = starling::start(binary).await?;
    let period = Rc::new(RefCell::new(Period::default()));
    let writers = start_writers(&processes, Duration::ZERO, &period).await?;
    let mut rate = 0.0;
    for minute in 1..=CALIBRATION_MINUTES {
        tokio::time::sleep(MINUTE).await;
        let Period { failures, latencies, .. } = period.take();
        if failures > 0 {
            return Err(format!("{failures} writes failed").into());
        }
        rate = latencies.len() as f64 / MINUTE.as_secs_f64();
        println!("full speed, minute {minute}: {rate:.0} writes/s");
    }
    for writer in writers {
        writer.abort();
    }
    Ok(rate)
}

/// Each connection sends one write in each `interval`.
async fn start_writers(
    processes: &Processes,
    interval: Duration,
    period: &Rc<RefCell<Period>>,
) -> Result<Vec<JoinHandle<()>>> {
    let mut writers = Vec::new();
    for at in 0..CONNECTIONS {
        let mut client = starling::connect(&processes.addresses, at as usize % 3).await?;
        let due = Instant::now() + interval * at / CONNECTIONS;
        let mut pace = Pace { due, interval, period: period.clone() };
        writers.push(spawn_local(async move {
            for count in 0..u32::MAX / CONNECTIONS {
                let key = count * CONNECTIONS + at;
                if count % DELETED_EVERY > 0 {
                    pace.time(client.create(key, Some(TTL_S))).await;
                } else if let Some(context) = pace.time(client.create(key, None)).await {
                    pace.time(client.delete(key, &context)).await;
                }
            }
        }));
    }
    Ok(writers)
}

/// Sends the requests of one connection when they are due.
struct Pace {
    due: Instant,
    interval: Duration,
    period: Rc<RefCell<Period>>,
}

impl Pace {
    /// A request that the one before has delayed counts from when it was due.
    async fn time(&mut self, request: impl Future<Output = Result<String>>) -> Option<String> {
        let mut since = self.due;
        if Instant::now() < self.due {
            sleep_until(self.due.into()).await;
            since = Instant::now();
        }
        self.due += self.interval;
        let context = request.await.ok();
        let mut period = self.period.borrow_mut();
        period.latencies.push(since.elapsed());
        period.failures += usize::from(context.is_none());
        context
    }
}

/// Several minutes together.
struct Summary {
    rate: f64,
    p99_ms: f64,
    disk_mb: f64,
    memory_mb: f64,
}

impl Summary {
    fn of(minutes: &[Period]) -> Self {
        let mut all = Period::default();
        for minute in minutes {
            all.latencies.extend(&minute.latencies);
            all.disk_mb.extend(&minute.disk_mb);
            all.memory_mb.extend(&minute.memory_mb);
        }
        let count = all.latencies.len();
        let p99 = if count == 0 {
            MINUTE
        } else {
            *all.latencies.select_nth_unstable(count * 99 / 100).1
        };
        let mean = |samples: &[f64]| samples.iter().sum::<f64>() / samples.len() as f64;
        Self {
            rate: count as f64 / MINUTE.as_secs_f64() / minutes.len() as f64,
            p99_ms: p99.as_secs_f64() * 1e3,
            disk_mb: mean(&all.disk_mb),
            memory_mb: mean(&all.memory_mb),
        }
    }
}

fn print_period(what: &str, minutes: &[Period]) {
    let Summary { rate, p99_ms, disk_mb, memory_mb } = Summary::of(minutes);
    let failures: usize = minutes.iter().map(|minute| minute.failures).sum();
    println!(
        "{what}: {rate:.0} writes/s, {failures} failed, p99 {p99_ms:.1} ms; a node has \
         {disk_mb:.0} MB on disk and {memory_mb:.0} MB in memory"
    );
}
