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
    nodes: BTreeMap<NodeNo, Versions>,
    is_upgraded: bool,
}

/// What one node has run so far.
#[derive(Clone, Copy, Default)]
struct Versions {
    processes: u64,
    /// True if its latest process is of the last release.
    is_old: bool,
    /// True if any of its processes was.
    was_old: bool,
}

impl Mixed {
    pub(crate) fn new(seed: u64, before: Boot) -> Self {
        Self { seed, before, state: Mutex::default() }
    }

    /// True if the next process of `node` will be of the last release.
    fn is_next_old(&self, node: NodeNo) -> bool {
        let state = lock(&self.state);
        let number = state.nodes.get(&node).map_or(0, |versions| versions.processes) + 1;
        let mut die = Dice::new(self.seed).stream("version", u64::from(node.0), number);
        !state.is_upgraded && die.chance(50)
    }

    /// Counts a new process of `node`. True: it is of the last release.
    fn start(&self, node: NodeNo, is_copy: bool) -> bool {
        let is_old = self.is_next_old(node);
        let mut state = lock(&self.state);
        let versions = state.nodes.entry(node).or_default();
        versions.processes += 1;
        // A copy of the node elsewhere says nothing about the node.
        if !is_copy {
            versions.is_old = is_old;
            versions.was_old |= is_old;
        }
        is_old
    }
}

impl Nodes for Mixed {
    fn boot(&self, site: Site) -> Pin<Box<dyn Future<Output = String> + Send>> {
        if !self.start(site.node, site.elsewhere.is_some()) {
            return Starling.boot(site);
        }
        trace::add(events::LastReleaseStarted { node: site.node }.pack());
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
        let old = state.nodes.iter().filter(|(_, versions)| versions.is_old);
        old.map(|(node, _)| *node).collect()
    }

    fn meets_last_release(&self, node: NodeNo) -> bool {
        let was_old = lock(&self.state).nodes.get(&node).is_some_and(|versions| versions.was_old);
        was_old || self.is_next_old(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_meets_the_last_release_only_through_its_own_processes() {
        let mut spared = 0;
        for seed in 0..40 {
            let mixed = Mixed::new(seed, Arc::new(|_| Box::pin(std::future::pending())));
            while !mixed.start(NodeNo(2), false) {}
            let is_first_old = mixed.start(NodeNo(1), false);
            let meets = mixed.meets_last_release(NodeNo(1));
            let is_second_old = mixed.start(NodeNo(1), false);
            assert_eq!(meets, is_first_old || is_second_old, "seed {seed}");
            spared += u32::from(!meets);
        }
        assert!(spared > 0);
    }
}
