//! Compares a cluster of 1,000,000 keys with one of 100,000.
//!
//! They take short turns, since the speed of a machine drifts. Outside of its turns a cluster is
//! stopped, so that it pays for all of its compaction, and the other one for none.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::load::{Load, Measured, Work};
use crate::{Result, print_ratio, starling, usage};

type Cluster = Load<starling::Client>;

const KEYS: [u32; 2] = [1_000_000, 100_000];
const TURN: Duration = Duration::from_secs(1);
/// Time for the last writes to reach the third replica.
const DRAIN: Duration = Duration::from_millis(10);

/// Prints the ratios right after loading, then with all files in the page cache, then at rest.
pub async fn run(binary: &Path) -> Result<()> {
    let mut both = Vec::new();
    for keys in KEYS {
        let cluster = Load::fill(starling::start(binary).await?, keys, starling::connect).await?;
        stop(&cluster).await?;
        both.push(cluster);
    }
    compare("GET after loading", &mut both, Work::Get, 4).await?;
    compare("PUT after loading", &mut both, Work::Put, 4).await?;
    // What is left of the difference is the store's own cost.
    both.iter().for_each(|cluster| usage::fill_page_cache(cluster.processes.folder()));
    compare("GET cached", &mut both, Work::Get, 4).await?;
    compare("PUT cached", &mut both, Work::Put, 4).await?;
    for cluster in &both {
        cluster.processes.signal_all("CONT")?;
    }
    for cluster in &both {
        cluster.processes.settle().await;
    }
    for cluster in &both {
        usage::fill_page_cache(cluster.processes.folder());
        stop(cluster).await?;
    }
    compare("GET at rest", &mut both, Work::Get, 6).await?;
    // Long enough to compact all of the larger one.
    compare("PUT sustained", &mut both, Work::Put, 40).await?;
    for (cluster, keys) in both.into_iter().zip(KEYS) {
        cluster.processes.signal_all("CONT")?;
        println!("memory with {keys} keys: {} MB", usage::peak_mb(&cluster.processes.ids()));
        time_commands(binary, &cluster, keys)?;
    }
    Ok(())
}

async fn stop(cluster: &Cluster) -> Result<()> {
    tokio::time::sleep(DRAIN).await;
    cluster.processes.signal_all("STOP")
}

async fn compare(what: &str, both: &mut [Cluster], work: Work, rounds: u32) -> Result<()> {
    let mut turns = [Vec::new(), Vec::new()];
    for _ in 0..rounds {
        for (cluster, turns) in both.iter_mut().zip(&mut turns) {
            cluster.processes.signal_all("CONT")?;
            turns.push(cluster.measure(work, TURN).await?);
            stop(cluster).await?;
        }
    }
    let [large, small] = turns.map(|turns| Measured::mean(&turns));
    print_ratio(&format!("{what}, large over small"), large, small);
    Ok(())
}

/// Times the commands that should not depend on the number of `keys`.
fn time_commands(binary: &Path, cluster: &Cluster, keys: u32) -> Result<()> {
    let node = cluster.processes.addresses[0];
    for key in 0..10 {
        starling::command(binary, node, &["put", "small", &key.to_string(), "1"])?;
    }
    for (what, command, lines) in
        [("export", &["export", "small"][..], 10), ("count", &["buckets"], 5)]
    {
        let began = Instant::now();
        let output = starling::command(binary, node, command)?;
        if output.lines().count() != lines {
            return Err(format!("unexpected output of {command:?}: {output}").into());
        }
        println!("{what} beside {keys} keys: {:.3} s", began.elapsed().as_secs_f64());
    }
    Ok(())
}
