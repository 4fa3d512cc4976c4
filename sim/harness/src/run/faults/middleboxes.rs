//! Puts a middlebox before a node for each fault of its connections.

use starling_world::net::middlebox::{self, Action};

use super::Faults;
use crate::effect::{Effect, Fault};
use crate::machine::{Machine, NodeNo};

impl Faults {
    /// Adds the middlebox of the fault at `place`, or with `None` removes it.
    pub(super) fn set_middlebox(
        &self,
        place: usize,
        node: NodeNo,
        has_clients: bool,
        action: Option<Action>,
    ) {
        let Some(action) = action else { return middlebox::remove(place) };
        let peers =
            self.peers(node, has_clients).into_iter().map(|peer| self.cluster.machine(peer));
        middlebox::add(place, self.cluster.node_machine(node), peers.collect(), action);
    }

    /// Datagrams pass a middlebox, so its links are only rough. The trace has each connection that
    /// it hits.
    pub(super) fn middlebox_effects(&self, node: NodeNo, has_clients: bool) -> Vec<Fault> {
        let mut effects = Vec::new();
        for peer in self.peers(node, has_clients) {
            effects.push(Effect::LinkRough.on_link(node, peer));
            effects.push(Effect::LinkRough.on_link(peer, node));
        }
        effects
    }

    /// The other nodes, and perhaps the clients.
    fn peers(&self, node: NodeNo, has_clients: bool) -> Vec<Machine> {
        let stage = self.cluster.stage();
        let others = stage.node_numbers().into_iter().filter(|other| *other != node);
        let mut peers: Vec<Machine> = others.map(Machine::Node).collect();
        if has_clients {
            peers.extend(stage.client_numbers().into_iter().map(Machine::Client));
        }
        peers
    }
}
