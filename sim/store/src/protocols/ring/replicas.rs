//! How a replica moves, is recovered, is repaired and is deleted.

use std::collections::BTreeSet;

use starling::domain::causality::NodeId;
use starling::domain::recovery::Duty;
use starling::domain::ring::handover::{Outcome, Receiver, Role, Verdict};
use starling::domain::ring::{NodeIndex, ReplicaId, Ring, RingNumber};
use starling::service::ring::{wanted, wanted_only_here};

use super::super::name;
use super::cluster::{ANSWER_WITHIN, Cluster, Message, Node, PARTITION, RING, place_of};

pub(super) enum HandOver {
    /// `attempt`: the receiver with its copy; `None`: it only asks whether the replica is held.
    Wanted {
        ring: RingNumber,
        replica: ReplicaId,
        attempt: Option<(Receiver, BTreeSet<u64>)>,
    },
    Verdict {
        ring: RingNumber,
        token: Option<u64>,
        verdict: Verdict,
    },
    Taken {
        token: u64,
    },
    Noted {
        token: u64,
    },
    WasTaken(Receiver),
    Outcome {
        asked: Receiver,
        id: NodeId,
        outcome: Outcome,
    },
}

impl Cluster {
    /// The step of a node for the replica that it has a part in.
    pub(super) fn move_replica(&mut self, node: usize) {
        let Some(ring) = self.ring(node) else { return };
        let now = self.journal.now();
        if now < self.process(node).waits_until {
            return;
        }
        let directory = &mut self.nodes[node].directory;
        directory.holding.attempt(None);
        if directory.replica().is_settled() {
            directory.state = directory.state.settled();
        }
        match directory.holding.role {
            Role::Free | Role::Serving { from: None } => {}
            Role::Released => self.delete_copy(node, &ring),
            Role::Receiving { .. } | Role::Recovering => self.ask_candidate(node, &ring),
            Role::Serving { from: Some((giver, token)) } => {
                self.call(node, place_of(&ring, giver), HandOver::Taken { token });
            }
            Role::HandingOver(to) => {
                self.call(node, place_of(&ring, to.node), HandOver::WasTaken(to));
            }
        }
    }

    /// A giver that does not know yet that its replica was taken, and the node that has taken it.
    pub(super) fn open_hand_over(&self) -> Option<(usize, usize)> {
        for receiver in 0..self.nodes.len() {
            let role = self.nodes[receiver].directory.holding.role;
            if let Role::Serving { from: Some((giver, _)) } = role
                && let Some(ring) = self.ring(receiver)
            {
                return Some((place_of(&ring, giver), receiver));
            }
        }
        None
    }

    /// The giver of such a hand-over.
    pub(super) fn giver(&self) -> Option<usize> {
        self.open_hand_over().map(|(giver, _)| giver)
    }

    /// A node that is to take a replica over.
    pub(super) fn receiver(&self) -> Option<usize> {
        let is_receiving =
            |node: &Node| matches!(node.directory.holding.role, Role::Receiving { .. });
        self.nodes.iter().position(is_receiving)
    }

    fn call(&mut self, node: usize, other: usize, request: HandOver) {
        if self.reaches(node, other) {
            self.process(node).waits_until = self.journal.now() + ANSWER_WITHIN;
            self.send(node, other, Message::HandOver(request));
        }
    }

    /// Asks the next node that may hold the replica, or takes it if none does.
    fn ask_candidate(&mut self, node: usize, ring: &Ring) {
        let seat = self.seat(node, ring);
        let holding = self.nodes[node].directory.holding;
        let is_claim = holding.role == Role::Recovering;
        if self.waiting(node).is_some() {
            return;
        }
        let mut others = ring.candidates(PARTITION, holding.replica);
        let not_holders = &self.process(node).not_holders;
        others.retain(|other| Some(*other) != seat.node && !not_holders.contains(other));
        // The first candidate comes last for a claim: the replica may move there meanwhile.
        let Some(other) = others.last().map(|other| place_of(ring, *other)) else {
            self.nodes[node].directory.holding.take_orphan();
            self.journal.note(RING, format!("{} serves replica {}", name(node), holding.replica.0));
            return;
        };
        let mut attempt = None;
        if !is_claim && let Some(me) = seat.node {
            if self.reaches(node, other) && self.serves(other) {
                self.exchange(node, other);
            }
            let token = self.next_serial();
            let directory = &mut self.nodes[node].directory;
            directory.holding.attempt(Some(token));
            let receiver = Receiver { node: me, folder: directory.id_for_givers(), token };
            attempt = Some((receiver, directory.writes.clone()));
        }
        let replica = holding.replica;
        self.call(node, other, HandOver::Wanted { ring: ring.number(), replica, attempt });
    }

