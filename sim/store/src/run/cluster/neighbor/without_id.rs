//! Keeps the two clusters apart where neither side has a cluster id.
//!
//! The manual names this gap: two such nodes take each other for members. No check could judge what
//! follows. So the empty node of the second cluster hears only nodes with an id, until it has one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use starling_world::process::MachineId;
use starling_world::{link, machine, trace};

use crate::events::{self, node, world};
use crate::machine::NodeNo;
use crate::run::evidence::exits::Process;

/// The links from the nodes of the plan to the `empty` node.
pub(super) struct Firewall {
    nodes: Vec<MachineId>,
    empty: MachineId,
    is_lifted: AtomicBool,
}

impl Firewall {
    pub(super) fn install(nodes: Vec<MachineId>, empty: MachineId) -> Arc<Self> {
        let firewall = Arc::new(Self { nodes, empty, is_lifted: AtomicBool::new(false) });
        for &from in &firewall.nodes {
            link::block(from, empty, Process::latest(from).cluster_id().is_none());
            Arc::clone(&firewall).at_each(from, world::ProcessStart::NAME, true);
            Arc::clone(&firewall).at_each(from, node::ClusterIdTaken::NAME, false);
        }
        firewall
    }

    /// Counts each running node that is kept away now.
    pub(super) fn count(&self) {
        for (at, &from) in self.nodes.iter().enumerate() {
            if machine::is_running(from) && link::get(from, self.empty).blocked {
                trace::add(events::SkippedContactWithoutId { node: NodeNo::at_index(at) }.pack());
            }
        }
    }

    /// Opens all links for good, since the empty node has its id.
    pub(super) fn lift(&self) {
        self.is_lifted.store(true, Ordering::Relaxed);
        for &from in &self.nodes {
            link::block(from, self.empty, false);
        }
    }

    fn at_each(self: Arc<Self>, from: MachineId, event: &'static str, blocks: bool) {
        trace::on(from, event, 1, move || {
            if !self.is_lifted.load(Ordering::Relaxed) {
                link::block(from, self.empty, blocks);
                self.at_each(from, event, blocks);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use starling_world::{Config, time};

    use super::*;

    #[test]
    fn a_link_is_blocked_only_while_neither_end_has_an_id() {
        let config = Config { seed: 1, wall_start_ms: 0, keep_trace: trace::Keep::All };
        starling_world::run(config, async {
            let [own, empty] = [1, 2].map(|at| machine::add(&format!("n{at}"), [10, 0, 0, at]));
            let firewall = Firewall::install(vec![own], empty);
            let is_blocked_after = async |event: &'static str| {
                machine::start(own, move || async move { trace::emit(event, 0, 0) });
                time::sleep(Duration::from_millis(1)).await;
                link::get(own, empty).blocked
            };
            assert!(!is_blocked_after(node::ClusterIdTaken::NAME).await);
            assert!(is_blocked_after("idle").await);
            firewall.lift();
            assert!(!is_blocked_after("idle").await);
        });
    }
}
