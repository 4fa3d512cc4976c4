//! The asking side of an exchange: one partition whose roots differ.
//!
//! ```text
//! roots differ ──► compare nodes, level by level ──► regions of leaves that differ
//!
//! for each region:   list own keys ──► send the list ──► merge what only the other side has
//!                         ▲                         └──► send what is newer here,
//!                         │                              fetch what is newer there
//!                         └── the rest of the region, if an answer stopped early
//! ```
//!
//! [`Exchange`] does no work itself. [`step`](Exchange::step) returns what to do next, and the
//! caller hands the result back.
//!
//! - An object is sent in one direction only. The answer to a key list holds the contexts of the
//!   objects that differ, so the side that has seen more sends. If each side has seen something
//!   that the other has not, the object is sent, and the merge comes back. If the answer has no
//!   room for the merge, it is fetched.
//! - Recent writes are skipped on both sides: they are still on their way to the other replicas. A
//!   *thorough* exchange does not skip them. It serves to verify a copy, or to repair it on
//!   request. So it ends only when this side holds everything that the other side held at its
//!   beginning.
//! - An unverified copy sends none of its objects. Those that the other side has not seen are
//!   [reconciled](super::verification).
//!
//! Invariants: each question is about keys behind those of the one before, so an exchange ends.
//! Memory holds one key list and its objects.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::PartitionRange;
use super::answering::LocalEntry;
use super::message::{
    Answer, Ask, HASHES_MAX, KEYS_MAX, KeysAnswer, OBJECTS_BYTES, Region, SPANS_MAX, Verdict,
};
use super::tree::{LEVEL_STEP, Tree};
use crate::key::Key;
use crate::knob;
use crate::object::Object;
use crate::object::renewal::mentions_renewals;
use starling_runtime::mutant;

/// What the caller has to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this to the other side, and give the answer to [`Exchange::answered`].
    Ask(Ask),
    /// Read this replica's entries in the region, and give them to [`Exchange::listed`].
    List(Region),
    /// Merge these objects durably.
    Merge(Vec<(Key, Arc<Object>)>),
    /// [Reconcile](super::verification::reconcile) these keys: this copy is unverified, and the
    /// other side has not seen everything that it holds.
    Reconcile(Vec<Key>),
    /// Nothing: both sides hold the same, except for writes that were skipped.
    Done,
}

/// What an exchange has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of objects sent to the other side.
    pub sent: u64,
    /// Number of objects received from it.
    pub received: u64,
    /// Number of questions.
    pub asks: u64,
    /// Number of recent writes that were skipped.
    pub skipped: u64,
}

/// Why an exchange ended early. What was merged stays, and the partition is compared again later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExchangeError {
    /// One of the two trees is missing, or no longer deep enough.
    #[error("a tree is not ready")]
    NotReady,
    /// The answer does not fit the question.
    #[error("the answer is to another question")]
    UnexpectedAnswer,
}

/// State of an exchange.
#[derive(Debug)]
pub struct Exchange {
    partition: u32,
    thorough: bool,
    /// Level of the deepest nodes that are compared.
    depth: u8,
    stage: Stage,
    /// Runs of nodes of `depth` that differ and whose keys were not compared yet.
    spans: VecDeque<(u32, u32)>,
    /// The keys up to this one were compared.
    after: Option<Key>,
    /// Objects to merge here.
    merge: Vec<(Key, Arc<Object>)>,
    /// Objects to send.
    put: VecDeque<(Key, Arc<Object>)>,
    /// Keys in `put` where the other side has seen writes that this side has not. The merge comes
    /// back.
    merged_there: BTreeSet<Key>,
    /// Keys whose merged objects were sent back, since the other side had sent something else.
    sent_back: BTreeSet<Key>,
    /// Keys whose objects to fetch.
    get: VecDeque<Key>,
    /// Keys to reconcile.
    reconcile: Vec<Key>,
    summary: Summary,
}

