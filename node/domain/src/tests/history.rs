//! Random histories of one key on three replicas, checked against a model.
//!
//! The model knows no dots. It records which writes each replica received, and which writes each
//! client had seen. After each event, the replica must hold exactly the received writes that no
//! other received write had seen. So no value is lost without being replaced, and no replaced value
//! comes back.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::prelude::*;

use crate::causality::{CausalContext, Dot, NodeId};
use crate::mint::{EpochsExhausted, Minter};
use crate::object::{Content, Object, Sibling};

pub(super) const REPLICAS: usize = 3;
const CLIENTS: usize = 3;
/// Few, so that histories run out of epochs and reserve more.
const EPOCHS_A_BLOCK: u64 = 3;

/// The n-th write of the history.
type Write = usize;
type Writes = BTreeSet<Write>;

/// One event of a history.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// A client reads from a replica and keeps the context.
    Read { client: usize, at: usize },
    /// A client writes through a replica and keeps the context that it gets. `blind`: it sends
    /// none.
    Write { client: usize, at: usize, blind: bool },
    /// A write reaches another replica, but not the coordinator's log.
    FailedLog { client: usize, at: usize, to: usize },
    /// One replica sends its object to another.
    Send { from: usize, to: usize },
    /// A replica syncs its state to disk.
    Sync { at: usize },
    /// A replica's process ends, and starts again with the state from disk.
    Crash { at: usize },
    /// A replica removes the key, on disk too.
    Collect { at: usize },
}

pub(super) fn events() -> impl Strategy<Value = Vec<Event>> {
    let places = || (0..CLIENTS, 0..REPLICAS, 0..REPLICAS);
    let event = prop_oneof![
        6 => (places(), any::<bool>())
            .prop_map(|((client, at, _), blind)| Event::Write { client, at, blind }),
        4 => places().prop_map(|(client, at, _)| Event::Read { client, at }),
        6 => places().prop_map(|(_, from, to)| Event::Send { from, to }),
        1 => places().prop_map(|(client, at, to)| Event::FailedLog { client, at, to }),
        2 => places().prop_map(|(_, at, _)| Event::Sync { at }),
        1 => places().prop_map(|(_, at, _)| Event::Crash { at }),
        1 => places().prop_map(|(_, at, _)| Event::Collect { at }),
    ];
    prop::collection::vec(event, 1..40)
}

#[derive(Clone, Default)]
struct Copy {
    object: Option<Object>,
    /// Model: every write that got here, replaced since or not.
    received: Writes,
}

struct Replica {
    node: NodeId,
    minter: Minter,
    /// Epochs through this one may have been used. Survives a crash.
    reserved_through: u64,
    in_memory: Copy,
    on_disk: Copy,
}

#[derive(Clone, Default)]
struct Client {
    context: CausalContext,
    /// Model: the writes that the context stands for.
    seen: Writes,
}

/// All replicas and clients after some events.
pub(super) struct History {
    replicas: Vec<Replica>,
    clients: Vec<Client>,
    /// For each write, what its writer had seen.
    covers: Vec<Writes>,
    dots: BTreeMap<Dot, Write>,
    /// Every object that any replica ever held.
    pub(super) objects: Vec<Object>,
}

impl History {
    /// Applies the events, and checks the model after each.
    pub(super) fn run(events: &[Event]) -> Self {
        let replica = |at| Replica {
            node: NodeId(at as u64),
            minter: Minter::new(NodeId(at as u64), 1, EPOCHS_A_BLOCK),
            reserved_through: EPOCHS_A_BLOCK,
            in_memory: Copy::default(),
            on_disk: Copy::default(),
        };
        let mut history = Self {
            replicas: (0..REPLICAS).map(replica).collect(),
            clients: vec![Client::default(); CLIENTS],
            covers: Vec::new(),
            dots: BTreeMap::new(),
            objects: vec![Object::new()],
        };
        for event in events {
            history.apply(*event);
        }
        history
    }

