//! What the script of a story does to the store: it sends requests, and looks into nodes.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_harness::internal::{Attempted, ScriptTarget};
use starling_harness::run::BoxFuture;
use starling_harness::run::Servers as _;
use starling_harness::{Control, Injected, ScriptResult, When};
use starling_world::{event, time};

use super::Health;
use super::{KEY, PARTITIONS};
use crate::evidence::{Got, Outcome};
use crate::machine::{ClientNo, NodeNo};
use crate::plan::{Action, Context, Level, Operation};
use crate::run::clients::client::Session;
use crate::run::cluster::{Cluster, encryption};
use crate::run::{budget, heal, lock};

const LOOK: Duration = Duration::from_millis(100);
const VALUE_BYTES: u64 = 16;

/// The store, as the script of a [`Story`](super::Story) sees it. Nodes are called n1, n2, …, and
/// `n` stands for all. All requests are for one key, and all go into the history.
#[derive(Clone)]
pub struct Store {
    cluster: Arc<Cluster>,
    state: Arc<Mutex<State>>,
    /// It has one while the script runs.
    control: Option<Control>,
}

struct State {
    /// The client, with the contexts that it has got.
    session: Session,
    /// What the story calls the values. The one with the id 1 is the first.
    values: Vec<&'static str>,
    shown: Vec<Injected>,
}

/// The kinds of event that the transcript has from now on.
#[derive(Clone, Debug, Default)]
pub(super) struct Shown(pub(super) Vec<&'static str>);

/// A request. It is sent when it is awaited, and gives the values that a read has found.
#[must_use]
pub struct Asking {
    store: Store,
    operation: Operation,
    /// Such as "put milk at n1".
    words: String,
}

impl Store {
    pub(super) fn new(cluster: &Arc<Cluster>, session: Session) -> Self {
        let state = State { session, values: Vec::new(), shown: Vec::new() };
        Self { cluster: Arc::clone(cluster), state: Arc::new(Mutex::new(state)), control: None }
    }

    pub(super) fn with(&self, control: Control) -> Self {
        Self { control: Some(control), ..self.clone() }
    }

    /// Writes `value` through `node`, with the last context that the client has got.
    pub fn put(&self, node: &str, value: &'static str) -> Asking {
        let action = Action::Put { bytes: VALUE_BYTES, context: Context::Last };
        let mut asking = self.ask(node, action, &format!("put {value}"));
        let values = &mut lock(&self.state).values;
        values.push(value);
        asking.operation.id = values.len() as u32;
        asking
    }

    /// Reads through `node`.
    pub fn get(&self, node: &str) -> Asking {
        self.ask(node, Action::Get, "get")
    }

    /// Deletes through `node` all that the client has seen.
    pub fn delete(&self, node: &str) -> Asking {
        self.ask(node, Action::Delete { context: Context::Last }, "delete")
    }

    /// The values in the storage of `node`, and `tombstone` if it has one. Unlike a read, this
    /// repairs nothing.
    pub async fn stored(&self, node: &str) -> ScriptResult<Vec<&'static str>> {
        let copy =
            self.cluster.copies(self.control().node(node), vec![KEY.to_owned()]).await?.remove(0);
        let recorder = Arc::clone(&lock(&self.state).session.recorder);
        let got = heal::show(copy.as_deref(), &recorder)?;
        Ok(self.names(&got).into_iter().chain(got.deleted_shown.then_some("tombstone")).collect())
    }

    /// The nodes for which `node` keeps hints.
    pub async fn hints(&self, node: &str) -> ScriptResult<Vec<String>> {
        let left = self.cluster.hints_left(self.control().node(node)).await?;
        Ok(left.iter().filter(|one| one.count > 0).map(|one| one.owner.to_string()).collect())
    }

    /// What `node` believes of `member`.
    pub async fn health(&self, node: &str, member: &str) -> ScriptResult<Health> {
        let view = self.cluster.view(self.control().node(node)).await?;
        let listed = view.members.iter().find(|listed| listed.name == member);
        Ok(listed.map_or(Health::Unknown, |listed| listed.health))
    }

    /// Waits until `node` stores exactly these `values`, and notes that.
    pub async fn until_stored(&self, node: &str, values: &[&str]) {
        let what = format!("{node} stores {}", list(values));
        let is_so = async || Ok(self.stored(node).await? == values);
        self.control().eventually(&what, self.limit(), is_so).await;
    }

    /// Waits until `node` believes `health` of `member`, and notes that.
    pub async fn until_seen(&self, node: &str, member: &str, health: Health) {
        let what = format!("{node} sees {member} as {health:?}");
        let is_so = async || Ok(self.health(node, member).await? == health);
        self.control().eventually(&what, self.limit(), is_so).await;
    }

    /// From now on, the transcript has exactly these kinds: requests between nodes with their
    /// replies, such as `Replicate`, and events of nodes, such as `hint_stored`.
    pub fn show(&self, kinds: &[&'static str]) {
        let (control, shown) = (self.control(), &mut lock(&self.state).shown);
        for old in shown.drain(..) {
            control.end(old);
        }
        let (requests, events): (Vec<&str>, _) =
            kinds.iter().partition(|kind| kind.starts_with(char::is_uppercase));
        shown.extend(requests.iter().map(|name| control.show(When::message("n", "n", name))));
        for name in &events {
            assert!(crate::events::all().any(|kind| kind.name == *name), "no event is {name}");
        }
        event::observe(|| Shown(events));
    }

    /// Waits until each node has verified its copies, and sees all others as up.
    pub(super) async fn settle(&self) {
        let is_settled = async |node| {
            let is_up = |view: crate::evidence::View| {
                view.members.iter().all(|one| one.health == Health::Up)
            };
            self.cluster.has_unverified(node).await == Ok(false)
                && self.cluster.view(node).await.is_ok_and(is_up)
        };
        for node in self.cluster.plan.node_numbers() {
            while !is_settled(node).await {
                time::sleep(LOOK).await;
            }
        }
        if self.cluster.plan.settings.partitions == PARTITIONS {
            let homes = self.cluster.homes(&[KEY.to_owned()]).await;
            assert_eq!(homes, Ok(vec![NodeNo::first(3).collect()]), "the home replicas of {KEY}");
        }
    }

    fn ask(&self, node: &str, action: Action, verb: &str) -> Asking {
        let operation = Operation {
            id: 0,
            at_ms: 0,
            client: self.client(),
            node: self.control().node(node),
            key: KEY.to_owned(),
            action,
            ttl_s: None,
            level: None,
            sloppy: None,
            after_ms: None,
        };
        Asking { store: self.clone(), operation, words: format!("{verb} at {node}") }
    }

    /// A new connection, so that no earlier fault has broken it.
    fn caller(&self, node: NodeNo) -> encryption::Caller {
        encryption::client(&self.cluster.plan, self.cluster.http_address(node))
    }

    fn names(&self, got: &Got) -> Vec<&'static str> {
        let values = &lock(&self.state).values;
        let mut names = Vec::from_iter(got.values.iter().map(|id| values[id.0 as usize - 1]));
        names.sort_unstable();
        names
    }

    fn control(&self) -> Control {
        self.control.expect("only a script has a store")
    }
}

