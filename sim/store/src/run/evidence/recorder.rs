//! Records the history of a run: one entry for each request, in the order in which they begin.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;
use starling::domain::object::Content;
use starling_world::trace;

use crate::events::{clients, world};
use crate::evidence::{Asked, History, KeyIndex, KeyInfo, Kind, OpId, Operation, Outcome, ValueId};
use crate::machine::{ClientNo, NodeNo};
use crate::plan::ClusterPlan;

use crate::run::lock;

/// Records the history of one run.
pub(crate) struct Recorder {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    history: History,
    keys: BTreeMap<String, KeyIndex>,
    values: BTreeMap<Bytes, ValueId>,
}

/// A request that is about to be sent.
pub(crate) struct Begin<'a> {
    pub(crate) client: ClientNo,
    pub(crate) node: NodeNo,
    pub(crate) key: &'a str,
    pub(crate) kind: Kind,
    pub(crate) asked: Asked,
    pub(crate) context_from: Option<OpId>,
    pub(crate) retry_of: Option<OpId>,
}

impl Recorder {
    /// A recorder of the keys of `plan`, with nothing in its history.
    pub(crate) fn new(plan: &ClusterPlan) -> Self {
        let mut inner = Inner::default();
        for name in plan.keys() {
            inner.keys.insert(name.clone(), KeyIndex(inner.history.keys.len() as u32));
            let bucket = name.split('/').next().unwrap_or_default();
            let last_write = plan.settings.last_write.iter().any(|lww| lww == bucket);
            let (homes, fallbacks) = Default::default();
            inner.history.keys.push(KeyInfo { name, homes, fallbacks, last_write });
        }
        Self { inner: Mutex::new(inner) }
    }

    /// Records the home replicas of each key, in the order of [`Plan::keys`]. Each other one of
    /// `owners` may take a write in place of a home replica.
    pub(crate) fn set_homes(&self, homes: Vec<Vec<NodeNo>>, owners: &[NodeNo]) {
        let mut inner = lock(&self.inner);
        assert_eq!(homes.len(), inner.history.keys.len(), "every key lives somewhere");
        for (info, homes) in inner.history.keys.iter_mut().zip(homes) {
            info.homes = homes.into_iter().collect();
            let others = owners.iter().filter(|owner| !info.homes.contains(owner));
            info.fallbacks = others.copied().collect();
        }
    }

    /// The keys, with their homes.
    pub(crate) fn keys(&self) -> Vec<KeyInfo> {
        lock(&self.inner).history.keys.clone()
    }

    /// Records the bytes of the value `id`. Called before any client sends it.
    pub(crate) fn know(&self, value: ValueId, bytes: &Bytes) {
        lock(&self.inner).values.insert(bytes.clone(), value);
    }

    /// The value with these bytes; `None`: no client ever sent them.
    pub(crate) fn recognise(&self, bytes: &[u8]) -> Option<ValueId> {
        lock(&self.inner).values.get(bytes).copied()
    }

    /// The values that clients sent, by the words that stand for them in events.
    pub(crate) fn value_words(&self) -> Vec<(u64, ValueId)> {
        let inner = lock(&self.inner);
        let word = |(bytes, value): (&Bytes, &ValueId)| {
            let content = Content::Value(bytes.clone());
            (content.word(), *value)
        };
        inner.values.iter().map(word).collect()
    }

    /// Records that a request is being sent now. Its outcome is unknown until [`Recorder::end`].
    pub(crate) fn begin(&self, begin: Begin<'_>) -> OpId {
        let now = starling_world::now();
        let mut inner = lock(&self.inner);
        let id = OpId(inner.history.ops.len() as u32);
        let key = *inner.keys.get(begin.key).expect("operations touch keys of the plan alone");
        inner.history.ops.push(Operation {
            id,
            client: begin.client,
            node: begin.node,
            key,
            kind: begin.kind,
            asked: begin.asked,
            context_from: begin.context_from,
            retry_of: begin.retry_of,
            start_ns: now,
            end_ns: u64::MAX,
            outcome: Outcome::Unknown { status: None, required: None, received: None },
        });
        drop(inner);
        let (op, node) = (id, begin.node);
        trace::add(match begin.kind {
            Kind::Get => clients::ClientGet { op, node }.pack(),
            Kind::Put { .. } => clients::ClientPut { op, node }.pack(),
            Kind::Delete => clients::ClientDelete { op, node }.pack(),
        });
        id
    }

    /// Records what the client heard, now.
    pub(crate) fn end(&self, op: OpId, outcome: Outcome) {
        let now = starling_world::now();
        let event = match &outcome {
            Outcome::Got(got) => clients::ClientGot { op, digest: digest_of(&got.values) }.pack(),
            &Outcome::Acked { siblings, .. } => world::ClientAcked { op: op.0, siblings }.pack(),
            Outcome::NextPage => clients::ClientNextPage { op }.pack(),
            Outcome::Refused { status } => {
                clients::ClientRefused { op, status: status.unwrap_or(0) }.pack()
            }
            Outcome::Unknown { status, .. } => {
                clients::ClientUnsure { op, status: status.unwrap_or(0) }.pack()
            }
        };
        let mut inner = lock(&self.inner);
        let operation = &mut inner.history.ops[op.0 as usize];
        operation.end_ns = now;
        operation.outcome = outcome;
        drop(inner);
        trace::add(event);
    }

    /// Takes the history. Requests that are under way end now, with an unknown outcome.
    pub(crate) fn take(&self) -> History {
        let now = starling_world::now();
        let mut history = std::mem::take(&mut lock(&self.inner).history);
        for operation in &mut history.ops {
            operation.end_ns = operation.end_ns.min(now);
        }
        history
    }
}

/// A number that differs for different values, for the trace.
fn digest_of(values: &[ValueId]) -> u64 {
    values.iter().fold(values.len() as u64, |hash, value| {
        (hash ^ value.0).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(17)
    })
}
