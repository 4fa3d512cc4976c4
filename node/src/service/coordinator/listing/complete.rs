//! Counts the page of a replica only if its copy is complete.
//!
//! A copy that lost data is verified with the replicas that are up, so that reads go on. It may
//! still lack what only it and an absent replica had acked. A backup or an export claims to have
//! all keys, so it must not take that copy's word.

use crate::domain::key::Token;
use crate::domain::quorum::Level;
use crate::domain::ring::{NodeIndex, PartitionId};
use crate::rpc::message::RequestHead;
use crate::rpc::message::register::GetStanding;
use crate::runtime::time;
use crate::service::cluster::bulk::PeerRequest;
use crate::service::cluster::calls;
use crate::service::coordinator::Coordinator;
use crate::service::replica::requests::AnsweredHere;

/// The copies that count in a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counted {
    /// Those that count in a read.
    Verified,
    /// Those that have all writes which their replica ever acked.
    Complete,
}

impl Counted {
    /// For a listing that claims to have all keys. With one replica, it must work on the last
    /// surviving node.
    pub(crate) const fn in_export(level: Level) -> Self {
        if matches!(level, Level::One | Level::Count(1)) { Self::Verified } else { Self::Complete }
    }
}

impl Coordinator {
    /// Like [`reply_of`](Self::reply_of), for a copy that is `counted` before and after its reply.
    pub(super) async fn counted_reply<C: PeerRequest + AnsweredHere>(
        &self,
        head: RequestHead,
        (token, counted): (Token, Counted),
        request: C,
    ) -> (Option<NodeIndex>, Option<C::Reply>) {
        if counted == Counted::Verified {
            return self.reply_of(head, token, request).await;
        }
        let partition = self.cluster.view().ring().partition_of(token);
        loop {
            let holder = self.cluster.view().holder(partition, request.replica());
            let was_complete = self.is_complete(head, partition, holder).await;
            let (node, reply) = self.ask_holder(head, partition, &request).await;
            // Otherwise the replica has moved, and the view knows its holder now.
            if node == holder || reply.is_err() {
                let counts =
                    was_complete && reply.is_ok() && self.is_complete(head, partition, node).await;
                return (node, reply.ok().filter(|_| counts));
            }
            if time::now() >= head.deadline {
                return (node, None);
            }
        }
    }

    async fn is_complete(
        &self,
        head: RequestHead,
        partition: PartitionId,
        node: Option<NodeIndex>,
    ) -> bool {
        let (view, Some(node)) = (self.cluster.view(), node) else { return false };
        let Some(peer) = view.peer(node) else {
            return !self.replica.engine().incomplete().contains(&partition.0);
        };
        match calls::call(peer, head, &GetStanding { replicas: Vec::new() }).await {
            Ok(standings) => !standings.incomplete.contains(&partition.0),
            Err(_) => false,
        }
    }
}