/// What the exchange works on, or waits for.
#[derive(Debug)]
enum Stage {
    /// Compares nodes of `level` that `differ`. The question about the nodes in `asked` is open.
    Nodes { level: u8, differ: VecDeque<u32>, asked: Vec<u32> },
    /// Between two regions.
    Regions,
    /// The caller lists the keys of this region.
    Listing(Region),
    /// The question with this key list is open.
    Keys { region: Region, held: Vec<LocalEntry> },
    /// A question that sends objects and fetches others is open.
    Objects {
        /// Number of keys to fetch.
        got: usize,
        /// Keys whose merge comes back.
        merged: Vec<Key>,
    },
}

impl Exchange {
    /// Begins an exchange. `tree`: this replica's tree of `partition`. `verdict`: the other side's
    /// answer about its root. `thorough`: do not skip recent writes.
    ///
    /// Returns `None` if the verdict has no hashes to start from: ask about the root again.
    ///
    /// # Errors
    /// [`ExchangeError::NotReady`].
    pub fn begin(
        partition: u32,
        tree: Option<&Tree>,
        verdict: &Verdict,
        thorough: bool,
    ) -> Result<Option<Self>, ExchangeError> {
        let Verdict::Differs { bits, hashes } = verdict else { return Ok(None) };
        let tree = tree.ok_or(ExchangeError::NotReady)?;
        if hashes.is_empty() {
            return Ok(None);
        }
        // This tree may have changed its depth since the question. The number of hashes tells the
        // level.
        let level = hashes.len().ilog2() as u8;
        let mine = tree.children(0, 0, level).ok_or(ExchangeError::NotReady)?;
        if mine.len() != hashes.len() {
            return Err(ExchangeError::NotReady);
        }
        let differ = differing(0, &mine, hashes);
        let stage = Stage::Nodes { level, differ: differ.collect(), asked: Vec::new() };
        let depth = tree.depth().min(*bits).max(level);
        let mut exchange = Self {
            partition,
            thorough,
            depth,
            stage,
            spans: VecDeque::new(),
            after: None,
            merge: Vec::new(),
            put: VecDeque::new(),
            merged_there: BTreeSet::new(),
            sent_back: BTreeSet::new(),
            get: VecDeque::new(),
            reconcile: Vec::new(),
            summary: Summary { asks: 1, ..Summary::default() },
        };
        exchange.begin_regions();
        Ok(Some(exchange))
    }

    /// What the exchange has done so far.
    pub fn summary(&self) -> Summary {
        self.summary
    }

    /// True if it does not skip recent writes.
    pub fn is_thorough(&self) -> bool {
        self.thorough
    }

    /// Returns what the caller has to do next.
    pub fn step(&mut self) -> Step {
        if !self.merge.is_empty() {
            return Step::Merge(std::mem::take(&mut self.merge));
        }
        if let Some(ask) = self.ask_objects() {
            return self.ask(ask);
        }
        if !self.reconcile.is_empty() {
            return Step::Reconcile(std::mem::take(&mut self.reconcile));
        }
        match &mut self.stage {
            Stage::Nodes { level, differ, asked } => {
                let to = (*level + LEVEL_STEP).min(self.depth);
                let most = knob::EXCHANGE_HASHES.or(HASHES_MAX) >> (to - *level);
                *asked = differ.drain(..most.min(differ.len())).collect();
                let ask = Ask::Nodes {
                    partition: self.partition,
                    level: *level,
                    to,
                    parents: asked.clone(),
                };
                self.ask(ask)
            }
            Stage::Listing(region) => Step::List(region.clone()),
            Stage::Keys { region, held } => {
                let entries = held.iter().map(|held| (held.key.clone(), held.object.digest()));
                let ask = Ask::Keys {
                    partition: self.partition,
                    thorough: self.thorough,
                    region: region.clone(),
                    entries: entries.collect(),
                };
                self.ask(ask)
            }
            Stage::Regions | Stage::Objects { .. } => {
                if self.spans.is_empty() {
                    return Step::Done;
                }
                let spans =
                    self.spans.iter().take(knob::EXCHANGE_KEYS.or(SPANS_MAX)).copied().collect();
                let after = self.after.clone();
                let region = Region { level: self.depth, spans, after, through: None };
                self.stage = Stage::Listing(region.clone());
                Step::List(region)
            }
        }
    }

