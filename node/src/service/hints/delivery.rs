//! The task that delivers hints: chooses owners, sends as much as their pacers allow, and removes
//! what was acked.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rand::RngCore;

use super::route::{Route, others_live};
use super::session::{Next, Session, next_hint};
use super::{Home, Options, Owners, Progress, Shared};
use crate::domain::event;
use crate::domain::hint_pace::Sent;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::RingNumber;
use crate::rpc::CallError;
use crate::rpc::message::{DeliverHint, RequestHead, StoreFar};
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, rare, rng};
use crate::service::governor::Governor;
use crate::service::metrics::Metrics;
use crate::service::replica::Replica;
use crate::storage::{Hint, HintStats, WriteError};

/// Shortest time between two checks of all owners: changes of membership come in groups.
const CHECK_PAUSE: Duration = Duration::from_millis(50);

/// State of the task.
pub(super) struct Delivery {
    shared: Arc<Shared>,
    owners: Arc<dyn Owners>,
    metrics: Arc<Metrics>,
    governor: Arc<Governor>,
    options: Options,
    sessions: BTreeMap<Arc<str>, Session>,
    /// The owner that had the last turn.
    last_turn: Option<Arc<str>>,
    in_flight: FuturesUnordered<BoxFuture<'static, Answered>>,
    in_flight_bytes: usize,
    request_ids: rng::Rng,
    checked_at: Instant,
    /// Membership may have changed since the last check.
    has_changed: bool,
    /// A search for hints to send stopped half-way, so that other tasks get their turn.
    is_searching: bool,
}

/// A hint that was sent, and how that ended.
struct Answered {
    owner: Arc<str>,
    key: Key,
    digest: u64,
    bytes: usize,
    sent: Sent,
    route: Route,
    result: Result<(), DeliveryError>,
}

/// Why a hint may not have arrived. It is kept, and sent again.
#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the ring has no home replica for the key")]
    NoHome,
    #[error("{from} does not hold the key any more")]
    Moved { from: Arc<str>, ring: RingNumber },
    #[error(transparent)]
    Here(#[from] Refusal),
    #[error("this node's log did not make it durable in time")]
    Late,
    #[error("no node of the datacenter can be reached")]
    Unreachable,
    #[error("not all replicas of the datacenter have it, and there is no hint for the others")]
    Incomplete,
    #[error("the replication factor began to change, so the owner may drop its copy")]
    Resized,
}

impl Delivery {
    pub(super) fn new(
        shared: Arc<Shared>,
        owners: Arc<dyn Owners>,
        metrics: Arc<Metrics>,
        governor: Arc<Governor>,
        options: Options,
    ) -> Self {
        Self {
            shared,
            owners,
            metrics,
            governor,
            options,
            sessions: BTreeMap::new(),
            last_turn: None,
            in_flight: FuturesUnordered::new(),
            in_flight_bytes: 0,
            request_ids: rng::fork("handoff-request-id"),
            checked_at: time::now(),
            has_changed: true,
            is_searching: false,
        }
    }

    /// Delivers hints until the task is aborted.
    pub(super) async fn run(mut self) {
        let owners = self.owners.clone();
        let mut changed = owners.changed();
        loop {
            let now = time::now();
            if now >= self.next_check() {
                self.check(now);
            }
            self.send_all(now);
            let wake_at = self.wake_at(now);
            tokio::select! {
                biased;
                Some(answered) = self.in_flight.next() => {
                    self.answered(answered);
                    // Many acks come at once. One look at the owners is enough for all of them.
                    while let Some(Some(answered)) = self.in_flight.next().now_or_never() {
                        self.answered(answered);
                    }
                }
                () = &mut changed => {
                    changed = owners.changed();
                    self.has_changed = true;
                }
                () = time::sleep_until(wake_at) => {}
            }
        }
    }

    fn replica(&self) -> &Arc<Replica> {
        &self.shared.replica
    }

    fn next_check(&self) -> Instant {
        let wait = if self.has_changed { CHECK_PAUSE } else { self.options.check_interval };
        self.checked_at + if mutant("hints-wait-five-times-as-long") { wait * 5 } else { wait }
    }

