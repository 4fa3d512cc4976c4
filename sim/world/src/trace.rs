//! The trace of a run: a digest of all events, counters for each kind, and some events themselves.
//!
//! The digest identifies the run. It covers every event, kept or not, and every byte that is sent
//! or stored, so also all responses to clients. Kinds enter it by their names, so it does not
//! depend on addresses or on the order of first use.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};

use starling_events::Packed;

use crate::capture::Capture;
use crate::post_mortem::Remains;
use crate::process::{MachineId, ProcessId};
use crate::world::{self, World};

/// Which events a trace keeps. Digest and counters always cover all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// No events.
    Nothing,
    /// This many of the last events.
    Last(usize),
    /// All events of these kinds.
    Kinds(&'static [&'static str]),
    /// All events. Each takes about 48 bytes of memory.
    All,
}

/// An event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// Time since the start of the run, in simulated nanoseconds.
    pub at_ns: u64,
    /// The process of the event. For a packet, that of the machine that sent or received it.
    pub process: ProcessId,
    /// Kind: a snake_case name.
    pub kind: &'static str,
    /// First number. Its meaning depends on the kind.
    pub a: u64,
    /// Second number. Its meaning depends on the kind.
    pub b: u64,
}

impl Event {
    /// Its name and numbers, to be read as a typed event.
    #[inline]
    pub fn packed(&self) -> Packed<'static> {
        Packed { name: self.kind, numbers: [self.a, self.b] }
    }
}

/// A value that a process gave to [`observe`](crate::event::observe).
#[derive(Debug)]
#[non_exhaustive]
pub struct Observation {
    /// Time since the start of the run, in simulated nanoseconds.
    pub at_ns: u64,
    /// The process.
    pub process: ProcessId,
    /// The value.
    pub value: Box<dyn Any + Send + Sync>,
    /// Its `Debug` text.
    pub text: String,
}

/// The trace of a run.
#[derive(Debug)]
pub struct Trace {
    pub(crate) keep: Keep,
    digest: Digest,
    kinds: Vec<Kind>,
    by_name: BTreeMap<&'static str, usize>,
    recent: Vec<(usize, usize, usize)>,
    events: VecDeque<Event>,
    pub(crate) observations: Vec<Observation>,
    lines: Vec<String>,
    /// What more lines may take.
    room_for_lines: usize,
    pub(crate) remains: Vec<Remains>,
    pub(crate) capture: Capture,
}

#[derive(Debug)]
struct Kind {
    name: &'static str,
    hash: u64,
    count: u64,
    /// True if [`Keep::Kinds`] names it.
    wanted: bool,
}

/// Size of the cache from the address of a kind's name to the kind. The address only makes the
/// lookup fast; it never decides the result.
const RECENT: usize = 1_024;

/// The most output that a run keeps. Each line counts with what it takes besides its text.
const OUTPUT_BYTES_MAX: usize = 48 << 20;
const LINE_OVERHEAD: usize = 128;

impl Trace {
    pub(crate) fn new(keep: Keep) -> Self {
        Self {
            keep,
            digest: Digest::new(),
            kinds: Vec::new(),
            by_name: BTreeMap::new(),
            recent: vec![(0, 0, 0); RECENT],
            events: VecDeque::new(),
            observations: Vec::new(),
            lines: Vec::new(),
            room_for_lines: OUTPUT_BYTES_MAX,
            remains: Vec::new(),
            capture: Capture::default(),
        }
    }

    /// Returns 128 bits that identify the run.
    pub fn digest(&self) -> u128 {
        self.digest.value()
    }

