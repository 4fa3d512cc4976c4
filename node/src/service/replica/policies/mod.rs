//! The bucket policies that this node goes by, and the checks that keep a request to one of them.
//!
//! | file | what |
//! |---|---|
//! | `mod` | the policies in force, and which buckets are closed for the moment |
//! | `start` | finds them when the node starts |
//! | `ring::policy_worker` | asks for the policies of the config, and ends orphaned creations |
//! | `ring::buckets` | creates a bucket |
//!
//! [`domain::catalog`](crate::domain::catalog) has the protocol.

mod start;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use tokio::sync::{Mutex, MutexGuard, Notify};

pub(crate) use self::start::Start;
use crate::domain::catalog::{BucketPolicy, Catalog};
use crate::domain::listing::bucket::ALL_BUCKETS;
use crate::domain::refusal::Refusal;
use crate::domain::ring::Ring;
use crate::rpc::message::Request;
use crate::rpc::terms::PolicyTerms;
use crate::runtime::mutant;

/// The policies in force.
pub(crate) struct BucketPolicies {
    /// What counts while the ring has no catalog.
    base: Catalog,
    state: RwLock<State>,
    changed: Notify,
    /// Held while this node creates a bucket. Two creations at once would fight for one ring.
    creating: Mutex<()>,
}

/// A view of the policies. They do not change while it lives.
#[derive(Default)]
pub(crate) struct State {
    /// The catalog of the ring, or this node's base.
    catalog: Catalog,
    has_registers: bool,
    has_pending: bool,
    /// Policies of the config that the cluster has neither granted nor refused yet.
    wishes: BTreeMap<String, BucketPolicy>,
    terms: Arc<PolicyTerms>,
}

impl BucketPolicies {
    pub(in crate::service) fn new(base: Catalog) -> Self {
        let mut state = State::default();
        state.set(base.clone());
        Self { base, state: RwLock::new(state), changed: Notify::new(), creating: Mutex::new(()) }
    }

    fn read(&self) -> RwLockReadGuard<'_, State> {
        // A panic anywhere ends the process.
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// The catalog of the ring, or this node's base if it has none.
    pub(crate) fn catalog(&self) -> Catalog {
        self.read().catalog.clone()
    }

    /// The policy of `bucket`.
    pub(crate) fn of(&self, bucket: &str) -> BucketPolicy {
        self.read().catalog.policy(bucket)
    }

    /// True if a bucket is linearizable.
    pub(in crate::service) fn has_registers(&self) -> bool {
        self.read().has_registers
    }

    /// The policies that are in force under `ring`.
    pub(in crate::service) fn under<'a>(&'a self, ring: &'a Ring) -> &'a Catalog {
        if ring.catalog().is_recorded() { ring.catalog() } else { &self.base }
    }

    /// Takes the policies of a new ring. No store that began under the old ones is still running
    /// when this returns.
    pub(in crate::service) fn adopt(&self, ring: &Ring) {
        self.write().set(self.under(ring).clone());
        self.changed.notify_waiters();
    }

    /// Policies of the config that the cluster has neither granted nor refused yet.
    pub(in crate::service) fn wishes(&self) -> BTreeMap<String, BucketPolicy> {
        self.read().wishes.clone()
    }

    pub(in crate::service) fn drop_wish(&self, bucket: &str) {
        self.write().wishes.remove(bucket);
        self.changed.notify_waiters();
    }

    /// True if a member goes by other policies, and no catalog has settled that yet.
    pub(in crate::service) fn is_disputed(&self) -> bool {
        let state = self.read();
        !state.catalog.is_recorded() && state.terms.has_dissenters()
    }

