//! A replica in memory that can exchange with another one, and counts the cost.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::anti_entropy::answering::{self, LocalEntry};
use crate::anti_entropy::exchange::{Exchange, ExchangeError, Step, Summary};
use crate::anti_entropy::message::{Answer, Ask, KEYS_MAX, Region, Root, Verdict};
use crate::anti_entropy::tree::{Tree, bits_for};
use crate::anti_entropy::verification::{self, PeerCopy, Reconciled};
use crate::anti_entropy::{PartitionRange, digest, partition_tree::PartitionTree};
use crate::causality::{Actor, CausalContext, Dot, NodeId};
use crate::codec::Decoder;
use crate::key::{Key, Token};
use crate::object::{Content, Object, Sibling};
use crate::policy::Policy;
use starling_runtime::time::Instant;

/// A ring with one partition.
pub(super) fn whole_ring() -> PartitionRange {
    PartitionRange::new(Token(0), Token(u64::MAX))
}

pub(super) fn key(number: u32) -> Key {
    Key::new("b", &format!("k{number}")).unwrap()
}

/// The object after a write of `node` that replaces all of `seen`. `counter`: that of the new dot.
pub(super) fn write(seen: Option<&Object>, node: u64, counter: u64, value: &str) -> Object {
    let dot = Dot { actor: Actor { node: NodeId(node), epoch: 1 }, counter };
    let content = Content::Value(value.as_bytes().to_vec().into());
    let new = Sibling { dot, content, written_at_ms: counter, expires_at_ms: None };
    let mut object = seen.cloned().unwrap_or_default();
    let context = seen.map_or_else(CausalContext::new, |object| object.context().clone());
    object.write(&context, new);
    object
}

/// Cost of an exchange.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cost {
    pub(super) round_trips: u64,
    pub(super) bytes: u64,
    pub(super) objects: u64,
    /// Number of entries read from the data, on both sides.
    pub(super) read: u64,
    pub(super) summary: Summary,
}

#[derive(Clone, Debug)]
pub(super) struct Replica {
    pub(super) data: BTreeMap<Key, Arc<Object>>,
    pub(super) partition: PartitionTree,
    /// The copy is unverified, and nothing was written since.
    pub(super) unverified: bool,
    /// Number of merged objects that an answer has room for.
    pub(super) merged_max: usize,
}

impl Replica {
    pub(super) fn new() -> Self {
        Self { partition: PartitionTree::empty(whole_ring()), ..Self::of(BTreeMap::new()) }
    }

    /// A replica with `data`, and the tree that a scan builds from it.
    pub(super) fn of(data: BTreeMap<Key, Arc<Object>>) -> Self {
        let mut partition = PartitionTree::new(whole_ring());
        partition.begin(data.len() as u64);
        let page: Vec<(Key, u64)> = data.iter().map(|(k, o)| (k.clone(), o.digest())).collect();
        for page in page.chunks(100_000).chain([&[][..]]) {
            partition.begin_page().unwrap();
            partition.end_page(page);
        }
        Self { data, partition, unverified: false, merged_max: usize::MAX }
    }

    pub(super) fn put(&mut self, key: Key, object: Object, recent_at: Option<Instant>) {
        let old = self.data.get(&key).map(|object| object.digest());
        self.partition.change(&key, (old, Some(object.digest())), recent_at);
        self.data.insert(key, Arc::new(object));
    }

    /// Merges `object`, and returns the result.
    pub(super) fn merge(&mut self, key: &Key, object: &Object) -> Arc<Object> {
        let mut merged = self.data.get(key).map(|object| Object::clone(object)).unwrap_or_default();
        if merged.merge(object) {
            self.put(key.clone(), merged, None);
        }
        self.data[key].clone()
    }

    /// Reconciles a key with what `other` holds.
    fn reconcile(&mut self, key: &Key, other: &Self) {
        let object = other.data.get(key).filter(|_| !other.unverified);
        let object = object.map(|object| Object::clone(object));
        let peer = PeerCopy { unverified: other.unverified, object };
        let old = self.data.remove(key).expect("only held keys are reconciled");
        let Reconciled { keep, send } =
            verification::reconcile(Policy::Siblings, &old, &[peer], None);
        assert!(send.is_empty() || other.unverified, "{send:?}");
        let new = (!keep.is_empty()).then(|| keep.digest());
        self.partition.change(key, (Some(old.digest()), new), None);
        if new.is_some() {
            self.data.insert(key.clone(), Arc::new(keep));
        }
    }

    pub(super) fn tree(&self) -> &Tree {
        self.partition.tree().unwrap()
    }

    /// The tree, computed from the data.
    pub(super) fn rebuilt(&self) -> Tree {
        rebuilt(self.data.iter(), self.tree().bits())
    }

    fn held(&self, now: Instant, region: &Region) -> (Vec<LocalEntry>, bool) {
        let mut held = Vec::new();
        for (first, last) in &region.spans {
            let (first, last) = whole_ring().tokens_of(region.level, *first, *last);
            let mut range =
                self.data.range((Bound::Included(Key::lowest(first)), Bound::Unbounded));
            for (key, object) in range.by_ref() {
                if key.token() > last || region.through.as_ref().is_some_and(|to| key > to) {
                    break;
                }
                if region.after.as_ref().is_some_and(|after| key <= after) {
                    continue;
                }
                if held.len() == KEYS_MAX {
                    return (held, true);
                }
                let recent = self.partition.is_recent(now, key);
                let unverified = self.unverified;
                held.push(LocalEntry {
                    key: key.clone(),
                    object: object.clone(),
                    recent,
                    unverified,
                });
            }
        }
        (held, false)
    }

