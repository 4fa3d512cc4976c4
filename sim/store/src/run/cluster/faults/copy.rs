//! Starts a second process of a node on a copy of its live data folder, as happens when the image
//! of a machine is started beside it.
//!
//! The store promises to stop the copy only while the original is live. A copy of a node that is
//! down or cut off is that node, on a new machine. So the copy is taken away as soon as another
//! fault hits the original, and the fault counts as skipped.

use std::time::Duration;

use starling_world::{disk, link, machine, time, trace};

use crate::events;
use crate::evidence::Disturbance;
use crate::machine::{Machine, NodeNo};
use crate::run::evidence::exits::{Exit, Process};
use crate::run::lock;

use super::{Faults, Skipped};

/// The time in which the copy must stop once it can reach the others, at a gossip interval of 1 s
/// or less.
const STOPS_WITHIN: Duration = Duration::from_secs(14);
/// A node is live for its peers this long after its last fault.
const RECONNECT_NS: u64 = 5_000_000_000;
/// The pause between two looks at the original: far less than peers need to find it down.
const LOOK: Duration = Duration::from_millis(100);

impl Faults {
    /// Copies the disk of `node` to another machine, and starts the node there too. The copy must
    /// stop, and the original must not. `apart`: the copy is cut off for so long first, and serves
    /// clients.
    pub(super) async fn copy_folder(
        &self,
        place: usize,
        node: NodeNo,
        apart: Option<Duration>,
    ) -> Result<(), Skipped> {
        let original = self.cluster.node_machine(node);
        let process = machine::epoch(original);
        let first = Process::latest(original);
        if !self.is_live(node) || !machine::is_running(original) {
            return Err(Skipped);
        }
        let is_hit = async {
            // An operator may have stopped it too.
            while self.is_live(node) && !first.ended(Exit::AskedToStop) {
                time::sleep(LOOK).await;
            }
        };
        let words = tokio::select! {
            biased;
            () = is_hit => None,
            words = self.run_copy(place, node, apart) => Some(words),
        };
        self.end_copy(place);
        let words = words.filter(|_| self.is_live(node) && !first.ended(Exit::AskedToStop));
        let copy = Process::latest(self.cluster.operator_machine(place));
        let wrong = match words.ok_or(Skipped)? {
            _ if machine::epoch(original) != process || !machine::is_running(original) => {
                format!("node {node} stopped for a process on a copy of its folder")
            }
            None => format!("node {node} runs twice: on its folder, and on a copy of it"),
            Some(_) if copy.ended(Exit::NameTaken) => return Ok(()),
            Some(words) => {
                format!("node {node}, started on a copy of its live folder, says: {words}")
            }
        };
        lock(&self.state).wrong.push(wrong.into());
        Ok(())
    }

    /// Returns why the copy ended; `None`: it did not in time.
    async fn run_copy(
        &self,
        place: usize,
        node: NodeNo,
        apart: Option<Duration>,
    ) -> Option<String> {
        let disk = disk::snapshot(self.cluster.node_machine(node));
        disk::restore(self.cluster.operator_machine(place), &disk);
        if apart.is_some() {
            self.cut_copy(place, true);
        }
        let ended = self.cluster.start_copy(place, node);
        if let Some(apart) = apart {
            time::sleep(apart).await;
            // The copy may have acked more. From now on the original compares its data with the
            // others.
            lock(&self.state).damaged.push((node, starling_world::now()));
            self.cut_copy(place, false);
        }
        let intervals = self.plan.settings.gossip_interval_ms.unwrap_or(0).div_ceil(1_000).max(1);
        let within = STOPS_WITHIN.saturating_mul(intervals.try_into().unwrap_or(u32::MAX));
        let words = time::timeout(within, ended).await.ok()?.unwrap_or_default();
        trace::add(events::CopyEnded { node }.pack());
        Some(words)
    }

    /// True if no fault is on `node` or its links, and some peer can know that.
    fn is_live(&self, node: NodeNo) -> bool {
        let effects = self.effects_since(starling_world::now().saturating_sub(RECONNECT_NS));
        let is_well = |node: NodeNo| {
            let node = Machine::Node(node);
            let is_on_link = |d: &Disturbance| {
                d.fault.broken_link().is_some_and(|(from, to)| from == node || to == node)
            };
            !effects.iter().any(|d| d.fault.hits(node) || is_on_link(d))
        };
        is_well(node) && self.plan.node_numbers().into_iter().any(|n| n != node && is_well(n))
    }

    /// Takes the copy away.
    pub(super) fn end_copy(&self, place: usize) {
        machine::kill_process(self.cluster.operator_machine(place));
        self.cut_copy(place, false);
    }

    fn cut_copy(&self, place: usize, cut: bool) {
        let copy = self.cluster.operator_machine(place);
        for node in self.plan.node_numbers() {
            let node = self.cluster.node_machine(node);
            link::block(copy, node, cut);
            link::block(node, copy, cut);
        }
    }
}
