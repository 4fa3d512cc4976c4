//! Answers the requests of other nodes: stores, reads and coordinates for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use tokio::sync::Semaphore;

use super::base::metrics::Metrics;
use super::coordinator::{Coordinator, Wanted};
use super::gossip::Gossip;
use super::repair::anti_entropy::answering::Answering;
use super::repair::hints;
use super::repair::tombstones;
use super::replica::acks::Acks;
use super::replica::requests::{AnsweredHere, in_time};
use super::replica::{Intent, Replica, object_word, pair_bytes};
use super::ring::RingKeeper;
use super::status::overview::Observer;
use crate::domain::anti_entropy::message::Ask;
use crate::domain::causality::Dot;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Content;
use crate::domain::refusal::Refusal;
use crate::rpc::identity::{PeerInfo, Sighting};
use crate::rpc::message::catalog::AskVote;
use crate::rpc::message::floor::RaiseFloor;
use crate::rpc::message::register::Voted;
use crate::rpc::message::{
    Exchange, Fetched, FoundWrite, KeepHint, NodeStatus, Reply, Request, RequestHead, WriteReply,
    WriteRequest,
};
use crate::rpc::{Caller, Handled, Handler};
use crate::runtime::{mutant, time};
use crate::storage::LocalCopy;

/// Answers the requests of other nodes.
pub struct PeerService {
    replica: Arc<Replica>,
    coordinator: Arc<Coordinator>,
    gossip: Gossip,
    answering: Arc<Answering>,
    tombstones: Arc<tombstones::answering::Answering>,
    ring: Arc<RingKeeper>,
    observer: Arc<Observer>,
    metrics: Arc<Metrics>,
    acks: Acks,
    /// Places for requests that wait for a write. They take long, so most places for requests must
    /// be left to others.
    watches: Arc<Semaphore>,
    pair_bytes_max: usize,
    /// False until the peers have had their time to say that the data directory is old.
    is_open: AtomicBool,
}

impl PeerService {
    /// Answers from `replica`, and coordinates forwarded writes through `coordinator`. At most
    /// `watches_max` requests wait for a write.
    pub fn new(
        replica: Arc<Replica>,
        coordinator: Arc<Coordinator>,
        gossip: Gossip,
        (answering, tombstones): (Arc<Answering>, Arc<tombstones::answering::Answering>),
        (ring, observer): (Arc<RingKeeper>, Arc<Observer>),
        metrics: Arc<Metrics>,
        (watches_max, pair_bytes_max): (usize, usize),
    ) -> Self {
        let watches = Arc::new(Semaphore::new(watches_max));
        Self {
            acks: Acks::start(replica.clone()),
            replica,
            coordinator,
            gossip,
            answering,
            tombstones,
            ring,
            observer,
            metrics,
            watches,
            pair_bytes_max,
            is_open: AtomicBool::new(false),
        }
    }

    /// From now on, also answers requests about keys.
    pub(crate) fn open(&self) {
        self.is_open.store(true, Ordering::Release);
    }
}

impl Handler for PeerService {
    /// Refuses senders whose ring is older than the last removal: they may count acks of the
    /// removed node, or be that node. If the sender's ring is newer, this node has to get it first.
    fn admit(&self, fence: u32, from: &PeerInfo, request: &Request) -> Result<(), Refusal> {
        let cluster = self.coordinator.cluster();
        let view = cluster.view();
        let own = view.ring().request_fence();
        if fence > own {
            cluster.note_newer_ring(&from.name);
        }
        if !self.is_open.load(Ordering::Acquire) && !request.is_for_any_ring() {
            return Err(Refusal::Unready);
        }
        let is_refused = fence < view.ring().record().fence()
            && !request.is_for_any_ring()
            && !mutant("older-rings-are-answered")
            || fence > own && matches!(request, Request::Exchange(_))
            || !self.replica.policies().admit(fence, &from.name, request);
        if is_refused { Err(self.replica.partitions().not_holder()) } else { Ok(()) }
    }

    fn status(&self) -> NodeStatus {
        let onward_lag = self.coordinator.cluster().view().onward_lag();
        NodeStatus {
            wall_ms: time::wall_clock_ms(),
            highest_stamp_ms: self.replica.highest_stamp_ms(),
            floor: self.replica.floor(),
            disk: self.replica.engine().disk_state().word(),
            onward_lag_us: onward_lag.as_micros() as u64,
        }
    }

    fn is_member(&self, name: &str) -> bool {
        let view = self.coordinator.cluster().view();
        view.ring().index_of(name).is_some() || self.gossip.knows(name)
    }

    fn is_older_copy(&self, name: &str, caller: &Sighting) -> bool {
        self.gossip.live(name).is_some_and(|known| {
            known.node == caller.node
                && known.process != caller.process
                && known.generation >= caller.generation
        })
    }

