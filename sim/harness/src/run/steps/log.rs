//! Keeps the steps of a trial, and picks one of each shape.
//!
//! Two steps have one *shape* if the same code has most likely taken them, with the same result.
//! They then agree in:
//!
//! - the roles at both ends, the name, and the request that the sender was handling;
//! - what came before, if the name says little, as `COMMIT` or a size does;
//! - the words of the request and of its response. So the poll that finds a job differs from all
//!   that find none.
//!
//! A shape that comes only a few times may still be from several places in the code. So it is
//! picked once for each step that comes before it.
//!
//! Each call on a disk meets other files, so each is picked. Only those of replicas are merged,
//! and those that a timer repeats.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use starling_world::tap::Unsynced;

use super::Seen;
use super::parts::Label;
use super::positions;
use crate::machine::Machine;
use crate::plan::Stage;
use crate::plan::step::Step;
use crate::report::steps::{Effect, FEW, Medium, Position, Repeat, Taken};
use crate::run::decode::names::masked;
use crate::text::shorten;

const STEPS_MAX: usize = 100_000;
const TEXT_CHARS_MAX: usize = 600;
/// The most shapes that differ only in their words. Those may be random.
const VARIANTS_MAX: usize = 8;
/// The most operations at one HTTP route. Each has its own variants.
const OPERATIONS_MAX: usize = 64;
/// A trial ends after 10 s without anything new. A call in the second half of that is a timer's.
const TIMER_NS: u64 = 5_000_000_000;
/// So many of a timer's calls of one shape are picked.
const TICKS_MAX: u64 = 3;

#[derive(Default)]
pub(super) struct Log {
    start_ns: u64,
    rows: Vec<Row>,
    /// The steps beyond [`STEPS_MAX`].
    pub(super) dropped: u64,
    pub(super) last_news_ns: u64,
    names: BTreeSet<u64>,
    /// The place of each machine's last step, and of its last [major](Seen::is_major) one.
    last: BTreeMap<Machine, usize>,
    last_major: BTreeMap<Machine, usize>,
    /// When steps have ceased to count.
    end_ns: Option<u64>,
    /// The place of the first step after the last fault began.
    after_fault: usize,
}

/// What the log needs beside the step itself.
pub(super) struct Entry {
    label: Label,
    pub(super) connection: usize,
    pub(super) is_in_start: bool,
    /// It comes from the end that has accepted its connection.
    pub(super) is_reply: bool,
    pub(super) last_exchange: String,
    /// The name of the request that its machine is handling.
    pub(super) handler: Option<String>,
    /// The place of the request that it responds to.
    pub(super) request: Option<usize>,
    /// `None`: the disk has not changed in this trial.
    pub(super) unsynced: Option<Unsynced>,
    /// Of a message: the number of changes of its server's disk so far.
    pub(super) server_changes: u64,
}

struct Row {
    taken: Taken,
    /// The hash of its shape without the words.
    outline: u64,
    /// The hash of what its text does not tell once it is masked: a size, or a status.
    mark: u64,
    /// Of an HTTP request: the hash of all the words that can name its operation.
    operation: u64,
    /// The place of its request or its response.
    partner: Option<usize>,
    /// As in [`Entry`].
    server_changes: u64,
}

/// What tells apart the picked steps of one shape.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Variant<'a> {
    /// The name of the step before a message.
    After(Option<&'a str>),
    /// The number of a call among those of its machine.
    Call(u64),
}

impl Entry {
    pub(super) const fn new(label: Label) -> Self {
        Self {
            label,
            connection: 0,
            is_in_start: false,
            is_reply: false,
            last_exchange: String::new(),
            handler: None,
            request: None,
            unsynced: None,
            server_changes: 0,
        }
    }
}

impl Log {
    /// The times of the plan count from now on.
    pub(super) fn begin(&mut self) {
        self.start_ns = starling_world::now();
        self.last.clear();
        self.last_major.clear();
    }

    pub(super) const fn note_fault(&mut self) {
        self.after_fault = self.rows.len();
    }

