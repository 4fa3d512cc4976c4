//! Data directories: how they are replaced, how a node starts on one, and how it takes a new ring.

use std::collections::BTreeSet;
use std::rc::Rc;

use starling::domain::causality::NodeId;
use starling::domain::codec::Decoder;
use starling::domain::recovery::{
    DirectoryState, Evidence, Placement, ReplicaState, STEPS, Step, reviewed,
};
use starling::domain::ring::admission::{self, Admission, Seat};
use starling::domain::ring::founding::builds_first_ring;
use starling::domain::ring::handover::Holding;
use starling::domain::ring::vote::Acceptor;
use starling::domain::ring::{Member, Ring, RingRecord};
use starling::service::ring::{first_holdings, wanted};

use super::super::name;
use super::cluster::{Cluster, PARTITION, Process, RING};

/// The time of the hint clock at which each directory is opened, and each hint is stored.
const HINT_CLOCK_MS: u64 = 1;

/// What a node keeps through a crash.
#[derive(Clone)]
pub(super) struct Directory {
    pub(super) id: NodeId,
    pub(super) ring: Option<Rc<Ring>>,
    /// The id under which `ring` and `holding` were written.
    ring_id: NodeId,
    pub(super) acceptor: Acceptor,
    pub(super) holding: Holding,
    pub(super) admission: Admission,
    salt: u64,
    pub(super) state: DirectoryState,
    pub(super) writes: BTreeSet<u64>,
    pub(super) is_verified: bool,
    /// Writes that it keeps for the home replicas.
    pub(super) hints: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replacement {
    Empty,
    /// A copy that gets a new id at its start, as does an image that gossip exposes.
    Snapshot,
    /// A copy that keeps its id. A peer says that it is old before it answers for anything.
    Image,
    UnrecognizedImage,
}

impl Directory {
    pub(super) fn empty(id: u64) -> Self {
        Self {
            id: NodeId(id),
            ring: None,
            ring_id: NodeId(id),
            acceptor: Acceptor::default(),
            holding: Holding::FREE,
            admission: Admission::Granted,
            salt: 0,
            state: DirectoryState::Current.with(Evidence::NoRing, HINT_CLOCK_MS),
            writes: BTreeSet::new(),
            is_verified: false,
            hints: BTreeSet::new(),
        }
    }

    pub(super) fn replica(&self) -> ReplicaState {
        ReplicaState::new(self.state, self.holding, self.is_verified)
    }

    pub(super) fn id_for_givers(&self) -> NodeId {
        self.state.id_for_givers(self.id, self.salt)
    }

    /// Takes `evidence`, and runs the steps of the recovery but for the review of the replica.
    /// `serial`: a number that no other recovery has.
    fn distrust(&mut self, evidence: Evidence, serial: u64) {
        self.state = self.state.with(evidence, HINT_CLOCK_MS);
        let Some(findings) = self.state.findings() else { return };
        for step in STEPS {
            match step {
                Step::Distrust => self.is_verified = false,
                Step::RetireHints if findings.hints_through_ms >= HINT_CLOCK_MS => {
                    self.hints.clear();
                }
                Step::Review => {
                    self.admission = Admission::AwaitedWithOldId;
                    // Ids are serials too, and have the lower half.
                    self.salt = serial << 32;
                }
                Step::RetireHints | Step::Supersede => {}
            }
        }
        self.state = self.state.after_steps(findings);
    }

    /// Leaves what a crash leaves of the votes and of a hand-over.
    fn reopen(&mut self) {
        let mut bytes = Vec::new();
        self.acceptor.encode(&mut bytes);
        self.acceptor.encode_catalog(&mut bytes);
        let mut from = Decoder::new(&bytes);
        self.acceptor = Acceptor::decode(&mut from).expect("it was just encoded");
        self.acceptor.decode_catalog(&mut from).expect("it was just encoded");
        self.holding.attempt(None);
    }
}

impl Cluster {
    pub(super) fn kill(&mut self, node: usize) {
        if self.nodes[node].process.take().is_some() {
            self.nodes[node].directory.reopen();
            self.journal.say(format!("{} is killed", name(node)));
        }
    }

    pub(super) fn start_all(&mut self) {
        for node in 0..self.nodes.len() {
            self.start(node);
        }
    }

    fn start(&mut self, node: usize) {
        if self.nodes[node].process.is_some() {
            return;
        }
        let number = self.next_serial();
        let directory = &self.nodes[node].directory;
        let has_started = directory.ring.is_some() && directory.ring_id == directory.id;
        self.nodes[node].process = Some(Process { number, has_started, ..Process::default() });
        self.journal.say(format!("{} starts", name(node)));
        self.review(node, false);
    }

    /// Copies the directory of `node`, unless one was replaced in this episode. A copy from after
    /// that could bring back a ring that the cluster has dropped.
    pub(super) fn copy_directory(&mut self, node: usize) {
        if !self.promises.has_losses() {
            self.nodes[node].copy = self.nodes[node].directory.clone();
            self.journal.say(format!("the directory of {} is copied", name(node)));
        }
    }

