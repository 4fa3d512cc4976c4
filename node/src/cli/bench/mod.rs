//! `starling bench`: measures throughput and latency.
//!
//! Each connection sends its next request when the last one is answered. `--rate` limits the number
//! of requests per second. Then the latency of a late request counts from the moment at which it
//! was due. Otherwise a stall of the cluster would show in one request only, and not in those that
//! it delayed.
//!
//! All keys are written once before the measurement. Each connection writes only its own keys, with
//! the context of its last write, so that there are no siblings. It reads all keys.
//!
//! | arguments | target |
//! |---|---|
//! | `--target URL,URL` | a running cluster |
//! | `--spawn 3` | three node processes on loopback, with data in a temporary folder |
//! | `--bare` | a bare axum server with a map in memory: the limit of this machine |
//! | `--spawn 3 --bare` | both in turns, and their ratio |
//! | `--spawn 3 --rate 1000 --outage 60s` | a cluster whose last node dies and returns |
//! | `--handshakes` | two nodes that only begin encrypted connections, in memory, on one core |

mod bare;
mod load;
mod outage;
mod report;
mod spawn;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;

use super::credentials::Credentials;
use super::node_url::NodeUrl;
use super::{Exit, Failure};
use crate::tls::Handshakes;
pub(super) use bare::BareArgs;
use load::{Load, Measured};
use report::Row;

/// Measure throughput and latency.
#[derive(Args, Debug, Clone)]
pub(super) struct BenchArgs {
    /// Nodes to load, as http://host:port, separated by commas. Each gets the same number of
    /// connections
    #[arg(long, value_delimiter = ',', value_name = "URL")]
    target: Vec<String>,
    /// Start this number of nodes on this machine and load them
    #[arg(long, value_name = "NODES", conflicts_with = "target")]
    spawn: Option<u16>,
    /// Start a second cluster, with encrypted connections and access tokens. Measure both in turns
    #[arg(long, requires = "spawn", conflicts_with = "outage")]
    secure: bool,
    /// Load a bare axum server with a map in memory. With another target, measure both in turns
    #[arg(long)]
    bare: bool,
    /// Measure handshakes of encrypted connections between nodes, without a network
    #[arg(long, conflicts_with_all = ["target", "spawn", "bare"])]
    handshakes: bool,
    /// Number of connections, each with one request at a time
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4096))]
    connections: u32,
    /// Share of reads among the requests, from 0 to 1
    #[arg(long, default_value_t = 0.5, value_parser = share)]
    reads: f64,
    /// Bytes of each value
    #[arg(
        long,
        default_value_t = 1000,
        value_parser = clap::value_parser!(u32).range(8..=1_000_000)
    )]
    value: u32,
    /// Number of keys
    #[arg(
        long,
        default_value_t = 10_000,
        value_parser = clap::value_parser!(u32).range(1..=10_000_000)
    )]
    keys: u32,
    /// Time to measure, such as 10s or 500ms
    #[arg(long, default_value = "10s", value_parser = duration)]
    duration: Duration,
    /// Time to load before measuring
    #[arg(long, default_value = "2s", value_parser = duration)]
    warmup: Duration,
    /// Kill the last node for this time, start it again, and wait until it has got its hints. The
    /// other nodes get the load. --keys times --value must be less than hints.bytes_max, 256 MiB
    #[arg(
        long,
        value_name = "TIME",
        requires_all = ["spawn", "rate"],
        conflicts_with = "bare",
        value_parser = duration
    )]
    outage: Option<Duration>,
    /// Remove the data of the killed node, and wait until it has got all of it back
    #[arg(long, requires = "outage")]
    wipe: bool,
    /// Highest number of requests per second, over all connections
    #[arg(long, value_name = "PER_SECOND")]
    rate: Option<f64>,
    /// Replicas that must answer a read: one, quorum, all, each, global or a number
    #[arg(long)]
    r: Option<String>,
    /// Replicas that must ack a write: one, quorum, all, each, global or a number
    #[arg(long)]
    w: Option<String>,
    /// Count fallbacks in place of replicas that are down [default: the node's replication.sloppy]
    #[arg(long, value_name = "BOOL")]
    sloppy: Option<bool>,
    /// Let reads ask for what their connection has seen of the key, with after=TOKEN
    #[arg(long, conflicts_with = "bare")]
    after: bool,
    /// Number of rounds when two targets are measured. The median round is shown
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Worker threads of the load generator and of each node. 0: one for each core
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// The setting storage.sync of the started nodes
    #[arg(long, default_value = "always", value_parser = ["always", "interval"])]
    sync: String,
    /// Print the results in JSON
    #[arg(long)]
    json: bool,
}