    /// Time of the next work that no event announces.
    fn wake_at(&self, now: Instant) -> Instant {
        if self.is_searching {
            return now;
        }
        let paused = self.sessions.values().filter_map(|session| session.pacer.paused_until(now));
        let active = self.sessions.values().filter(|session| session.active);
        let paced = active.clone().filter_map(|session| session.pacer.paced_until(now));
        let wide_free_at = self.governor.wide_free_at(now);
        let is_held_back = wide_free_at > now && active.clone().any(|s| s.datacenter.is_some());
        let budgeted = is_held_back.then_some(wide_free_at);
        paused.chain(paced).chain(budgeted).chain([self.next_check()]).min().unwrap_or(now)
    }

    /// Finds the owners that have hints, and chooses where the hints of each go.
    fn check(&mut self, now: Instant) {
        self.checked_at = now;
        self.has_changed = false;
        let engine = self.replica().engine();
        let kept = engine.hint_owners();
        let now_ms = engine.hint_now_ms();
        for stats in &kept {
            if !self.sessions.contains_key(&stats.owner) {
                self.sessions.insert(stats.owner.clone(), Session::new(&self.options));
            }
        }
        let has_hints: BTreeSet<&Arc<str>> = kept.iter().map(|stats| &stats.owner).collect();
        self.sessions
            .retain(|owner, session| has_hints.contains(owner) || !session.in_flight.is_empty());
        for (owner, session) in &mut self.sessions {
            let stats = kept.iter().find(|stats| stats.owner == *owner);
            let age =
                |stats: &HintStats| Duration::from_millis(now_ms.saturating_sub(stats.oldest_ms));
            let kept = stats.map_or((0, Duration::ZERO), |stats| (stats.count, age(stats)));
            session.datacenter = self.owners.datacenter(owner);
            session.choose_route(owner, kept, (&*self.owners, &self.options), now);
        }
        self.publish(now);
    }

    fn publish(&self, now: Instant) {
        let progress = self.sessions.iter().map(|(owner, session)| {
            let state = session.state(now);
            let pacer = session.pacer.clone();
            (owner.clone(), Progress { state, delivered: session.delivered, pacer })
        });
        *self.shared.progress() = progress.collect();
    }

    /// Gives turns to owners, and sends what may be sent.
    fn send_all(&mut self, now: Instant) {
        self.is_searching = false;
        let mut turns = 0;
        for session in self.sessions.values_mut() {
            if session.active && !session.is_ready(now) {
                session.pause();
            }
            turns += usize::from(session.active);
        }
        let active =
            |(owner, session): (&Arc<str>, &Session)| session.active.then(|| owner.clone());
        for owner in self.sessions.iter().filter_map(active).collect::<Vec<_>>() {
            turns -= usize::from(!self.send_to(&owner, now));
        }
        for owner in self.owners_in_turn() {
            if turns >= self.options.owners_max {
                break;
            }
            let Some(session) = self.sessions.get_mut(&owner) else { continue };
            if session.active || !session.is_ready(now) {
                continue;
            }
            session.active = true;
            self.last_turn = Some(owner.clone());
            turns += usize::from(self.send_to(&owner, now));
        }
    }

    /// All owners in order of their names, from the one behind the last turn and around.
    fn owners_in_turn(&self) -> Vec<Arc<str>> {
        let from = self.last_turn.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let behind = self.sessions.range::<Arc<str>, _>((from, Bound::Unbounded));
        let behind = behind.map(|(owner, _)| owner);
        behind.chain(self.sessions.keys()).take(self.sessions.len()).cloned().collect()
    }