    pub(super) fn end(&mut self) {
        self.end_ns = Some(starling_world::now());
    }

    /// Returns the place of the new step.
    pub(super) fn add(&mut self, stage: &Stage, seen: &Seen, entry: Entry) -> Option<usize> {
        let (step, place, now_ns) = (&seen.step, self.rows.len(), starling_world::now());
        if self.end_ns.is_some() {
            return None;
        } else if place == STEPS_MAX {
            self.dropped += 1;
            return None;
        }
        let roles = (role(step.machine, stage), step.to.map(|to| role(to, stage)));
        let name = hash((roles, &step.name, step.response, entry.is_in_start));
        let mut previous = self.last.insert(step.machine, place);
        if seen.is_major() {
            let major = self.last_major.insert(step.machine, place);
            // A line in a log file says nothing about the code that sends a message.
            previous = if seen.call.is_some() { previous } else { major };
            if self.names.insert(name) {
                self.last_news_ns = now_ns;
            }
        }
        let previous = previous.map(|at| self.rows[at].taken.step.clone());
        let before = match seen.medium {
            Medium::Disk => previous.as_ref().map(|previous| &previous.name),
            Medium::Stream if entry.label.opaque_len.is_some() || !step.name.contains(' ') => {
                Some(&entry.last_exchange)
            }
            Medium::Stream | Medium::Http | Medium::Http2 | Medium::Grpc | Medium::Datagram => None,
        };
        let (mut outline, mut effect) = (hash((name, &entry.handler, before)), entry.label.effect);
        if let Some(request) = entry.request.map(|at| &mut self.rows[at]) {
            (request.partner, request.taken.has_response) = (Some(place), true);
            outline = hash((name, request.outline));
            // Whatever its words say, a request that has changed its server's disk is no read.
            let own = &mut request.taken.position.effect;
            if *own == Effect::Read && request.server_changes != entry.server_changes {
                *own = Effect::Lasting;
            }
            effect = *own;
        }
        let repeat = seen.repeatable.as_ref().map(|request| Repeat {
            node: request.node,
            name: request.name.clone(),
            request: request.request.clone(),
            is_own: seen.is_repeatable(),
        });
        let status = seen.medium.is_http().then_some(&entry.label.name);
        let mark = hash((entry.label.opaque_len, status));
        let taken = Taken {
            step: step.clone(),
            previous,
            medium: seen.medium,
            call: seen.call,
            is_in_start: entry.is_in_start,
            undecoded: entry.label.undecoded.filter(|_| !entry.is_reply),
            text: entry.label.text,
            connection: entry.connection,
            at_ns: now_ns,
            plan_ms: (now_ns - self.start_ns) / 1_000_000,
            fork_ns: starling_world::branch::latest_ns(),
            writes: 1,
            has_response: false,
            position: Position {
                effect,
                stretch: 0,
                ends_stretch: true,
                transaction: None,
                is_between_effects: false,
            },
            has_unsynced_names: entry.unsynced.is_some_and(|disk| disk.has_names),
            has_unsynced_data: entry.unsynced.is_some_and(|disk| disk.has_data),
            repeat,
            shape: 0,
            shape_times: 0,
            times: 0,
        };
        let Entry { request: partner, server_changes, .. } = entry;
        self.rows.push(Row { taken, outline, mark, operation: 0, partner, server_changes });
        Some(place)
    }

    /// Adds a write to the message at `place`.
    pub(super) fn extend(&mut self, place: usize, more: &Label) {
        let (taken, text) = (&mut self.rows[place].taken, &more.text);
        taken.writes += 1;
        if !taken.step.response {
            taken.position.effect = taken.position.effect.max(more.effect);
        }
        taken.text = shorten(&format!("{} {text}", taken.text.trim_end()), TEXT_CHARS_MAX);
    }

    /// Adds a write to the operation of the HTTP request at `place`.
    pub(super) fn extend_operation(&mut self, place: usize, words: &str) {
        let row = &mut self.rows[place];
        row.operation = hash((row.operation, hash_words(words)));
    }

