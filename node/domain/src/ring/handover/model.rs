//! A random model: seven nodes move the three replicas of one partition while clients write and
//! read. Messages are late, lost, doubled and out of order. Processes crash, and one disk at a time
//! is wiped or [restored](restores).
//!
//! Judged: a quorum read knows every write that was acked before it began; after healing each
//! replica has one holder, the one that the ring names.
//!
//! A [`Mutant`] takes one rule away. Each must be caught.

use std::collections::BTreeSet;

use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::recovery::Duty;

#[path = "model_restores.rs"]
mod restores;

const NODES: usize = 7;
const REPLICAS: usize = 3;
const QUORUM: usize = 2;

/// A rule that is taken away.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mutant {
    None,
    /// A holder gives a replica away although the copies differ.
    GivesBlindly,
    /// A node that still copies acks writes.
    ReceivingAcks,
    /// A node that gave its replica away still answers reads.
    ReleasedReads,
    /// A request does not name the replica.
    AnyReplica,
    /// A holder hands a replica on before the node before it knows that it was taken.
    HandsOnAtOnce,
    /// A holder serves again without an answer of the receiver.
    ResumesAtOnce,
    /// A receiver takes what an ended attempt was given.
    TakesLate,
    /// A holder does not sync that it gave the replica away.
    GivenUnsynced,
    /// A receiver does not sync that it took the replica.
    TakenUnsynced,
    /// A receiver does not sync its copy before it asks.
    CopyUnsynced,
    /// After the receiver lost its disk, the holder before it counts in reads at once.
    ResumesVerified,
    /// A node without a disk believes the first one that says "not me".
    OneNoIsEnough,
    /// The marker of a snapshot is removed before the state of the directory is synced.
    EvidenceUnsynced,
    /// A restart after the steps of a recovery forgets that the directory is old.
    RestartEndsRecovery,
    /// A recovery ends before the data of moved replicas was handed off.
    RecoveryEndsEarly,
    /// A restored node serves a moving replica without asking the other candidates.
    RestoredServesAtOnce,
    /// It asks the receiver first, which may get the replica from a node that is asked later.
    AsksReceiverFirst,
    /// The holders ack a hand-off before they have synced it.
    HandOffUnsynced,
}

const MUTANTS: [Mutant; 18] = [
    Mutant::GivesBlindly,
    Mutant::ReceivingAcks,
    Mutant::ReleasedReads,
    Mutant::AnyReplica,
    Mutant::HandsOnAtOnce,
    Mutant::ResumesAtOnce,
    Mutant::TakesLate,
    Mutant::GivenUnsynced,
    Mutant::TakenUnsynced,
    Mutant::CopyUnsynced,
    Mutant::ResumesVerified,
    Mutant::OneNoIsEnough,
    Mutant::EvidenceUnsynced,
    Mutant::RestartEndsRecovery,
    Mutant::RecoveryEndsEarly,
    Mutant::RestoredServesAtOnce,
    Mutant::AsksReceiverFirst,
    Mutant::HandOffUnsynced,
];

type Writes = BTreeSet<u32>;

/// For each replica the nodes that may hold it; the first one should.
type Places = Vec<Vec<usize>>;

#[derive(Clone)]
struct Node {
    ring: usize,
    holding: Holding,
    writes: Writes,
    unverified: bool,
    folder: u64,
    /// Nodes that said, under this ring, that they do not hold the replica.
    not_holders: BTreeSet<usize>,
    disk: Disk,
    recovery: restores::Recovery,
}

/// What a crash leaves: ring, holding, writes, and whether the copy is unverified.
type Disk = (usize, Holding, Writes, bool);

