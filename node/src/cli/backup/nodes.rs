//! The requests of a backup, restore or import: spread over the given nodes, with failover and
//! retries.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::Deserialize;

use crate::cli::export::{PATIENCE, PAUSE};
use crate::cli::node_url::{NodeUrl, ask, failure};
use crate::cli::{Exit, Failure, block_on};
use crate::client::{Request, Response};
use crate::domain::key::Printable;
use crate::domain::quorum::Level;
use crate::http::export::{ClusterIdentity, RANGES};
use crate::runtime::sync::lock;

/// Time for one response. A node responds sooner, unless it is paused.
const TIMEOUT: Duration = Duration::from_secs(61);
/// Time for which a node that failed is tried last.
const AVOIDED: Duration = Duration::from_secs(300);

/// Arguments that `starling backup` and `starling restore` share.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Options {
    /// Any node of the cluster. Name several for load balancing and failover
    #[arg(
        long,
        value_name = "URL",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:8001"
    )]
    node: Vec<NodeUrl>,
    /// Read level: one, quorum, all, each, global or a number
    #[arg(long, value_name = "R", default_value = "quorum", value_parser = level)]
    pub(in crate::cli) r: String,
    /// Parallel requests. Fewer put less load on the cluster
    #[arg(long, value_name = "N", default_value_t = 4)]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=RANGES as i64))]
    pub(in crate::cli) jobs: u8,
    /// How long to retry while the cluster is unavailable
    #[arg(long, value_name = "SECONDS", default_value_t = PATIENCE.as_secs())]
    retry_for: u64,
}

impl Options {
    /// The defaults, for a command that takes one node and no such flags.
    pub(in crate::cli) fn of(node: NodeUrl) -> Self {
        Self { node: vec![node], r: "quorum".to_owned(), jobs: 1, retry_for: PATIENCE.as_secs() }
    }
}

/// Checks the value of `--r` or `--w`.
pub(in crate::cli) fn level(text: &str) -> Result<String, &'static str> {
    let allowed = "allowed: one, quorum, all, each, global or a number";
    Level::parse(text).map(|_| text.to_owned()).ok_or(allowed)
}

/// The nodes of one cluster.
pub(in crate::cli) struct Nodes<'a> {
    options: &'a Options,
    turn: AtomicUsize,
    /// When each node last failed.
    failed_at: Mutex<Vec<Option<Instant>>>,
    /// The cluster that responded first.
    cluster: OnceLock<ClusterIdentity>,
    /// True if a node that has never responded may be starting. Otherwise its address is wrong.
    waits_for_start: bool,
}

/// Why one node gave no result.
enum Failed {
    /// It may work in a moment.
    Transient(Failure),
    /// The operator has to act.
    Lasting(Failure),
}

impl<'a> Nodes<'a> {
    pub(in crate::cli) fn new(options: &'a Options) -> Self {
        let failed_at = Mutex::new(vec![None; options.node.len()]);
        let (turn, cluster) = (AtomicUsize::new(0), OnceLock::new());
        Self { options, turn, failed_at, cluster, waits_for_start: false }
    }

    /// Also retries while no node has responded yet.
    pub(in crate::cli) fn waiting_for_start(self) -> Self {
        Self { waits_for_start: true, ..self }
    }

    /// Sends `request`, which must change nothing, to each node that is up. Checks that all are of
    /// one cluster, and returns that.
    pub(in crate::cli) fn identify(&self, request: &Request) -> Result<ClusterIdentity, Failure> {
        #[derive(Deserialize)]
        struct Identified {
            cluster: ClusterIdentity,
        }
        let identify = || {
            let Identified { cluster } = parse(&self.send(request)?)?;
            self.check(&cluster).map(|()| cluster)
        };
        for _ in 1..self.options.node.len() {
            identify()?;
        }
        identify()
    }

    /// Checks that a response is of the same cluster as all before it.
    pub(in crate::cli) fn check(&self, cluster: &ClusterIdentity) -> Result<(), Failure> {
        let first = self.cluster.get_or_init(|| cluster.clone());
        if first.matches(cluster) {
            return Ok(());
        }
        let (one, other) = (Printable(&first.name), Printable(&cluster.name));
        Err(Failure::usage(format!("--node leads to two different clusters: {one} and {other}")))
    }

    /// Sends `request` to one node after the other, and returns the first successful body.
    pub(in crate::cli) fn send(&self, request: &Request) -> Result<Bytes, Failure> {
        let since = Instant::now();
        loop {
            let mut lasting = None;
            let mut may_recover = false;
            let mut messages = Vec::new();
            for at in self.order() {
                match self.send_to(&self.options.node[at], request) {
                    Ok(body) => return Ok(body),
                    Err(Failed::Transient(failure)) => {
                        may_recover = true;
                        messages.push(failure.message);
                    }
                    Err(Failed::Lasting(failure)) => {
                        lasting = Some(failure.exit);
                        messages.push(failure.message);
                    }
                }
                lock(&self.failed_at)[at] = Some(Instant::now());
            }
            let message = messages.join("\n");
            match lasting.filter(|_| !may_recover) {
                Some(exit) => return Err(Failure { exit, message }),
                None => self.pause(since, Failure::unavailable(message))?,
            }
        }
    }

    /// Waits before a retry. Returns `failure` if the time for retries, counted `since`, is up.
    pub(in crate::cli) fn pause(&self, since: Instant, failure: Failure) -> Result<(), Failure> {
        if since.elapsed().as_secs() >= self.options.retry_for {
            return Err(failure);
        }
        std::thread::sleep(PAUSE);
        Ok(())
    }

    /// Returns the indexes of all nodes: round robin, and those that failed lately at the end.
    fn order(&self) -> Vec<usize> {
        let failed_at = lock(&self.failed_at);
        let mut order: Vec<usize> = (0..failed_at.len()).collect();
        order.rotate_left(self.turn.fetch_add(1, Ordering::Relaxed) % failed_at.len());
        order.sort_by_cached_key(|at| failed_at[*at].is_some_and(|at| at.elapsed() < AVOIDED));
        order
    }

    fn send_to(&self, node: &NodeUrl, request: &Request) -> Result<Bytes, Failed> {
        let response = match block_on(ask(node, request.clone(), TIMEOUT)) {
            Ok(response) if (200..300).contains(&response.status) => return Ok(response.body),
            // The advice to try again in a second is dropped: this command does that.
            Ok(response) => Response { retry_after: None, ..response },
            // No node has responded yet, so the address is probably wrong.
            Err(failure) if self.cluster.get().is_none() && !self.waits_for_start => {
                return Err(Failed::Lasting(failure));
            }
            Err(failure) => return Err(by_exit(failure)),
        };
        Err(by_exit(failure(&format!("request to {node} failed"), &response)))
    }
}

fn by_exit(failure: Failure) -> Failed {
    match failure.exit == Exit::Unavailable {
        true => Failed::Transient(failure),
        false => Failed::Lasting(failure),
    }
}

/// Reads the body of a response.
pub(in crate::cli) fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Failure> {
    serde_json::from_slice(body)
        .map_err(|error| Failure::unavailable(format!("unexpected response of a node: {error}")))
}