/// Reason why there are no results.
#[derive(Debug, thiserror::Error)]
enum BenchError {
    /// The arguments name no target.
    #[error("nothing to load: give --target http://host:port, --spawn 3, or --bare")]
    NoTarget,
    /// A target cannot be used.
    #[error("cannot use the target {target}: {reason}")]
    Target {
        /// Target, as given.
        target: String,
        /// Cause.
        reason: String,
    },
    /// A process did not start.
    #[error("cannot start {what}: {reason}")]
    Start {
        /// Process.
        what: String,
        /// Cause.
        reason: String,
    },
    /// No node would be left to load.
    #[error("an outage of one node needs others: give --spawn 2 or more")]
    Alone,
    /// The keys could not be written before measuring.
    #[error("cannot write the keys before measuring: {0}")]
    Preload(String),
    /// A file could not be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Runs `starling bench`.
pub(super) fn command(args: BenchArgs) -> Result<Exit, Failure> {
    let threads = args.threads;
    let report = on_threads(threads, run(args))?;
    super::print(&report)?;
    Ok(Exit::Ok)
}

/// Runs `starling bench-bare`, the process that `--bare` starts.
pub(super) fn bare_command(args: BareArgs) -> Result<Exit, Failure> {
    on_threads(args.threads, bare::serve(args))?;
    Ok(Exit::Ok)
}

fn on_threads<T>(
    threads: usize,
    work: impl Future<Output = Result<T, BenchError>>,
) -> Result<T, Failure> {
    let done = super::block_on_threads(threads, work)?;
    done.map_err(|error| Failure::unavailable(error.to_string()))
}

/// Runs the load and returns the report to print.
async fn run(args: BenchArgs) -> Result<String, BenchError> {
    if args.handshakes {
        return Ok(report::handshakes(&args, &Handshakes::measure(args.duration)?));
    }
    if let (Some(outage), Some(nodes)) = (args.outage, args.spawn) {
        return outage::run(&args, nodes, outage).await;
    }
    let mut targets: Vec<Target> = Vec::new();
    if args.bare {
        targets.push(Target::started("bare", spawn::bare(args.threads).await?));
    }
    if let Some(nodes) = args.spawn {
        let name = format!("{nodes} nodes, sync: {}", args.sync);
        targets.push(Target::started(&name, spawn::cluster(nodes, &args, false).await?));
        if args.secure {
            let processes = spawn::cluster(nodes, &args, true).await?;
            targets.push(Target::started(&format!("{name}, with TLS and tokens"), processes));
        }
    } else if !args.target.is_empty() {
        let mut addresses = Vec::new();
        let mut credentials = Credentials::default();
        for target in &args.target {
            let address = resolve(target).await?;
            addresses.push(address);
            // If one target needs TLS, all get it.
            if !credentials.is_encrypted() {
                credentials = credentials_for(target, address).await?;
            }
        }
        let name = args.target.join(",");
        targets.push(Target { name, addresses, credentials, _processes: None });
    }
    if targets.is_empty() {
        return Err(BenchError::NoTarget);
    }
    let rounds = if targets.len() > 1 { args.rounds } else { 1 };
    let mut turns: Vec<Vec<Measured>> = targets.iter().map(|_| Vec::new()).collect();
    for round in 0..rounds {
        for (target, turns) in targets.iter().zip(&mut turns) {
            progress(&format!("round {} of {rounds}: {}", round + 1, target.name));
            let quorums = target.name != "bare";
            let load = Load::new(&args, target.reached(), quorums, round == 0);
            turns.push(load.run().await?);
        }
    }
    let rows: Vec<Row> = targets
        .iter()
        .zip(turns)
        .filter_map(|(target, turns)| Row::median(&target.name, turns))
        .collect();
    Ok(if args.json { report::json(&args, &rows) } else { report::text(&args, &rows) })
}

struct Target {
    name: String,
    addresses: Vec<SocketAddr>,
    credentials: Credentials,
    _processes: Option<spawn::Processes>,
}

impl Target {
    fn started(name: &str, processes: spawn::Processes) -> Self {
        let (addresses, credentials) = (processes.addresses.clone(), processes.credentials.clone());
        Self { name: name.to_owned(), addresses, credentials, _processes: Some(processes) }
    }

    /// Where its nodes are, and what they want to see.
    fn reached(&self) -> (Vec<SocketAddr>, Credentials) {
        (self.addresses.clone(), self.credentials.clone())
    }
}

async fn credentials_for(target: &str, address: SocketAddr) -> Result<Credentials, BenchError> {
    let bad = |reason: String| BenchError::Target { target: target.to_owned(), reason };
    let node: NodeUrl = target.trim_end_matches('/').parse().map_err(bad)?;
    let deadline = crate::runtime::time::now() + Duration::from_secs(10);
    node.credentials(address, deadline).await.map_err(|failure| bad(failure.message))
}

async fn resolve(target: &str) -> Result<SocketAddr, BenchError> {
    let bad = |reason: String| BenchError::Target { target: target.to_owned(), reason };
    target.trim_end_matches('/').parse::<NodeUrl>().map_err(bad)?;
    let host = target.split_once("://").map_or(target, |(_, host)| host).trim_end_matches('/');
    let deadline = crate::runtime::time::now() + Duration::from_secs(10);
    let chosen = super::node_url::addresses::choose(host, deadline).await;
    chosen.map_err(|failure| bad(failure.message))
}

/// Prints what is being measured, since a run takes many seconds.
#[expect(clippy::print_stderr, reason = "progress of a command-line program")]
fn progress(what: &str) {
    eprintln!("{what} …");
}

fn share(text: &str) -> Result<f64, String> {
    let share = text.parse().ok().filter(|share| (0.0..=1.0).contains(share));
    share.ok_or_else(|| "use a number from 0 to 1".into())
}

fn duration(text: &str) -> Result<Duration, String> {
    let parsed = crate::http::date::duration(text).filter(|time| time.as_secs() < 86_400);
    parsed.ok_or_else(|| "use a time such as 10s, 500ms or 2m".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("10s"), Ok(Duration::from_secs(10)));
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("1.5m"), Ok(Duration::from_secs(90)));
        for bad in ["10", "s", "-1s", "0s", "24h"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
