//! The life of a write: where it was asked for, which nodes held it, and how each lost it.
//!
//! ```text
//!  4.072 s  c3  asks n1: PUT v401, w=1/1
//!  4.074 s  n1  takes the write v401, and stores it
//!  4.080 s  c3  hears: acked 1 of 1, 1 sibling
//!  5.910 s  n1  is killed. It held v401
//! 18.402 s  n1  has no v401 any more, and nothing had replaced it
//! ```
//!
//! A node notes all siblings of a key with each change of its copy, and those that the change
//! dropped. So a sibling that was there, is not there now and was not dropped, was lost in between.

use std::collections::{BTreeMap, BTreeSet};

use crate::events::{clients, match_event, node, world};
use crate::evidence::{Kind, OpId, Operation, Outcome};
use crate::oracle::{answer, request};

use super::Event;
use super::copies::{Change, hinted};
use super::focus::{Focus, ends};
use super::messages::{Cause, Delivery, Inbox};
use super::names::{Names, Written, dots, list};
use super::step::{Step, Tone};
use super::words::words;

/// A node merges an object within this time of its arrival, unless its disk stalls.
const MERGE_NS: u64 = 5_000_000_000;

/// The steps in the life of the writes that `focus` follows.
pub(super) fn life(names: &Names<'_>, focus: &Focus) -> Vec<Step> {
    let Some(token) = focus.token else { return Vec::new() };
    let mut life = Life {
        names,
        focus,
        token,
        held: BTreeMap::new(),
        dropped: BTreeSet::new(),
        is_waiting: false,
        in_memory: BTreeSet::new(),
        unsynced: BTreeSet::new(),
        restarted: BTreeSet::new(),
        hints: BTreeMap::new(),
        objects: BTreeMap::new(),
        unstored: Vec::new(),
        recovered: BTreeMap::new(),
        inbox: Inbox::default(),
        steps: Vec::new(),
    };
    let events = &names.record.events;
    for at in 0..events.len() {
        life.take(&events[at..]);
    }
    life.tell_unstored();
    let end_ns = events.last().map_or(0, |event| event.at_ns);
    if focus.is_lost {
        life.end(end_ns);
    }
    if let Some(text) = ends(names, focus.key) {
        life.steps.push(Step { at_ns: end_ns, who: "all".to_owned(), text, tone: Tone::Plain });
    }
    life.steps.sort_by_key(|step| step.at_ns);
    life.steps
}

struct Life<'a> {
    names: &'a Names<'a>,
    focus: &'a Focus,
    token: u64,
    /// The dots of the key that each node is known to hold.
    held: BTreeMap<u32, BTreeSet<u64>>,
    /// The followed dots that nodes dropped since other writes had replaced them.
    dropped: BTreeSet<(u32, u64)>,
    /// True while a client waits for the answer to a followed write.
    is_waiting: bool,
    /// The nodes with a followed write that no table has yet.
    in_memory: BTreeSet<u32>,
    /// The nodes that got a followed write and have synced nothing since.
    unsynced: BTreeSet<u32>,
    /// The nodes that have started again since they last noted what they hold.
    restarted: BTreeSet<u32>,
    /// The followed dots in each hint, by its holder and its owner's word.
    hints: BTreeMap<(u32, u64), BTreeSet<u64>>,
    /// The followed dots in each copy that any node has had, by the word of that object.
    objects: BTreeMap<u64, BTreeSet<u64>>,
    /// The messages with followed writes that their receivers lacked, and have not stored since.
    unstored: Vec<Offer>,
    /// The number of hints that the last process of each node has found in its log.
    recovered: BTreeMap<u32, usize>,
    inbox: Inbox,
    steps: Vec<Step>,
}

/// A message that has brought followed writes to a node that lacked them.
struct Offer {
    at_ns: u64,
    machine: u32,
    dots: BTreeSet<u64>,
    delivery: Delivery,
}

