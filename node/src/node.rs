//! A whole node: starts and stops storage, gossip, background work and servers.
//!
//! ```text
//! start:  read the secret file
//!         lock the data folder, replay the log
//!         listen, gossip, become the member of the configured name
//!         find the ring, reserve epochs, reserve disk space for the next start
//!         connect to peers, start background work
//!         let the peers say whether the data folder is old, serve
//! stop:   say goodbye to other members
//!         stop background work, let requests finish, close connections
//!         flush and close the log
//! ```
//!
//! Goodbye comes first, so that other members send no new requests and do not suspect this one.
//! Then no request is accepted any more. Those under way may finish within their deadlines and
//! `timeouts.drain_ms`. Connections to peers have [a second](rpc::Options::goodbye_timeout) to
//! close, so a node that is cut off stops soon too.

mod gauges;
mod in_flight;
mod must_stop;
mod run;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, future};
use rand::Rng as _;

use crate::config::{self, Config};
use crate::domain::event;
use crate::domain::formats::FormatLevel;
use crate::domain::membership::{self, ClusterId, JoinState, Machine, MemberInfo, Rule, StoredIds};
use crate::domain::policy::Policies;
use crate::domain::recovery::Evidence;
use crate::domain::ring::handover::Holding;
use crate::domain::ring::vote::Acceptor;
use crate::domain::ring::{Ring, RingNumber};
use crate::domain::tombstones::{FOLLOW_UP_MAX, quiet};
use crate::http::dispatch::Dispatcher;
use crate::http::server::{ClientTls, Limits, Server};
use crate::http::starting::CurrentDispatcher;
use crate::http::{App, Background, router};
use crate::rpc::identity::LocalInfo;
use crate::rpc::notice::Notices;
use crate::rpc::{self, Peer, Peers};
use crate::runtime::net::{TcpListener, UdpSocket};
use crate::runtime::{mutant, rng, task, time};
use crate::service::base::governor::{Governor, Rates};
use crate::service::base::metrics::Metrics;
use crate::service::base::secrets::{CurrentSecrets, SecretFileError};
use crate::service::base::worker::{Compaction, Worker};
use crate::service::cluster::{Cluster, View};
use crate::service::coordinator::registers::worker::Registers;
use crate::service::coordinator::{Coordinator, Timeouts};
use crate::service::gossip::cluster_id::IdKeeper;
use crate::service::gossip::generation::{Generation, RaiseEvery};
use crate::service::gossip::roster;
use crate::service::gossip::starting::SeedCheck;
use crate::service::gossip::{Gossip, own_address};
use crate::service::peer_service::PeerService;
use crate::service::repair::anti_entropy::{self, AntiEntropy};
use crate::service::repair::hints::{self, Handoff};
use crate::service::repair::tombstones::{self, TombstoneCollection};
use crate::service::replica::partitions::Partitions;
use crate::service::replica::policies;
use crate::service::replica::{Replica, WriteRules};
use crate::service::ring::founding::{self, FoundingError};
use crate::service::ring::policy_worker::PolicyWorker;
use crate::service::ring::recovery::{Recovery, Stage};
use crate::service::ring::transfer::Transfer;
use crate::service::ring::{RingKeeper, range_of, unverify_foreign};
use crate::service::status::overview::Observer;
use crate::storage::ring_file::RingState;
use crate::storage::{self, Engine, OpenError, ReserveError, SyncPolicy};

pub use must_stop::MustStop;

/// Up to this many members, each one keeps a connection to every other one.
const MESH_MAX: usize = 64;

/// In a larger ring, an unused connection is closed after this time.
const IDLE_AFTER: Duration = Duration::from_secs(60);

