//! What a node waits for before it serves: founders and seeds that it has not heard yet, or a
//! cluster to join.
//!
//! The configuration gives founders by name and seeds by address. So the node can say which
//! founders are missing, and for each silent seed what is wrong: its name does not resolve, no
//! process answers, or its gossip comes from another cluster or has another secret. If gossip does
//! not show the reason, a call over TCP may.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::{Gossip, Seed};
use crate::config::Config;
use crate::domain::membership::DropReason;
use crate::rpc::identity::LocalInfo;
use crate::rpc::probe;
use crate::runtime::sync::lock;
use crate::runtime::task::{self, JoinHandle};
use crate::runtime::time;

/// Time between two checks of the seeds. Each check writes one line to the log.
const CHECK_EVERY: Duration = Duration::from_secs(4);
/// Seeds checked and reported at most.
const SEEDS_MAX: usize = 16;

/// A seed that was not heard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SilentSeed {
    /// `host:port`, as configured.
    pub address: String,
    /// The likely reason, as a sentence without its end.
    pub reason: String,
}

/// What a starting node waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WaitingFor {
    /// The node joins a cluster that exists, and knows no member that has a ring.
    pub is_alone: bool,
    /// Founders that were not heard of yet.
    pub founders: Vec<String>,
    /// Seeds that were silent at the last check.
    pub seeds: Vec<SilentSeed>,
}

impl WaitingFor {
    /// Describes it in a sentence or two.
    pub fn text(&self) -> String {
        let mut text = if self.is_alone {
            "it joins the cluster of its seeds, and has not heard of a node there that serves yet"
                .to_owned()
        } else if self.founders.is_empty() {
            return "it is joining the cluster".to_owned();
        } else {
            let founders = self.founders.join(", ");
            format!(
                "it has not heard of the founders {founders} yet, and needs all founders once to \
                 build the ring"
            )
        };
        for SilentSeed { address, reason } in &self.seeds {
            text += &format!(". Seed {address}: {reason}");
        }
        text
    }
}

/// The progress of a start. Shared by the task that checks seeds and the HTTP server.
pub struct Progress {
    gossip: Gossip,
    joins_cluster: bool,
    founders: Vec<String>,
    silent_seeds: Mutex<Vec<SilentSeed>>,
}

impl Progress {
    /// What the node waits for now.
    pub(crate) fn waiting_for(&self) -> WaitingFor {
        let founders = self.gossip.missing(&self.founders).into_iter().map(str::to_owned).collect();
        let seeds = lock(&self.silent_seeds).clone();
        let is_alone = self.joins_cluster && self.gossip.newest_ring().is_none();
        WaitingFor { is_alone, founders, seeds }
    }

    /// Why the node does not serve yet.
    pub(crate) fn text(&self) -> String {
        self.gossip.doubt().map_or_else(|| self.waiting_for().text(), |doubt| doubt.text())
    }

    async fn check_seeds(&self, local: &LocalInfo) {
        let mut silent = Vec::new();
        for seed in self.gossip.silent_seeds().into_iter().take(SEEDS_MAX) {
            let reason = reason(&seed, local).await;
            silent.push(SilentSeed { address: seed.address, reason });
        }
        *lock(&self.silent_seeds) = silent;
    }
}

/// Checks the seeds from time to time, until it is dropped.
pub struct SeedCheck {
    progress: Arc<Progress>,
    task: JoinHandle<()>,
}

impl SeedCheck {
    /// Starts the task. `local` introduces this node to processes at silent seeds.
    pub fn start(gossip: Gossip, config: &Config, local: LocalInfo) -> Self {
        let progress = Arc::new(Progress {
            gossip,
            joins_cluster: config.joins_cluster(),
            founders: if config.joins_cluster() { Vec::new() } else { config.founder_names() },
            silent_seeds: Mutex::default(),
        });
        let checked = progress.clone();
        let task = task::spawn(async move {
            loop {
                time::sleep(CHECK_EVERY).await;
                checked.check_seeds(&local).await;
                tracing::warn!("this node does not serve yet: {}", checked.text());
            }
        });
        Self { progress, task }
    }

    /// The progress of the start, now and later.
    pub fn progress(&self) -> Arc<Progress> {
        self.progress.clone()
    }
}

impl Drop for SeedCheck {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn reason(seed: &Seed, local: &LocalInfo) -> String {
    let first = match &seed.found {
        Ok(addresses) => addresses.first().copied(),
        Err(error) => return format!("its name does not resolve: {error}"),
    };
    match (seed.dropped, first) {
        (Some(DropReason::OtherCluster), _) => {
            "the node there is of another cluster: compare `cluster` in both files, and the \
             ids in `starling status`"
                .to_owned()
        }
        (Some(DropReason::OtherSecret), _) => {
            "the node there has another secret_file, or none".to_owned()
        }
        (Some(DropReason::Unreadable), _) => {
            "its gossip cannot be read: the node there has a secret_file and this one has none, or \
             it runs another release"
                .to_owned()
        }
        (None, Some(address)) => probe::probe(local, address).await,
        (None, None) => "its name resolves to no address".to_owned(),
    }
}