impl Life<'_> {
    /// Takes the first of `events`.
    fn take(&mut self, events: &[Event]) {
        let event = &events[0];
        let of_key = self.focus.is_about(self.names, event);
        if let Some(delivery) = self.inbox.take(event) {
            self.offered(event, delivery);
        }
        match_event!(event.packed(), {
            clients::ClientPut { op } | clients::ClientDelete { op } => self.asked(event, op),
            clients::ClientGot { op }
            | clients::ClientRefused { op }
            | clients::ClientUnsure { op } => self.answered(event, op),
            world::ClientAcked { op } => self.answered(event, OpId(op)),
            node::CopyChanged if of_key => self.changed(events),
            node::CopyDigested { digest } => self.digested(&events[1..], digest.0),
            node::HintGrown { owner } if of_key => self.hinted(events, owner.0),
            node::HintSent { owner } if of_key => {
                let is_around = events.get(1).is_some_and(|e| e.kind == node::HintSentAround::NAME);
                let does = if is_around {
                    "sends other home replicas its hint"
                } else {
                    "sends its hint"
                };
                self.with_hint(event, owner.0, Tone::Plain, does);
            },
            node::HintFailed { owner } if of_key => {
                self.with_hint(event, owner.0, Tone::Less, "gets no ack for its hint");
            },
            node::HintRefused | node::OldHintKept | node::HintEndRefused if of_key => {
                self.tell(event, Tone::Less, words(self.names, event));
            },
            node::HintRecovered => *self.recovered.entry(event.machine).or_default() += 1,
            node::HintsOpened => self.hints_opened(event),
            node::HintDelivered { owner }
            | node::HintExpired { owner }
            | node::HintReresolved { owner } if of_key => self.unhinted(event, owner.0),
            node::OldHintsDropped | node::RemovedFromRing if self.keeps_hint(event.machine) => {
                self.hints.retain(|(holder, _), _| *holder != event.machine);
                self.tell(event, Tone::Less, "drops all hints that it kept".to_owned());
            },
            node::TombstoneCollected if of_key && self.held.remove(&event.machine).is_some() => {
                let text = "removes the key: it was deleted everywhere".to_owned();
                self.tell(event, Tone::Less, text);
            },
            node::ObjectUnsalvaged if of_key => {
                let text = "has no room to save the key from damage".to_owned();
                self.tell(event, Tone::Wrong, text);
            },
            node::TableLost { first, last } if (first.0..=last.0).contains(&self.token) => {
                let text = "lost a table in which the key may have been".to_owned();
                self.tell(event, Tone::Less, text);
            },
            node::CopyKept if of_key && self.is_without_copy(event.machine) => {
                let what = self.names.list(self.focus.dots.iter().copied());
                self.tell(event, Tone::Wrong, format!("acks a copy, but does not hold {what}"));
            },
            node::MemtableFlushed
                if self.in_memory.remove(&event.machine) && self.focus.is_about_storage() => {
                self.tell(event, Tone::Plain, words(self.names, event));
            },
            world::DiskSync => {
                self.unsynced.remove(&event.machine);
            },
            world::ProcessKill => self.died(event, "is killed"),
            world::ProcessExit => self.died(event, "stops"),
            world::PowerLoss => self.died(event, "loses its power"),
            world::DiskLostPending
            | node::SegmentReplayed
            | node::TornTailCut
            | node::FolderUnverified if self.keeps(event.machine).is_some() => {
                self.tell(event, Tone::Plain, words(self.names, event));
            },
            world::ProcessStart if self.keeps(event.machine).is_some() => {
                self.restarted.insert(event.machine);
                self.tell(event, Tone::Plain, "starts again".to_owned());
            },
            _ => {},
        });
    }

    /// Takes the `digest` of the copy whose change begins with the first of `events`.
    fn digested(&mut self, events: &[Event], digest: u64) {
        let Some(change) = events.first().filter(|next| Some(next.a) == self.focus.word) else {
            return;
        };
        let followed = Change::read(events).now.intersection(&self.focus.dots).copied().collect();
        self.objects.insert(change.a ^ digest, followed);
    }

    /// Takes the object that a message has brought.
    fn offered(&mut self, event: &Event, delivery: Delivery) {
        let Some(brought) = self.objects.get(&event.a) else { return };
        let machine = event.machine;
        let held = self.held.get(&machine);
        let is_new = |dot: &u64| {
            !held.is_some_and(|held| held.contains(dot)) && !self.dropped.contains(&(machine, *dot))
        };
        let dots: BTreeSet<u64> = brought.iter().copied().filter(is_new).collect();
        if !dots.is_empty() {
            self.unstored.push(Offer { at_ns: event.at_ns, machine, dots, delivery });
        }
    }

    /// Tells the messages whose writes were not stored.
    fn tell_unstored(&mut self) {
        for Offer { at_ns, machine, dots, delivery } in std::mem::take(&mut self.unstored) {
            let what = self.names.list(dots);
            let source = Cause::Message(delivery).source(self.names).unwrap_or_default();
            let text = format!("receives {what} in {source}, and does not store it");
            self.steps.push(Step {
                at_ns,
                who: self.names.machine(machine),
                text,
                tone: Tone::Less,
            });
        }
    }

    /// Takes the hint that has grown in the first of `events`.
    fn hinted(&mut self, events: &[Event], owner: u64) {
        let event = &events[0];
        let mut dots = BTreeSet::from_iter(hinted(events));
        dots.retain(|dot| self.focus.dots.contains(dot));
        let hint = self.hints.entry((event.machine, owner)).or_default();
        let is_new = !dots.is_subset(hint);
        hint.extend(&dots);
        if is_new {
            let (what, owner) = (self.names.list(dots), self.names.node(owner));
            self.tell(event, Tone::Good, format!("keeps a hint with {what} for {owner}"));
        }
    }

    /// Tells what a node `does` with its hint for `owner`, if that has a followed write.
    fn with_hint(&mut self, event: &Event, owner: u64, tone: Tone, does: &str) {
        let dots = self.hints.get(&(event.machine, owner)).cloned().unwrap_or_default();
        if !dots.is_empty() {
            let text =
                format!("{does} with {} for {}", self.names.list(dots), self.names.node(owner));
            self.tell(event, tone, text);
        }
    }

    /// Takes the end of a start, in which a node has read its hints.
    fn hints_opened(&mut self, event: &Event) {
        let count = self.recovered.remove(&event.machine).unwrap_or(0);
        if !self.keeps_hint(event.machine) {
            return;
        }
        if count == 0 {
            self.hints.retain(|(holder, _), _| *holder != event.machine);
            self.tell(event, Tone::Less, "has no hint after its start".to_owned());
        } else {
            self.tell(event, Tone::Plain, format!("has hints after its start: {count}"));
        }
    }

    /// Takes a hint that a node dropped.
    fn unhinted(&mut self, event: &Event, owner: u64) {
        let dots = self.hints.remove(&(event.machine, owner)).unwrap_or_default();
        if dots.is_empty() {
            return;
        }
        let (what, owner) = (self.names.list(dots), self.names.node(owner));
        let why = match event.kind.as_str() {
            node::HintDelivered::NAME => "delivered",
            node::HintExpired::NAME => "old, and given to the other home replicas",
            _ => "given to the present home replicas",
        };
        self.tell(event, Tone::Less, format!("drops its hint with {what} for {owner} as {why}"));
    }

    fn keeps_hint(&self, machine: u32) -> bool {
        self.hints.iter().any(|((holder, _), dots)| *holder == machine && !dots.is_empty())
    }

    fn tell(&mut self, event: &Event, tone: Tone, text: String) {
        let who = self.names.machine(event.machine);
        self.steps.push(Step { at_ns: event.at_ns, who, text, tone });
    }

    /// The request of a client's event, if it is part of the story.
    fn request(&self, id: OpId) -> Option<&Operation> {
        let is_told = self.focus.ops.contains(&id) || self.is_followed(id);
        self.names.record.evidence.history.ops.get(id.0 as usize).filter(|_| is_told)
    }

    /// True if the request is behind a followed write.
    fn is_followed(&self, id: OpId) -> bool {
        let mut writes = self.names.writes();
        writes.any(|(dot, write)| write.op == Some(id) && self.focus.dots.contains(&dot))
    }

    fn asked(&mut self, event: &Event, id: OpId) {
        let Some(op) = self.request(id) else { return };
        let text = format!("asks {}: {} ({})", op.node, request(op), op.id);
        self.is_waiting |= self.is_followed(op.id);
        self.tell(event, Tone::Plain, text);
    }

    fn answered(&mut self, event: &Event, id: OpId) {
        let Some(op) = self.request(id) else { return };
        let heard = answer(&op.outcome);
        let text = match op.kind {
            Kind::Get => {
                let missed = self.missed(op);
                format!("{} at {} {heard} ({}){missed}", request(op), op.node, op.id)
            }
            Kind::Put { .. } | Kind::Delete => format!("hears of {}: {heard}", op.id),
        };
        self.is_waiting &= !self.is_followed(op.id);
        self.tell(event, Tone::Plain, text);
    }

    /// Which nodes hold the followed writes that a read did not show: "; then n1 and n3 held v9".
    fn missed(&self, read: &Operation) -> String {
        let Outcome::Got(got) = &read.outcome else { return String::new() };
        let is_missed = |dot: &u64| match self.names.written(*dot).map(|write| write.what) {
            Some(Written::Value(value)) => !got.values.contains(&value),
            Some(Written::Tombstone) => !got.context,
            Some(Written::Other(_)) | None => false,
        };
        let missed: BTreeSet<u64> = self.focus.dots.iter().copied().filter(is_missed).collect();
        let known = self.held.iter().filter(|(node, _)| !self.restarted.contains(node));
        let held = known.filter(|(_, held)| !missed.is_disjoint(held));
        let holders: Vec<String> = held.map(|(node, _)| self.names.machine(*node)).collect();
        if holders.is_empty() {
            return String::new();
        }
        format!("; then {} held {}", list(&holders), self.names.list(missed))
    }

    /// The followed writes that the machine holds, itself or for others.
    fn keeps(&self, machine: u32) -> Option<String> {
        let own = self.held.get(&machine).into_iter().flatten().copied();
        let hints = self.hints.iter().filter(|((holder, _), _)| *holder == machine);
        let kept: BTreeSet<u64> = own.chain(hints.flat_map(|(_, dots)| dots).copied()).collect();
        let followed: Vec<u64> = kept.intersection(&self.focus.dots).copied().collect();
        (!followed.is_empty()).then(|| self.names.list(followed))
    }

    fn died(&mut self, event: &Event, how: &str) {
        let Some(what) = self.keeps(event.machine) else { return };
        let is_lost = event.kind == world::PowerLoss::NAME && self.unsynced.remove(&event.machine);
        let since = if is_lost { ", and had not synced since it got that" } else { "" };
        self.tell(event, Tone::Less, format!("{how}. It held {what}{since}"));
    }

    /// Takes a change of a node's copy: the siblings that it holds now, and those that it dropped.
    fn changed(&mut self, events: &[Event]) {
        let event = &events[0];
        self.restarted.remove(&event.machine);
        let Change { now, dropped } = Change::read(events);
        let cause = self.inbox.cause(events);
        self.unstored.retain(|offer| {
            let is_recent = event.at_ns - offer.at_ns < MERGE_NS;
            !(offer.machine == event.machine && is_recent && offer.dots.is_subset(&now))
        });
        let before = self.held.insert(event.machine, now.clone()).unwrap_or_default();
        let new: BTreeSet<u64> = now.difference(&before).copied().collect();
        let is_followed = |dot: &&u64| self.focus.dots.contains(dot);
        let gone: Vec<u64> = dropped.iter().filter(is_followed).copied().collect();
        let got: Vec<u64> = new.iter().filter(is_followed).copied().collect();
        let left = before.difference(&now).filter(|dot| !dropped.contains(dot));
        let lost: Vec<u64> = left.filter(is_followed).copied().collect();
        if !lost.is_empty() {
            self.tell(event, Tone::Wrong, lost_words(&self.names.list(lost)));
        }
        if !gone.is_empty() {
            self.dropped.extend(gone.iter().map(|dot| (event.machine, *dot)));
            let why = self.reason(cause, &new);
            let tone = if self.focus.is_lost { Tone::Wrong } else { Tone::Less };
            self.tell(event, tone, format!("drops {}{why}", self.names.list(gone)));
        }
        if !got.is_empty() {
            self.in_memory.insert(event.machine);
            self.unsynced.insert(event.machine);
            let text = self.arrival(cause, &got);
            if got.iter().any(|dot| self.dropped.contains(&(event.machine, *dot))) {
                self.tell(event, Tone::Wrong, format!("{text}, which it had dropped"));
            } else {
                self.tell(event, Tone::Good, text);
            }
            self.beside(event, &now);
        }
    }

    /// Tells if a node holds a replaced write beside the one that had replaced it.
    fn beside(&mut self, event: &Event, now: &BTreeSet<u64>) {
        let followed = now.intersection(&self.focus.dots);
        let (by, still): (Vec<u64>, Vec<u64>) =
            followed.partition(|dot| self.focus.replacing.contains(dot));
        if !by.is_empty() && !still.is_empty() {
            let (still, by) = (self.names.list(still), self.names.list(by));
            let text = format!("holds {still} beside {by}, which had replaced it");
            self.tell(event, Tone::Wrong, text);
        }
    }

    /// True if a node does not hold the lost write while its coordinator waits for acks.
    fn is_without_copy(&self, machine: u32) -> bool {
        let has = |dots: &BTreeSet<u64>| !dots.is_disjoint(&self.focus.dots);
        let is_held = self.held.values().any(has);
        let is_lacking = !self.held.get(&machine).is_some_and(has);
        self.focus.is_lost && self.is_waiting && is_held && is_lacking
    }

    /// Takes the final copies. A lost write may be gone without any change of a copy.
    fn end(&mut self, at_ns: u64) {
        let finals = &self.names.record.evidence.finals;
        let copies = finals.iter().filter(|state| Some(state.key) == self.focus.key);
        for copy in copies.flat_map(|state| &state.copies) {
            let now = dots(copy.bytes.as_deref());
            let held = self.held.get(&copy.node.0).into_iter().flatten().copied();
            let lost: Vec<u64> =
                held.filter(|dot| self.focus.dots.contains(dot) && !now.contains(dot)).collect();
            if !lost.is_empty() {
                let text = lost_words(&self.names.list(lost));
                self.steps.push(Step {
                    at_ns,
                    who: copy.node.to_string(),
                    text,
                    tone: Tone::Wrong,
                });
            }
        }
    }

    /// Why a copy drops siblings when it gets those in `new`.
    fn reason(&self, cause: Cause, new: &BTreeSet<u64>) -> String {
        let ops = &self.names.record.evidence.history.ops;
        let asked = |dot: &u64| {
            let id = self.names.written(*dot).and_then(|write| write.op);
            match id.and_then(|id| ops.get(id.0 as usize)) {
                Some(op) => format!("{} ({})", request(op), op.id),
                None => self.names.write(*dot),
            }
        };
        let brought = if new.is_empty() {
            "no new write".to_owned()
        } else {
            list(&Vec::from_iter(new.iter().map(asked)))
        };
        match (cause, cause.source(self.names)) {
            (_, Some(source)) => format!(" when it merges {source}, which brings {brought}"),
            (Cause::Write, None) => format!(" when it takes {brought}"),
            (_, None) if new.is_empty() => " when it clears its own copy".to_owned(),
            (_, None) => format!(" for {brought}"),
        }
    }

    /// How the writes in `got` came to the node: "gets v9 in a Replicate from n1".
    fn arrival(&self, cause: Cause, got: &[u64]) -> String {
        let what = self.names.list(got.iter().copied());
        match (cause, cause.source(self.names)) {
            (_, Some(source)) => format!("gets {what} in {source}"),
            (Cause::Write, None) => format!("takes and stores {what}"),
            (_, None) => format!("gets {what}"),
        }
    }
}

fn lost_words(what: &str) -> String {
    format!("has no {what} any more, and nothing had replaced it")
}