    /// Sends as many hints as may be sent to an owner whose turn it is. Returns false when none is
    /// left to send or in flight: then the owner's turn has ended.
    fn send_to(&mut self, owner: &Arc<str>, now: Instant) -> bool {
        loop {
            let Some(session) = self.sessions.get_mut(owner) else { return false };
            let is_held_back =
                session.datacenter.is_some() && self.governor.wide_free_at(now) > now;
            if is_held_back
                || !session.pacer.may_send(now)
                || !has_room(&self.options, self.in_flight_bytes)
            {
                return true;
            }
            let replica = &self.shared.replica;
            let only_old = session.route == Route::Others;
            let old_since_ms = self.options.old_since_ms(replica.engine().hint_now_ms());
            let is_wanted = |hint: &Hint| {
                let is_old = hint.since_ms <= old_since_ms;
                !only_old || is_old && others_live(&*self.owners, owner, &hint.key)
            };
            match next_hint(replica, owner, session, is_wanted) {
                Next::Hint(hint) => {
                    let sent = session.pacer.sent(now);
                    session.in_flight.insert(hint.key.clone());
                    self.send(owner, hint, sent, now);
                }
                Next::Unknown => {
                    self.is_searching = true;
                    return true;
                }
                Next::End => {
                    if session.in_flight.is_empty() {
                        session.end_turn(owner, &self.options, now);
                    }
                    return session.active;
                }
            }
        }
    }

    /// Sends one hint.
    fn send(&mut self, owner: &Arc<str>, hint: Hint, sent: Sent, now: Instant) {
        let mut homes = self.owners.homes(&hint.key);
        let route = self.sessions.get(owner).map_or(Route::Homes, |session| session.route);
        let is_own =
            self.owners.is_own(owner) && homes.iter().any(|home| matches!(home, Home::Here));
        let route = match route {
            _ if self.owners.is_provisional(owner, &hint.key) => Route::Homes,
            _ if is_own => Route::Owner,
            Route::Owner if homes.iter().any(|home| home.is(owner)) => Route::Owner,
            Route::Others => Route::Others,
            Route::Owner | Route::Homes | Route::Waiting => Route::Homes,
        };
        homes.retain(|home| match route {
            Route::Owner if is_own => matches!(home, Home::Here),
            Route::Owner => home.is(owner),
            Route::Others => !home.is(owner),
            Route::Homes | Route::Waiting => true,
        });
        let head = RequestHead {
            request_id: self.request_ids.next_u64(),
            deadline: now + self.options.ack_timeout,
        };
        let Hint { key, object, .. } = hint;
        let request = DeliverHint { key: key.clone(), object: object.clone() };
        let digest = object.digest();
        let bytes = key.size_bytes() + object.size_bytes();
        // Two old hints must not end each other: both would be dropped.
        let sloppy = route != Route::Others || mutant("old-hint-ends-as-a-hint");
        let calls: Vec<_> =
            homes.iter().filter_map(|home| home.call(head, &request, sloppy)).collect();
        let here = homes.iter().any(|home| matches!(home, Home::Here));
        let here = here.then(|| (self.replica().clone(), object));
        super::note_key(&key);
        event::HintSent { key: key.token(), owner: event::Member::named(owner) }.note();
        let owner = owner.clone();
        self.governor.hint_sent(bytes);
        if let Some(datacenter) = self.sessions.get(&owner).and_then(|session| session.datacenter) {
            self.governor.wide_spent(bytes);
            self.metrics.far.to(datacenter).hinted_bytes.add(bytes as u64);
        }
        self.in_flight_bytes += bytes;
        self.in_flight.push(Box::pin(async move {
            let result = deliver(calls, here, &key, head.deadline).await;
            rare::pause(event::RareLateHintEnd::NAME).await;
            Answered { owner, key, digest, bytes, sent, route, result }
        }));
    }

