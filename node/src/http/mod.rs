//! The HTTP interface: connections, routes, parameters, status codes, problem documents.
//!
//! ```text
//! client ──> server ──────> dispatch ──────> kv, batch, list ──> coordinator
//!            connections    foreign_pages    other routes
//!                           upload
//!
//! server         accepts connections, closes slow ones, stops
//! connections    the open connections
//! starting       answers while the node does not serve yet
//! dispatch       passes each request to its handler
//! foreign_pages  refuses requests that a foreign web page sent
//! access         checks what the client may do
//! transition     clients that do not encrypt yet
//! upload         receives a request's body
//! body_memory    limits the memory of all bodies and answers
//! admission      limits the requests under way
//!
//! kv             /v1/kv/{bucket}/{key}    one key
//! list           /v1/kv/{bucket}          many keys, page by page
//! batch          /v1/batch                many keys
//! policies       /v1/buckets/{bucket}     conflict policies
//! export         /v1/export               all buckets, for a backup
//! import         /v1/…/import             the keys of a backup or a file
//! cluster        /v1/cluster…             what the node knows of the cluster
//! overview       /v1/cluster/overview     what all nodes tell about themselves
//! copies         /v1/cluster/copies/…     each replica's own copy of a key
//! changes        /v1/cluster/plan, commit  changes of the ring
//! admin          /v1/admin…               snapshots, repair
//! ops            /health…
//! metrics        /metrics                 what the node counts
//! openmetrics    the text format of metrics
//! debug          /debug…                  the flight recorder
//! openapi        / and /openapi.json
//! page           / for browsers
//!
//! routes         the table of all routes
//! schemas        the schemas of all JSON
//! query          query parameters
//! problem        the document of every error
//! ```
//!
//! The same code runs in production and in simulation. It does not decide when enough replicas have
//! answered: the coordinator does.

mod access;
pub mod admin;
mod admission;
pub mod batch;
pub mod body_memory;
mod bounded_json;
mod buckets;
pub mod changes;
pub mod cluster;
mod connections;
mod copies;
pub mod date;
pub mod debug;
pub mod dispatch;
pub(crate) mod expires_at;
pub(crate) mod export;
pub(crate) mod export_line;
mod foreign_pages;
pub(crate) mod import;
pub mod kv;
pub mod list;
pub mod metrics;
pub mod openapi;
mod openmetrics;
pub mod ops;
pub mod overview;
pub mod page;
mod policies;
pub(crate) mod prefer;
pub mod problem;
pub mod query;
mod routes;
mod schemas;
pub mod server;
pub mod starting;
mod transition;
mod upload;
pub(crate) mod write_method;

pub use starling_http1::io;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use axum::http::header::{HeaderMap, HeaderName};
use rand::Rng as _;

use crate::config::Config;
use crate::domain::key::murmur3;
use crate::runtime::{rng, time};
use crate::service::base::metrics::Metrics;
use crate::service::base::secrets::CurrentSecrets;
use crate::service::base::turns::Turns;
use crate::service::base::worker::Worker;
use crate::service::coordinator::Coordinator;
use crate::service::gossip::Gossip;
use crate::service::repair::anti_entropy::AntiEntropy;
use crate::service::repair::hints::Handoff;
use crate::service::repair::tombstones::TombstoneCollection;
use crate::service::replica::Replica;
use crate::service::ring::RingKeeper;
use crate::service::status::overview::Observer;
use body_memory::BodyMemory;
use debug::Gauges;
pub use routes::router;
use transition::Transition;

/// Header of a request's id, in requests and answers.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// Header of a causal context, in requests and answers.
pub(crate) const CAUSAL_CONTEXT: HeaderName = HeaderName::from_static("causal-context");

/// Header that says when a value expires, in the format of RFC 3339.
pub(crate) const EXPIRES_AT: HeaderName = HeaderName::from_static("expires-at");

