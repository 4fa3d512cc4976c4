//! Requests for one replica: of other nodes, and of this node's own coordinator.
//!
//! Each names the replica. It is checked before the data is touched, and again after that: the
//! replica may have moved in between. A write that was kept and then refused lives on where it is.

use std::sync::Arc;

use super::Replica;
use super::partitions::Access;
use crate::domain::event;
use crate::domain::key::{Key, Token};
use crate::domain::listing::bucket::BucketPage;
use crate::domain::object::Object;
use crate::domain::recovery::Duty;
use crate::domain::refusal::Refusal;
use crate::domain::ring::ReplicaId;
use crate::rpc::message::census::GetCensus;
use crate::rpc::message::{Call, Fetch, Fetched, List, ListBucket, Replicate, RequestHead};
use crate::runtime::{mutant, time};
use crate::storage::{LocalCopy, Ticket, TokenRange, WriteError};

/// A request that a node can answer for itself.
pub trait AnsweredHere: Call {
    /// The replica that is asked.
    fn replica(&self) -> ReplicaId;

    /// Answers from `replica`.
    ///
    /// # Errors
    /// [`Refusal`].
    fn answer(
        &self,
        replica: Arc<Replica>,
        head: RequestHead,
    ) -> impl Future<Output = Result<Self::Reply, Refusal>> + Send;
}

impl Replica {
    /// This node's copy of the key, if it holds `asked`.
    ///
    /// # Errors
    /// [`Refusal`].
    pub(crate) async fn read_as(&self, asked: ReplicaId, key: &Key) -> Result<LocalCopy, Refusal> {
        let access = Access::Replica(asked);
        self.partitions.check_access(key.token(), access)?;
        let copy = self.read(key).await?;
        // While this read waited for the disk, the node may have learned that it has lost data.
        let range = TokenRange { first: key.token(), last: key.token() };
        let is_verified = copy.is_verified()
            && (self.engine.is_verified(range) || mutant("read-ignores-a-loss-found-meanwhile"));
        let copy = match self.may(Duty::Serve, key.token(), is_verified) {
            true => copy,
            false => LocalCopy::Unverified(copy.into_unchecked()),
        };
        self.partitions.check_access(key.token(), access)?;
        Ok(match copy {
            LocalCopy::Verified(Some(held)) => LocalCopy::Verified(self.readable(key, held)),
            copy @ (LocalCopy::Verified(_) | LocalCopy::Unverified(_)) => copy,
        })
    }

    /// The hash of the Merkle leaf that has `token`. Two replicas with the same one have the same
    /// objects in that leaf. `None`: the tree is not built yet, or damage has outdated it.
    pub(in crate::service) fn leaf_hash(&self, token: Token) -> Option<u64> {
        self.partitions.with_tree_of(&self.engine, token, |partition| {
            let tree = partition.tree()?;
            Some(tree.leaf(partition.range().node_of(token, tree.bits())))
        })
    }

    /// True if `fetch` has this copy's [leaf hash](Self::leaf_hash), and the copy counts in reads.
    /// It reads no object.
    fn has_same_leaf(&self, fetch: &Fetch) -> bool {
        let token = fetch.key.token();
        let counts = || {
            let is_verified = self.engine.is_verified(TokenRange { first: token, last: token });
            self.partitions.check_access(token, Access::Replica(fetch.replica)).is_ok()
                && (self.may(Duty::Serve, token, is_verified) || mutant("unverified-leaf-counts"))
        };
        // Before and after: another thread may verify, damage or move the copy in between.
        fetch.known.is_some() && counts() && fetch.known == self.leaf_hash(token) && counts()
    }

    /// What a read or a listing shows of `held`. A plain value in a linearizable bucket stays as it
    /// is: a vote adopts it.
    pub(super) fn readable(&self, key: &Key, held: Arc<Object>) -> Option<Arc<Object>> {
        if !held.is_register() {
            return Some(held);
        }
        Some(self.policies.of(key.bucket()).fitted(held)).filter(|fitted| !fitted.is_empty())
    }

    /// Tells the simulator of a response for the replica `asked`, and whether it counts in a read.
    fn note_response(&self, asked: ReplicaId, token: Token, counts: bool) {
        if event::ARE_READ && self.partitions.count() > 0 {
            event::ReplicaResponded { key: token, replica: asked }.note();
            if counts {
                event::CopyServed { key: token }.note();
            }
        }
    }
}

impl AnsweredHere for Replicate {
    fn replica(&self) -> ReplicaId {
        self.replica
    }