    /// Removes the hint if it has arrived, and tells the owner's pacer how it went.
    fn answered(&mut self, answered: Answered) {
        let Answered { owner, key, digest, bytes, sent, route, mut result } = answered;
        if route == Route::Owner && self.owners.is_provisional(&owner, &key) {
            result = result.and(Err(DeliveryError::Resized));
        }
        let now = time::now();
        self.in_flight_bytes -= bytes;
        let clients_wait = self.governor.clients_wait();
        let Some(session) = self.sessions.get_mut(&owner) else { return };
        session.in_flight.remove(&key);
        let engine = self.shared.replica.engine();
        let remove = |()| engine.remove_hint(&owner, &key, digest).map_err(failed_here);
        let is_dropped = result.is_err() && mutant("undelivered-hint-is-dropped");
        let result = if is_dropped { Ok(()) } else { result };
        match result.and_then(remove) {
            Ok(removed) => {
                session.pacer.delivered(now, sent, clients_wait);
                if !removed {
                    // It grew meanwhile, so its digest changed. It stays, and is sent again.
                    return;
                }
            }
            Err(error) => {
                if let DeliveryError::Moved { from, ring } = &error {
                    self.owners.moved(&key, Some(from), *ring);
                } else if let DeliveryError::Here(Refusal::NotHolder { ring }) = &error {
                    event::HintHomeLeft { key: key.token() }.note();
                    self.owners.moved(&key, None, *ring);
                }
                session.pacer.failed(now, sent);
                tracing::debug!(%owner, %key, %error, "a hint was not delivered, and is kept");
                return;
            }
        }
        session.delivered += 1;
        super::note_key(&key);
        let (key, owner) = (key.token(), event::Member::named(&owner));
        match route {
            Route::Others => {
                session.expired += 1;
                self.metrics.hints_expired.increment();
                event::HintExpired { key, owner }.note();
            }
            Route::Owner => {
                self.metrics.hints_delivered.increment();
                event::HintDelivered { key, owner }.note();
            }
            Route::Homes | Route::Waiting => {
                self.metrics.hints_delivered.increment();
                self.metrics.hints_reresolved.increment();
                event::HintReresolved { key, owner }.note();
            }
        }
    }
}

/// True if one more hint may be sent.
fn has_room(options: &Options, in_flight_bytes: usize) -> bool {
    in_flight_bytes == 0 || in_flight_bytes < options.in_flight_bytes_max
}

/// One call that a hint waits for.
type Delivered = BoxFuture<'static, Result<(), DeliveryError>>;

impl Home {
    /// Sends the object to it; `None`: it is this node. `sloppy`: another datacenter may keep
    /// hints in place of its replicas.
    fn call(&self, head: RequestHead, request: &DeliverHint, sloppy: bool) -> Option<Delivered> {
        match self {
            Home::Here => None,
            Home::Peer { name, peer } => {
                let (from, call) = (name.clone(), peer.call(head, request));
                Some(Box::pin(async move {
                    match call.await {
                        Err(CallError::Refused(Refusal::NotHolder { ring })) => {
                            Err(DeliveryError::Moved { from, ring })
                        }
                        answer => Ok(answer?),
                    }
                }))
            }
            Home::Far { peer, replicas, .. } => {
                let DeliverHint { key, object } = request.clone();
                let all = *replicas;
                let request = StoreFar { key, object, forwarded: None, sloppy, acks: all };
                let call = peer.as_ref().map(|peer| peer.call(head, &request));
                Some(Box::pin(async move {
                    let stored = call.ok_or(DeliveryError::Unreachable)?.await?;
                    let copies = stored.iter().filter(|stored| sloppy || !stored.is_hint);
                    let is_safe = copies.count() >= usize::from(all);
                    if is_safe { Ok(()) } else { Err(DeliveryError::Incomplete) }
                }))
            }
        }
    }
}

/// Completes when all `calls` are done, and this node, if `here` is given, has the object durably.
async fn deliver(
    calls: Vec<Delivered>,
    here: Option<(Arc<Replica>, Arc<Object>)>,
    key: &Key,
    deadline: Instant,
) -> Result<(), DeliveryError> {
    if calls.is_empty() && here.is_none() {
        return Err(DeliveryError::NoHome);
    }
    if let Some((replica, object)) = here {
        let ticket = replica.store(key, object).await?;
        let batch = ticket.batch();
        let durable = time::timeout_at(deadline, ticket.durable()).await;
        durable.map_err(|_late| DeliveryError::Late)?.map_err(failed_here)?;
        super::note_key(key);
        event::DeliveryKept { key: key.token(), batch }.note();
    }
    for call in calls {
        call.await?;
        if mutant("one-ack-ends-a-hint") {
            break;
        }
    }
    Ok(())
}

fn failed_here(error: WriteError) -> DeliveryError {
    DeliveryError::Here(error.into())
}
