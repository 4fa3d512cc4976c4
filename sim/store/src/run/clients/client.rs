//! The clients. Each is a machine that does its operations one after the other over HTTP, remembers
//! contexts, and retries.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use starling::client::{ClientError, Request, Response, kv_target};
use starling::domain::context_token;
use starling::domain::key::Key;
use starling_world::{machine, time, trace};
use tokio::sync::mpsc;

use crate::events;
use crate::evidence::{Asked, Flaw, Kind, OpId, Outcome, ValueId};
use crate::machine::{ClientNo, NodeNo};
use crate::plan::{Action, ClientPlan, ClusterPlan, Context, Level, Operation};

use super::answer;
use super::used_keys::UsedKeys;
use crate::run::budget;
use crate::run::cluster::Cluster;
use crate::run::cluster::encryption::{Caller, client};
use crate::run::evidence::recorder::{Begin, Recorder};

/// The number of writes without a context, by one client to one key, that count as a pile.
const PILE: u32 = 10;

const DAY_MS: u64 = 86_400_000;

/// What a client remembers.
pub(crate) struct Session {
    pub(crate) keys: Arc<UsedKeys>,
    pub(crate) plan: Arc<ClusterPlan>,
    pub(crate) recorder: Arc<Recorder>,
    client: ClientNo,
    pub(crate) client_plan: ClientPlan,
    addresses: Vec<SocketAddr>,
    connections: BTreeMap<NodeNo, Caller>,
    /// For each key, the last context received.
    contexts: BTreeMap<String, Received>,
    /// For each key, the first context received.
    first_contexts: BTreeMap<String, Received>,
    /// For each key, the number of writes since the last one with a context.
    blind: BTreeMap<String, u32>,
}

/// A context token that the client received.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    /// The operation on the same key that received it; `None`: it is of another key.
    from: Option<OpId>,
    /// When it came, by the client's wall clock.
    at_ms: u64,
    pub(crate) token: String,
}

/// One request, without the node that it goes to.
#[derive(Clone, Debug)]
pub(crate) struct Ask {
    pub(crate) key: String,
    pub(crate) kind: Kind,
    /// The bytes of the value, for a PUT.
    pub(crate) body: Bytes,
    pub(crate) level: Option<Level>,
    pub(crate) sloppy: Option<bool>,
    pub(crate) ttl_s: Option<u32>,
    /// A write replaces what it covers. The answer to a GET covers at least as much.
    pub(crate) context: Option<Received>,
    /// How long a GET waits for something newer than the context, in milliseconds.
    pub(crate) waits_ms: u64,
    /// True for a write that replaces all that is there.
    pub(crate) replaces_all: bool,
    /// True for a key that a listing covers.
    pub(crate) listed: bool,
    /// True for a PATCH. Its kind is that of a GET, since it writes no value.
    pub(crate) renews: bool,
}

impl Ask {
    fn is_read(&self) -> bool {
        self.kind == Kind::Get && !self.renews
    }

    /// True if `token` covers no write, like that of a key that was never written.
    fn is_empty_token(&self, token: &str) -> bool {
        let key = self.key.split_once('/').and_then(|(bucket, name)| Key::new(bucket, name).ok());
        let decoded = key.and_then(|key| context_token::decode(token, &key).ok());
        decoded.is_some_and(|(context, _)| context.is_empty())
    }

    /// The causal context to send: a token, or `*` for all that is there. A GET sends it as
    /// `after`.
    pub(crate) fn token(&self) -> Option<String> {
        // A DELETE without a context means `*`.
        let all = self.replaces_all && self.kind != Kind::Delete;
        let received = self.context.as_ref().map(|received| received.token.clone());
        received.or_else(|| all.then(|| "*".to_owned()))
    }
}