    pub(super) fn take_hand_over(&mut self, from: usize, node: usize, message: HandOver) {
        let Some(own) = self.ring(node) else { return };
        let directory = &mut self.nodes[node].directory;
        let reply = match message {
            HandOver::Wanted { ring, replica, attempt } => {
                let token = attempt.as_ref().map(|(receiver, _)| receiver.token);
                let mut verdict = Verdict::Busy;
                if ring == own.number() && !self.seat(node, &own).is_in_doubt() {
                    verdict = self.verdict(from, node, replica, attempt);
                }
                HandOver::Verdict { ring, token, verdict }
            }
            HandOver::Taken { token } => {
                directory.holding.release(token);
                HandOver::Noted { token }
            }
            HandOver::WasTaken(asked) => {
                let id = directory.id_for_givers();
                HandOver::Outcome { asked, id, outcome: directory.holding.outcome(asked.token) }
            }
            HandOver::Verdict { ring, token, verdict } => {
                if ring == own.number()
                    && let Some(giver) = own.index_of(&name(from))
                {
                    self.take_verdict(node, giver, token, verdict);
                }
                return self.end_call(node);
            }
            HandOver::Noted { token } => {
                directory.holding.noted(token);
                return self.end_call(node);
            }
            HandOver::Outcome { asked, id, outcome } => {
                if directory.holding.role == Role::HandingOver(asked) {
                    match outcome {
                        Outcome::Open => {}
                        Outcome::Taken => directory.holding.release(asked.token),
                        Outcome::Declined => {
                            directory.is_verified &= id == asked.folder;
                            directory.holding.resume(asked.token);
                            self.journal.note(RING, format!("{} serves again", name(node)));
                        }
                    }
                }
                return self.end_call(node);
            }
        };
        self.send(node, from, Message::HandOver(reply));
    }

    fn end_call(&mut self, node: usize) {
        self.process(node).waits_until = self.journal.now();
        self.nodes[node].directory.holding.attempt(None);
        self.review(node, false);
    }

    /// What `node` tells `from`, which wants `replica` under the same ring.
    fn verdict(
        &mut self,
        from: usize,
        node: usize,
        replica: ReplicaId,
        attempt: Option<(Receiver, BTreeSet<u64>)>,
    ) -> Verdict {
        let Some(ring) = self.ring(node) else { return Verdict::Busy };
        let candidates = ring.candidates(PARTITION, replica);
        let rank = |at: usize| candidates.iter().position(|one| place_of(&ring, *one) == at);
        let directory = &mut self.nodes[node].directory;
        let Some((receiver, copy)) = attempt else {
            return directory.holding.tell(replica, rank(from) < rank(node));
        };
        if rank(from) != Some(0) || ring.index_of(&name(from)) != Some(receiver.node) {
            return Verdict::NotHolder;
        }
        let is_same = directory.replica().may(Duty::HandOver).then_some(copy == directory.writes);
        directory.holding.give(replica, receiver, is_same)
    }

    fn take_verdict(
        &mut self,
        node: usize,
        giver: NodeIndex,
        token: Option<u64>,
        verdict: Verdict,
    ) {
        let directory = &mut self.nodes[node].directory;
        match verdict {
            Verdict::Given => {
                if token.is_some_and(|token| directory.holding.take(token, giver)) {
                    directory.is_verified = true;
                    let replica = directory.holding.replica.0;
                    self.journal.note(RING, format!("{} takes replica {replica} over", name(node)));
                }
            }
            Verdict::Held if directory.holding.role == Role::Recovering => directory.holding.void(),
            Verdict::NotHolder => {
                self.process(node).not_holders.insert(giver);
            }
            Verdict::Held | Verdict::Differs | Verdict::Busy => {}
        }
    }