/// State that all handlers share.
pub struct App {
    /// Configuration of the node.
    pub config: Config,
    /// Coordinates reads and writes.
    pub coordinator: Arc<Coordinator>,
    /// Data of this node.
    pub replica: Arc<Replica>,
    /// Members, as gossip knows them.
    pub gossip: Gossip,
    /// Delivery of hints.
    pub handoff: Arc<Handoff>,
    /// Comparison with other home replicas.
    pub anti_entropy: Arc<AntiEntropy>,
    /// Collection of tombstones.
    pub tombstones: Arc<TombstoneCollection>,
    /// The ring, and its changes.
    pub ring: Arc<RingKeeper>,
    /// What the other nodes tell about themselves.
    pub observer: Arc<Observer>,
    /// All background work.
    pub workers: Vec<Arc<dyn Worker>>,
    /// Counters of the node.
    pub metrics: Arc<Metrics>,
    /// The gauges of the last minutes.
    pub gauges: Gauges,
    /// The secrets that access tokens are checked with.
    pub secrets: CurrentSecrets,
    /// True if clients need access tokens.
    needs_access_tokens: bool,
    /// `None`: the cluster does not change over to a secret.
    transition: Option<Transition>,
    /// Memory of request bodies and answers.
    pub body_memory: Arc<BodyMemory>,
    /// When this was created, in Unix milliseconds.
    started_ms: u64,
    ready: AtomicBool,
    in_flight: AtomicUsize,
    waiting: AtomicUsize,
    waiting_reads: tokio::sync::Semaphore,
    /// The requests that wait for a lock, and the version of the vacancy that the last one got.
    contenders: Turns<Option<u64>>,
    request_ids: AtomicU64,
}

/// Background work of a node.
pub struct Background {
    /// Delivery of hints.
    pub handoff: Arc<Handoff>,
    /// Comparison with other home replicas.
    pub anti_entropy: Arc<AntiEntropy>,
    /// Collection of tombstones.
    pub tombstones: Arc<TombstoneCollection>,
    /// The ring, and its changes.
    pub ring: Arc<RingKeeper>,
    /// What the other nodes tell about themselves.
    pub observer: Arc<Observer>,
    /// These and all others, in the order in which operators see them.
    pub workers: Vec<Arc<dyn Worker>>,
}

impl App {
    /// Creates the state of a node that is not ready yet.
    pub fn new(
        config: Config,
        coordinator: Arc<Coordinator>,
        replica: Arc<Replica>,
        gossip: Gossip,
        Background { handoff, anti_entropy, tombstones, ring, observer, workers }: Background,
        metrics: Arc<Metrics>,
        secrets: CurrentSecrets,
    ) -> Self {
        let first_id = rng::fork("request ids").next_u64();
        let needs_access_tokens = config.needs_access_tokens();
        let transition = Transition::of(&config);
        let body_memory = BodyMemory::new(config.limits.body_bytes);
        Self {
            config,
            coordinator,
            replica,
            gossip,
            handoff,
            anti_entropy,
            tombstones,
            ring,
            observer,
            workers,
            metrics,
            gauges: Gauges::default(),
            secrets,
            needs_access_tokens,
            transition,
            body_memory,
            started_ms: time::wall_clock_ms(),
            ready: AtomicBool::new(false),
            in_flight: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            waiting_reads: tokio::sync::Semaphore::new(admission::WAITING_READS_MAX),
            contenders: Turns::default(),
            request_ids: AtomicU64::new(first_id),
        }
    }

    /// Sets whether the node serves. It does after it has joined, and until it stops.
    pub(crate) fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Relaxed);
    }

    /// Returns true while the node serves.
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// Returns the id under which every node logs this request. 16 hex digits from the client are
    /// the id itself. Any other text from the client is hashed. Without one, the node makes an id.
    fn request_id(&self, headers: &HeaderMap) -> u64 {
        match headers.get(REQUEST_ID) {
            None => self.request_ids.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed),
            Some(text) => {
                let hex = text.to_str().ok().filter(|text| text.len() == 16);
                hex.and_then(|text| u64::from_str_radix(text, 16).ok())
                    .unwrap_or_else(|| murmur3(text.as_bytes()).0)
            }
        }
    }
}