    /// Returns how often each kind occurred.
    pub fn counters(&self) -> BTreeMap<&'static str, u64> {
        self.kinds.iter().map(|kind| (kind.name, kind.count)).collect()
    }

    /// Returns how often `kind` occurred.
    pub fn count(&self, kind: &str) -> u64 {
        self.by_name.get(kind).map_or(0, |index| self.kinds[*index].count)
    }

    /// Returns the events that were kept, oldest first.
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.events.iter()
    }

    /// Returns the observations, oldest first. Each has an event `observed` with its index.
    pub fn observations(&self) -> &[Observation] {
        &self.observations
    }

    /// Returns the lines that guests have printed, if all events are kept. Each has an event
    /// `stdout` or `stderr` with its index.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// Returns what is left of the machines, by their numbers.
    pub fn remains(&self) -> &[Remains] {
        &self.remains
    }

    /// The packets of the run, if they were recorded.
    pub const fn capture(&self) -> &Capture {
        &self.capture
    }

    /// Keeps a line of output. False: there is no more room, which the last line says.
    pub(crate) fn add_line(&mut self, line: impl FnOnce() -> String) -> bool {
        if self.room_for_lines == 0 {
            return false;
        }
        let line = line();
        self.room_for_lines = self.room_for_lines.saturating_sub(line.len() + LINE_OVERHEAD);
        self.lines.push(if self.room_for_lines > 0 {
            line
        } else {
            "(later output is not kept)".to_owned()
        });
        true
    }

    pub(crate) fn count_only(&mut self, kind: &'static str) {
        let index = self.index_of(kind);
        self.kinds[index].count += 1;
    }

    pub(crate) fn push(&mut self, event: Event) {
        let index = self.index_of(event.kind);
        let kind = &mut self.kinds[index];
        kind.count += 1;
        let wanted = kind.wanted;
        self.digest.absorb(event.at_ns);
        let process = u64::from(event.process.machine.0) << 32 | u64::from(event.process.epoch);
        self.digest.absorb(process ^ kind.hash);
        self.digest.absorb(event.a);
        self.digest.absorb(event.b);
        match self.keep {
            Keep::Nothing => {}
            Keep::Kinds(_) if wanted => self.events.push_back(event),
            Keep::Kinds(_) => {}
            Keep::All => self.events.push_back(event),
            Keep::Last(0) => {}
            Keep::Last(limit) => {
                if self.events.len() == limit {
                    self.events.pop_front();
                }
                self.events.push_back(event);
            }
        }
    }

    /// Adds bytes that a process sends or stores to the digest.
    pub(crate) fn payload(&mut self, bytes: &[u8]) {
        // Four digests side by side keep the processor's multiplier busy.
        let (rows, short) = bytes.as_chunks::<32>();
        if !rows.is_empty() {
            let mut columns = [const { Digest::new() }; 4];
            for row in rows {
                for (column, word) in columns.iter_mut().zip(row.as_chunks::<8>().0) {
                    column.absorb(u64::from_le_bytes(*word));
                }
            }
            columns
                .iter()
                .flat_map(|column| column.lanes)
                .for_each(|lane| self.digest.absorb(lane));
        }
        let (words, rest) = short.as_chunks::<8>();
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        words.iter().for_each(|word| self.digest.absorb(u64::from_le_bytes(*word)));
        self.digest.absorb(u64::from_le_bytes(last));
        self.digest.absorb(bytes.len() as u64);
    }

    fn index_of(&mut self, name: &'static str) -> usize {
        let place = (name.as_ptr() as usize, name.len());
        let slot = (place.0 ^ place.0 >> 10) % RECENT;
        let (address, len, index) = self.recent[slot];
        if (address, len) == place {
            return index;
        }
        let index = self.by_name.get(name).copied().unwrap_or_else(|| {
            let wanted = matches!(self.keep, Keep::Kinds(names) if names.contains(&name));
            self.kinds.push(Kind { name, hash: hash(name), count: 0, wanted });
            self.by_name.insert(name, self.kinds.len() - 1);
            self.kinds.len() - 1
        });
        self.recent[slot] = (place.0, place.1, index);
        index
    }
}

/// Adds an event of the running process to the trace. For the harness; the node uses
/// [`event::note`](crate::event::note).
pub fn emit(kind: &'static str, a: u64, b: u64) {
    add(Packed { name: kind, numbers: [a, b] });
}

/// The same for a typed event.
pub fn add(event: Packed<'static>) {
    world::with(|w| w.emit(w.current(), event));
}

/// Runs `action` at the `nth` event of `kind` from now on that concerns `machine` (1: the next
/// one). It runs right after the step that caused the event, before the task continues. With this
/// the harness ties a fault to an event.
///
/// # Panics
/// If `nth` is 0.
pub fn on(
    machine: MachineId,
    kind: &'static str,
    nth: u64,
    action: impl FnOnce() + Send + 'static,
) {
    assert!(nth > 0, "events are counted from 1");
    let hook = Hook { machine, kind, left: nth, action: Box::new(action) };
    world::with(|w| w.hooks.push(hook));
}

/// An action that waits for an event.
pub(crate) struct Hook {
    machine: MachineId,
    kind: &'static str,
    left: u64,
    pub(crate) action: Box<dyn FnOnce() + Send>,
}

/// Returns the digest so far.
pub fn digest() -> u128 {
    world::with(|w| w.trace.digest())
}

/// Returns how often `kind` has occurred so far.
pub fn count(kind: &str) -> u64 {
    world::with(|w| w.trace.count(kind))
}

/// Returns the events of `kind` in `process` that were kept so far, oldest first.
pub fn events_of(process: ProcessId, kind: &str) -> Vec<Event> {
    let is_wanted = |event: &&Event| event.process == process && event.kind == kind;
    world::with(|w| w.trace.events().filter(is_wanted).copied().collect())
}