/// The node did not start and served no request. No data was lost.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// There is no secret file, or it cannot be used.
    #[error(transparent)]
    Secret(#[from] SecretFileError),
    /// The data folder cannot be opened.
    #[error("cannot open the data folder {path}: {source}")]
    Storage {
        /// The folder.
        path: String,
        /// The cause.
        source: OpenError,
    },
    /// The data folder belongs to another node.
    #[error("cannot use the data folder: {0}")]
    Claim(#[from] storage::ClaimError),
    /// The disk failed while epochs were reserved.
    #[error("cannot reserve write epochs in the data folder: {0}")]
    Epochs(#[from] ReserveError),
    /// The data folder is an older copy, and the disk failed while it got a new id.
    #[error("the data folder is an older copy, and cannot take a new id: {0}")]
    Renew(#[from] storage::RenewError),
    /// The data folder is an older copy, and the disk failed while its data was marked as
    /// unverified.
    #[error("the data folder is an older copy, and its data cannot be marked as unverified: {0}")]
    Unverify(#[from] storage::ReadError),
    /// There is no ring, or the data folder records another one.
    #[error(transparent)]
    Founding(#[from] FoundingError),
    /// The file of founders cannot be read.
    #[error("cannot read the founders in the data folder: {0}")]
    Roster(#[from] roster::RosterError),
    /// Another live process has the node's name.
    #[error(
        "a live process at {other} is {name} already: give this node another name, or stop that \
         process first"
    )]
    NameTaken {
        /// The name.
        name: String,
        /// Gossip address of the other process.
        other: SocketAddr,
    },
    /// An address cannot be listened on.
    #[error("cannot listen on {address} for {what}: {source}{}", hint(source))]
    Listen {
        /// http, rpc or gossip.
        what: &'static str,
        /// The address.
        address: String,
        /// The operating system's error.
        source: io::Error,
    },
}

fn hint(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::AddrInUse { ": is another process using it?" } else { "" }
}

/// What the program `starling` gives a node beside its [`Config`].
#[derive(Default)]
pub(crate) struct Invocation {
    pub(crate) cluster_id: Option<ClusterId>,
    /// The shell command that starts this node.
    pub(crate) command: Option<String>,
}

/// A running node.
pub struct Node {
    app: Arc<App>,
    engine: Engine,
    http: Server,
    rpc: RpcServer,
    peers: Peers,
    /// Saves the members and the cluster id, and runs the recovery of the data folder.
    roster: task::JoinHandle<()>,
    notices: Arc<Notices>,
    drain: Duration,
}

impl Node {
    /// Starts a node, and returns once it serves. That may take until all founders were up once.
    /// Meanwhile its HTTP address says what it waits for. Dropping the future cancels the start.
    ///
    /// # Errors
    /// [`StartError`], which says what to do.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, Invocation::default()).await
    }

    /// [`start`](Self::start) as with the variable `STARLING_CLUSTER_ID`.
    pub async fn start_with_id(config: Config, id: Option<&str>) -> Result<Self, StartError> {
        let cluster_id = id.map(ClusterId::of_text);
        Self::start_with(config, Invocation { cluster_id, ..Invocation::default() }).await
    }

    /// [`start`](Self::start) for the program `starling`.
    ///
    /// An `async fn` is compiled in each crate that awaits it, with all tasks that it spawns. The
    /// box keeps that work in this crate.
    #[inline(never)]
    pub(crate) fn start_with(
        config: Config,
        invocation: Invocation,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::open_and_start(config, invocation))
    }

    async fn open_and_start(config: Config, invocation: Invocation) -> Result<Self, StartError> {
        let secrets = CurrentSecrets::start(&config).await?;
        let engine = open_storage(&config).await?;
        let started = Self::start_on(engine.clone(), config, secrets, invocation).await;
        if started.is_err()
            && let Err(error) = engine.close().await
        {
            tracing::debug!(%error, "cannot close the storage of a node that did not start");
        }
        started
    }

    /// Starts everything above the storage. After an error the caller closes the storage, so that
    /// the data folder is free for the next try.
    async fn start_on(
        engine: Engine,
        config: Config,
        secrets: CurrentSecrets,
        invocation: Invocation,
    ) -> Result<Self, StartError> {
        let recorded_ring = founding::recorded_ring(&config).await?;
        let record = recorded_ring.as_ref().map(|state| &state.record);
        let policies = policies::Start::find(&config, &engine, record).await;
        let unreadable =
            |source| StartError::Storage { path: config.data.display().to_string(), source };
        let policies = policies.map_err(unreadable)?;
        let mut id_keeper = IdKeeper::load(&engine).await.map_err(unreadable)?;
        let rpc_listener = listen("rpc", &config.rpc).await?;
        let known = record.map(|record| record.number);
        let gossip = start_gossip(
            &config,
            &engine,
            &rpc_listener,
            secrets.clone(),
            known,
            id_keeper.saved(),
            invocation.cluster_id,
        )
        .await?;
        if let Some(command) = invocation.command {
            gossip.set_start_command(command);
        }
        let metrics = Arc::new(Metrics::default());
        let tls = secrets.encryption(&config)?;
        let local = policies.introduce(local_info(&config, &engine, &gossip)).with_tls(tls.clone());
        let seed_check = SeedCheck::start(gossip.clone(), &config, local);
        let dispatcher = CurrentDispatcher::starting(seed_check.progress());
        let http_listener = listen("http", &config.http).await?;
        let limits = Limits::from_config(&config);
        let for_clients =
            tls.clone().map(|tls| ClientTls { tls, is_required: config.encrypts_clients() });
        let http = Server::start_with(
            http_listener,
            dispatcher.clone(),
            limits,
            metrics.clone(),
            for_clients,
        );

        join(&config, &engine, &gossip).await?;
        let local = policies.introduce(local_info(&config, &engine, &gossip)).with_tls(tls);
        let local =
            local.with_notices(Notices::of_log(engine.log_opened_at(), engine.log_reached()));
        roster::recall(&config.data, &local).await?;
        let peers = Peers::start(&local, Vec::new(), peer_options(&config));
        let RingState { record, acceptor, holdings, .. } =
            founding::find_ring(&config, &engine, &gossip, &peers, recorded_ring).await?;
        id_keeper.save(gossip.stored_ids()).await;
        let ring = Ring::new(record);
        unverify_foreign(&engine, &ring, &holdings).await?;
        load_watermarks(&config, &engine, &ring).await?;
        local.heed_warnings_above(0);
        let replica = start_replica(&config, &engine, &ring, &holdings, policies.base()).await?;
        policies.apply(&replica, &ring).await;
        engine.hold_reserve().await;
        engine.watch_disk();
        if let Err(error) = engine.change_watermarks(|_| {}).await {
            tracing::debug!(%error, "the watermarks are saved with their next change");
        }
        let number = ring.number();
        let connect = connector(&config, &gossip, &peers);
        let cluster =
            Cluster::new((&config.node, &config.own().datacenter), ring, connect).named_by(&local);
        let cluster = Arc::new(cluster);
        gossip.publish_to(cluster.clone(), peers.clone());
        gossip.set_ring(number);

        let slow_request = Duration::from_millis(config.log.slow_ms);
        let coordinator = Arc::new(Coordinator::new(
            cluster.clone(),
            replica.clone(),
            metrics.clone(),
            Timeouts { slow_request, ..Timeouts::default() },
        ));
        let mut background =
            start_background(&config, &replica, &cluster, &metrics, &gossip, acceptor, &secrets);
        let registers = Registers::start(coordinator.clone(), background.anti_entropy.clone());
        background.workers.push(Arc::new(registers));
        background.workers.push(Arc::new(PolicyWorker::start(background.ring.clone(), &policies)));
        let service = PeerService::new(
            replica.clone(),
            coordinator.clone(),
            gossip.clone(),
            (
                background.anti_entropy.answering().clone(),
                background.tombstones.answering().clone(),
            ),
            (background.ring.clone(), background.observer.clone()),
            metrics.clone(),
            (config.limits.peer_requests / 8, config.limits.pair_bytes),
        );
        let service = Arc::new(service);
        let rpc = RpcServer::start(rpc_listener, &local, service.clone(), &config);
        let drain = Duration::from_millis(config.timeouts.drain_ms);
        let serving = Stage::Serving(background.ring.clone(), local.clone());
        let recovery = Recovery::new(&engine, &gossip, serving);
        recovery.ask_witnesses().await;
        event::WitnessesAsked.note();
        if engine.directory().findings().is_some() {
            background.anti_entropy.await_verification();
        }
        service.open();
        background.ring.let_admission_come().await;
        let recovery = recovery.follow();
        let cluster_id = id_keeper.follow(gossip.clone(), cluster.clone());
        let notices = local.notices().clone();
        let roster = roster::follow(config.data.clone(), cluster, gossip.clone(), local);
        let roster = task::spawn(future::join3(roster, recovery, cluster_id).map(drop));
        let app =
            Arc::new(App::new(config, coordinator, replica, gossip, background, metrics, secrets));
        drop(seed_check);
        dispatcher.serve(Dispatcher::of_node(app.clone(), router(app.clone())));
        app.set_ready(true);
        let Config { node, http: http_address, rpc: rpc_address, .. } = &app.config;
        tracing::info!(%node, http = %http_address, rpc = %rpc_address, "ready");
        Ok(Self { app, engine, http, rpc, peers, roster, notices, drain })
    }

    /// Waits until the node has to stop by itself.
    pub async fn must_stop(&self) -> MustStop {
        let name = self.app.config.node.clone();
        let folder = self.app.config.data.display().to_string();
        let why = tokio::select! {
            biased;
            other = self.app.gossip.name_lost() => MustStop::NameLost { name, other, folder },
            () = self.app.ring.given_up() => MustStop::GivenUp { name, folder },
        };
        self.app.set_ready(false);
        tracing::error!("{why}");
        why
    }

    /// Lets requests under way finish and closes the log. Takes `timeouts.drain_ms` at most, and
    /// the time that the disk needs.
    pub async fn stop(self) {
        tracing::info!(node = %self.app.config.node, "stopping");
        self.app.set_ready(false);
        self.app.replica.partitions().watches().close();
        self.app.gossip.stop().await;
        for worker in &self.app.workers {
            worker.stop().await;
        }
        // Both at once: one after the other could take twice the time. Connections to peers stay
        // open meanwhile, since requests under way may need them.
        future::join(self.http.stop(self.drain), self.rpc.stop()).await;
        self.peers.stop();
        // It writes to the data folder, and another process may open it once the engine is closed.
        self.roster.abort();
        let _ended = self.roster.await;
        if let Err(error) = roster::save_logs(&self.app.config.data, &self.notices).await {
            tracing::warn!(%error, "cannot save how far the logs of other nodes have come");
        }
        if let Err(error) = self.engine.close().await {
            tracing::error!(%error, "cannot flush the log: writes that were not acked may be lost");
        }
        tracing::info!(node = %self.app.config.node, "stopped");
    }

    /// The storage engine. The simulator reads it to check replicas.
    pub fn storage(&self) -> Engine {
        self.engine.clone()
    }

    /// The ring at this moment, and the members that requests go to.
    pub fn view(&self) -> Arc<View> {
        self.app.coordinator.cluster().view()
    }

    /// State of the HTTP handlers.
    pub fn app(&self) -> &Arc<App> {
        &self.app
    }

    /// Number of open HTTP connections.
    pub fn http_connections(&self) -> usize {
        self.http.connections()
    }
}

async fn start_gossip(
    config: &Config,
    engine: &Engine,
    listener: &TcpListener,
    secrets: CurrentSecrets,
    ring: Option<RingNumber>,
    stored_ids: StoredIds,
    configured_id: Option<ClusterId>,
) -> Result<Gossip, StartError> {
    let no_address =
        |source| StartError::Listen { what: "gossip", address: config.rpc.clone(), source };
    let bound = listener.local_addr().map_err(no_address)?;
    let socket = UdpSocket::bind(bound).await.map_err(no_address)?;
    let remembered = roster::load(&config.data).await?;
    let own = own_info(config, engine, bound, &remembered).await?;
    let mut machine = Machine::new(own, time::wall_clock_ms(), gossip_options(config), time::now());
    // From the first datagram on: a node on an empty folder must not take the cluster for new.
    if let Some(ring) = ring.filter(|_| !mutant("starting-node-hides-its-ring")) {
        machine.set_ring(ring, time::now());
    }
    for member in remembered {
        machine.remember(member);
    }
    let mut seeds: Vec<String> = config.seeds.clone();
    // Includes the listed address of this node if it has another one now: another process of its
    // name may run there.
    seeds.extend(config.members.iter().map(|member| member.rpc.clone()));
    machine.start_with_ids(stored_ids, configured_id, &seeds);
    let is_seed = seeds.contains(&config.advertise.rpc);
    seeds.retain(|seed| *seed != config.advertise.rpc);
    Ok(Gossip::start_as(is_seed, socket, machine, seeds, secrets).await)
}

/// What this node tells other members about itself. `bound` is its rpc and gossip address.
async fn own_info(
    config: &Config,
    engine: &Engine,
    bound: SocketAddr,
    remembered: &[MemberInfo],
) -> Result<MemberInfo, StartError> {
    let mut own = config.own();
    if own.rpc.ends_with(":0") {
        own.rpc = bound.to_string();
    }
    let last = remembered.iter().find(|last| *last.name == own.name && *last.rpc == own.rpc);
    let gossip = own_address::first(&own.rpc, bound, last.map(|last| last.gossip)).await;
    let gossip = gossip.map_err(|error| StartError::Listen {
        what: "gossip",
        address: own.rpc.clone(),
        source: io::Error::other(format!(
            "this node's own name does not resolve ({error}): check DNS and `advertise.rpc`"
        )),
    })?;
    let identity = engine.identity();
    Ok(MemberInfo {
        name: own.name.into(),
        node: identity.node,
        generation: identity.generation,
        process: FormatLevel::CURRENT.nonce(rng::fork("process nonce").next_u64()),
        gossip,
        rpc: own.rpc.into(),
        http: own.http.into(),
        zone: own.zone.into(),
        datacenter: own.datacenter.into(),
        vnodes: own.vnodes,
        load: 0,
    })
}

fn gossip_options(config: &Config) -> membership::Options {
    membership::Options {
        cluster: config.cluster.clone(),
        interval: Duration::from_millis(config.gossip.interval_ms),
        fanout: config.gossip.fanout,
        rule: match config.gossip.detector {
            config::Detector::Phi => {
                Rule::Phi { threshold: f64::from(config.gossip.phi_threshold) }
            }
            config::Detector::Count => Rule::Count { missed: config.gossip.missed_beats },
        },
        members_min: config.ring_names().len(),
        wide_factor: config.gossip.wide_factor,
        ..membership::Options::default()
    }
}

/// Waits until this process is the member of its name, and has acted on all evidence so far that
/// its data folder is old.
async fn join(config: &Config, engine: &Engine, gossip: &Gossip) -> Result<(), StartError> {
    let recovery = Recovery::new(engine, gossip, Stage::Starting);
    loop {
        recovery.run_steps().await.map_err(|error| match error.downcast() {
            Ok(renewal) => StartError::Renew(renewal),
            Err(other) => storage::ReadError::Disk { reason: other.to_string().into() }.into(),
        })?;
        match gossip.joined().await {
            JoinState::Member => return Ok(()),
            JoinState::NameTaken { gossip } => {
                return Err(StartError::NameTaken { name: config.node.clone(), other: gossip });
            }
            JoinState::Outdated { generation } => {
                engine.note_evidence(Evidence::Generation(generation));
            }
            JoinState::Joining => {}
        }
    }
}

async fn load_watermarks(config: &Config, engine: &Engine, ring: &Ring) -> Result<(), StartError> {
    let unverified = engine.unverified_ranges();
    let is_verified = |partition: &u32| {
        let range = range_of(ring, *partition);
        !unverified.iter().any(|unverified| unverified.overlaps(&range))
    };
    let verified: Vec<u32> = (0..ring.partitions()).filter(is_verified).collect();
    let loaded = engine.load_watermarks(&verified).await;
    let loaded = loaded.and(engine.load_incomplete(ring.partitions()).await);
    loaded.map_err(|source| StartError::Storage { path: config.data.display().to_string(), source })
}

async fn start_replica(
    config: &Config,
    engine: &Engine,
    ring: &Ring,
    holdings: &[Holding],
    policies: Policies,
) -> Result<Arc<Replica>, ReserveError> {
    let partitions = Partitions::new(ring, holdings, engine);
    let rules = WriteRules {
        siblings_max: config.limits.siblings,
        object_bytes_max: config.limits.object_bytes,
        siblings_warn: config.limits.siblings_warn,
        skew_max_ms: config.limits.lww_skew_ms,
        policies,
    };
    Ok(Arc::new(Replica::start_with(engine.clone(), rules, Arc::new(partitions)).await?))
}

/// Starts all that the node does beside serving.
fn start_background(
    config: &Config,
    replica: &Arc<Replica>,
    cluster: &Arc<Cluster>,
    metrics: &Arc<Metrics>,
    gossip: &Gossip,
    acceptor: Acceptor,
    secrets: &CurrentSecrets,
) -> Background {
    let engine = replica.engine();
    let config::AntiEntropy { period_ms, bytes_per_s, wide_bytes_per_s } = config.anti_entropy;
    let rates = Rates { all: bytes_per_s, wide: wide_bytes_per_s };
    let governor = Arc::new(Governor::new(metrics.clone(), rates));
    let period = Duration::from_millis(period_ms);

    let max_age = Duration::from_secs(config.hints.age_s);
    let handoff = Arc::new(Handoff::start(
        replica.clone(),
        cluster.clone(),
        metrics.clone(),
        governor.clone(),
        hints::Options { max_age, ..hints::Options::default() },
    ));
    let anti_entropy = Arc::new(AntiEntropy::start(
        replica.clone(),
        cluster.clone(),
        metrics.clone(),
        governor.clone(),
        anti_entropy::Options { period, ..anti_entropy::Options::default() },
    ));
    let autojoin = (config.autojoin_s > 0).then(|| Duration::from_secs(config.autojoin_s));
    let ring = Arc::new(RingKeeper::new(
        config.data.clone(),
        cluster.clone(),
        replica.clone(),
        gossip.clone(),
        anti_entropy.clone(),
        acceptor,
    ));
    let transfer = Transfer::start(ring.clone(), governor, autojoin);
    let observer = Arc::new(
        Observer::new(
            (cluster.clone(), gossip.clone()),
            ring.clone(),
            handoff.clone(),
            metrics.clone(),
            [config.replication.r, config.replication.w],
        )
        .with_secrets(secrets.clone()),
    );

    let quiet = quiet(Duration::from_millis(config.timeouts.request_max_ms));
    // Each raise is told to all members, so the members of a large ring raise less often.
    let ring_size_factor = 1 + cluster.view().ring().members().len() as u32 / 16;
    let raise_every = RaiseEvery {
        min: TombstoneCollection::search_every(quiet) * ring_size_factor,
        max: period,
    };
    let generation = Generation::start(engine.clone(), gossip.clone(), raise_every);
    ring.raise_on_hand_over(generation.clone());
    let tombstones = Arc::new(TombstoneCollection::start(
        replica.clone(),
        cluster.clone(),
        metrics.clone(),
        generation.clone(),
        tombstones::Options { quiet, ask_timeout: FOLLOW_UP_MAX },
    ));

    let workers: Vec<Arc<dyn Worker>> = vec![
        Arc::new(transfer),
        anti_entropy.clone(),
        handoff.clone(),
        tombstones.clone(),
        generation,
        Arc::new(Compaction(engine.clone())),
    ];
    Background { handoff, anti_entropy, tombstones, ring, observer, workers }
}

/// The task that answers requests of peers.
struct RpcServer {
    server: rpc::Server,
    stop: tokio::sync::oneshot::Sender<()>,
    serving: task::JoinHandle<()>,
}

impl RpcServer {
    fn start(
        listener: TcpListener,
        local: &LocalInfo,
        service: Arc<PeerService>,
        config: &Config,
    ) -> Self {
        let server = rpc::Server::new(local, service, rpc_options(config));
        let (stop, stopped) = tokio::sync::oneshot::channel();
        let running = server.clone();
        let serving = task::spawn(async move {
            // A dropped sender is an error, and stops the server too.
            let shutdown = stopped.map(|_| ());
            running.serve(listener, shutdown).await;
        });
        Self { server, stop, serving }
    }

    async fn stop(self) {
        drop(self.server);
        // Both fail only if the task has ended already.
        let _ended = self.stop.send(());
        let _ended = self.serving.await;
    }
}

async fn open_storage(config: &Config) -> Result<Engine, StartError> {
    let options = storage_options(config);
    let engine = Engine::open(&config.data, &config.cluster, options).await.map_err(|source| {
        StartError::Storage { path: config.data.display().to_string(), source }
    })?;
    engine.claim(&config.node).await?;
    Ok(engine)
}

fn storage_options(config: &Config) -> storage::Options {
    let sync = match config.storage.sync {
        config::Sync::Always => SyncPolicy::Always,
        config::Sync::Interval => SyncPolicy::Interval { lag: storage::SYNC_LAG_MAX },
    };
    storage::Options {
        sync,
        segment_bytes: config.storage.segment_bytes,
        memtable_bytes: config.storage.memtable_bytes,
        table_bytes: config.storage.table_bytes,
        block_bytes: config.storage.block_bytes as usize,
        cache_bytes: config.storage.cache_bytes,
        gather: Duration::from_micros(config.storage.gather_us),
        hint_bytes_max: config.hints.bytes_max,
        unverified_at_birth: true,
        pruning: config.policies().pruning(),
        reserve_bytes: config.storage.reserve_bytes,
        ..storage::Options::default()
    }
}

async fn listen(what: &'static str, address: &str) -> Result<TcpListener, StartError> {
    let bound = TcpListener::bind(address).await;
    bound.map_err(|source| StartError::Listen { what, address: address.to_owned(), source })
}

fn local_info(config: &Config, engine: &Engine, gossip: &Gossip) -> LocalInfo {
    let identity = engine.identity();
    let local = LocalInfo::new(&config.cluster, &config.node, identity.node, identity.generation)
        .with_directory(gossip.directory());
    match gossip.live(&config.node) {
        Some(own) => local.with_process(own.process),
        None => local,
    }
}

fn rpc_options(config: &Config) -> rpc::Options {
    rpc::Options {
        connect_timeout: Duration::from_millis(config.timeouts.connect_ms),
        queue_bytes_max: config.limits.peer_queue_bytes,
        waiting_total_max: config.limits.peer_requests,
        drain_timeout: Duration::from_millis(config.timeouts.drain_ms),
        ..rpc::Options::default()
    }
}

/// Options of connections to other members. A proxy and the members of a large cluster connect only
/// when needed, so that no node holds thousands of connections.
fn peer_options(config: &Config) -> rpc::Options {
    let is_sparse = config.own().vnodes == 0 || config.ring_names().len() > MESH_MAX;
    rpc::Options { idle_after: is_sparse.then_some(IDLE_AFTER), ..rpc_options(config) }
}

/// Returns a function that connects to a member. Gossip tells its address, now or later.
fn connector(
    config: &Config,
    gossip: &Gossip,
    peers: &Peers,
) -> impl Fn(&str) -> Peer + Send + Sync + use<> {
    let (listed, heard, peers) = (config.members.clone(), gossip.find_address(), peers.clone());
    move |name| {
        let listed = listed.iter().find(|member| member.name == name);
        let address = listed.map(|member| member.rpc.clone()).or_else(|| heard(name));
        peers.connect(name, &address.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Benchmarks of the engine use its defaults, so they measure what a node runs.
    #[test]
    fn node_uses_the_default_options_of_the_engine() {
        let config = Config::new("demo", "a", Vec::new());
        let reserve_bytes = config.storage.reserve_bytes;
        let defaults = storage::Options::default();
        let expected = storage::Options { unverified_at_birth: true, reserve_bytes, ..defaults };
        assert_eq!(storage_options(&config), expected);
    }
}
