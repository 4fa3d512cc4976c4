//! What the numbers in events stand for, as words of the page: machines, keys, writes.

use std::collections::{BTreeMap, BTreeSet};

use starling_domain::codec::Decoder;
use starling_domain::object::{Content, Object};
pub(super) use starling_harness::page::list;

use starling_events::Meaning;

use crate::events::node::{ValueMinted, Word, WriteMinted};
use crate::evidence::Words;
use crate::evidence::{KeyIndex, KeyInfo, Kind, OpId, Operation, ValueId};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

use super::kinds::field;
use super::{Event, Record};

/// The names of a run.
#[derive(Debug)]
pub(super) struct Names<'a> {
    pub(super) plan: &'a ClusterPlan,
    pub(super) record: &'a Record,
    pub(super) words: Words,
    /// The keys of the history, and then all others of the run.
    pub(super) keys: Vec<KeyInfo>,
    /// The keys that a machine has named by their own words at one moment, if they share a token.
    named: BTreeMap<(u64, u32), BTreeSet<KeyIndex>>,
    /// The writes, by the words of their dots.
    writes: BTreeMap<u64, Write>,
}

/// A write that has its dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Write {
    pub(super) key: Option<KeyIndex>,
    pub(super) what: Written,
    /// The request behind it, if it can be told.
    pub(super) op: Option<OpId>,
}

/// What a write has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Written {
    /// A value of a client.
    Value(ValueId),
    Tombstone,
    /// A value that the history lacks. It is this one among such values of its key, from 1.
    Other(usize),
}

impl<'a> Names<'a> {
    pub(super) fn new(plan: &'a ClusterPlan, record: &'a Record) -> Self {
        let keys = all_keys(plan, record);
        let words = Words::of(plan, &keys);
        let mut names =
            Self { plan, record, words, keys, named: BTreeMap::new(), writes: BTreeMap::new() };
        names.read_named_keys();
        names.read_writes();
        names
    }

    fn read_named_keys(&mut self) {
        let groups = self.words.sharing.values().filter(|keys| keys.len() > 1);
        let sharing: BTreeSet<KeyIndex> = groups.flatten().copied().collect();
        for event in &self.record.events {
            if let Some(key) = self.words.own.get(&event.a).filter(|key| sharing.contains(key)) {
                self.named.entry((event.at_ns, event.machine)).or_default().insert(*key);
            }
        }
    }

    fn read_writes(&mut self) {
        let values: BTreeMap<u64, ValueId> = self.record.values.iter().copied().collect();
        let mut others: BTreeMap<u64, usize> = BTreeMap::new();
        for [of_key, of_value] in self.record.events.array_windows() {
            // The node notes the key of a new dot, and then its value.
            let Some(WriteMinted { key, write }) = WriteMinted::unpack(of_key.packed()) else {
                continue;
            };
            let Some(ValueMinted { content, .. }) = ValueMinted::unpack(of_value.packed()) else {
                continue;
            };
            let what = if let Some(value) = values.get(&content.0) {
                Written::Value(*value)
            } else if content.0 == Content::Tombstone.word() {
                Written::Tombstone
            } else {
                let count = others.entry(key.0).or_default();
                *count += 1;
                Written::Other(*count)
            };
            let op = self.request_of(of_key, key, what);
            let key = self.words.own.get(&key.0).copied();
            self.writes.insert(write.0, Write { key, what, op });
        }
    }

    /// The request that asked for the write `minted`. Only deletes can be mistaken for each other:
    /// then it is one that waits for its answer, best at the node that minted.
    fn request_of(&self, minted: &Event, key: Word, what: Written) -> Option<OpId> {
        let key = self.words.own.get(&key.0)?;
        let asked = |op: &&Operation| {
            let is_same = match op.kind {
                Kind::Put { value: sent } => what == Written::Value(sent),
                Kind::Delete => what == Written::Tombstone,
                Kind::Get => false,
            };
            is_same && op.start_ns <= minted.at_ns && op.key == *key
        };
        let likeness = |op: &&Operation| {
            let is_open = op.end_ns >= minted.at_ns;
            (is_open, is_open && op.node.0 == minted.machine, op.start_ns)
        };
        self.record.evidence.history.ops.iter().filter(asked).max_by_key(likeness).map(|op| op.id)
    }