/// Starts every client of the plan. Each stops when the faults end.
pub(crate) fn start_all(
    plan: &Arc<ClusterPlan>,
    cluster: &Arc<Cluster>,
    recorder: &Arc<Recorder>,
    start_ns: u64,
) -> mpsc::UnboundedReceiver<ClientNo> {
    let (done, all_done) = mpsc::unbounded_channel();
    for client in plan.client_numbers() {
        let session = Session::new(plan, cluster, recorder, client);
        let done = done.clone();
        let is_last = client.index() + 1 == plan.clients.len();
        let (script_task, own) =
            (cluster.processes.script_task.clone().filter(|_| is_last), Arc::clone(cluster));
        machine::start(cluster.client_machine(client), move || async move {
            match script_task {
                Some(perform) => perform(own, session).await,
                None => session.run(start_ns).await,
            }
            // An error says that the harness has given up waiting.
            done.send(client).ok();
        });
    }
    all_done
}

/// Waits until every client has finished what it began. Returns a sentence for each that is late.
pub(crate) async fn join_all(
    mut done: mpsc::UnboundedReceiver<ClientNo>,
    plan: &ClusterPlan,
) -> Vec<String> {
    let mut waiting = plan.client_numbers();
    let all = async {
        while let Some(client) = done.recv().await {
            waiting.retain(|other| *other != client);
        }
    };
    let patience = plan.clients.iter().map(|c| c.patience_ms).max().unwrap_or(0);
    // An update is two requests. Those of a pipeline are answered one after the other.
    let requests = plan.clients.iter().filter_map(|c| c.pipeline_max).fold(2, u32::max);
    let waits = plan.operations.iter().filter_map(|operation| operation.after_ms).max();
    let limit = u64::from(requests) * budget::give_up_ms(patience) + 1_000 + waits.unwrap_or(0);
    let limit = Duration::from_millis(limit);
    time::timeout(limit, all).await.ok();
    let late = |client| format!("client {client} has not finished its last operation");
    waiting.into_iter().map(late).collect()
}

impl Session {
    /// A client without any context.
    pub(crate) fn new(
        plan: &Arc<ClusterPlan>,
        cluster: &Cluster,
        recorder: &Arc<Recorder>,
        client: ClientNo,
    ) -> Self {
        let client_plan = plan.clients.get(client.index()).copied();
        Self {
            keys: Arc::clone(&cluster.used_keys),
            plan: Arc::clone(plan),
            recorder: Arc::clone(recorder),
            client,
            client_plan: client_plan.unwrap_or_else(|| budget::observer(plan)),
            addresses: plan.node_numbers().into_iter().map(|n| cluster.http_address(n)).collect(),
            connections: BTreeMap::new(),
            contexts: BTreeMap::new(),
            first_contexts: BTreeMap::new(),
            blind: BTreeMap::new(),
        }
    }

    async fn run(mut self, start_ns: u64) {
        let plan = Arc::clone(&self.plan);
        let end_ns = start_ns + plan.length.faults_ms * 1_000_000;
        let client = self.client;
        let own = plan.operations.iter().filter(|operation| operation.client == client);
        let mut own: Vec<Operation> = own.cloned().collect();
        own.sort_by_key(|operation| operation.at_ms);
        let time_of = |ms: u64| start_ns + ms.min(plan.length.faults_ms) * 1_000_000;
        let most = self.client_plan.together_max();
        let mut left = &own[..];
        while let Some(first) = left.first() {
            wait_until(time_of(first.at_ms)).await;
            if starling_world::now() >= end_ns {
                break;
            }
            // Only what is due. To look ahead would let a later operation change the past.
            let due_ns = starling_world::now().min(end_ns - 1);
            let goes = |op: &&Operation| op.is_simple() && time_of(op.at_ms) <= due_ns;
            let count = left.iter().take(most).take_while(goes).count().max(1);
            let due;
            (due, left) = left.split_at(count);
            match due {
                [one] => self.perform(one, end_ns).await,
                _ if self.client_plan.batch_max.is_some() => self.batch(due).await,
                _ => self.pipeline(due).await,
            }
        }
        // For the same reason, it stays after its last operation.
        wait_until(end_ns).await;
    }