    /// Restarts `node` on another directory.
    pub(super) fn replace(&mut self, node: usize, how: Replacement) {
        self.kill(node);
        let mut directory = self.nodes[node].copy.clone();
        directory.reopen();
        match how {
            Replacement::Empty => directory = Directory::empty(self.next_serial()),
            Replacement::Snapshot => {
                directory.id = NodeId(self.next_serial());
                directory.distrust(Evidence::Snapshot, self.next_serial());
            }
            Replacement::Image => directory.distrust(Evidence::Generation(1), self.next_serial()),
            Replacement::UnrecognizedImage => self.exceed_limit("an image is not recognized"),
        }
        let ring = directory.ring.as_ref().map_or("none".to_owned(), |r| r.number().to_string());
        self.journal.say(format!("{} gets a directory: {how:?}, ring {ring}", name(node)));
        self.nodes[node].directory = directory;
        self.nodes[node].replacements += 1;
        self.count_loss(node);
        self.start(node);
    }

    /// The step of a node that has no ring for its directory's id. The first node that it hears may
    /// be behind.
    pub(super) fn find_ring(&mut self, node: usize) {
        let other = self.die.index(self.nodes.len());
        let heard = if self.hears(node, other) { self.ring(other) } else { None };
        let own = self.nodes[node].directory.ring.clone();
        let newest = own.into_iter().chain(heard).max_by_key(|ring| ring.number());
        let Some(ring) = newest.or_else(|| self.found(node)) else { return };

        let seat = Seat { admission: Admission::AwaitedWithNewId, ..self.seat(node, &ring) };
        let directory = &mut self.nodes[node].directory;
        let before = [directory.holding];
        let before = if directory.writes.is_empty() { None } else { Some(&before[..]) };
        let mut holdings = first_holdings(&ring, seat.node, before);
        directory.admission = seat.begin(ring.record(), &mut holdings);
        directory.holding = holdings[0];
        directory.acceptor = Acceptor::default();
        directory.ring_id = directory.id;
        directory.ring = Some(ring.clone());
        self.process(node).has_started = true;
        self.journal.note(RING, format!("{} begins with ring {}", name(node), ring.number()));
        self.check_name(node, &ring);
    }

    /// The first ring, if `node` builds it now.
    fn found(&mut self, node: usize) -> Option<Rc<Ring>> {
        let place = |founder: &str| (0..self.nodes.len()).find(|at| name(*at) == founder);
        let has_no_ring = |founder: &str| {
            place(founder)
                .is_some_and(|at| self.hears(node, at) && self.nodes[at].directory.ring.is_none())
        };
        if !builds_first_ring(&name(node), &self.founders, has_no_ring) {
            return None;
        }
        let members: Vec<Member> = self.founders.iter().cloned().map(member).collect();
        let first = Ring::build(&members, 1, self.replicas).expect("N is at most the founders");
        let directory = |founder: &str| Some(self.nodes[place(founder)?].directory.id);
        let voters = admission::present_voters(first.record(), directory);
        self.journal.note(RING, format!("{} founds the cluster", name(node)));
        self.check_founding();
        Some(Rc::new(Ring::new(RingRecord { voters, ..first.record().clone() })))
    }

    /// Takes the ring of `other`, if that is newer and can be fetched.
    pub(super) fn follow(&mut self, node: usize, other: usize) {
        if self.reaches(node, other)
            && let Some(ring) = self.ring(other)
        {
            self.adopt(node, ring, false);
        }
    }

    /// Takes the ring `next`, if it is newer. `is_own`: the node has proposed it.
    pub(super) fn adopt(&mut self, node: usize, next: Rc<Ring>, is_own: bool) {
        let Some(present) = self.ring(node) else { return };
        if next.number() <= present.number() {
            if is_own {
                self.admit(node);
            }
            return;
        }
        let before = self.seat(node, &present);
        let seat = self.seat(node, &next);
        let directory = &mut self.nodes[node].directory;
        let acceptor = std::mem::take(&mut directory.acceptor);
        // A hand-over names the other node by its index, which a dropped change may have moved.
        let has_other_index = |other| next.index_of(&present.member(other).name) != Some(other);
        if directory.holding.forget(has_other_index) {
            directory.is_verified = false;
        }
        directory.holding.learn(wanted(&next, seat.node, PARTITION.0));
        directory.ring = Some(next.clone());
        self.process(node).not_holders.clear();
        self.journal.note(RING, format!("{} takes ring {}", name(node), next.number()));
        self.check_name(node, &next);
        let is_old = self.review(node, acceptor.rules_out(next.number(), present.record(), before));
        if !is_old && seat.is_admitted_by(next.record(), present.number(), &acceptor, is_own) {
            self.admit(node);
        }
    }

    pub(super) fn admit(&mut self, node: usize) {
        let admission = &mut self.nodes[node].directory.admission;
        if std::mem::take(admission) != Admission::Granted {
            self.journal.note(RING, format!("{} is admitted", name(node)));
        }
    }

    /// Compares what a node claims with its ring. True if that shows that its directory is old.
    pub(super) fn review(&mut self, node: usize, has_lost_a_vote: bool) -> bool {
        let Some(ring) = self.ring(node) else { return false };
        let me = self.seat(node, &ring).node;
        let serial = self.next_serial();
        let directory = &mut self.nodes[node].directory;
        let placement = Placement::of(&ring, me, PARTITION.0, directory.holding);
        let is_old = placement.is_evidence(directory.holding, has_lost_a_vote);
        if is_old {
            directory.distrust(Evidence::MovedReplica, serial);
            self.journal.note(RING, format!("{} finds that its replica has moved", name(node)));
        }
        let Directory { holding, state, admission, .. } = *directory;
        directory.holding = reviewed(holding, placement, state, admission);
        is_old
    }
}

pub(super) fn member(name: String) -> Member {
    Member { name, zone: String::new(), datacenter: String::new(), vnodes: 1 }
}
