//! Faults in several steps, and nodes that go down and come back.
//!
//! A node stays down as long as any fault keeps it down. Each fault logs its own part when it
//! releases the node.

use std::time::Duration;

use starling_world::{disk, machine, signal, system, time};

use crate::effect::{Disturbance, Effect};
use crate::machine::{Machine, NodeNo};
use crate::plan::FaultKind;
use crate::run::cluster::Death;
use crate::sync::lock;

use super::Faults;

/// How often a node that was asked to stop is checked.
const LOOK: Duration = Duration::from_millis(10);

impl Faults {
    /// Runs the steps of a fault between its beginning and its end.
    pub(super) async fn play(&self, place: usize, what: &FaultKind) {
        if let FaultKind::FlappingLink { period_ms, .. }
        | FaultKind::ClientFlappingLink { period_ms, .. } = what
        {
            self.flap(place, Duration::from_millis(period_ms / 2)).await;
        } else if let Some((nodes, pause)) = what.turns() {
            self.restart_in_turn(place, nodes, pause).await;
        } else if let FaultKind::FullRestart { order, pause_ms } = what {
            for node in order {
                time::sleep(Duration::from_millis(*pause_ms)).await;
                self.bring_up(place, *node);
            }
        } else if let FaultKind::RolledBackDisk { node, restarted } = what {
            let third = Duration::from_millis(self.entry(place).for_ms / 3);
            self.roll_back(place, *node, *restarted, third).await;
        }
    }

    /// Copies the disk of `node` now, and puts the copy in its place later. The node stays down
    /// then.
    async fn roll_back(&self, place: usize, node: NodeNo, restarted: bool, third: Duration) {
        let machine = self.cluster.node_machine(node);
        let (copy, start_ns) = (disk::snapshot(machine), starling_world::now());
        time::sleep(third).await;
        if restarted {
            self.take_down(place, node, Death::Kill);
            time::sleep(LOOK).await;
            self.bring_up(place, node);
        }
        time::sleep(third).await;
        self.take_down(place, node, Death::Kill);
        disk::restore(machine, &copy);
        let at = Machine::Node(node);
        // A node can tell that its disk is older only if it was restarted since the copy was taken.
        let fault = if restarted { Effect::RolledBack.on(at) } else { Effect::SilentLoss.on(at) };
        let end_ns = starling_world::now();
        self.log(Disturbance { fault, start_ns, end_ns });
    }

    /// Empties the disk of `node`: it becomes a copy from before anything was written.
    pub(super) fn wipe(&self, node: NodeNo) {
        disk::wipe(self.cluster.node_machine(node));
        let fault = Effect::RolledBack.on(node);
        let end_ns = starling_world::now();
        self.log(Disturbance { fault, start_ns: 0, end_ns });
    }

    async fn flap(&self, place: usize, half: Duration) {
        loop {
            time::sleep(half).await;
            {
                let resting = &mut lock(&self.state).resting;
                if !resting.remove(&place) {
                    resting.insert(place);
                }
            }
            self.set_links();
        }
    }

    async fn restart_in_turn(&self, place: usize, nodes: &[NodeNo], pause: Duration) {
        for node in nodes {
            self.take_down(place, *node, Death::Stop);
            self.until_stopped(*node).await;
            time::sleep(pause).await;
            self.bring_up(place, *node);
            time::sleep(pause).await;
        }
    }

    pub(super) async fn until_stopped(&self, node: NodeNo) {
        while machine::is_running(self.cluster.node_machine(node)) {
            time::sleep(LOOK).await;
        }
    }

    /// Asks `node` to stop, by the signal with this `number`.
    pub(super) fn signal(&self, place: usize, node: NodeNo, number: u32) {
        signal::choose(self.cluster.node_machine(node), number.cast_signed());
        self.take_down(place, node, Death::Stop);
    }

    /// A node that is left stopping would go down after the faults, so this kills it.
    pub(super) fn end_signal(&self, place: usize, node: NodeNo) {
        let machine = self.cluster.node_machine(node);
        system::stop_intercepting_kills(machine);
        machine::kill_process(machine);
        self.bring_up(place, node);
    }

    /// Takes `node` down for the fault at `place`.
    pub fn take_down(&self, place: usize, node: NodeNo, death: Death) {
        // A plan may name a node twice.
        let is_held = lock(&self.state).held.contains_key(&(place, node));
        if !is_held {
            lock(&self.state).held.insert((place, node), (starling_world::now(), death));
            self.cluster.hold_down(node, death);
        }
    }

    /// Releases `node` if the fault at `place` keeps it down.
    pub fn bring_up(&self, place: usize, node: NodeNo) {
        let Some((start_ns, death)) = lock(&self.state).held.remove(&(place, node)) else { return };
        self.cluster.release(node);
        // Other faults may pause the new process at once.
        self.set_pause(node);
        let at = Machine::Node(node);
        let fault =
            if death == Death::Power { Effect::PowerLoss.on(at) } else { Effect::Down.on(at) };
        let end_ns = starling_world::now();
        self.log(Disturbance { fault, start_ns, end_ns });
    }
}