    /// Waits until no other creation runs at this node.
    pub(in crate::service) async fn turn_to_create(&self) -> MutexGuard<'_, ()> {
        self.creating.lock().await
    }

    /// True while `bucket` is about to get a policy. Clients' requests for it have to wait.
    pub(crate) fn is_unsettled(&self, bucket: &str) -> bool {
        self.read().is_unsettled(bucket)
    }

    /// True if some bucket may be [unsettled](Self::is_unsettled).
    pub(crate) fn has_unsettled(&self) -> bool {
        let state = self.read();
        state.has_pending || !state.wishes.is_empty()
    }

    /// True if no bucket has an explicit policy, or is about to get one.
    pub(crate) fn are_default(&self) -> bool {
        let state = self.read();
        state.wishes.is_empty() && state.catalog.entries().next().is_none()
    }

    /// Waits until `bucket` is not [unsettled](Self::is_unsettled).
    pub(crate) async fn settled(&self, bucket: &str) {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if !self.is_unsettled(bucket) {
                return;
            }
            changed.await;
        }
    }

    /// Begins a client's request for `bucket`. Returns the policy under which it runs.
    pub(in crate::service) fn enter(&self, bucket: &str) -> Result<BucketPolicy, Refusal> {
        let state = self.read();
        if state.is_unsettled(bucket) {
            return Err(being_created(bucket));
        }
        Ok(state.catalog.policy(bucket))
    }

    /// Checks that `bucket` has the policy for which a request was made. A node may learn of a
    /// creation from the very replicas that it asks.
    pub(in crate::service) fn confirm(
        &self,
        bucket: &str,
        policy: BucketPolicy,
    ) -> Result<(), Refusal> {
        let now = self.of(bucket);
        if now == policy || mutant("request-outlives-its-policy") {
            return Ok(());
        }
        Err(Refusal::Storage {
            reason: format!("bucket {bucket:?} has just become {now}: try again"),
        })
    }

    /// [`enter`](Self::enter) for a request that cannot use registers.
    pub(in crate::service) fn enter_plain(&self, bucket: &str) -> Result<BucketPolicy, Refusal> {
        match self.enter(bucket)? {
            BucketPolicy::Linearizable => {
                self.confirm(bucket, BucketPolicy::Siblings).map(|()| BucketPolicy::Siblings)
            }
            policy @ (BucketPolicy::Siblings | BucketPolicy::Lww) => Ok(policy),
        }
    }

    /// Allows to store an object of `bucket`. The caller keeps the guard until it is stored, and
    /// asks for no policy meanwhile.
    pub(super) fn allow_store(&self, bucket: &str) -> Result<RwLockReadGuard<'_, State>, Refusal> {
        let state = self.read();
        if state.catalog.is_pending(bucket) && !mutant("pending-bucket-takes-writes") {
            return Err(being_created(bucket));
        }
        Ok(state)
    }

    /// True if the member `from`, whose ring has the fence `known`, has the policies that `request`
    /// depends on.
    pub(in crate::service) fn admit(&self, known: u32, from: &str, request: &Request) -> bool {
        let bucket = match request {
            Request::Ring(_)
            | Request::GetRing(_)
            | Request::AskVote(_)
            | Request::Survey(_)
            | Request::RaiseFloor(_)
            | Request::GetReport(_)
            | Request::GetWatermarks(_) => return true,
            Request::Ping(_)
            | Request::CollectTombstones(_)
            | Request::GetCensus(_)
            | Request::Vote(_)
            | Request::Propose(_)
            | Request::GetStanding(_) => return self.agrees(known, from),
            Request::Exchange(_) => None,
            Request::Replicate(request) => Some(request.key.bucket()),
            Request::StoreFar(request) => Some(request.key.bucket()),
            Request::DeliverHint(request) => Some(request.key.bucket()),
            Request::KeepHint(request) => Some(request.key.bucket()),
            Request::Fetch(request) => Some(request.key.bucket()),
            Request::FetchHinted(request) => Some(request.key.bucket()),
            Request::FindWrite(request) => Some(request.key.bucket()),
            Request::Watch(request) => Some(request.key.bucket()),
            Request::Write(request) => Some(request.key.bucket()),
            Request::List(request) => Some(request.listing.prefix.bucket()),
            Request::ListBucket(request) => {
                Some(&*request.listing.bucket).filter(|bucket| *bucket != ALL_BUCKETS)
            }
        };
        self.agrees(known, from)
            && (self.read().catalog.admits(known, bucket) || mutant("older-policies-are-answered"))
    }

    /// True if `from` goes by the catalog, or by the same base as this node.
    fn agrees(&self, known: u32, from: &str) -> bool {
        let state = self.read();
        state.catalog.is_known_at(known) || !state.terms.dissents(from)
    }
}

impl State {
    fn set(&mut self, catalog: Catalog) {
        self.has_registers = !catalog.linearizable().is_empty();
        self.has_pending = catalog.entries().any(|(_, entry)| entry.is_pending);
        self.catalog = catalog;
    }

    fn is_unsettled(&self, bucket: &str) -> bool {
        match self.catalog.entry(bucket) {
            Some(entry) => entry.is_pending && !mutant("pending-bucket-takes-writes"),
            None => self.wishes.contains_key(bucket),
        }
    }
}

fn being_created(bucket: &str) -> Refusal {
    Refusal::Storage { reason: format!("bucket {bucket:?} is being created: try again") }
}
