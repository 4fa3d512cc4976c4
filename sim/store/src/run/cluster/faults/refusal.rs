//! The operator who empties a disk when its node refuses to start on a damaged file.
//!
//! Other faults may keep the node down, kill it while it starts, or bring the damage back with a
//! disk image. So the operator waits for the refusal until the run ends.

use std::sync::Arc;

use starling_world::{disk, task, trace};
use tokio::sync::oneshot;

use super::Faults;
use crate::events;
use crate::evidence::{Disturbance, Effect};
use crate::machine::NodeNo;
use crate::plan::{Kept, RingChange};
use crate::run::cluster::Death;
use crate::run::evidence::exits::{Exit, Process};
use crate::run::lock;

/// A start that fails this soon after a disk fault may have failed because of it.
const START_NS: u64 = 2_000_000_000;

impl Faults {
    /// Empties the disk of `node`, whose `file` was just damaged, whenever it refuses to start.
    pub(super) fn await_refusal(&self, node: NodeNo, file: Kept) {
        if !lock(&self.state).watched.insert(node) {
            return;
        }
        self.at_each_end(node, move |faults| faults.heed_last_words(node, file));
    }

    /// Empties the disk of the lost `node` whenever it asks for that. A fault may bring its old
    /// directory back, or hide the new ring from its first start. A removed node counts as lost
    /// once the ring has lost its voters.
    pub(in crate::run) fn await_given_up(&self, node: NodeNo) {
        self.at_each_end(node, move |faults| {
            let eras = trace::count(events::node::EraBegun::NAME)
                + trace::count(events::WentOnWithout::NAME);
            if Process::latest(faults.cluster.node_machine(node)).ended(Exit::GivenUp)
                && has_lost_voters(&faults.cluster.plan.changes, eras)
            {
                faults.empty_disk(node);
            }
        });
    }

    fn at_each_end(&self, node: NodeNo, act: impl Fn(&Self) + Send + 'static) {
        let event = events::world::NodeEnded::NAME;
        let faults = self.clone();
        task::spawn(async move {
            loop {
                let (tell, ended) = oneshot::channel();
                let machine = faults.cluster.node_machine(node);
                // An error says that the run is over.
                trace::on(machine, event, 1, move || tell.send(()).unwrap_or_default());
                if ended.await.is_err() {
                    return;
                }
                act(&faults);
            }
        });
    }

    fn heed_last_words(&self, node: NodeNo, file: Kept) {
        let (words, now_ns) = (self.cluster.last_words(node), starling_world::now());
        let process = Process::latest(self.cluster.node_machine(node));
        let failed_starts = [Exit::Damaged, Exit::NoAddress, Exit::CannotStart];
        if !failed_starts.into_iter().any(|why| process.ended(why)) {
            return;
        }
        // The node has opened its directory by then, so the file is not the cause.
        if process.ended(Exit::NoAddress) && process.has_waited_for_dns() {
            trace::add(events::SkippedRefusalCheck { node }.pack());
            return;
        }
        if !process.ended(Exit::Damaged) {
            let recent = self.effects_since(now_ns.saturating_sub(START_NS));
            if recent.iter().any(|d| d.fault == Effect::DiskTrouble.on(node)) {
                return;
            }
            let text =
                format!("node {node} cannot start with a damaged {file:?} and says: {words}");
            lock(&self.state).wrong.push(text.into());
        }
        self.empty_disk(node);
    }

    fn empty_disk(&self, node: NodeNo) {
        let now_ns = starling_world::now();
        trace::add(events::FolderRefused { node }.pack());
        let machines = Arc::clone(&**self.cluster);
        machines.hold_down(node, Death::Kill);
        disk::wipe(machines.node_machine(node));
        self.log(Disturbance { fault: Effect::RolledBack.on(node), start_ns: 0, end_ns: now_ns });
        machines.release(node);
    }
}

/// True if an operator declares nodes lost, or `eras` have begun since most voters were missing
/// or had new directories. Otherwise a removed node must go on without its data.
fn has_lost_voters(changes: &[RingChange], eras: u64) -> bool {
    eras > 0 || changes.iter().any(|change| !change.lost.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_may_stop_only_after_voters_were_lost() {
        let removal = || RingChange { remove: vec![NodeNo(1)], ..RingChange::default() };
        let loss = RingChange { lost: vec![NodeNo(2)], ..RingChange::default() };
        assert!(!has_lost_voters(&[removal()], 0));
        assert!(has_lost_voters(&[removal()], 1));
        assert!(has_lost_voters(&[removal(), loss], 0));
    }
}