    /// Deletes the data of a replica that has gone. An old directory first hands it to a holder.
    fn delete_copy(&mut self, node: usize, ring: &Ring) {
        let me = self.seat(node, ring).node;
        let directory = &mut self.nodes[node].directory;
        if !directory.replica().may(Duty::Discard) && !directory.writes.is_empty() {
            if let Some(replica) = wanted_only_here(ring, me, PARTITION.0) {
                return directory.holding.reclaim(replica);
            }
            let writes = directory.writes.clone();
            let holders = self.holders(node, ring);
            if holders.is_empty() {
                // The others may be waiting for this node to clear the place.
                let are_all_there = (0..self.nodes.len()).all(|other| self.reaches(node, other));
                let is_wanted = wanted(ring, me, PARTITION.0).is_some();
                let may_block = is_wanted && self.waiting(node).is_none() && are_all_there;
                if !(may_block && self.die.chance(2)) {
                    return;
                }
                self.note_quarantine(node, ring);
            }
            for holder in holders {
                self.nodes[holder].directory.writes.extend(&writes);
            }
        }
        let directory = &mut self.nodes[node].directory;
        directory.writes.clear();
        directory.is_verified = false;
        directory.holding.cleared(wanted(ring, me, PARTITION.0));
        self.process(node).not_holders.clear();
        self.journal.note(RING, format!("{} deletes its copy", name(node)));
    }

    /// That is a limit of the store only while a replica moves to the node.
    fn note_quarantine(&mut self, node: usize, ring: &Ring) {
        self.journal.note(RING, format!("{} quarantines its old copy", name(node)));
        if !ring.record().is_closed() {
            self.exceed_limit("no replica takes an old copy, while one moves to its node");
        }
    }

    /// The step of anti-entropy and of hinted handoff. `other`: the partner of an exchange.
    pub(super) fn repair(&mut self, node: usize, other: usize) {
        let Some(ring) = self.ring(node) else { return };
        let directory = &self.nodes[node].directory;
        let is_due = self.serves(node) && !directory.is_verified || !directory.hints.is_empty();
        if is_due {
            let holders = self.holders(node, &ring);
            if holders.len() == self.replicas {
                self.deliver_hints(node, &holders);
                if self.serves(node) {
                    for holder in holders {
                        self.exchange(node, holder);
                    }
                    self.nodes[node].directory.is_verified = true;
                }
            }
        }
        if self.die.chance(self.follows_percent)
            && self.reaches(node, other)
            && self.serves(node)
            && self.serves(other)
        {
            self.exchange(node, other);
        }
    }

    fn exchange(&mut self, one: usize, other: usize) {
        let both = &self.nodes[one].directory.writes | &self.nodes[other].directory.writes;
        self.nodes[one].directory.writes.clone_from(&both);
        self.nodes[other].directory.writes = both;
    }

    pub(super) fn serves(&self, node: usize) -> bool {
        self.ring(node).is_some() && self.nodes[node].directory.holding.served().is_some()
    }

    /// True if `node` serves, and lacks a write that another holder has.
    pub(super) fn is_behind(&self, node: usize) -> bool {
        let own = &self.nodes[node].directory;
        let has_more = |other: usize| !self.nodes[other].directory.writes.is_subset(&own.writes);
        self.serves(node)
            && (!own.is_verified || (0..self.nodes.len()).any(|at| self.serves(at) && has_more(at)))
    }

    /// For each replica, the holder that `node` finds among the candidates of its `ring`.
    pub(super) fn holders(&self, node: usize, ring: &Ring) -> Vec<usize> {
        let mut holders = Vec::new();
        for home in ring.homes(PARTITION) {
            let candidates = ring.candidates(PARTITION, home.replica);
            let holder = candidates.into_iter().map(|one| place_of(ring, one)).find(|at| {
                self.reaches(node, *at) && self.nodes[*at].directory.holding.serves(home.replica)
            });
            holders.extend(holder);
        }
        holders
    }
}