    async fn answer(&self, replica: Arc<Replica>, head: RequestHead) -> Result<(), Refusal> {
        let merged = replica.merge_copy(self).await?;
        in_time(head, merged.ticket.clone().ackable_here()).await?;
        merged.confirm(&replica)
    }
}

impl Replica {
    /// Merges the object into the copy of the replica that is asked.
    ///
    /// # Errors
    /// [`Refusal`].
    pub(in crate::service) async fn merge_copy(&self, copy: &Replicate) -> Result<Merged, Refusal> {
        let (asked, token) = (Access::Replica(copy.replica), copy.key.token());
        self.partitions.check_access(token, asked)?;
        let ticket = self.store(&copy.key, copy.object.clone()).await?;
        Ok(Merged { asked, token, ticket })
    }
}

/// An object that was merged for another node.
pub(in crate::service) struct Merged {
    asked: Access,
    token: Token,
    /// Says when the other node may be told.
    pub(in crate::service) ticket: Ticket,
}

impl Merged {
    /// Checks that the object is safe where the other node thinks it is.
    ///
    /// # Errors
    /// [`Refusal::NotHolder`]: the replica has moved meanwhile.
    pub(in crate::service) fn confirm(&self, replica: &Replica) -> Result<(), Refusal> {
        replica.partitions.check_access(self.token, self.asked)?;
        event::CopyKept { key: self.token, batch: self.ticket.batch() }.note();
        Ok(())
    }
}

impl AnsweredHere for Fetch {
    fn replica(&self) -> ReplicaId {
        self.replica
    }

    async fn answer(&self, replica: Arc<Replica>, _: RequestHead) -> Result<Fetched, Refusal> {
        if replica.has_same_leaf(self) {
            replica.note_response(self.replica, self.key.token(), true);
            return Ok(Fetched::Same);
        }
        let copy = replica.read_as(self.replica, &self.key).await?;
        let object = match copy {
            LocalCopy::Verified(object) => object,
            LocalCopy::Unverified(object) if mutant("unverified-copy-is-read") => object,
            LocalCopy::Unverified(object) => {
                // This refusal ends the search for the holder, so only the holder may send it.
                replica.note_response(self.replica, self.key.token(), false);
                return Err(Refusal::Unverified { held: object.map(|object| object.digest()) });
            }
        };
        replica.note_response(self.replica, self.key.token(), true);
        Ok(match object {
            None => Fetched::Absent,
            Some(_) if self.known.is_some() && mutant("copy-is-same-unseen") => Fetched::Same,
            Some(object) if self.known == Some(object.digest()) => Fetched::Same,
            Some(object) => Fetched::Object(object),
        })
    }
}

impl AnsweredHere for List {
    fn replica(&self) -> ReplicaId {
        self.replica
    }

    async fn answer(
        &self,
        replica: Arc<Replica>,
        _: RequestHead,
    ) -> Result<crate::domain::listing::Page, Refusal> {
        let token = self.listing.prefix.token();
        let access = Access::Replica(self.replica);
        replica.partitions.check_access(token, access)?;
        let page = replica.list(&self.listing).await?;
        replica.partitions.check_access(token, access)?;
        let Some(page) = page else {
            event::ListingUnverified { key: token }.note();
            return Err(Refusal::Unverified { held: None });
        };
        replica.note_response(self.replica, token, true);
        Ok(page)
    }
}

impl AnsweredHere for ListBucket {
    fn replica(&self) -> ReplicaId {
        self.replica
    }

    async fn answer(&self, replica: Arc<Replica>, _: RequestHead) -> Result<BucketPage, Refusal> {
        let token = self.listing.last;
        let access = Access::Replica(self.replica);
        replica.partitions.check_access(token, access)?;
        let page = replica.list_bucket(&self.listing).await?;
        replica.partitions.check_access(token, access)?;
        page.map(|page| self.listing.mark(page)).ok_or(Refusal::Unverified { held: None })
    }
}

impl AnsweredHere for GetCensus {
    fn replica(&self) -> ReplicaId {
        self.replica
    }

    async fn answer(&self, replica: Arc<Replica>, _: RequestHead) -> Result<Self::Reply, Refusal> {
        replica.partitions.check_access(self.token, Access::Replica(self.replica))?;
        Ok(replica.census(self.token))
    }
}

/// Waits for a write to be safe, until the deadline of the request.
pub(in crate::service) async fn in_time(
    head: RequestHead,
    safe: impl Future<Output = Result<(), WriteError>>,
) -> Result<(), Refusal> {
    match time::timeout_at(head.deadline, safe).await {
        Ok(outcome) => Ok(outcome?),
        Err(time::Elapsed) => {
            Err(Refusal::DeadlineExceeded { required: 1, received: 0, hinted: 0 })
        }
    }
}
