//! Creates a bucket: gives it a policy in the [catalog](crate::domain::catalog) of the next rings.
//!
//! ```text
//! creator                               storage nodes
//!   ── survey ────────────────────────▶ any keys? Then nothing changes, and clients notice nothing
//!   ── vote: pending ─────────────────▶
//!   ── survey ────────────────────────▶ take that ring, store no more; any keys?
//!   ── vote: created, or aborted ─────▶
//!   ── survey ────────────────────────▶ take that ring; so do proxies
//! ```
//!
//! Each vote is on the successor of the very ring that was surveyed. If another change comes first,
//! the creator looks at the new ring and goes on from there. So any node can finish or abort what
//! another one began.

use std::collections::BTreeSet;
use std::time::Duration;

use super::commit::CommitError;
use super::{ANSWER_WITHIN, RingKeeper};
use crate::domain::catalog::{self, BucketPolicy, Catalog, ENTRIES_MAX};
use crate::domain::event;
use crate::domain::membership::Health;
use crate::domain::refusal::Refusal;
use crate::domain::ring::RingRecord;
use crate::rpc::message::RequestHead;
use crate::rpc::message::catalog::{Survey, Surveyed};
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};
use crate::service::cluster::View;
use crate::service::cluster::calls::{self, Distance};

/// Time for a node to take a ring and to look for keys.
pub(crate) const SURVEY_WITHIN: Duration = Duration::from_secs(4);
/// Time after which a creation begins no further step.
const CREATE_WITHIN: Duration = Duration::from_secs(15);
/// Time for which the creator of the first linearizable bucket waits until all replicas vote.
const VOTES_WITHIN: Duration = Duration::from_secs(10);
/// Pause before another look at the ring.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Why a bucket did not get a policy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CreateError {
    /// It keeps the default policy.
    #[error(
        "bucket {bucket:?} has keys on {node}, so it keeps siblings: create another bucket and \
         copy the keys there. Deleted and expired keys count until their tombstones are collected"
    )]
    HasKeys { bucket: String, node: String },
    /// It keeps that one.
    #[error("bucket {bucket:?} has the policy {policy}, and keeps it: use another name")]
    OtherPolicy { bucket: String, policy: BucketPolicy },
    /// Nothing changed.
    #[error("{ENTRIES_MAX} buckets have a policy, which is the limit: use one of them")]
    TooMany,
    /// Try again.
    #[error(
        "every storage node must confirm which keys it holds, and {} did not in time: start or \
         remove nodes that are down, make room on full disks, and try again", .0.join(", ")
    )]
    Unconfirmed(Vec<String>),
    /// The bucket may get the policy later. Try again.
    #[error("{0}")]
    Vote(#[source] CommitError),
    /// Other changes came first each time. Try again.
    #[error("other changes of the ring or of this bucket are under way: try again")]
    Busy,
}

impl CreateError {
    /// True if another attempt would end the same way.
    pub(crate) fn is_final(&self) -> bool {
        matches!(self, Self::HasKeys { .. } | Self::OtherPolicy { .. } | Self::TooMany)
    }
}

/// The responses of all storage nodes to one survey, by name. `None`: there was none.
struct Responses(Vec<(String, Option<Surveyed>)>);

impl Responses {
    fn check_empty(&self, bucket: &str) -> Result<(), CreateError> {
        match self.0.iter().find(|(_, told)| told.as_ref().is_some_and(|told| told.has_keys)) {
            Some((node, _)) => {
                Err(CreateError::HasKeys { bucket: bucket.to_owned(), node: node.clone() })
            }
            None => Ok(()),
        }
    }

    fn complete(self) -> Result<Vec<Surveyed>, CreateError> {
        let silent = self.0.iter().filter(|(_, told)| told.is_none());
        let silent: Vec<String> = silent.map(|(name, _)| name.clone()).collect();
        if !silent.is_empty() && !mutant("silent-node-has-no-keys") {
            return Err(CreateError::Unconfirmed(silent));
        }
        Ok(self.0.into_iter().filter_map(|(_, told)| told).collect())
    }
}

