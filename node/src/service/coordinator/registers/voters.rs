//! Asks a replica about all buckets at once, and counts its reply only if it votes.
//!
//! A copy that lost data is verified with the replicas that are up, and may still lack chosen
//! values of registers until it has recovered its votes. It refuses to list a linearizable bucket
//! until then. A request about all buckets names none, so such a listing is sent along as a probe.
//! This works with every release that has registers.

use crate::domain::key::Token;
use crate::domain::listing::bucket::{BucketListing, Cursor};
use crate::domain::ring::{NodeIndex, ReplicaId};
use crate::rpc::message::{ListBucket, RequestHead};
use crate::runtime::mutant;
use crate::service::cluster::bulk::PeerRequest;
use crate::service::coordinator::Coordinator;
use crate::service::replica::requests::AnsweredHere;

impl Coordinator {
    /// Like [`reply_of`](Self::reply_of), but a reply counts only if its node voted in the
    /// partition of `token` before and after it.
    pub(in crate::service::coordinator) async fn reply_of_voter<C: PeerRequest + AnsweredHere>(
        &self,
        head: RequestHead,
        token: Token,
        request: C,
    ) -> (Option<NodeIndex>, Option<C::Reply>) {
        let replica = request.replica();
        let Some(voter) = self.voter(head, token, replica).await else { return (None, None) };
        let (node, reply) = self.reply_of(head, token, request).await;
        let counts = node == Some(voter)
            && reply.is_some()
            && self.voter(head, token, replica).await == node;
        (node, reply.filter(|_| counts))
    }

    /// The node that holds `replica` of the partition of `token`, if it votes.
    async fn voter(
        &self,
        head: RequestHead,
        token: Token,
        replica: ReplicaId,
    ) -> Option<NodeIndex> {
        let bucket = self.linearizable_buckets().into_iter().next()?;
        let listing = BucketListing {
            bucket,
            from: Cursor::before(token),
            last: token,
            entries: 1,
            bytes: 1,
        };
        let (node, page) = self.reply_of(head, token, ListBucket { replica, listing }).await;
        node.filter(|_| page.is_some() || mutant("export-counts-replicas-without-votes"))
    }

    /// The names of the linearizable buckets.
    pub(in crate::service::coordinator) fn linearizable_buckets(&self) -> Vec<String> {
        self.replica.policies().catalog().linearizable().into_iter().collect()
    }
}