    fn handle(&self, head: RequestHead, from: &Caller<'_>, request: Request) -> Handled {
        let RequestHead { request_id, .. } = head;
        tracing::debug!(request_id, from = %from.peer().name, kind = request.name(), "peer request");
        if event::ARE_READ {
            note_objects(&from.peer().name, &request);
        }
        let replica = self.replica.clone();
        match request {
            Request::Ping(_) => Handled::Now(Ok(Reply::Pong)),
            Request::Replicate(request) => {
                self.metrics.replicated.increment();
                if let Some(forwarded) = request.forwarded {
                    self.coordinator.note_forwarded(forwarded);
                }
                self.acks.merge(head, from, request)
            }
            Request::StoreFar(request) => {
                self.metrics.replicated.increment();
                if let Some(forwarded) = request.forwarded {
                    self.coordinator.note_forwarded(forwarded);
                }
                let coordinator = self.coordinator.clone();
                let stored = async move { coordinator.store_from_far(head, request).await };
                later(stored, Reply::StoredFar)
            }
            Request::DeliverHint(request) => {
                let stored = async move {
                    let token = request.key.token();
                    let ticket = replica.store(&request.key, request.object).await?;
                    let batch = ticket.batch();
                    if !mutant("delivered-hint-is-acked-before-its-sync") {
                        in_time(head, ticket.durable()).await?;
                    }
                    replica.partitions().check_lasting(token)?;
                    hints::note_key(&request.key);
                    event::DeliveryKept { key: token, batch }.note();
                    Ok(())
                };
                later(stored, |()| Reply::Stored)
            }
            Request::KeepHint(request) => {
                if !self.coordinator.cluster().view().is_owner() {
                    // A node that leaves has promised to keep no more hints.
                    return Handled::Now(Err(replica.partitions().not_holder()));
                }
                later(keep_hint(replica, self.metrics.clone(), head, request), |()| Reply::Stored)
            }
            Request::Fetch(request) => {
                self.metrics.fetched.increment();
                let fetched = async move { request.answer(replica, head).await };
                now_or_later(fetched, Reply::Fetched)
            }
            Request::FetchHinted(request) => {
                let hint = replica.hinted(&request.key);
                let fetched = hint.map_or(Fetched::Absent, Fetched::Object);
                Handled::Now(Ok(Reply::Fetched(fetched)))
            }
            Request::FindWrite(request) => {
                let dot = self.coordinator.dot_of_forwarded(request.id);
                now_or_later(find_write(replica, request.key, dot), |found| {
                    found.map_or(Reply::Fetched(Fetched::Absent), Reply::Found)
                })
            }
            Request::Watch(request) => {
                let Ok(place) = self.watches.clone().try_acquire_owned() else {
                    return Handled::Now(Err(Refusal::Overloaded { retry_after_ms: 1_000 }));
                };
                let news = async move {
                    let news = request.answer(replica, head).await;
                    drop(place);
                    news
                };
                later(news, |news| Reply::Fetched(news.map_or(Fetched::Same, Fetched::Object)))
            }
            Request::List(request) => {
                later(async move { request.answer(replica, head).await }, Reply::Listed)
            }
            Request::ListBucket(request) => {
                later(async move { request.answer(replica, head).await }, Reply::ListedBucket)
            }
            Request::Exchange(request) => {
                let answering = self.answering.clone();
                let answer = async move { answering.answer(head, request.0).await };
                now_or_later(answer, Reply::Exchanged)
            }
            Request::CollectTombstones(request) => {
                let answering = self.tombstones.clone();
                later(answering.answer(head, request.ring, request.question), Reply::Tombstones)
            }
            Request::Ring(request) => {
                later(self.ring.clone().answer(from.peer().name.clone(), request), Reply::Ring)
            }
            Request::GetReport(_) => {
                let observer = self.observer.clone();
                later(async move { Ok(observer.encoded_report().await) }, Reply::Report)
            }
            Request::GetWatermarks(request) => {
                let marks =
                    super::repair::anti_entropy::watermarks::own(&replica, request.partitions);
                Handled::Now(Ok(Reply::Watermarks(marks)))
            }
            Request::GetCensus(request) => {
                now_or_later(async move { request.answer(replica, head).await }, Reply::Census)
            }
            Request::Vote(request) => {
                let respond =
                    |voted| Reply::Voted(Voted { clock: Some(time::wall_clock_ms()), ..voted });
                now_or_later(async move { request.answer(replica, head).await }, respond)
            }
            Request::Propose(request) => {
                let coordinator = self.coordinator.clone();
                let outcome = async move { Ok(coordinator.propose_for_peer(head, request).await) };
                later(outcome, Reply::Proposed)
            }
            Request::GetStanding(request) => {
                Handled::Now(Ok(Reply::Standings(replica.standings(&request))))
            }
            Request::RaiseFloor(RaiseFloor(floor)) => {
                later(async move { replica.raise_floor(floor).await }, |()| Reply::FloorRaised)
            }
            Request::GetRing(_) => {
                let view = self.ring.view();
                let record = view.ring().record().clone();
                Handled::Now(Ok(Reply::LatestRing(Box::new(record))))
            }
            Request::AskVote(AskVote(question)) => {
                let ring = self.ring.clone();
                later(async move { ring.vote(question).await }, |answer| {
                    Reply::RingVote(Box::new(answer))
                })
            }
            Request::Survey(request) => {
                let ring = self.ring.clone();
                let surveyed = async move { ring.surveyed(&request, head.deadline).await };
                later(surveyed, |surveyed| Reply::Surveyed(Box::new(surveyed)))
            }
            Request::Write(write) => {
                let size = match &write.content {
                    Content::Value(value) => pair_bytes(&write.key, value),
                    Content::Tombstone => 0,
                };
                if size > self.pair_bytes_max {
                    let limit = self.pair_bytes_max as u64;
                    return Handled::Now(Err(Refusal::PairTooLarge { limit }));
                }
                later(coordinate(self.coordinator.clone(), head, write), Reply::Written)
            }
        }
    }
}