    /// The writes with their dots' words.
    pub(super) fn writes(&self) -> impl Iterator<Item = (u64, &Write)> {
        self.writes.iter().map(|(dot, write)| (*dot, write))
    }

    /// The write with this dot's word.
    pub(super) fn written(&self, dot: u64) -> Option<&Write> {
        self.writes.get(&dot)
    }

    pub(super) fn machine(&self, number: u32) -> String {
        self.plan.machine_name(number)
    }

    pub(super) fn is_node(&self, machine: u32) -> bool {
        machine > 0 && machine as usize <= self.plan.nodes.len()
    }

    /// The node that a member's word stands for. Some hints are for a whole datacenter.
    pub(super) fn node(&self, word: u64) -> String {
        let node = self.words.nodes.get(&word);
        node.map_or_else(|| "another datacenter".to_owned(), NodeNo::to_string)
    }

    pub(super) fn key(&self, key: KeyIndex) -> &str {
        &self.keys[key.0 as usize].name
    }

    pub(super) fn key_called(&self, name: &str) -> Option<KeyIndex> {
        self.keys.iter().position(|key| key.name == name).map(|place| KeyIndex(place as u32))
    }

    /// The keys that `event` may be about. Keys with one tag share their token, so it has several
    /// unless its node has named one of them at the same moment.
    pub(super) fn keys_of(&self, event: &Event) -> Vec<KeyIndex> {
        let Some(number) = field(event, Meaning::Key) else { return Vec::new() };
        if let Some(key) = self.words.own.get(&number) {
            return vec![*key];
        }
        let sharing = self.words.sharing.get(&number).cloned().unwrap_or_default();
        let named = self.named.get(&(event.at_ns, event.machine)).into_iter().flatten();
        let named: Vec<KeyIndex> = named.copied().filter(|key| sharing.contains(key)).collect();
        if named.is_empty() { sharing } else { named }
    }

    /// The write that a dot's word stands for: "v9", "the delete #31", or "w1" for the first value
    /// of a key that no client of the history has sent.
    pub(super) fn write(&self, dot: u64) -> String {
        let Some(write) = self.writes.get(&dot) else { return "a value".to_owned() };
        match (write.what, write.op) {
            (Written::Value(value), _) => value.to_string(),
            (Written::Tombstone, Some(op)) => format!("the delete {op}"),
            (Written::Tombstone, None) => "a delete".to_owned(),
            (Written::Other(number), _) => format!("w{number}"),
        }
    }

    /// The names of several writes: "v9 and v12"; "nothing" for none.
    pub(super) fn list(&self, dots: impl IntoIterator<Item = u64>) -> String {
        let mut names: Vec<String> = dots.into_iter().map(|dot| self.write(dot)).collect();
        names.dedup();
        list(&names)
    }
}

/// The keys of the history in their order, and then all others. A run that has ended early has no
/// history.
fn all_keys(plan: &ClusterPlan, record: &Record) -> Vec<KeyInfo> {
    let mut keys = record.evidence.history.keys.clone();
    let mut known: BTreeSet<String> = keys.iter().map(|key| key.name.clone()).collect();
    for name in plan.keys().into_iter().chain(record.other_keys.iter().cloned()) {
        if known.insert(name.clone()) {
            let (homes, fallbacks) = Default::default();
            keys.push(KeyInfo { name, homes, fallbacks, last_write: false });
        }
    }
    keys
}

/// The words of the dots that an encoded object holds.
pub(super) fn dots(bytes: Option<&[u8]>) -> Vec<u64> {
    let object = Object::decode(&mut Decoder::new(bytes.unwrap_or_default())).ok();
    let siblings = object.iter().flat_map(|object| object.siblings());
    siblings.map(|sibling| sibling.dot.word()).collect()
}
