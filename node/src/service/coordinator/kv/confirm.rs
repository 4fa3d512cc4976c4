//! Confirms the ring for a strict read that needs only one reply.
//!
//! A node that was removed while paused or cut off still serves its replicas, and misses writes
//! with `w=all`. A read of two replicas notices that, since the other one refuses its old
//! [fence](crate::domain::ring::RingRecord::fence). A read of one replica needs a *witness*: any
//! second storage node that accepts the fence.
//!
//! ```text
//! n1 is removed ─▶ all other storage nodes have that ring ─▶ n4 serves the replicas of n1
//! read at n1 ─▶ n2 accepts the old fence ─▶ n4 had acked nothing when the read began
//! ```
//!
//! `ring::fencing` keeps the order of the first line. Unlike a lease, this needs no clock.
//!
//! The witnesses are asked during the read, so they add no round trip.
//!
//! Not covered: nodes that are removed together and still reach each other, and the cases of
//! [`can_be_removed_unnoticed`].

use futures_util::StreamExt;
use futures_util::future::try_join;
use futures_util::stream::FuturesUnordered;

use crate::domain::key::{Key, Token};
use crate::domain::quorum::{self, Level};
use crate::domain::refusal::Refusal;
use crate::domain::ring::{NodeIndex, PartitionId};
use crate::rpc::message::{FetchHinted, RequestHead};
use crate::rpc::{CallError, Peer, Retry};
use crate::runtime::{mutant, time};
use crate::service::cluster::View;
use crate::service::coordinator::Coordinator;

/// Storage nodes that must accept the fence. One of them may be the removed one.
const CONFIRMATIONS: u8 = 2;

impl Coordinator {
    /// Returns the result of `read` once it cannot rest on a removed node alone. `token`: what it
    /// reads at `level`; `None`: several partitions. The caller repeats both if the fence changes.
    pub(in crate::service::coordinator) async fn confirmed<T>(
        &self,
        head: RequestHead,
        token: Option<Token>,
        level: Level,
        read: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let view = self.cluster.view();
        if !self.needs_witness(&view, token, level) {
            return read.await;
        }
        let mut witnesses = Box::pin(self.gather_witnesses(head, &view));
        if mutant("read-waits-for-its-witnesses") {
            (&mut witnesses).await?;
            return read.await;
        }
        let (found, ()) = try_join(read, witnesses).await?;
        Ok(found)
    }

    /// Calls `read`, which reads several partitions at `level`, until it is
    /// [confirmed](Self::confirmed) under one fence.
    pub(in crate::service::coordinator) async fn read_partitions<T, F>(
        &self,
        head: RequestHead,
        level: Level,
        read: impl Fn() -> F,
    ) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        // Without a witness, a new fence repeats only the reads of the partitions under way.
        if !self.needs_witness(&self.cluster.view(), None, level) {
            return read().await;
        }
        self.fenced(|| self.confirmed(head, None, level, read())).await
    }

    fn needs_witness(&self, view: &View, token: Option<Token>, level: Level) -> bool {
        let needs = view.ring().record().read_needs(level, view.datacenter());
        let is_remote = |token| self.own_replica(token).is_none();
        let has_two_nodes = quorum::required(&needs) >= CONFIRMATIONS
            || view.is_owner() && token.is_some_and(is_remote);
        !has_two_nodes && can_be_removed_unnoticed(view) && !mutant("lone-reply-needs-no-witness")
    }

    /// Asks as few witnesses as needed, and twice as many more each time they are slow.
    async fn gather_witnesses(&self, head: RequestHead, view: &View) -> Result<(), Refusal> {
        let retry = self.timeouts.retry();
        let mut unasked =
            witnesses(view).into_iter().map(|node| self.accepts_fence(head, view, node, retry));
        let mut confirmed = u8::from(view.is_owner());
        let mut batch = usize::from(CONFIRMATIONS - confirmed);
        let mut waiting: FuturesUnordered<_> = unasked.by_ref().take(batch).collect();
        while confirmed < CONFIRMATIONS {
            tokio::select! {
                biased;
                accepts = waiting.next() => match accepts {
                    Some(true) => confirmed += 1,
                    Some(false) => waiting.extend(unasked.next()),
                    None => return Err(self.unmet(head.deadline, CONFIRMATIONS, confirmed, 0)),
                },
                () = time::sleep(self.timeouts.slow_read), if unasked.len() > 0 => {
                    batch *= 2;
                    waiting.extend(unasked.by_ref().take(batch));
                }
            }
        }
        Ok(())
    }

    /// True if `node` accepts this node's fence. If it has a newer ring, this node gets that first.
    async fn accepts_fence(
        &self,
        head: RequestHead,
        view: &View,
        node: NodeIndex,
        retry: Retry,
    ) -> bool {
        let (Some(peer), Ok(key)) = (view.peer(node), Key::new("ring", "fence")) else {
            return false;
        };
        // Every release checks the fence of this request and answers it from memory. A ping skips
        // that check.
        let request = FetchHinted { key };
        loop {
            let reply = peer.call_with_retry(head, &request, retry).await;
            let Err(CallError::Refused(Refusal::NotHolder { .. })) = reply else {
                return reply.is_ok();
            };
            if time::now() + retry.pause >= retry.give_up_at.min(head.deadline) {
                return false;
            }
            time::sleep(retry.pause).await;
        }
    }
}

/// False where a node has to serve alone. `--remove` is refused for the only replica, and has no
/// majority with two nodes. The only node of a datacenter must not depend on the WAN.
fn can_be_removed_unnoticed(view: &View) -> bool {
    let record = view.ring().record();
    record.replicas.len() > 1
        && record.voters.len().max(record.owners().count()) > 2
        && view.ring().preference_list(PartitionId(0), view.read_in()).len() > 1
}

/// The other storage nodes, the one that is likely to respond soonest first.
fn witnesses(view: &View) -> Vec<NodeIndex> {
    let mut nodes = view.owners();
    // The next node comes first among equals, which spreads the load.
    let before = nodes.partition_point(|node| Some(*node) < view.me());
    nodes.rotate_left(before);
    // A node that leaves may be gone from the ring already, and then no removal waits for it.
    nodes.retain(|node| Some(*node) != view.me() && view.ring().is_owner(*node));
    nodes.sort_by_cached_key(|node| {
        let peer = view.peer(*node);
        let open_calls = peer.map(Peer::in_flight);
        (!view.is_live(*node), view.is_far(*node), peer.is_some_and(Peer::is_idle), open_calls)
    });
    nodes
}