    async fn perform(&mut self, operation: &Operation, end_ns: u64) {
        if let Action::List { limit, reverse } = operation.action {
            return self.list(operation, limit, reverse, end_ns).await;
        }
        if let Action::ListBucket { limit } = operation.action {
            return self.list_bucket(operation, limit, end_ns).await;
        }
        let mut ask = self.ask(operation);
        if let Action::Update { bytes } = operation.action {
            let (read, outcome) = self.insist(&ask, operation.node, end_ns).await;
            if !matches!(outcome, Outcome::Got(_)) {
                return;
            }
            self.write(&mut ask, operation.id, bytes);
            let received = self.contexts.get(&operation.key);
            ask.context = received.filter(|received| received.from == Some(read)).cloned();
        }
        self.insist(&ask, operation.node, end_ns).await;
    }

    /// The request for `operation`, or the first one if it takes two.
    pub(crate) fn ask(&self, operation: &Operation) -> Ask {
        let mut ask = Ask {
            key: operation.key.clone(),
            kind: Kind::Get,
            body: Bytes::new(),
            level: operation.level,
            sloppy: operation.sloppy,
            ttl_s: operation.ttl_s,
            context: None,
            waits_ms: 0,
            replaces_all: false,
            listed: false,
            renews: operation.is_renewal(),
        };
        match operation.action {
            Action::Update { .. } | Action::List { .. } | Action::ListBucket { .. } => {}
            Action::Get => {
                if let Some(waits_ms) = operation.after_ms {
                    let for_value =
                        waits_ms > 0 && self.plan.creation_clients.contains(&self.client);
                    let token = self.context(&operation.key, Context::Last);
                    if for_value || token.is_some() {
                        ask.waits_ms = waits_ms.min(budget::request_max_ms(&self.plan));
                    }
                    ask.context = token.filter(|_| !for_value);
                }
            }
            Action::Put { context, .. } if ask.renews => {
                ask.context = self.context(&operation.key, context);
            }
            Action::Put { bytes, context } => {
                self.write(&mut ask, operation.id, bytes);
                ask.context = self.context(&operation.key, context);
                ask.replaces_all = context == Context::All;
            }
            Action::Brim { over } => {
                let key_bytes = operation.key.len() as u64 - 1;
                let bytes = self.plan.settings.pair_bytes_max + over - key_bytes;
                self.write_body(&mut ask, operation.id, exact_value(operation.id, bytes));
            }
            Action::Delete { context } => {
                ask.kind = Kind::Delete;
                ask.context = self.context(&operation.key, context);
                ask.replaces_all = ask.context.is_none();
            }
        }
        ask
    }

    fn context(&self, key: &str, which: Context) -> Option<Received> {
        match which {
            Context::None | Context::All => None,
            Context::Last => self.contexts.get(key).cloned(),
            Context::First => self.first_contexts.get(key).cloned(),
            Context::OtherKey => {
                let mut others = self.contexts.iter().filter(|(other, _)| *other != key);
                others.next().map(|(_, received)| Received { from: None, ..received.clone() })
            }
        }
    }

    /// Makes `ask` a PUT of the operation's value.
    fn write(&self, ask: &mut Ask, operation: u32, bytes: u64) {
        self.write_body(ask, operation, value_bytes(operation, bytes));
    }

    /// Makes `ask` a PUT of `body`, the operation's value.
    fn write_body(&self, ask: &mut Ask, operation: u32, body: Bytes) {
        let value = ValueId(u64::from(operation));
        ask.kind = Kind::Put { value };
        ask.body = body;
        self.recorder.know(value, &ask.body);
    }

    /// Sends `ask`, and repeats it while its outcome is open, retries are left and the faults go
    /// on.
    async fn insist(&mut self, ask: &Ask, node: NodeNo, end_ns: u64) -> (OpId, Outcome) {
        let mut node = node;
        let (mut id, mut outcome) = self.attempt(ask, node, None).await;
        for _ in 0..self.client_plan.retries {
            if !is_worth_repeating(&outcome) {
                break;
            }
            time::sleep(Duration::from_millis(self.client_plan.retry_pause_ms)).await;
            if starling_world::now() >= end_ns {
                break;
            }
            if self.client_plan.retry_elsewhere {
                node = NodeNo::at_index((node.index() + 1) % self.addresses.len());
            }
            (id, outcome) = self.attempt(ask, node, Some(id)).await;
        }
        (id, outcome)
    }