/// Lets `read` look at the trace so far. It must not call into the world.
pub fn so_far<R>(read: impl FnOnce(&Trace) -> R) -> R {
    world::with(|w| read(&w.trace))
}

impl World {
    pub(crate) fn emit(&mut self, process: ProcessId, event: Packed<'static>) {
        let Packed { name: kind, numbers: [a, b] } = event;
        for hook in &mut self.hooks {
            if hook.machine == process.machine && hook.kind == kind {
                hook.left = hook.left.saturating_sub(1);
                self.hook_is_due |= hook.left == 0;
            }
        }
        let at_ns = self.now();
        self.trace.push(Event { at_ns, process, kind, a, b });
        self.count_step();
        while let Some((_, seed)) = self.reseeds.pop_if(|(due_ns, _)| *due_ns <= at_ns) {
            self.reseed(seed);
        }
    }

    pub(crate) fn run_after_borrow(&mut self, action: impl FnOnce() + Send + 'static) {
        self.hooks.push(Hook {
            machine: MachineId::HARNESS,
            kind: "",
            left: 0,
            action: Box::new(action),
        });
        self.hook_is_due = true;
    }

    /// Takes the hooks whose event has occurred.
    pub(crate) fn due_hooks(&mut self) -> Vec<Hook> {
        if !std::mem::take(&mut self.hook_is_due) {
            return Vec::new();
        }
        self.hooks.extract_if(.., |hook| hook.left == 0).collect()
    }

    pub(crate) fn emit_of_machine(&mut self, machine: MachineId, event: Packed<'static>) {
        let epoch = self.machines[machine.0 as usize].epoch;
        self.emit(ProcessId { machine, epoch }, event);
    }
}

/// Hashes numbers with two 64-bit multiplications. Fast, and each part depends on all input.
#[derive(Debug)]
struct Digest {
    lanes: [u64; 2],
}

impl Digest {
    const fn new() -> Self {
        Self { lanes: [0x243f_6a88_85a3_08d3, 0x1319_8a2e_0370_7344] }
    }

    const fn absorb(&mut self, word: u64) {
        self.lanes[0] = fold(self.lanes[0] ^ word, 0x9e37_79b9_7f4a_7c15).wrapping_add(word);
        self.lanes[1] = fold(self.lanes[1].wrapping_add(word), 0xd6e8_feb8_6659_fd93) ^ word;
    }

    const fn value(&self) -> u128 {
        (self.lanes[0] as u128) << 64 | self.lanes[1] as u128
    }
}

const fn fold(a: u64, b: u64) -> u64 {
    let product = a as u128 * b as u128;
    product as u64 ^ (product >> 64) as u64
}

/// FNV-1a.
fn hash(name: &str) -> u64 {
    let mut state = 0xcbf2_9ce4_8422_2325_u64;
    for byte in name.bytes() {
        state = (state ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    state
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: &'static str, a: u64) -> Event {
        Event { at_ns: 1, process: ProcessId::HARNESS, kind, a, b: 0 }
    }

    #[test]
    fn digest_covers_all_events_and_their_order() {
        let digest = |keep, events: &[Event]| {
            let mut trace = Trace::new(keep);
            for event in events {
                trace.push(*event);
            }
            trace.digest()
        };
        let (one, two) = (event("one", 1), event("two", 2));
        let whole = digest(Keep::All, &[one, two]);
        assert_eq!(whole, digest(Keep::Nothing, &[one, two]));
        assert_eq!(whole, digest(Keep::Last(1), &[one, two]));
        assert_eq!(whole, digest(Keep::Kinds(&["two"]), &[one, two]));
        assert_ne!(whole, digest(Keep::All, &[two, one]));
        assert_ne!(whole, digest(Keep::All, &[one]));
        assert_ne!(whole, digest(Keep::All, &[one, event("two", 3)]));
    }

    #[test]
    fn only_chosen_kinds_are_kept_but_all_are_counted() {
        let mut trace = Trace::new(Keep::Kinds(&["two"]));
        for event in [event("one", 1), event("two", 2), event("one", 3), event("two", 4)] {
            trace.push(event);
        }
        assert_eq!(trace.events().map(|event| event.a).collect::<Vec<_>>(), [2, 4]);
        assert_eq!((trace.count("one"), trace.count("two")), (2, 2));
    }

    #[test]
    fn kinds_are_compared_by_name() {
        let mut trace = Trace::new(Keep::Last(1));
        trace.push(event("note", 1));
        let same_name: &'static str = Box::leak(String::from("note").into_boxed_str());
        trace.push(event(same_name, 2));
        assert_eq!(trace.count("note"), 2);
        assert_eq!(trace.events().map(|event| event.a).collect::<Vec<_>>(), [2]);
    }
}