    /// Answers as a node would.
    fn answer(&mut self, now: Instant, ask: Ask, cost: &mut Cost) -> Answer {
        match ask {
            Ask::Roots { roots } => {
                let mut room = 1024;
                let tree = self.partition.tree();
                let verdicts = roots.iter().map(|asked| answering::root(tree, *asked, &mut room));
                Answer::Roots(verdicts.collect())
            }
            Ask::Nodes { level, to, parents, .. } => {
                answering::nodes(self.partition.tree(), level, to, &parents)
                    .map_or(Answer::NotReady, Answer::Nodes)
            }
            Ask::Keys { thorough, region, entries, .. } => {
                let (held, cut) = self.held(now, &region);
                cost.read += held.len() as u64;
                let cut = held.last().filter(|_| cut).map(|held| held.key.clone());
                let answer = answering::keys(&entries, &held, cut, thorough);
                cost.objects += answer.unlisted.len() as u64;
                Answer::Keys(answer)
            }
            Ask::Objects { put, get, .. } => {
                let mut objects = Vec::new();
                for (key, object) in put {
                    cost.objects += 1;
                    let merged = self.merge(&key, &object);
                    if merged != object && !self.unverified && objects.len() < self.merged_max {
                        objects.push((key, merged));
                    }
                }
                // Only two at a time, so that the other side has to ask again for the rest.
                let looked_at = get.len().min(2) as u32;
                let got = get
                    .iter()
                    .take(2)
                    .filter(|_| !self.unverified)
                    .filter_map(|key| Some((key.clone(), self.data.get(key)?.clone())));
                objects.extend(got);
                cost.objects += objects.len() as u64;
                Answer::Objects { objects, looked_at, unverified: self.unverified }
            }
        }
    }
}

pub(super) fn rebuilt<'a>(
    data: impl Iterator<Item = (&'a Key, &'a Arc<Object>)>,
    bits: u8,
) -> Tree {
    let mut tree = Tree::new(bits);
    for (key, object) in data {
        tree.change(whole_ring().node_of(key.token(), bits), None, Some(digest(key, object)));
    }
    tree
}

/// Depth of the tree of `keys` keys.
pub(super) fn depth(keys: usize) -> u8 {
    bits_for(keys as u64)
}

/// Has `asker` exchange with `other`, through the bytes of the messages.
pub(super) fn exchange(
    asker: &mut Replica,
    other: &mut Replica,
    now: Instant,
    thorough: bool,
) -> Result<Cost, ExchangeError> {
    exchange_with(asker, other, now, thorough, |_, _, _| {})
}

/// Like [`exchange`], but runs `meanwhile` after each answer. It gets the number of round trips so
/// far.
pub(super) fn exchange_with(
    asker: &mut Replica,
    other: &mut Replica,
    now: Instant,
    thorough: bool,
    mut meanwhile: impl FnMut(&mut Replica, &mut Replica, u64),
) -> Result<Cost, ExchangeError> {
    let mut cost = Cost::default();
    let tree = asker.tree();
    let root = Root { partition: 7, bits: tree.depth(), root: tree.root(), waits: false };
    let ask = Ask::Roots { roots: vec![root] };
    let Answer::Roots(mut verdicts) = call(other, now, &ask, &mut cost) else {
        panic!("no answer to roots")
    };
    let verdict = verdicts.remove(0);
    if verdict == Verdict::Equal {
        return Ok(cost);
    }
    let begun = Exchange::begin(7, asker.partition.tree(), &verdict, thorough)?;
    let mut exchange = begun.expect("roots that differ");
    for _ in 0..1_000_000 {
        match exchange.step() {
            Step::Ask(ask) => {
                let answer = call(other, now, &ask, &mut cost);
                meanwhile(asker, other, cost.round_trips);
                exchange.answered(&whole_ring(), asker.partition.tree(), answer)?;
            }
            Step::List(region) => {
                let (held, cut) = asker.held(now, &region);
                cost.read += held.len() as u64;
                exchange.listed(held, cut);
            }
            Step::Merge(objects) => {
                for (key, object) in objects {
                    asker.merge(&key, &object);
                }
            }
            Step::Reconcile(keys) => keys.iter().for_each(|key| asker.reconcile(key, other)),
            Step::Done => {
                cost.summary = exchange.summary();
                return Ok(cost);
            }
        }
    }
    panic!("the exchange does not end")
}

fn call(other: &mut Replica, now: Instant, ask: &Ask, cost: &mut Cost) -> Answer {
    let mut bytes = Vec::new();
    ask.encode(&mut bytes);
    let mut from = Decoder::new(&bytes);
    let heard = Ask::decode(&mut from).unwrap();
    assert_eq!((&heard, from.remaining()), (ask, 0));
    let answer = other.answer(now, heard, cost);
    let mut back = Vec::new();
    answer.encode(&mut back);
    let mut from = Decoder::new(&back);
    assert_eq!(Answer::decode(&mut from).as_ref(), Ok(&answer));
    cost.round_trips += 1;
    cost.bytes += (bytes.len() + back.len()) as u64;
    answer
}