    /// Reads `key` strictly from every home replica.
    pub(crate) async fn read_all(&mut self, key: &str, node: NodeNo) -> (OpId, Outcome) {
        let ask = Ask {
            key: key.to_owned(),
            kind: Kind::Get,
            body: Bytes::new(),
            level: Some(Level::All),
            sloppy: Some(false),
            ttl_s: None,
            context: None,
            waits_ms: 0,
            replaces_all: false,
            listed: false,
            renews: false,
        };
        self.attempt(&ask, node, None).await
    }

    async fn attempt(
        &mut self,
        ask: &Ask,
        node: NodeNo,
        retry_of: Option<OpId>,
    ) -> (OpId, Outcome) {
        let id = self.begin(ask, node, retry_of);
        let patience = self.patience() + Duration::from_millis(ask.waits_ms);
        let heard = self.send(node, self.request(ask), patience).await;
        let outcome = self.end(id, ask, &heard);
        (id, outcome)
    }

    /// Records that `ask` is being sent now.
    pub(crate) fn begin(&mut self, ask: &Ask, node: NodeNo, retry_of: Option<OpId>) -> OpId {
        self.note_odd(ask);
        let id = self.recorder.begin(Begin {
            client: self.client,
            node,
            key: &ask.key,
            kind: ask.kind,
            asked: self.asked(ask),
            context_from: ask.context.as_ref().and_then(|received| received.from),
            retry_of,
        });
        let resizes = self.plan.changes_copies();
        let kinds = [
            (events::ClientGlobal { op: id }.pack(), self.is_global(ask)),
            (
                events::ClientEachWithResize { op: id }.pack(),
                resizes && ask.level == Some(Level::Each),
            ),
            (events::ClientSloppyWithResize { op: id }.pack(), resizes && self.is_sloppy(ask)),
        ];
        for (kind, _) in kinds.into_iter().filter(|(_, is_so)| *is_so) {
            trace::add(kind);
        }
        id
    }

    /// True if `ask` is sent with level `global`.
    fn is_global(&self, ask: &Ask) -> bool {
        ask.level == Some(Level::Each)
            && !(ask.listed || ask.renews || ask.replaces_all)
            && self.plan.global_clients.contains(&self.client)
    }

    /// The number of datacenters that have replicas at some time of the run.
    fn datacenters(&self) -> u8 {
        let plan = &self.plan;
        let first = plan.owners().into_iter().map(|node| plan.nodes[node.index()].datacenter);
        let later = plan.changes.iter().filter_map(|change| change.datacenter);
        first.chain(later).collect::<BTreeSet<_>>().len() as u8
    }

    /// Emits an event for what clients seldom do, so that a sweep counts it.
    fn note_odd(&mut self, ask: &Ask) {
        let size = ask.key.len() as u64 - 1 + ask.body.len() as u64;
        if size == self.plan.settings.pair_bytes_max {
            trace::add(events::ClientPairAtLimit { bytes: size }.pack());
        }
        if let Some(flaw) = self.flaw(ask) {
            let kind = match flaw {
                Flaw::WrongContext => events::ClientContextWrong { bytes: size }.pack(),
                Flaw::TooLarge => events::ClientPairTooLarge { bytes: size }.pack(),
            };
            trace::add(kind);
        }
        let blind = self.blind.entry(ask.key.clone()).or_default();
        match &ask.context {
            Some(received) => {
                if ask.kind != Kind::Get {
                    *blind = 0;
                }
                let age_ms = time::wall_clock_ms().saturating_sub(received.at_ms);
                if age_ms > DAY_MS {
                    trace::add(events::ClientContextOfYesterday { age_ms }.pack());
                }
            }
            None => *blind += u32::from(ask.kind != Kind::Get),
        }
        if *blind == PILE {
            trace::add(events::ClientPilesUp { writes: *blind }.pack());
        }
    }

