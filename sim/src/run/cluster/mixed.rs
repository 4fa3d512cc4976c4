//! Nodes of two versions in one cluster, on the same disks: what a rolling upgrade and a downgrade
//! do.
//!
//! Each process of a node is of either version, as the seed says. So every restart may be an
//! upgrade or a downgrade. When the faults end, the upgrade is finished: all nodes are restarted
//! with today's version. The first process of n1 is of today's version too, since the harness asks
//! it where keys live.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use starling::config::Config;
use starling_world::trace;

use crate::dice::Dice;
use crate::events;
use crate::machine::NodeNo;

use super::node::{Starling, prepare};
use super::nodes::{Abilities, Nodes, Site};
use crate::run::evidence::exits::Exit;
use crate::run::lock;

/// Runs one process of a node of another version until it ends. Returns why it ended.
pub type Boot = Arc<dyn Fn(Config) -> Pin<Box<dyn Future<Output = String> + Send>> + Send + Sync>;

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
        let is_first_of_all = node == NodeNo(1) && *count == 1;
        let is_old = !state.is_upgraded && !is_first_of_all && die.chance(50);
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
                // Nothing answers the harness: it asks today's nodes alone.
                Ok(config) => {
                    let words = before(config).await;
                    exit_of_release(&words).with(words)
                }
                Err(why) => why,
            }
        })
    }

    fn abilities(&self) -> Abilities {
        Abilities { tells_steps: false, ..Starling.abilities() }
    }

    fn to_be_upgraded(&self) -> Vec<NodeNo> {
        let state = &mut *lock(&self.state);
        state.is_upgraded = true;
        let old = state.processes.iter().filter(|(_, (_, is_old))| *is_old);
        old.map(|(node, _)| *node).collect()
    }
}

/// Why a node of an earlier release has ended. A [`Boot`] returns only words, but those of a
/// release never change.
fn exit_of_release(words: &str) -> Exit {
    let known = [
        ("asked to stop", Exit::AskedToStop),
        ("a live process at", Exit::NameTaken),
        ("up with --lost", Exit::GivenUp),
        ("is damaged at byte", Exit::Damaged),
        ("has format version", Exit::Damaged),
    ];
    let found = known.into_iter().find(|(part, _)| words.contains(part));
    found.map_or(Exit::CannotStart, |(_, exit)| exit)
}
