//! The task that delivers hints. It does the I/O that the [`Machine`] asks for.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rand::Rng as _;

use super::{Home, Options, Owners, Shared};
use crate::domain::event;
use crate::domain::handoff::{Backlog, Delivery, Hint, Holder, Machine, Removal, Route};
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{DatacenterId, ReplicaId, RingNumber};
use crate::rpc::message::{DeliverHint, Replicate, RequestHead, StoreFar};
use crate::rpc::{CallError, Peer};
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, rare, rng};
use crate::service::base::governor::Governor;
use crate::service::base::metrics::Metrics;
use crate::service::replica::Replica;
use crate::storage::{Engine, HintStats, WriteError};

/// Bytes of hints that are read from the engine at once.
const PAGE_BYTES: usize = 64 << 10;

/// State of the task.
pub(super) struct Task {
    shared: Arc<Shared>,
    owners: Arc<dyn Owners>,
    metrics: Arc<Metrics>,
    governor: Arc<Governor>,
    options: Options,
    started_at: Instant,
    in_flight: FuturesUnordered<BoxFuture<'static, Answered>>,
    request_ids: rng::Rng,
}

/// A hint that was sent, and how that ended.
struct Answered {
    delivery: Delivery,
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
}

impl Task {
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
            started_at: time::now(),
            in_flight: FuturesUnordered::new(),
            request_ids: rng::fork("handoff-request-id"),
        }
    }

    /// Delivers hints until the task is aborted.
    pub(super) async fn run(mut self) {
        let mut machine = Machine::new(self.options, self.started_at);
        let owners = self.owners.clone();
        let mut changed = owners.changed();
        let mut ring = owners.ring();
        loop {
            let wake_at = machine.tick(&mut self, time::now());
            if let Some(progress) = machine.take_progress() {
                *self.shared.progress() = progress;
            }
            tokio::select! {
                biased;
                Some(answered) = self.in_flight.next() => {
                    self.answered(&mut machine, answered);
                    // Many acks come at once. One look at the owners is enough for all of them.
                    while let Some(Some(answered)) = self.in_flight.next().now_or_never() {
                        self.answered(&mut machine, answered);
                    }
                }
                () = &mut changed => {
                    changed = owners.changed();
                    machine.note_change();
                    let newest = owners.ring();
                    if newest != ring {
                        ring = newest;
                        machine.note_new_ring();
                    }
                }
                () = time::sleep_until(wake_at) => {}
            }
        }
    }

    fn engine(&self) -> &Engine {
        self.shared.replica.engine()
    }

    /// Tells the machine how a delivery has ended, and counts a hint that it removes.
    fn answered(&mut self, machine: &mut Machine, Answered { mut delivery, result }: Answered) {
        if result.as_ref().is_err_and(|error| self.note_move(&delivery.key, error)) {
            let Some(failed) = Machine::redirect(self, delivery) else { return };
            delivery = failed;
        }
        if result.is_err() {
            super::note_key(&delivery.key);
            let owner = event::Member::named(&delivery.owner);
            event::HintFailed { key: delivery.key.token(), owner }.note();
        }
        let is_removed = machine.answered(self, &delivery, result.is_ok(), time::now());
        let Delivery { owner, key, route, .. } = delivery;
        if is_removed {
            self.count(&owner, &key, route);
        } else if let Err(error) = result {
            tracing::debug!(%owner, %key, %error, "a hint was not delivered, and is kept");
        }
    }

    /// True if `error` says that a replica of `key` has moved. Another node is asked next.
    fn note_move(&self, key: &Key, error: &DeliveryError) -> bool {
        if let DeliveryError::Moved { from, ring } = error {
            self.owners.moved(key, Some(from), *ring);
        } else if let DeliveryError::Here(Refusal::NotHolder { ring }) = error {
            event::HintHomeLeft { key: key.token() }.note();
            self.owners.moved(key, None, *ring);
        } else {
            return false;
        }
        true
    }

    fn count(&self, owner: &str, key: &Key, route: Route) {
        super::note_key(key);
        let (key, owner) = (key.token(), event::Member::named(owner));
        match route {
            Route::Others => {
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

impl Holder for Task {
    type Home = Home;

    fn backlogs(&self) -> Vec<Backlog> {
        let kept = self.engine().hint_owners();
        let now_ms = self.engine().hint_now_ms();
        let backlog = |stats: HintStats| Backlog {
            owner: stats.owner,
            count: stats.count,
            age: Duration::from_millis(now_ms.saturating_sub(stats.oldest_ms)),
        };
        kept.into_iter().map(backlog).collect()
    }

    fn page(&self, owner: &str, after: Option<&Key>) -> Vec<Key> {
        let page = self.engine().hints_of(owner, after, knob::PAGE_BYTES.or(PAGE_BYTES));
        page.into_iter().map(|hint| hint.key).collect()
    }

    fn hint(&self, owner: &str, key: &Key) -> Option<Hint> {
        let stored = self.engine().hint(owner, key)?;
        let age_ms = self.engine().hint_now_ms().saturating_sub(stored.since_ms);
        Some(Hint { object: stored.object, age: Duration::from_millis(age_ms) })
    }

    fn remove(&mut self, owner: &str, key: &Key, digest: u64) -> Removal {
        match self.engine().remove_hint(owner, key, digest) {
            Ok(true) => Removal::Removed,
            Ok(false) => Removal::Grown,
            Err(error) => {
                tracing::debug!(%owner, %key, %error, "a delivered hint cannot be removed now");
                Removal::Failed
            }
        }
    }

    fn is_member(&self, owner: &str) -> bool {
        self.owners.is_member(owner)
    }

    fn is_own(&self, owner: &str) -> bool {
        self.owners.is_own(owner)
    }

    fn is_live(&self, owner: &str) -> bool {
        self.owners.live_peer(owner).is_some()
    }

    fn datacenter(&self, owner: &str) -> Option<DatacenterId> {
        self.owners.datacenter(owner)
    }

    fn homes(&self, key: &Key) -> Vec<Home> {
        self.owners.homes(key)
    }

    fn name_of<'a>(&'a self, home: &'a Home) -> Option<&'a str> {
        match home {
            Home::Here => None,
            Home::Peer { name, .. } | Home::Far { name, .. } => Some(name),
        }
    }

    fn reaches(&self, home: &Home) -> bool {
        match home {
            Home::Here => true,
            Home::Peer { name, .. } => self.is_live(name),
            Home::Far { peer, .. } => peer.is_some(),
        }
    }

    fn is_resizing(&self) -> bool {
        self.owners.is_resizing()
    }

    fn is_provisional(&self, owner: &str, key: &Key) -> bool {
        self.owners.is_provisional(owner, key)
    }

    fn wide_free_at(&mut self, now: Instant) -> Instant {
        self.governor.wide_free_at(now)
    }

    fn clients_wait(&self) -> bool {
        self.governor.clients_wait()
    }

    fn send(&mut self, delivery: Delivery, object: Arc<Object>, homes: Vec<Home>) {
        let Delivery { ref owner, ref key, bytes, is_sloppy, deadline, .. } = delivery;
        let head = RequestHead { request_id: self.request_ids.next_u64(), deadline };
        let request = DeliverHint { key: key.clone(), object: object.clone() };
        let calls: Vec<_> = homes
            .iter()
            .filter_map(|home| home.call(&*self.owners, head, &request, is_sloppy))
            .collect();
        let here = homes.iter().any(|home| matches!(home, Home::Here));
        let here = here.then(|| (self.shared.replica.clone(), object));
        super::note_key(key);
        event::HintSent { key: key.token(), owner: event::Member::named(owner) }.note();
        if delivery.route != Route::Owner {
            event::HintSentAround { key: key.token() }.note();
        }
        self.governor.hint_sent(bytes);
        if let Some(datacenter) = delivery.datacenter {
            self.governor.wide_spent(bytes);
            self.metrics.far.to(datacenter).hinted_bytes.add(bytes as u64);
        }
        self.in_flight.push(Box::pin(async move {
            let result = deliver(calls, here, &delivery.key, deadline).await;
            rare::pause(event::RareLateHintEnd::NAME).await;
            Answered { delivery, result }
        }));
    }

    fn note_expired(&mut self, owner: &str, expired: u64) {
        tracing::warn!(
            %owner, expired, max_age_s = self.options.max_age.as_secs(),
            "old hints were removed: all other home replicas hold these writes, and bring them \
             to their owner when it is back"
        );
    }
}

/// One call that a hint waits for.
type Delivered = BoxFuture<'static, Result<(), DeliveryError>>;

impl Home {
    /// Sends the object to it; `None`: it is this node. `sloppy`: another datacenter may keep
    /// hints in place of its replicas.
    fn call(
        &self,
        owners: &dyn Owners,
        head: RequestHead,
        request: &DeliverHint,
        sloppy: bool,
    ) -> Option<Delivered> {
        match self {
            Home::Here => None,
            Home::Peer { name, peer } => {
                let replica = owners.replica_to_confirm(name, &request.key);
                let (from, call) = (name.clone(), deliver_to(peer, replica, head, request));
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

/// Sends the hint to `peer`. A hint names no replica, so a copy for `replica` goes first, which
/// only its holder acks.
fn deliver_to(
    peer: &Peer,
    replica: Option<ReplicaId>,
    head: RequestHead,
    hint: &DeliverHint,
) -> BoxFuture<'static, Result<(), CallError>> {
    let Some(replica) = replica.filter(|_| !mutant("older-ring-acks-a-hint")) else {
        return Box::pin(peer.call(head, hint));
    };
    let DeliverHint { key, object } = hint.clone();
    let copy = peer.call(head, &Replicate { replica, key, object, forwarded: None });
    let (peer, hint) = (peer.clone(), hint.clone());
    Box::pin(async move {
        copy.await?;
        peer.call(head, &hint).await
    })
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
        replica.partitions().check_lasting(key.token())?;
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