    /// Why the contract refuses `ask`; `None`: it is valid.
    fn flaw(&self, ask: &Ask) -> Option<Flaw> {
        let size = ask.key.len() as u64 - 1 + ask.body.len() as u64;
        if ask.context.as_ref().is_some_and(|received| received.from.is_none()) {
            Some(Flaw::WrongContext)
        } else if size > self.plan.settings.pair_bytes_max {
            Some(Flaw::TooLarge)
        } else {
            None
        }
    }

    /// The address at which clients reach `node`.
    pub(crate) fn address(&self, node: NodeNo) -> SocketAddr {
        self.addresses[node.index()]
    }

    /// How long this client waits for an answer.
    pub(crate) fn patience(&self) -> Duration {
        Duration::from_millis(budget::give_up_ms(self.client_plan.patience_ms))
    }

    /// Sends one request, and waits for the answer for this time.
    pub(crate) async fn send(
        &mut self,
        node: NodeNo,
        request: Request,
        patience: Duration,
    ) -> Result<Response, ClientError> {
        let address = self.address(node);
        let connection = self.connections.remove(&node);
        let mut connection = connection.unwrap_or_else(|| client(&self.plan, address));
        let heard = connection.send(request, time::now() + patience).await;
        self.connections.insert(node, connection);
        heard
    }

    /// Records what the client heard, and keeps the context that came with it.
    pub(crate) fn end(
        &mut self,
        id: OpId,
        ask: &Ask,
        heard: &Result<Response, ClientError>,
    ) -> Outcome {
        let recognise = |bytes: &[u8]| self.recorder.recognise(bytes);
        let mut outcome = answer::outcome(ask.is_read(), heard, recognise);
        let token = heard.as_ref().ok().and_then(|response| response.context.clone());
        let token = token.filter(|token| !ask.is_empty_token(token));
        if let Outcome::Got(got) = &mut outcome {
            got.context &= token.is_some();
        }
        // A write that is refused for its siblings gets the context that resolves them.
        if let Outcome::Got(_) | Outcome::Acked { .. } | Outcome::Refused { status: Some(409) } =
            outcome
            && let Some(token) = token
        {
            let received = Received { from: Some(id), at_ms: time::wall_clock_ms(), token };
            self.first_contexts.entry(ask.key.clone()).or_insert_with(|| received.clone());
            self.contexts.insert(ask.key.clone(), received);
        }
        self.recorder.end(id, outcome.clone());
        outcome
    }

    fn is_sloppy(&self, ask: &Ask) -> bool {
        ask.sloppy.unwrap_or(!self.plan.strict_by_default)
    }

    pub(crate) fn asked(&self, ask: &Ask) -> Asked {
        let settings = &self.plan.settings;
        let usual = if ask.is_read() { settings.read_quorum } else { settings.write_quorum };
        let most = self.plan.changes_copies().then(|| self.plan.copies_max() as u8);
        let level = ask.level.unwrap_or(usual);
        let asked = Asked {
            listed: ask.listed,
            need: match most {
                // Such a write may need the quorums of two rings.
                Some(most) if !ask.is_read() => most,
                Some(most) => level.count(u32::from(most)) as u8,
                None => settings.count(level) as u8,
            },
            n: most.unwrap_or(settings.replicas as u8),
            each: (ask.level == Some(Level::Each)).then(|| self.datacenters()),
            sloppy: self.is_sloppy(ask),
            timeout_ns: self.client_plan.patience_ms * 1_000_000,
            ttl_ns: ttl_s(ask).map(|seconds| u64::from(seconds) * 1_000_000_000),
            reads: (ask.replaces_all || ask.renews).then(|| {
                let quorum = settings.count(Level::Quorum);
                most.unwrap_or(quorum.max(settings.count(settings.read_quorum)) as u8)
            }),
            waits_ns: ask.waits_ms * 1_000_000,
            flaw: self.flaw(ask),
        };
        if !self.is_global(ask) {
            return asked;
        }
        let n = asked.n * self.datacenters();
        Asked { need: n / 2 + 1, n, each: None, ..asked }
    }