#[derive(Clone, Debug)]
enum Message {
    Ask { op: usize, replica: u16, to: usize },
    Reply { op: usize, replica: u16, from: usize, writes: Writes },
    TakeOver { ring: usize, replica: u16, by: Receiver, copy: Writes, to: usize },
    Verdict { ring: usize, token: u64, from: usize, to: usize, verdict: Verdict },
    Taken { token: u64, from: usize, to: usize },
    Noted { token: u64, to: usize },
    WasTaken { to: Receiver, from: usize },
    Outcome { token: u64, folder: u64, asked: Receiver, outcome: Outcome, to: usize },
}

impl Message {
    /// The node that it goes to; `None`: a coordinator.
    fn to(&self) -> Option<usize> {
        match self {
            Self::Ask { to, .. }
            | Self::TakeOver { to, .. }
            | Self::Verdict { to, .. }
            | Self::Taken { to, .. }
            | Self::Noted { to, .. }
            | Self::Outcome { to, .. } => Some(*to),
            Self::WasTaken { to, .. } => Some(usize::from(to.node.0)),
            Self::Reply { .. } => None,
        }
    }
}

struct Operation {
    write: Option<u32>,
    /// Writes that were acked before it began.
    known: Writes,
    replies: BTreeSet<u16>,
    nodes: BTreeSet<usize>,
    read: Writes,
    done: bool,
}

struct Model {
    rng: ChaCha8Rng,
    mutant: Mutant,
    /// Disks are restored, not wiped.
    restores: bool,
    rings: Vec<Places>,
    nodes: Vec<Node>,
    coordinators: [usize; 3],
    ops: Vec<Operation>,
    wire: Vec<Message>,
    acked: Writes,
    cut: Option<usize>,
    tokens: u64,
    snapshots: [Option<Disk>; NODES],
    /// The write that only the snapshot had, if the last replaced disk was one.
    last_copy: Option<u32>,
}

fn index(node: usize) -> NodeIndex {
    NodeIndex(node as u16)
}

impl Node {
    fn save(&mut self) {
        self.disk = (self.ring, self.holding, self.writes.clone(), self.unverified);
    }

    /// Syncs the ring file alone.
    fn save_holding(&mut self) {
        (self.disk.0, self.disk.1) = (self.ring, self.holding);
    }

    fn crash(&mut self) {
        (self.ring, self.holding, self.writes, self.unverified) = self.disk.clone();
        self.not_holders.clear();
        self.recovery.crash();
    }
}

