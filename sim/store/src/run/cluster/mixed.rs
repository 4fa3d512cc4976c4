//! Nodes of two versions in one cluster, on the same disks: what a rolling upgrade and a downgrade
//! do.
//!
//! Each process of a node is of either version, as the seed says. So every restart may be an
//! upgrade or a downgrade. When the faults end, the upgrade is finished: all nodes are restarted
//! with today's version.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use starling::config::Config;
use starling_world::trace;
use tokio::sync::mpsc;

use crate::dice::Dice;
use crate::events;
use crate::machine::NodeNo;

use super::neighbor;
use super::node::{Starling, prepare};
use super::nodes::{Abilities, Nodes, Question, Site};
use crate::run::lock;

/// Runs one process of a node of another version until it ends. Returns why it ended.
pub type Boot = Arc<dyn Fn(Start) -> Pin<Box<dyn Future<Output = String> + Send>> + Send + Sync>;

/// What such a process starts with.
#[derive(Debug)]
pub struct Start {
    /// Its settings, as today's version has them.
    pub config: Config,
    /// The configured id of the cluster.
    pub cluster_id: Option<&'static str>,
    /// The questions of the harness, which it must answer.
    pub questions: mpsc::UnboundedReceiver<Question>,
}

/// Makes nodes of both versions.
pub(crate) struct Mixed {
    seed: u64,
    before: Boot,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The number of processes that each node had, and whether the last one is of the earlier
    /// version.
    processes: BTreeMap<NodeNo, (u64, bool)>,
    is_upgraded: bool,
}

impl Mixed {
    pub(crate) fn new(seed: u64, before: Boot) -> Self {
        Self { seed, before, state: Mutex::default() }
    }

    /// Draws the version of the next process of a node. True: the earlier one.
    fn is_next_old(&self, site: &Site) -> bool {
        let node = site.node;
        let state = &mut *lock(&self.state);
        let (count, is_last_old) = state.processes.entry(node).or_default();
        *count += 1;
        let mut die = Dice::new(self.seed).stream("version", u64::from(node.0), *count);
        let is_old = !state.is_upgraded && die.chance(50);
        // A copy of the node elsewhere says nothing about the node.
        if site.elsewhere.is_none() {
            *is_last_old = is_old;
        }
        is_old
    }
}

impl Nodes for Mixed {
    fn boot(&self, site: Site) -> Pin<Box<dyn Future<Output = String> + Send>> {
        if !self.is_next_old(&site) {
            return Starling.boot(site);
        }
        trace::add(events::EarlierVersion { node: site.node }.pack());
        let before = Arc::clone(&self.before);
        Box::pin(async move {
            match prepare(&site).await {
                Ok(config) => {
                    let cluster_id = neighbor::configured_id(&site.plan);
                    before(Start { config, cluster_id, questions: site.questions }).await
                }
                Err(why) => why,
            }
        })
    }

    fn abilities(&self) -> Abilities {
        Starling.abilities()
    }

    fn to_be_upgraded(&self) -> Vec<NodeNo> {
        let state = &mut *lock(&self.state);
        state.is_upgraded = true;
        let old = state.processes.iter().filter(|(_, (_, is_old))| *is_old);
        old.map(|(node, _)| *node).collect()
    }
}
