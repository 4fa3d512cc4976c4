//! The part of the model in which a node returns on a snapshot, and [recovers](crate::recovery).
//!
//! Each snapshot of a replica has one write that is nowhere else. After healing, a holder must have
//! it. A crash may come between any two steps.

use super::*;
use crate::recovery::{
    DirectoryState, Duty, Evidence, Placement, ReplicaState, STEPS, Step, reviewed,
};
use crate::ring::admission::Admission;

/// What a node knows about the age of its directory.
#[derive(Clone, Default)]
pub(super) struct Recovery {
    state: DirectoryState,
    saved: DirectoryState,
    /// The directory has the marker of a snapshot.
    has_marker: bool,
    /// The ring file is of another id than the directory has.
    has_old_ring: bool,
    /// The number of steps that this process has done.
    steps: usize,
}

impl Recovery {
    /// True until the node serves.
    pub(super) fn is_starting(&self) -> bool {
        self.has_marker || self.has_old_ring || self.state.findings().is_some()
    }

    pub(super) fn crash(&mut self) {
        (self.state, self.steps) = (self.saved, 0);
    }

    fn set(&mut self, state: DirectoryState, mutant: Mutant) {
        self.state = state;
        let is_forgotten = mutant == Mutant::EvidenceUnsynced && state.findings().is_some()
            || mutant == Mutant::RestartEndsRecovery && state == DirectoryState::Recovering;
        self.saved = if is_forgotten { DirectoryState::Current } else { state };
    }
}

impl Node {
    pub(super) fn state(&self) -> ReplicaState {
        ReplicaState::new(self.recovery.state, self.holding, !self.unverified)
    }
}

impl Model {
    /// Starts a node on its last snapshot, if every copy that counts is verified.
    pub(super) fn restore(&mut self) {
        let at = self.rng.random_range(0..NODES);
        let Some(mut disk) = self.snapshots[at].clone().filter(|_| self.is_whole()) else { return };
        self.ops.iter_mut().for_each(|op| op.done = true);
        self.tokens += 1;
        self.last_copy = disk.1.served().map(|_| u32::MAX - self.tokens as u32);
        disk.2.extend(self.last_copy);
        let node = &mut self.nodes[at];
        (node.disk, node.folder) = (disk, 1000 + self.tokens);
        node.recovery = Recovery { has_marker: true, has_old_ring: true, ..Recovery::default() };
        node.crash();
    }

    /// Does the next step of a node that does not serve yet.
    pub(super) fn start(&mut self, at: usize) {
        let (mutant, node) = (self.mutant, &mut self.nodes[at]);
        let recovery = &mut node.recovery;
        if recovery.has_marker {
            recovery.set(recovery.state.with(Evidence::Snapshot, 1), mutant);
            recovery.has_marker = false;
        } else if let Some(findings) = recovery.state.findings() {
            match STEPS.get(recovery.steps) {
                Some(Step::Distrust) => (node.unverified, node.disk.3) = (true, true),
                Some(Step::RetireHints | Step::Review | Step::Supersede) => {}
                None => recovery.set(recovery.state.after_steps(findings), mutant),
            }
            recovery.steps += 1;
        } else {
            recovery.has_old_ring = false;
            node.ring = self.rings.len() - 1;
            let before = Some(node.holding);
            let placement = |replica| self.placement(at, replica);
            let holding = Holding::restored(before, true, self.wanted(at), placement);
            self.nodes[at].holding = holding;
            if mutant == Mutant::RestoredServesAtOnce {
                self.nodes[at].holding.take_orphan();
            }
            self.nodes[at].save_holding();
        }
    }

    fn placement(&self, at: usize, replica: ReplicaId) -> Placement {
        let candidates = &self.rings[self.nodes[at].ring][usize::from(replica.0)];
        let candidates: Vec<NodeIndex> = candidates.iter().copied().map(index).collect();
        Placement::among(&candidates, Some(index(at)))
    }

    /// Compares what a node claims with its new ring.
    pub(super) fn review(&mut self, at: usize) {
        let placement = self.placement(at, self.nodes[at].holding.replica);
        let node = &mut self.nodes[at];
        node.holding = reviewed(node.holding, placement, node.recovery.state, Admission::Granted);
    }

    pub(super) fn end_recovery(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.state().is_settled() || self.mutant == Mutant::RecoveryEndsEarly {
            node.recovery.set(node.recovery.state.settled(), self.mutant);
        }
    }

    /// Asks the next candidate whether it holds the replica that this node held in its snapshot.
    pub(super) fn ask_candidate(&mut self, at: usize) {
        let (ring, replica) = (self.nodes[at].ring, self.nodes[at].holding.replica);
        let candidates = self.rings[ring][usize::from(replica.0)].clone();
        let is_left = |node: &usize| *node != at && !self.nodes[at].not_holders.contains(node);
        let mut left = candidates.iter().copied().filter(is_left);
        let next =
            if self.mutant == Mutant::AsksReceiverFirst { left.next() } else { left.next_back() };
        let Some(other) = next else {
            self.nodes[at].holding.take_orphan();
            return self.nodes[at].save_holding();
        };
        self.learn(other, ring);
        if self.cut.is_some_and(|cut| [at, other].contains(&cut))
            || self.nodes[other].ring != ring
            || self.nodes[other].recovery.is_starting()
        {
            return;
        }
        let place = |node| candidates.iter().position(|candidate| *candidate == node);
        let verdict = self.nodes[other].holding.tell(replica, place(at) < place(other));
        let node = &mut self.nodes[at];
        if verdict == Verdict::Held {
            node.holding.void();
            node.save_holding();
        } else if verdict == Verdict::NotHolder {
            node.not_holders.insert(other);
        }
    }

    /// Offers the data of a released replica to the holders, if it must. True: it may be removed.
    pub(super) fn hand_off(&mut self, at: usize) -> bool {
        if self.nodes[at].state().may(Duty::Discard) {
            return true;
        }
        let (writes, mut is_kept) = (self.nodes[at].writes.clone(), false);
        for (home, node) in self.nodes.iter_mut().enumerate() {
            let is_reachable = self.cut.is_none_or(|cut| cut != at && cut != home);
            if is_reachable && node.holding.served().is_some() && !node.recovery.is_starting() {
                node.writes.extend(&writes);
                if self.mutant != Mutant::HandOffUnsynced {
                    node.disk.2 = node.writes.clone();
                }
                is_kept = true;
                // Most is at stake right after the ack.
                if self.rng.random_bool(0.5) {
                    node.crash();
                }
            }
        }
        is_kept
    }

    /// Checks that a holder has the write that only the last restored snapshot had.
    pub(super) fn check_last_copy(&self) -> Result<(), String> {
        let Some(write) = self.last_copy else { return Ok(()) };
        let has_it = |node: &Node| node.holding.served().is_some() && node.writes.contains(&write);
        match self.nodes.iter().any(has_it) {
            true => Ok(()),
            false => Err("the last copy of a write was removed".to_owned()),
        }
    }
}