/// Tells the simulator which objects `request` brings to be merged.
#[expect(clippy::wildcard_enum_match_arm, reason = "most requests bring no object")]
fn note_objects(sender: &str, request: &Request) {
    let from = || event::Member::named(sender);
    match request {
        Request::Replicate(copy) => {
            let object = object_word(&copy.key, &copy.object);
            event::ReplicateReceived { object, from: from() }.note();
        }
        Request::StoreFar(copy) => {
            let object = object_word(&copy.key, &copy.object);
            event::StoreFarReceived { object, from: from() }.note();
        }
        Request::DeliverHint(hint) => {
            let object = object_word(&hint.key, &hint.object);
            event::DeliverHintReceived { object, from: from() }.note();
        }
        Request::Exchange(Exchange(Ask::Objects { put, .. })) => {
            for (key, object) in put {
                event::ExchangeReceived { object: object_word(key, object), from: from() }.note();
            }
        }
        _ => {}
    }
}

/// Answers from a task of its own.
fn later<T>(
    answer: impl Future<Output = Result<T, Refusal>> + Send + 'static,
    reply: impl FnOnce(T) -> Reply + Send + 'static,
) -> Handled {
    Handled::Later(Box::pin(answer.map(|answer| answer.map(reply))))
}

/// Answers at once if `answer` waits for nothing, as when all data is in memory. That saves a task.
fn now_or_later<T>(
    answer: impl Future<Output = Result<T, Refusal>> + Send + 'static,
    reply: impl FnOnce(T) -> Reply + Send + 'static,
) -> Handled {
    let mut answer = Box::pin(answer.map(|answer| answer.map(reply)));
    match (&mut answer).now_or_never() {
        Some(reply) => Handled::Now(reply),
        None => Handled::Later(answer),
    }
}

async fn keep_hint(
    replica: Arc<Replica>,
    metrics: Arc<Metrics>,
    head: RequestHead,
    request: KeepHint,
) -> Result<(), Refusal> {
    let KeepHint { owner, key, object } = request;
    let ticket = hints::keep(&replica, &metrics, &owner, &key, object)?;
    let batch = ticket.batch();
    if !mutant("hint-is-acked-before-its-sync") {
        in_time(head, ticket.ackable()).await?;
    }
    event::HintKept { key: key.token(), batch }.note();
    Ok(())
}

/// Returns the write `dot` with the key's object, if this node's copy is verified and holds it.
async fn find_write(
    replica: Arc<Replica>,
    key: Key,
    dot: Option<Dot>,
) -> Result<Option<FoundWrite>, Refusal> {
    let Some(dot) = dot else { return Ok(None) };
    let LocalCopy::Verified(Some(object)) = replica.read(&key).await? else { return Ok(None) };
    Ok(object.context().contains(dot).then_some(FoundWrite { dot, object }))
}

async fn coordinate(
    coordinator: Arc<Coordinator>,
    head: RequestHead,
    write: WriteRequest,
) -> Result<WriteReply, Refusal> {
    let WriteRequest { id, key, seen, newest_ms, content, expires_at_ms, .. } = write;
    let WriteRequest { w, sloppy, fallback, datacenter, .. } = write;
    let view = coordinator.cluster().view();
    let partitions = coordinator.replica().partitions();
    let is_home = coordinator.own_replica(key.token()).is_some();
    let may = if fallback { view.is_owner() } else { is_home };
    if !may || w.of(view.ring().n() as u8).is_err() {
        return Err(partitions.not_holder());
    }
    let intent = Intent { seen, newest_ms, content, expires_at_ms };
    let wanted = Wanted { level: w, sloppy, datacenter };
    if is_home {
        coordinator.coordinate(head, &key, &intent, wanted, id).await
    } else {
        coordinator.coordinate_as_fallback(head, &key, &intent, wanted, id).await
    }
}