    /// Takes the result of [`Step::List`]: at most [`KEYS_MAX`] entries, in order. `cut`: the
    /// region has more behind the last one.
    pub fn listed(&mut self, held: Vec<LocalEntry>, cut: bool) {
        let Stage::Listing(region) = &self.stage else { return };
        let mut region = region.clone();
        if cut {
            region.through = held.last().map(|held| held.key.clone());
        }
        self.stage = Stage::Keys { region, held };
    }

    /// Takes the result of [`Step::Merge`]: the merged objects that differ from what the other side
    /// sent. It gets them back, once for each key.
    pub fn merged(&mut self, others: Vec<(Key, Arc<Object>)>) {
        let new = others.into_iter().filter(|(key, _)| self.sent_back.insert(key.clone()));
        self.put.extend(new);
    }

    /// Takes the answer to [`Step::Ask`]. `range` and `tree`: this replica's.
    ///
    /// # Errors
    /// [`ExchangeError`]: the exchange is over.
    pub fn answered(
        &mut self,
        range: &PartitionRange,
        tree: Option<&Tree>,
        answer: Answer,
    ) -> Result<(), ExchangeError> {
        match answer {
            Answer::Nodes(hashes) => {
                self.compare_nodes(tree.ok_or(ExchangeError::NotReady)?, &hashes)
            }
            Answer::Keys(keys) => self.compare_keys(range, keys),
            Answer::Objects { objects, looked_at, unverified: _ } => {
                self.take_objects(objects, looked_at)
            }
            Answer::NotReady => Err(ExchangeError::NotReady),
            Answer::Roots(_) => Err(ExchangeError::UnexpectedAnswer),
        }
    }

    fn ask(&mut self, ask: Ask) -> Step {
        self.summary.asks += 1;
        Step::Ask(ask)
    }

    /// Starts to compare keys if the nodes that differ are already the deepest ones.
    fn begin_regions(&mut self) {
        let Stage::Nodes { level, differ, .. } = &self.stage else { return };
        if *level < self.depth && !differ.is_empty() {
            return;
        }
        if *level == self.depth {
            self.spans.extend(runs(differ.iter().copied()));
        }
        self.stage = Stage::Regions;
    }

    fn compare_nodes(&mut self, tree: &Tree, hashes: &[u64]) -> Result<(), ExchangeError> {
        let Stage::Nodes { level, differ, asked } = &mut self.stage else {
            return Err(ExchangeError::UnexpectedAnswer);
        };
        let to = (*level + LEVEL_STEP).min(self.depth);
        let width = 1usize << (to - *level);
        if hashes.len() != asked.len() * width {
            return Err(ExchangeError::UnexpectedAnswer);
        }
        let mut found = Vec::new();
        for (parent, theirs) in asked.drain(..).zip(hashes.chunks(width)) {
            let mine = tree.children(*level, parent, to).ok_or(ExchangeError::NotReady)?;
            found.extend(differing(parent * width as u32, &mine, theirs));
        }
        // There are at most two steps down, so these nodes are always the deepest ones.
        self.spans.extend(runs(found.into_iter()));
        if differ.is_empty() {
            self.stage = Stage::Regions;
        }
        Ok(())
    }

    fn compare_keys(
        &mut self,
        range: &PartitionRange,
        answer: KeysAnswer,
    ) -> Result<(), ExchangeError> {
        let Stage::Keys { region, held } = std::mem::replace(&mut self.stage, Stage::Regions)
        else {
            return Err(ExchangeError::UnexpectedAnswer);
        };
        let KeysAnswer { unlisted, differ, want, stopped_at, skipped } = answer;
        if stopped_at.is_some() && stopped_at <= region.after {
            return Err(ExchangeError::UnexpectedAnswer);
        }
        self.summary.received += unlisted.len() as u64;
        self.summary.skipped += u64::from(skipped);
        self.merge = unlisted;
        for (place, seen) in differ {
            let held = held.get(place as usize).ok_or(ExchangeError::UnexpectedAnswer)?;
            if held.recent && !self.thorough {
                self.summary.skipped += 1;
            } else if held.unverified {
                self.get.push_back(held.key.clone());
                if !seen.covers(held.object.context()) || held.object.is_register() {
                    self.reconcile.push(held.key.clone());
                }
            } else if held.object.is_register()
                || mentions_renewals(&seen) && mentions_renewals(held.object.context())
            {
                // The contexts cannot tell which side lacks a ballot or a renewal.
                self.merged_there.insert(held.key.clone());
                self.put.push_back((held.key.clone(), held.object.clone()));
            } else if seen.covers(held.object.context()) && seen != *held.object.context() {
                self.get.push_back(held.key.clone());
            } else {
                if !held.object.context().covers(&seen) {
                    self.merged_there.insert(held.key.clone());
                }
                self.put.push_back((held.key.clone(), held.object.clone()));
            }
        }
        for place in want {
            let held = held.get(place as usize).ok_or(ExchangeError::UnexpectedAnswer)?;
            if held.recent && !self.thorough {
                self.summary.skipped += 1;
            } else if held.unverified {
                self.reconcile.push(held.key.clone());
            } else {
                self.put.push_back((held.key.clone(), held.object.clone()));
            }
        }
        self.advance(range, &region, stopped_at.or(region.through.clone()));
        Ok(())
    }