impl Model {
    fn new(seed: u64, mutant: Mutant) -> Self {
        let first: Places = (0..REPLICAS).map(|replica| vec![replica]).collect();
        let node = |node: usize| {
            let holding = match node < REPLICAS {
                true => Holding::serving(ReplicaId(node as u16)),
                false => Holding::FREE,
            };
            let disk = (0, holding, Writes::new(), false);
            let (writes, not_holders) = (Writes::new(), BTreeSet::new());
            let folder = node as u64 + 1;
            let recovery = restores::Recovery::default();
            Node {
                ring: 0,
                holding,
                writes,
                unverified: false,
                folder,
                not_holders,
                disk,
                recovery,
            }
        };
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            mutant,
            restores: seed % 2 == 1,
            rings: vec![first],
            nodes: (0..NODES).map(node).collect(),
            coordinators: [0; 3],
            ops: Vec::new(),
            wire: Vec::new(),
            acked: Writes::new(),
            cut: None,
            tokens: 0,
            snapshots: Default::default(),
            last_copy: None,
        }
    }

    fn wanted(&self, node: usize) -> Option<ReplicaId> {
        let places = &self.rings[self.nodes[node].ring];
        let at = places.iter().position(|candidates| candidates[0] == node);
        at.map(|replica| ReplicaId(replica as u16))
    }

    fn learn(&mut self, node: usize, ring: usize) {
        if self.nodes[node].ring >= ring || self.nodes[node].recovery.is_starting() {
            return;
        }
        self.nodes[node].ring = ring;
        self.nodes[node].not_holders.clear();
        let wanted = self.wanted(node);
        self.nodes[node].holding.learn(wanted);
        self.review(node);
        self.nodes[node].save_holding();
    }

    fn begin(&mut self) {
        let ring = self.coordinators[self.rng.random_range(0..3)];
        let write = self.rng.random_bool(0.5).then_some(self.ops.len() as u32);
        let op = self.ops.len();
        self.ops.push(Operation {
            write,
            known: self.acked.clone(),
            replies: BTreeSet::new(),
            nodes: BTreeSet::new(),
            read: Writes::new(),
            done: false,
        });
        for (replica, candidates) in self.rings[ring].clone().into_iter().enumerate() {
            for to in candidates {
                self.wire.push(Message::Ask { op, replica: replica as u16, to });
            }
        }
    }

    fn handle(&mut self, message: Message) -> Result<(), String> {
        if message.to().is_some_and(|to| self.nodes[to].recovery.is_starting()) {
            return Ok(());
        }
        match message {
            Message::Ask { op, replica, to } => self.ask(op, replica, to),
            Message::Reply { op, replica, from, writes } => {
                let mutant = self.mutant;
                let op = &mut self.ops[op];
                op.replies.insert(replica);
                op.nodes.insert(from);
                op.read.extend(writes);
                let count = if mutant == Mutant::AnyReplica {
                    op.nodes.len()
                } else {
                    op.replies.len().min(op.nodes.len())
                };
                if op.done || count < QUORUM {
                    return Ok(());
                }
                op.done = true;
                if let Some(write) = op.write {
                    self.acked.insert(write);
                } else if !op.known.is_subset(&op.read) {
                    return Err(format!("a read missed {:?}", op.known.difference(&op.read)));
                }
            }
            Message::TakeOver { ring, replica, by, copy, to } => {
                self.learn(to, ring);
                let node = &mut self.nodes[to];
                let current = node.ring;
                let is_same = self.mutant == Mutant::GivesBlindly || copy == node.writes;
                let is_same = node.state().may(Duty::HandOver).then_some(is_same);
                if self.mutant == Mutant::HandsOnAtOnce
                    && let Role::Serving { from } = &mut node.holding.role
                {
                    *from = None;
                }
                let verdict = match current == ring {
                    true => node.holding.give(ReplicaId(replica), by, is_same),
                    false => Verdict::Busy,
                };
                if self.mutant != Mutant::GivenUnsynced {
                    node.save_holding();
                }
                let (token, asker) = (by.token, usize::from(by.node.0));
                self.wire.push(Message::Verdict { ring, token, from: to, to: asker, verdict });
            }
            Message::Verdict { ring, token, from, to, verdict } => {
                self.verdict(ring, token, from, to, verdict);
            }
            Message::Taken { token, from, to } => {
                self.nodes[to].holding.release(token);
                self.nodes[to].save_holding();
                self.wire.push(Message::Noted { token, to: from });
            }
            Message::Noted { token, to } => {
                self.nodes[to].holding.noted(token);
                self.nodes[to].save_holding();
            }
            Message::WasTaken { to, from } => {
                let node = &self.nodes[usize::from(to.node.0)];
                let outcome = node.holding.outcome(to.token);
                let (token, folder) = (to.token, node.folder);
                self.wire.push(Message::Outcome { token, folder, asked: to, outcome, to: from });
            }
            Message::Outcome { token, folder, asked, outcome, to } => {
                let node = &mut self.nodes[to];
                match outcome {
                    Outcome::Taken => node.holding.release(token),
                    Outcome::Open => {}
                    Outcome::Declined => {
                        let was = node.holding;
                        node.holding.resume(token);
                        let is_lost = NodeId(folder) != asked.folder;
                        if was != node.holding && is_lost && self.mutant != Mutant::ResumesVerified
                        {
                            node.unverified = true;
                            node.disk.3 = true;
                        }
                    }
                }
                node.save_holding();
            }
        }
        Ok(())
    }

    fn ask(&mut self, op: usize, replica: u16, to: usize) {
        let node = &mut self.nodes[to];
        let write = self.ops[op].write;
        let is_receiving = matches!(node.holding.role, Role::Receiving { .. });
        let is_released = matches!(node.holding.role, Role::Released | Role::HandingOver(_));
        let serves = if self.mutant == Mutant::AnyReplica {
            matches!(node.holding.role, Role::Serving { .. })
        } else {
            node.holding.serves(ReplicaId(replica))
                || self.mutant == Mutant::ReceivingAcks && write.is_some() && is_receiving
                || self.mutant == Mutant::ReleasedReads && write.is_none() && is_released
        };
        if !serves || (write.is_none() && node.unverified) {
            return;
        }
        if let Some(write) = write {
            node.writes.insert(write);
            node.disk.2 = node.writes.clone();
        }
        let writes = node.writes.clone();
        self.wire.push(Message::Reply { op, replica, from: to, writes });
    }

    fn verdict(&mut self, ring: usize, token: u64, from: usize, to: usize, verdict: Verdict) {
        let node = &mut self.nodes[to];
        if node.ring != ring {
            return;
        }
        if verdict != Verdict::Given && node.holding.outcome(token) == Outcome::Open {
            node.holding.attempt(None);
        }
        match verdict {
            Verdict::Given => {
                let mut after = node.holding;
                if self.mutant == Mutant::TakesLate {
                    after.attempt(Some(token));
                }
                if after.take(token, index(from)) {
                    node.holding = after;
                    node.unverified = false;
                    if self.mutant != Mutant::TakenUnsynced {
                        node.save_holding();
                        node.disk.3 = false;
                    }
                }
            }
            Verdict::NotHolder => {
                node.not_holders.insert(from);
                let candidates = &self.rings[ring][usize::from(node.holding.replica.0)];
                let others = candidates.iter().filter(|other| **other != to);
                let is_orphan = self.mutant == Mutant::OneNoIsEnough
                    || others.clone().all(|other| node.not_holders.contains(other));
                if is_orphan && matches!(node.holding.role, Role::Receiving { .. }) {
                    node.holding.take_orphan();
                    node.unverified = true;
                    node.save();
                }
            }
            Verdict::Differs | Verdict::Busy | Verdict::Held => {}
        }
    }

    /// What a node does by itself.
    fn step(&mut self, at: usize) {
        let reachable = |node: usize, cut: Option<usize>| cut != Some(node) && cut != Some(at);
        if self.nodes[at].recovery.is_starting() {
            return self.start(at);
        }
        self.end_recovery(at);
        let role = self.nodes[at].holding.role;
        match role {
            Role::Free => {}
            Role::Recovering => self.ask_candidate(at),
            Role::Released if !self.hand_off(at) => {}
            Role::Released => {
                let wanted = self.wanted(at);
                let node = &mut self.nodes[at];
                node.writes.clear();
                node.unverified = true;
                node.save();
                node.holding.cleared(wanted);
                node.save_holding();
            }
            Role::Receiving { .. } => {
                let replica = self.nodes[at].holding.replica;
                let ring = self.nodes[at].ring;
                let candidates = self.rings[ring][usize::from(replica.0)].clone();
                let others: Vec<usize> =
                    candidates.into_iter().filter(|node| *node != at).collect();
                if others.is_empty() {
                    self.nodes[at].holding.take_orphan();
                    self.nodes[at].unverified = true;
                    self.nodes[at].save();
                    return;
                }
                let to = others[self.rng.random_range(0..others.len())];
                if !reachable(to, self.cut) {
                    return;
                }
                // The exchange: the copy becomes what the holder has.
                if self.nodes[to].holding.serves(replica) && !self.nodes[to].recovery.is_starting()
                {
                    self.nodes[at].writes = self.nodes[to].writes.clone();
                }
                if self.mutant != Mutant::CopyUnsynced {
                    self.nodes[at].disk.2 = self.nodes[at].writes.clone();
                }
                self.tokens += 1;
                let token = self.tokens;
                self.nodes[at].holding.attempt(Some(token));
                let by = Receiver { node: index(at), folder: NodeId(self.nodes[at].folder), token };
                let copy = self.nodes[at].writes.clone();
                self.wire.push(Message::TakeOver { ring, replica: replica.0, by, copy, to });
            }
            Role::Serving { from } => {
                if let Some((before, token)) = from {
                    let to = usize::from(before.0);
                    self.wire.push(Message::Taken { token, from: at, to });
                }
                if self.nodes[at].unverified {
                    self.verify(at);
                }
            }
            Role::HandingOver(to) if self.mutant == Mutant::ResumesAtOnce => {
                self.nodes[at].holding.resume(to.token);
                self.nodes[at].save_holding();
            }
            Role::HandingOver(to) => self.wire.push(Message::WasTaken { to, from: at }),
        }
    }

    /// Compares an unverified copy with the holders of all other replicas.
    fn verify(&mut self, at: usize) {
        let is_other = |node: &usize| {
            let holding = self.nodes[*node].holding;
            let is_serving =
                holding.served().is_some() && !self.nodes[*node].recovery.is_starting();
            is_serving && holding.replica != self.nodes[at].holding.replica
        };
        let others: Vec<usize> = (0..NODES).filter(is_other).collect();
        if self.cut.is_some() || others.len() + 1 < REPLICAS {
            return;
        }
        for other in others {
            let writes = self.nodes[other].writes.clone();
            self.nodes[at].writes.extend(writes);
        }
        self.nodes[at].unverified = false;
        self.nodes[at].save();
    }

    /// An operator moves a replica to a node that may hold no other one.
    fn commit(&mut self) {
        let mut places = self.rings[self.rings.len() - 1].clone();
        if self.is_closed() {
            places.iter_mut().for_each(|candidates| candidates.truncate(1));
        }
        let replica = self.rng.random_range(0..REPLICAS);
        let is_elsewhere = |node: &usize| {
            let others = places.iter().enumerate().filter(|(other, _)| *other != replica);
            others.map(|(_, candidates)| candidates).any(|candidates| candidates.contains(node))
        };
        let able: Vec<usize> = (0..NODES).filter(|node| !is_elsewhere(node)).collect();
        let to = able[self.rng.random_range(0..able.len())];
        places[replica].retain(|node| *node != to);
        places[replica].insert(0, to);
        self.rings.push(places);
    }

    fn is_closed(&self) -> bool {
        let newest = self.rings.len() - 1;
        let is_still = |node: &Node| {
            node.ring == newest && !node.holding.is_moving() && !node.recovery.is_starting()
        };
        self.nodes.iter().all(is_still)
    }

    fn deliver(&mut self) -> Result<(), String> {
        let at = self.rng.random_range(0..self.wire.len());
        let is_doubled = self.rng.random_bool(0.04);
        let message = if is_doubled { self.wire[at].clone() } else { self.wire.swap_remove(at) };
        let to = message.to();
        if self.rng.random_bool(0.05) || (to.is_some() && to == self.cut) {
            return Ok(());
        }
        self.handle(message)
    }

    fn live(&mut self) -> Result<(), String> {
        for _ in 0..500 {
            match self.rng.random_range(0..100) {
                0..60 if !self.wire.is_empty() => self.deliver()?,
                0..72 => self.begin(),
                72..88 => {
                    let starting = (0..NODES).find(|node| self.nodes[*node].recovery.is_starting());
                    let node = starting.unwrap_or_else(|| self.rng.random_range(0..NODES));
                    self.step(node);
                }
                88..91 if self.rings.len() < 9 => self.commit(),
                91..95 => {
                    let node = self.rng.random_range(0..NODES);
                    let ring = self.rng.random_range(0..self.rings.len());
                    self.learn(node, ring);
                    let coordinator = self.rng.random_range(0..3);
                    self.coordinators[coordinator] = self.coordinators[coordinator].max(ring);
                }
                95..97 => {
                    let node = self.rng.random_range(0..NODES);
                    self.nodes[node].crash();
                    self.snapshots[node].get_or_insert_with(|| self.nodes[node].disk.clone());
                }
                97 if self.restores => self.restore(),
                97 => self.wipe(),
                98 => self.cut = Some(self.rng.random_range(0..NODES)),
                _ => self.cut = None,
            }
        }
        Ok(())
    }

    /// True if every copy that counts is verified.
    fn is_whole(&self) -> bool {
        let is_whole = |node: &Node| match node.holding.role {
            Role::Serving { .. } => !node.unverified,
            Role::Free | Role::Released | Role::Recovering => true,
            Role::Receiving { .. } | Role::HandingOver(_) => true,
        };
        let serving = |node: &&Node| matches!(node.holding.role, Role::Serving { .. });
        let holders = self.nodes.iter().filter(serving).count();
        let is_starting = self.nodes.iter().any(|node| node.recovery.is_starting());
        self.nodes.iter().all(is_whole) && holders >= REPLICAS && !is_starting
    }

    /// Replaces the disk of one node, if every copy that counts is verified.
    fn wipe(&mut self) {
        if !self.is_whole() {
            return;
        }
        // To replace a disk takes longer than any request lasts.
        self.ops.iter_mut().for_each(|op| op.done = true);
        // Most is at stake at a node that has just taken a replica over.
        let is_new = |node: &usize| {
            matches!(self.nodes[*node].holding.role, Role::Serving { from: Some(_) })
        };
        let new = (0..NODES).find(is_new);
        let at = new.unwrap_or_else(|| self.rng.random_range(0..NODES));
        self.tokens += 1;
        let folder = 1000 + self.tokens;
        let newest = self.rings.len() - 1;
        let node = &mut self.nodes[at];
        *node = Node {
            ring: newest,
            holding: Holding::FREE,
            writes: Writes::new(),
            unverified: true,
            folder,
            not_holders: BTreeSet::new(),
            disk: node.disk.clone(),
            recovery: restores::Recovery::default(),
        };
        let wanted = self.wanted(at);
        self.nodes[at].holding.learn(wanted);
        self.nodes[at].save();
    }

    fn heal(&mut self) -> Result<(), String> {
        self.cut = None;
        let newest = self.rings.len() - 1;
        for _ in 0..60 {
            (0..NODES).for_each(|node| self.learn(node, newest));
            // A receiver pauses between its attempts, and other nodes get their turns then.
            for node in 0..NODES {
                self.step(node);
                while let Some(message) = self.wire.pop() {
                    self.handle(message)?;
                }
            }
            if self.is_closed() {
                break;
            }
        }
        for (replica, candidates) in self.rings[newest].iter().enumerate() {
            let serves = |node: &usize| self.nodes[*node].holding.serves(ReplicaId(replica as u16));
            let holders: Vec<usize> = (0..NODES).filter(serves).collect();
            if holders != candidates[..1] {
                return Err(format!("replica {replica} of {candidates:?} is held by {holders:?}"));
            }
        }
        self.check_last_copy()
    }
}

fn run(seed: u64, mutant: Mutant) -> Result<(usize, usize), String> {
    let mut model = Model::new(seed, mutant);
    model.live()?;
    model.heal()?;
    Ok((model.acked.len(), model.rings.len() - 1))
}

#[test]
fn quorum_reads_miss_nothing_while_replicas_move() {
    let (mut acked, mut changes) = (0, 0);
    for seed in 0..4000 {
        let (writes, rings) =
            run(seed, Mutant::None).unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        acked += writes;
        changes += rings;
    }
    assert!(acked > 20_000 && changes > 10_000, "{acked} acked writes, {changes} changes");
}

#[test]
fn every_rule_is_needed() {
    for mutant in MUTANTS {
        let found = (0..10_000).find(|seed| run(*seed, mutant).is_err());
        assert!(found.is_some(), "{mutant:?} was not caught");
    }
}