    /// Has all replicas exchange until all are equal.
    pub(super) fn converge(&mut self) {
        for to in 0..REPLICAS {
            for from in 0..REPLICAS {
                self.apply(Event::Send { from, to });
            }
        }
        for to in 0..REPLICAS {
            self.apply(Event::Send { from: REPLICAS - 1, to });
        }
        let first = &self.replicas[0].in_memory.object;
        assert!(self.replicas.iter().all(|replica| replica.in_memory.object == *first));
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Read { client, at } => {
                let copy = &self.replicas[at].in_memory;
                let context =
                    copy.object.as_ref().map_or_else(CausalContext::new, |o| o.context().clone());
                let seen = self.known(&copy.received);
                self.clients[client] = Client { context, seen };
            }
            Event::Write { client, at, blind } => {
                let (copy, handed) = self.write(client, at, blind);
                self.replicas[at].in_memory = copy;
                self.clients[client] = handed;
                self.check(at);
            }
            Event::FailedLog { client, at, to } => {
                let (copy, _) = self.write(client, at, false);
                self.replicas[at].minter.retire();
                if to != at {
                    self.receive(copy, to);
                }
            }
            Event::Send { from, to } => {
                let copy = self.replicas[from].in_memory.clone();
                self.receive(copy, to);
            }
            Event::Sync { at } => self.replicas[at].on_disk = self.replicas[at].in_memory.clone(),
            Event::Crash { at } => {
                let replica = &mut self.replicas[at];
                let first = replica.reserved_through + 1;
                replica.reserved_through += EPOCHS_A_BLOCK;
                replica.minter = Minter::new(replica.node, first, replica.reserved_through);
                replica.in_memory = replica.on_disk.clone();
            }
            Event::Collect { at } => {
                let replica = &mut self.replicas[at];
                replica.minter.retire();
                replica.in_memory = Copy::default();
                replica.on_disk = Copy::default();
            }
        }
    }

    /// Writes through the coordinator `at`. Returns what it holds afterwards, and what the client
    /// knows.
    fn write(&mut self, client: usize, at: usize, blind: bool) -> (Copy, Client) {
        let writer = if blind { Client::default() } else { self.clients[client].clone() };
        let dot = self.mint(at, &writer.context);
        let write = self.covers.len();
        self.covers.push(writer.seen.clone());
        assert_eq!(self.dots.insert(dot, write), None, "{dot:?} was minted twice");

        let mut copy = self.replicas[at].in_memory.clone();
        let mut object = copy.object.take().unwrap_or_default();
        let context = object.write(&writer.context, sibling(dot, write));
        copy.received.insert(write);

        let beside = object.siblings().iter().filter(|s| s.dot != dot);
        let beside: Vec<Dot> = beside.map(|s| s.dot).collect();
        let mut seen = writer.seen;
        seen.insert(write);
        if beside.is_empty() {
            seen.extend(self.known(&copy.received));
        }
        assert!(context.contains(dot), "{context:?} lacks its own write {dot:?}");
        for unseen in beside {
            assert!(!context.contains(unseen), "{context:?} claims the unseen {unseen:?}");
        }
        assert_eq!(context, self.context_of(&seen), "handed for {write}, which had seen {seen:?}");
        copy.object = Some(object);
        (copy, Client { context, seen })
    }

    fn mint(&mut self, at: usize, seen: &CausalContext) -> Dot {
        let replica = &mut self.replicas[at];
        loop {
            match replica.minter.mint(replica.in_memory.object.as_ref(), seen) {
                Ok(dot) => return dot,
                Err(EpochsExhausted) => {
                    replica.reserved_through += EPOCHS_A_BLOCK;
                    replica.minter.extend(replica.reserved_through);
                }
            }
        }
    }

    fn receive(&mut self, copy: Copy, to: usize) {
        let Some(object) = copy.object else { return };
        let mine = &mut self.replicas[to].in_memory;
        let before = mine.object.clone().unwrap_or_default();
        let held = mine.object.get_or_insert_default();
        let changed = held.merge(&object);
        assert_eq!(changed, *held != before, "merge of {object:?} into {before:?}");
        mine.received.extend(copy.received);
        self.check(to);
    }

    /// Checks that the replica holds exactly what the model says.
    fn check(&mut self, at: usize) {
        let Copy { object, received } = &self.replicas[at].in_memory;
        let object = object.clone().unwrap_or_default();
        let covered = |write: &Write| received.iter().any(|by| self.covers[*by].contains(write));
        let live: Writes = received.iter().copied().filter(|write| !covered(write)).collect();
        let held: Writes = object.siblings().iter().map(|s| self.dots[&s.dot]).collect();
        assert_eq!(held, live, "replica {at} received {received:?} and holds {object:?}");
        for held in object.siblings() {
            assert_eq!(*held, sibling(held.dot, self.dots[&held.dot]), "the value has changed");
        }
        assert_eq!(*object.context(), self.context_of(&self.known(received)));
        self.objects.push(object);
    }

    /// The received writes, and all that their clients had seen.
    fn known(&self, received: &Writes) -> Writes {
        let covered = received.iter().flat_map(|write| &self.covers[*write]);
        covered.chain(received).copied().collect()
    }

    fn context_of(&self, writes: &Writes) -> CausalContext {
        let dots = self.dots.iter().filter(|(_, write)| writes.contains(write));
        dots.map(|(dot, _)| *dot).collect()
    }
}

/// The sibling that the n-th write of any history stores.
fn sibling(dot: Dot, write: Write) -> Sibling {
    let content = if write % 5 == 4 {
        Content::Tombstone
    } else {
        Content::Value(Bytes::from(format!("{{\"write\":{write}}}")))
    };
    let expires_at_ms = [None, Some(0), Some(write as u64), Some(u64::MAX)][write % 4];
    Sibling { dot, content, written_at_ms: write as u64 * 1000, expires_at_ms }
}