    /// Records that the region was compared up to `reached`; `None`: to its end.
    fn advance(&mut self, range: &PartitionRange, region: &Region, reached: Option<Key>) {
        let node = reached.as_ref().map(|key| range.node_of(key.token(), region.level));
        let done = |span: &(u32, u32)| match node {
            None => region.spans.contains(span),
            Some(node) => span.1 < node || span.1 == node && mutant("cut-key-list-ends-its-leaf"),
        };
        while self.spans.front().is_some_and(done) {
            self.spans.pop_front();
        }
        self.after = reached;
    }

    /// Next question that sends or fetches objects; `None`: there are none.
    fn ask_objects(&mut self) -> Option<Ask> {
        if self.put.is_empty() && self.get.is_empty() {
            return None;
        }
        let mut put = Vec::new();
        let mut bytes = 0;
        while bytes < knob::EXCHANGE_BYTES.or(OBJECTS_BYTES)
            && let Some((key, object)) = self.put.pop_front()
        {
            bytes += key.size_bytes() + object.size_bytes();
            put.push((key, object));
        }
        self.summary.sent += put.len() as u64;
        let get: Vec<Key> =
            self.get.iter().take(knob::EXCHANGE_KEYS.or(KEYS_MAX)).cloned().collect();
        let merged = put.iter().filter_map(|(key, _)| self.merged_there.take(key)).collect();
        self.stage = Stage::Objects { got: get.len(), merged };
        Some(Ask::Objects { partition: self.partition, put, get })
    }

    fn take_objects(
        &mut self,
        objects: Vec<(Key, Arc<Object>)>,
        looked_at: u32,
    ) -> Result<(), ExchangeError> {
        let Stage::Objects { got, merged } = std::mem::replace(&mut self.stage, Stage::Regions)
        else {
            return Err(ExchangeError::UnexpectedAnswer);
        };
        let looked_at = looked_at as usize;
        if looked_at > got || (looked_at == 0 && got > 0 && objects.is_empty()) {
            return Err(ExchangeError::UnexpectedAnswer);
        }
        self.get.drain(..looked_at);
        let missing = merged.into_iter().filter(|key| !objects.iter().any(|(came, _)| came == key));
        self.get.extend(missing);
        self.summary.received += objects.len() as u64;
        self.merge = objects;
        Ok(())
    }
}

/// Numbers of the nodes whose hashes differ. The first hash belongs to the node `first`.
fn differing<'a>(first: u32, mine: &'a [u64], theirs: &'a [u64]) -> impl Iterator<Item = u32> + 'a {
    let compared = mine.len() - usize::from(mutant("last-leaf-is-not-compared"));
    let pairs = mine[..compared].iter().zip(theirs).zip(first..);
    pairs.filter(|((mine, theirs), _)| mine != theirs).map(|(_, node)| node)
}

/// Joins ascending numbers to runs of neighbours.
fn runs(nodes: impl Iterator<Item = u32>) -> Vec<(u32, u32)> {
    let mut runs: Vec<(u32, u32)> = Vec::new();
    for node in nodes {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == node => *last = node,
            Some(_) | None => runs.push((node, node)),
        }
    }
    runs
}
