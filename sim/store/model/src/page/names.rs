//! What the numbers in events stand for, as words of the page: machines, keys, writes.

use std::collections::BTreeMap;

use starling_domain::codec::Decoder;
use starling_domain::object::Object;
pub(super) use starling_harness::page::list;

use crate::events::node::{ValueMinted, Word, WriteMinted};
use crate::evidence::Words;
use crate::evidence::{KeyIndex, Kind, OpId, Operation, ValueId};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

use super::{Event, Record};

/// The names of a run.
#[derive(Debug)]
pub(super) struct Names<'a> {
    pub(super) plan: &'a ClusterPlan,
    pub(super) record: &'a Record,
    pub(super) words: Words,
    /// The writes, by the words of their dots.
    writes: BTreeMap<u64, Write>,
}

/// A write that has its dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Write {
    /// The value; `None`: the key was deleted.
    pub(super) value: Option<ValueId>,
    /// The request behind it, if it can be told.
    pub(super) op: Option<OpId>,
}

impl<'a> Names<'a> {
    pub(super) fn new(plan: &'a ClusterPlan, record: &'a Record) -> Self {
        let words = Words::of(plan, &record.evidence.history.keys);
        let values: BTreeMap<u64, ValueId> = record.values.iter().copied().collect();
        let mut names = Self { plan, record, words, writes: BTreeMap::new() };
        for pair in record.events.windows(2) {
            // The node notes the key of a new dot, and then its value.
            let [of_key, of_value] = pair else { continue };
            if let Some(WriteMinted { key, write }) = WriteMinted::unpack(of_key.packed())
                && let Some(ValueMinted { content, .. }) = ValueMinted::unpack(of_value.packed())
            {
                let value = values.get(&content.0).copied();
                let op = names.request_of(of_key, key, value);
                names.writes.insert(write.0, Write { value, op });
            }
        }
        names
    }

    /// The request that asked for the write `minted`. Only deletes can be mistaken for each other:
    /// then it is one that waits for its answer, best at the node that minted.
    fn request_of(&self, minted: &Event, key: Word, value: Option<ValueId>) -> Option<OpId> {
        let key = self.words.own.get(&key.0)?;
        let asked = |op: &&Operation| {
            let is_same = match op.kind {
                Kind::Put { value: sent } => Some(sent) == value,
                Kind::Delete => value.is_none(),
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
        self.record.evidence.history.key_name(key)
    }

    /// The write that a dot's word stands for: "v9", or "the delete #31".
    pub(super) fn write(&self, dot: u64) -> String {
        match self.writes.get(&dot) {
            Some(Write { value: Some(value), .. }) => value.to_string(),
            Some(Write { op: Some(op), .. }) => format!("the delete {op}"),
            Some(_) => "a delete".to_owned(),
            None => "an unknown write".to_owned(),
        }
    }

    /// The names of several writes: "v9 and v12"; "nothing" for none.
    pub(super) fn list(&self, dots: impl IntoIterator<Item = u64>) -> String {
        let mut names: Vec<String> = dots.into_iter().map(|dot| self.write(dot)).collect();
        names.dedup();
        list(&names)
    }
}

/// The words of the dots that an encoded object holds.
pub(super) fn dots(bytes: Option<&[u8]>) -> Vec<u64> {
    let object = Object::decode(&mut Decoder::new(bytes.unwrap_or_default())).ok();
    let siblings = object.iter().flat_map(|object| object.siblings());
    siblings.map(|sibling| sibling.dot.word()).collect()
}