    pub(crate) fn request(&self, ask: &Ask) -> Request {
        let level = match self.is_global(ask) {
            true => Some("global".to_owned()),
            false => ask.level.map(|level| level.to_string()),
        };
        let sloppy = ask.sloppy.map(|sloppy| sloppy.to_string());
        // The node's default deadline need not be sent.
        let usual = self.client_plan.patience_ms == self.plan.settings.request_timeout_ms;
        let timeout = (!usual).then(|| self.client_plan.patience_ms.to_string());
        let ttl = ttl_s(ask).map(|seconds| seconds.to_string());
        let quorum = if ask.is_read() { "r" } else { "w" };
        let (after, context) =
            if ask.is_read() { (ask.token(), None) } else { (None, ask.token()) };
        let wait = (ask.waits_ms > 0).then(|| format!("{}ms", ask.waits_ms));
        let parameters: Vec<(&str, &str)> =
            [(quorum, &level), ("sloppy", &sloppy), ("timeout_ms", &timeout), ("ttl", &ttl)]
                .into_iter()
                .chain([("after", &after), ("wait", &wait)])
                .filter_map(|(name, value)| Some((name, value.as_deref()?)))
                .collect();
        let (bucket, name) = ask.key.split_once('/').expect("a plan's keys hold a slash");
        let target = kv_target(bucket, name, &parameters);
        let request = match ask.kind {
            Kind::Get if ask.renews => Request::new(Method::PATCH, target),
            Kind::Get => Request::get(target),
            Kind::Put { .. } => Request::put(target, ask.body.clone()),
            Kind::Delete => Request::delete(target),
        };
        request.with_context(context)
    }
}

/// Only values have a time to live.
const fn ttl_s(ask: &Ask) -> Option<u32> {
    match ask.kind {
        Kind::Put { .. } => ask.ttl_s,
        Kind::Get if ask.renews => ask.ttl_s,
        Kind::Get | Kind::Delete => None,
    }
}

/// Waits until this time of the run, unless it has passed.
async fn wait_until(at_ns: u64) {
    let wait_ns = at_ns.saturating_sub(starling_world::now());
    if wait_ns > 0 {
        time::sleep(Duration::from_nanos(wait_ns)).await;
    }
}

/// True if a client repeats a request with this outcome.
fn is_worth_repeating(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Got(_) | Outcome::Acked { .. } | Outcome::NextPage => false,
        Outcome::Refused { status } => status.is_none_or(|code| code == 429 || code >= 500),
        Outcome::Unknown { .. } => true,
    }
}

/// The value of `operation`: JSON of exactly `bytes` bytes.
fn exact_value(operation: u32, bytes: u64) -> Bytes {
    let start = format!("\"v{operation} ");
    let filler = usize::try_from(bytes).unwrap_or(0).saturating_sub(start.len() + 1);
    Bytes::from(format!("{start}{}\"", "x".repeat(filler)))
}

/// The value of `operation`: JSON of about `bytes` bytes, unlike any other's. It has spaces,
/// escapes, odd numbers and repeated names, which the store must keep byte for byte.
fn value_bytes(operation: u32, bytes: u64) -> Bytes {
    let filler = "x".repeat(usize::try_from(bytes).unwrap_or(0).saturating_sub(24));
    Bytes::from(match operation % 5 {
        0 if filler.is_empty() => format!("{operation}"),
        1 => format!("[ {operation}, 1.0e0,\"\\u00e9 é\", \"{filler}\"]"),
        2 => format!("{{\"a\":{operation}, \"a\":-0, \"pad\":\"{filler}\"}}"),
        _ => format!("\"v{operation} {filler}\""),
    })
}