    /// The steps that are picked, since the last fault began.
    pub(super) fn distinct(&self) -> Vec<Taken> {
        let (shapes, mut times) = (self.shapes(), BTreeMap::<u64, u64>::new());
        let mut of_timers = BTreeSet::new();
        for (Row { taken, .. }, shape) in self.rows.iter().zip(&shapes) {
            *times.entry(*shape).or_default() += 1;
            if self.end_ns.is_some_and(|end_ns| taken.at_ns + TIMER_NS > end_ns) {
                of_timers.insert(*shape);
            }
        }
        let (mut all, mut places) = (Vec::<Taken>::new(), BTreeMap::new());
        let mut calls = BTreeMap::<(Machine, u64), u64>::new();
        let positions = positions::of(&Vec::from_iter(self.rows.iter().map(|row| &row.taken)));
        let rows = self.rows.iter().zip(shapes).zip(positions);
        for ((row, shape), position) in rows.skip(self.after_fault) {
            let variant = if row.taken.call.is_some() {
                let count = calls.entry((row.taken.step.machine, shape)).or_default();
                if *count < TICKS_MAX || !of_timers.contains(&shape) {
                    *count += 1;
                }
                Variant::Call(*count)
            } else {
                Variant::After(self.cause(row).filter(|_| times[&shape] <= FEW))
            };
            let place = *places.entry((shape, variant)).or_insert(all.len());
            if place == all.len() {
                let shape_times = times[&shape];
                all.push(Taken { shape, shape_times, position, ..row.taken.clone() });
            }
            all[place].times += 1;
        }
        all
    }

    /// The name of the step that has led to the message in `row`, or to its request.
    fn cause<'a>(&'a self, row: &'a Row) -> Option<&'a str> {
        let request = row.partner.filter(|_| row.taken.step.response);
        let Taken { step, previous, .. } = &request.map_or(row, |at| &self.rows[at]).taken;
        // What follows a response depends on the clients, and not on the code.
        let is_of_code = |one: &&Step| !one.response && matches!(step.machine, Machine::Node(_));
        previous.as_ref().filter(is_of_code).map(|one| one.name.as_str())
    }

    /// The hash of each row's shape.
    fn shapes(&self) -> Vec<u64> {
        let words = Vec::from_iter(self.rows.iter().map(Row::words));
        let (mut variants, mut shapes) = (BTreeMap::<u64, Vec<u64>>::new(), Vec::new());
        let mut operations = BTreeMap::<u64, Vec<u64>>::new();
        for (place, row) in self.rows.iter().enumerate() {
            let operation = row.operation.max(row.partner.map_or(0, |at| self.rows[at].operation));
            let known = operations.entry(row.outline).or_default();
            let outline = hash((row.outline, admit(known, operation, OPERATIONS_MAX)));
            let shape = hash((outline, words[place], row.partner.map(|at| words[at])));
            shapes.push(admit(variants.entry(outline).or_default(), shape, VARIANTS_MAX));
        }
        shapes
    }
}

impl Row {
    /// The hash of its words, without their order and their number.
    fn words(&self) -> u64 {
        let Taken { text, step, .. } = &self.taken;
        // Such as the number of rows that an update has changed.
        let is_zero = step.response && text.rsplit(' ').next() == Some("0");
        hash((hash_words(text), is_zero, self.mark))
    }
}

fn hash_words(text: &str) -> u64 {
    let text = masked(text);
    let words = text.split(|c: char| !c.is_alphabetic() && c != '*');
    hash(BTreeSet::from_iter(words.filter(|word| !word.is_empty())))
}

/// `value` if it is among the `known` ones or they have room for it, and else the first of them.
fn admit(known: &mut Vec<u64>, value: u64, most: usize) -> u64 {
    if !known.contains(&value) && known.len() < most {
        known.push(value);
    }
    if known.contains(&value) { value } else { known[0] }
}

/// The name of a machine without its number.
fn role(machine: Machine, stage: &Stage) -> Option<&str> {
    let Machine::Node(node) = machine else { return None };
    Some(stage.nodes[node.index()].name.trim_end_matches(|c: char| c.is_ascii_digit()))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