impl Asking {
    /// Sets R or W.
    pub fn quorum(mut self, replicas: u32) -> Self {
        self.operation.level = Some(Level::Count(replicas));
        self.words += &format!(", quorum {replicas}");
        self
    }

    /// Lets no fallback count.
    pub fn strict(mut self) -> Self {
        self.operation.sloppy = Some(false);
        self.words += ", strict";
        self
    }

    /// Sends a write without a context, as a client that has read nothing does.
    pub fn blind(mut self) -> Self {
        self.operation.action = Action::Put { bytes: VALUE_BYTES, context: Context::None };
        self.words += ", without a context";
        self
    }

    async fn send(self) -> ScriptResult<Vec<&'static str>> {
        let Self { store, operation, words } = self;
        store.control().note(words);
        let (ask, id, request, patience) = {
            let session = &mut lock(&store.state).session;
            let ask = session.ask(&operation);
            let id = session.begin(&ask, operation.node, None);
            let request = session.request(&ask);
            (ask, id, request, session.patience())
        };
        let heard = store.caller(operation.node).send(request, time::now() + patience).await;
        let outcome = lock(&store.state).session.end(id, &ask, &heard);
        let (result, words) = match &outcome {
            Outcome::Got(got) => (Some(store.names(got)), list(&store.names(got))),
            Outcome::Acked { received, hinted: 0, .. } => {
                (Some(Vec::new()), format!("acks: {received}"))
            }
            Outcome::Acked { received, hinted, .. } => {
                (Some(Vec::new()), format!("acks: {received}, of fallbacks: {hinted}"))
            }
            Outcome::Refused { .. } | Outcome::Unknown { .. } | Outcome::NextPage => {
                (None, crate::oracle::answer(&outcome))
            }
        };
        store.control().note(format!("=> {words}"));
        Ok(result.ok_or(words)?)
    }
}

impl IntoFuture for Asking {
    type Output = ScriptResult<Vec<&'static str>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output>>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.send())
    }
}

impl ScriptTarget for Store {
    fn role(&self, _node: NodeNo) -> &str {
        "n"
    }

    fn client(&self) -> ClientNo {
        ClientNo(self.cluster.plan.clients.len() as u32)
    }

    fn seed(&self) -> u64 {
        self.cluster.plan.seed
    }

    fn limit(&self) -> Duration {
        Duration::from_millis(self.cluster.plan.length.faults_ms)
    }

    fn stop_within(&self, _node: NodeNo) -> Duration {
        Duration::from_millis(budget::READY_MS)
    }

    fn until_ready(&self, node: NodeNo) -> BoxFuture<'_, Attempted> {
        Box::pin(async move {
            loop {
                time::sleep(LOOK).await;
                let mut probe = self.cluster.processes.probe(node);
                if probe.check(time::now() + LOOK).await.is_ok() {
                    return Ok(());
                }
            }
        })
    }
}

fn list(values: &[&str]) -> String {
    if values.is_empty() { "nothing".to_owned() } else { values.join(" and ") }
}