impl RingKeeper {
    /// Gives `bucket` a policy, unless it has that one. Returns when the members that are up can
    /// use it, or have had their time for that.
    pub(crate) async fn create_bucket(
        &self,
        bucket: &str,
        policy: BucketPolicy,
    ) -> Result<(), CreateError> {
        let had_registers = self.replica.has_registers();
        self.decide_bucket(bucket, policy).await?;
        self.announce().await;
        let give_up_at = time::now() + VOTES_WITHIN;
        while self.replica.has_registers() && !had_registers && time::now() < give_up_at {
            let Ok(Responses(all)) = self.survey(&self.view(), None).await else { continue };
            // Recovery needs all replicas.
            if all.iter().any(|(_, told)| told.is_none())
                || all.iter().flat_map(|(_, told)| told).all(|told| !told.lacks_votes)
            {
                break;
            }
            time::sleep(5 * LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Returns once `bucket` has `policy` at this node.
    pub(crate) async fn decide_bucket(
        &self,
        bucket: &str,
        policy: BucketPolicy,
    ) -> Result<(), CreateError> {
        let give_up_at = time::now() + CREATE_WITHIN;
        let turn = time::timeout_at(give_up_at, self.replica.policies().turn_to_create());
        let _turn = turn.await.map_err(|_| CreateError::Busy)?;
        loop {
            let view = self.view();
            let step = match self.replica.policies().under(view.ring()).entry(bucket) {
                Some(entry) if !entry.is_pending && entry.policy == policy => return Ok(()),
                Some(entry) if !entry.is_pending => {
                    let (bucket, policy) = (bucket.to_owned(), entry.policy);
                    return Err(CreateError::OtherPolicy { bucket, policy });
                }
                Some(_) | None if time::now() >= give_up_at => return Err(CreateError::Busy),
                Some(entry) if entry.policy == policy => self.end_creation(&view, bucket).await,
                Some(_) => Err(CreateError::Busy),
                None => self.begin_creation(&view, bucket, policy).await,
            };
            match step {
                Err(CreateError::Busy) => time::sleep(LOOK_EVERY).await,
                step => step?,
            }
        }
    }

    async fn begin_creation(
        &self,
        view: &View,
        bucket: &str,
        policy: BucketPolicy,
    ) -> Result<(), CreateError> {
        if self.replica.policies().under(view.ring()).entries().count() >= ENTRIES_MAX {
            return Err(CreateError::TooMany);
        }
        if policy != BucketPolicy::Siblings && !self.replica.policies().is_disputed() {
            let responses = self.survey(view, Some(bucket)).await?;
            responses.check_empty(bucket)?;
            responses.complete()?;
        }
        let catalog = self.common_catalog(view).await?;
        self.propose(view, |ring| match catalog.entry(bucket) {
            // The base of other nodes has it.
            Some(_) => catalog.record(ring),
            None => catalog.begin(ring, bucket, policy),
        })
        .await?;
        event::BucketBegun { policy: policy as u64 }.note();
        Ok(())
    }

    /// Creates or aborts `bucket`, which is pending in the ring of `view`.
    async fn end_creation(&self, view: &View, bucket: &str) -> Result<(), CreateError> {
        let asked = if mutant("creation-looks-only-once") { None } else { Some(bucket) };
        let responses = self.survey(view, asked).await?;
        if let Err(obstacle) = responses.check_empty(bucket).and_then(|()| responses.complete()) {
            self.abort_creation(view, bucket).await?;
            event::BucketAborted { is_final: obstacle.is_final() }.note();
            return Err(obstacle);
        }
        self.propose(view, |ring| view.ring().catalog().finish(ring, bucket)).await?;
        event::BucketCreated.note();
        tracing::info!(bucket, policy = %self.replica.policies().of(bucket), "created a bucket");
        Ok(())
    }

    /// Gives up `bucket`, which is pending in the ring of `view`.
    pub(crate) async fn abort_creation(
        &self,
        view: &View,
        bucket: &str,
    ) -> Result<(), CreateError> {
        self.propose(view, |ring| view.ring().catalog().abort(ring, bucket)).await
    }

    /// Has the voters record a base that is common to all nodes.
    pub(crate) async fn record_base(&self) -> Result<(), CreateError> {
        let view = self.view();
        if view.ring().catalog().is_recorded() {
            return Ok(());
        }
        let recorded = match self.common_catalog(&view).await {
            Ok(catalog) => self.propose(&view, |ring| catalog.record(ring)).await,
            Err(error) => Err(error),
        };
        match recorded {
            // The next look shows whether the change that came first has done it.
            Err(CreateError::Busy) => Ok(()),
            recorded => recorded,
        }
    }

    /// The catalog of the ring of `view`, or the base on which the storage nodes agree.
    async fn common_catalog(&self, view: &View) -> Result<Catalog, CreateError> {
        if view.ring().catalog().is_recorded() {
            return Ok(view.ring().catalog().clone());
        }
        let told = self.survey(view, None).await?.complete()?;
        let bases: Vec<Catalog> = told.into_iter().map(|told| told.base).collect();
        let mut holders = BTreeSet::new();
        for bucket in catalog::disputed(&bases) {
            let told = self.survey(view, Some(&bucket)).await?.complete()?;
            let places = (0..told.len()).filter(|at| told[*at].has_keys);
            holders.extend(places.map(|at| (at, bucket.clone())));
        }
        Ok(catalog::agree(&bases, |at, bucket| holders.contains(&(at, bucket.to_owned()))))
    }

    /// True if gossip has brought each storage node of the ring.
    pub(crate) fn has_heard_of_all_owners(&self) -> bool {
        let view = self.view();
        let is_known = |node| Some(node) == view.me() || self.gossip.knows(view.name(node));
        view.owners().into_iter().all(is_known)
    }

    /// Has the voters decide a successor of the ring of `view` that differs only in its catalog.
    /// `next` makes that from the new ring's number.
    async fn propose(
        &self,
        view: &View,
        next: impl FnOnce(u32) -> Catalog,
    ) -> Result<(), CreateError> {
        let number = view.ring().number().next();
        if self.view().ring().number() != view.ring().number() {
            return Err(CreateError::Busy);
        }
        let record =
            RingRecord { number, catalog: next(number.number), ..view.ring().record().clone() };
        match self.decide(record).await {
            Ok((_, true)) => Ok(()),
            Ok((_, false)) | Err(CommitError::Outdated(_)) => Err(CreateError::Busy),
            // All responded, so other proposers were in the way.
            Err(CommitError::NoMajority { missing, .. }) if missing.is_empty() => {
                Err(CreateError::Busy)
            }
            Err(error) => Err(CreateError::Vote(error)),
        }
    }

    /// Asks each storage node of `view` for keys of `bucket`, under that very ring.
    async fn survey(&self, view: &View, bucket: Option<&str>) -> Result<Responses, CreateError> {
        let ring = view.ring().number();
        let request = &Survey { ring, bucket: bucket.map(str::to_owned) };
        let ask = |node| async move {
            let told = match view.peer(node) {
                None => self.surveyed(request, time::now() + SURVEY_WITHIN).await.ok(),
                Some(_) => calls::call_member(view, node, 0, SURVEY_WITHIN, request).await.ok(),
            };
            (view.name(node).to_owned(), told)
        };
        let all = calls::all(view.owners().into_iter().map(ask).collect()).await;
        if all.iter().any(|(_, told)| told.as_ref().is_some_and(|told| told.ring != ring)) {
            time::sleep(LOOK_EVERY).await;
            return Err(CreateError::Busy);
        }
        Ok(Responses(all))
    }

    /// Has the members that are up take this node's ring. Gossip tells those that do not respond.
    async fn announce(&self) {
        let request = &Survey { ring: self.view().ring().number(), bucket: None };
        let up = self.gossip.members().into_iter().filter(|member| member.health == Health::Up);
        let peers = up.filter_map(|member| self.cluster.peer_called(&member.info.name));
        let tell = |peer| async move {
            let deadline = calls::peer_deadline(&peer, Distance::Remote, ANSWER_WITHIN / 2);
            calls::call(&peer, RequestHead { request_id: 0, deadline }, request).await.is_ok()
        };
        if self.view().ring().catalog().is_recorded() {
            calls::all(peers.map(tell).collect()).await;
        }
    }

    /// Responds to a survey, once this node has its ring.
    pub(crate) async fn surveyed(
        &self,
        request: &Survey,
        deadline: Instant,
    ) -> Result<Surveyed, Refusal> {
        let look = async {
            while self.view().ring().number() < request.ring {
                time::sleep(LOOK_EVERY / 4).await;
            }
            match &request.bucket {
                Some(bucket) => self.replica.holds_any_of(bucket).await,
                None => Ok(false),
            }
        };
        let has_keys = time::timeout_at(deadline, look).await.map_err(|_| Refusal::Unready)??;
        let base = Some(self.replica.policies().catalog()).filter(|own| !own.is_recorded());
        let lacks_votes =
            self.replica.partitions().all_held().any(|at| self.replica.lacks_votes(at));
        // The policies change before the ring does, and both under this lock.
        let _unchanged = self.acceptor.lock().await;
        let ring = self.view().ring().number();
        Ok(Surveyed { ring, has_keys, lacks_votes, base: base.unwrap_or_default() })
    }
}
