//! GET with `wait`: waits until a home replica has a write that the client has not seen.
//!
//! A node that holds a replica of the key watches its own copy. Any other node asks one that does:
//!
//! ```text
//! client ── GET, wait=30s ──▶ n4 ── watch ──▶ n1, a home replica
//!                              │                ✗ stops, or gives the replica away
//!                              └──── watch ──▶ n2, the next one
//! ```
//!
//! One replica is watched. While it is cut off from the others, it hears of no new writes.

use crate::runtime::mutant;
use std::sync::Arc;
use std::time::Duration;

use crate::domain::causality::CausalContext;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{Home, NodeIndex};
use crate::rpc::message::{Fetch, Fetched, RequestHead, Watch};
use crate::rpc::{CallError, Peer};
use crate::runtime::time::{self, Instant};
use crate::service::cluster::View;
use crate::service::cluster::calls;
use crate::service::coordinator::Coordinator;
use crate::service::replica::requests::AnsweredHere as _;

/// Time after which a replica is asked anew. It works for so long for a client that has gone.
const ASK_EVERY: Duration = Duration::from_secs(10);
/// Time that an answer may take on its way.
const ANSWER_LATE: Duration = Duration::from_secs(1);
/// Pause after no replica could be watched.
const PAUSE: Duration = Duration::from_millis(100);
/// Time between two looks at a replica that cannot be watched: its node watches too many keys.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Coordinator {
    /// Waits until a home replica has a write of `key` that is not in `seen`, and returns what it
    /// holds. `None`: nothing came until `until`, or this node stops.
    pub async fn watch(
        &self,
        request_id: u64,
        key: &Key,
        seen: &CausalContext,
        until: Instant,
    ) -> Option<Arc<Object>> {
        tokio::select! {
            biased;
            news = self.news(request_id, key, seen, ASK_EVERY) => Some(news),
            () = time::sleep_until(until) => None,
            () = self.replica.partitions().watches().closed() => None,
        }
    }

    /// Asks one home replica after the other, and anew after each `wait`.
    pub(super) async fn news(
        &self,
        request_id: u64,
        key: &Key,
        seen: &CausalContext,
        wait: Duration,
    ) -> Arc<Object> {
        loop {
            let view = self.cluster.view();
            let mut homes = view.homes_here(key).to_vec();
            homes.retain(|home| view.is_live(home.node) || mutant("wait-asks-down-replicas"));
            homes.sort_by_key(|home| Some(home.node) != view.me());
            let mut was_watched = false;
            for Home { replica, node } in homes {
                let (key, seen) = (key.clone(), seen.clone());
                let watch = Watch { replica, key, seen, wait };
                let news = tokio::select! {
                    biased;
                    news = self.ask_for_news(request_id, &view, node, &watch) => news,
                    // A change of N has retired it. Its node still responds, but gets no writes.
                    () = self.await_ring(|ring| ring.slot(replica).is_none()) => {
                        event::WatchedReplicaRetired { key: watch.key.token() }.note();
                        Ok(None)
                    }
                };
                match news {
                    Ok(Some(object)) => return object,
                    Ok(None) => {
                        was_watched = true;
                        break;
                    }
                    Err(error) => {
                        let (key, node) = (&watch.key, view.name(node));
                        tracing::debug!(request_id, %key, node, %error, "cannot watch a replica");
                    }
                }
            }
            if !was_watched {
                time::sleep(PAUSE).await;
            }
        }
    }

    /// Asks the holder of one replica, `node`. `None`: nothing came for a while.
    async fn ask_for_news(
        &self,
        request_id: u64,
        view: &View,
        node: NodeIndex,
        watch: &Watch,
    ) -> Result<Option<Arc<Object>>, CallError> {
        let head = RequestHead {
            request_id,
            deadline: calls::deadline(view, [node], watch.wait + ANSWER_LATE),
        };
        let answer = if let Some(peer) = view.peer(node) {
            calls::connect(peer, calls::deadline(view, [node], self.timeouts.unreachable)).await;
            watch_peer(peer, head, watch).await
        } else {
            watch.answer(self.replica.clone(), head).await.map_err(Into::into)
        };
        if let Err(CallError::Refused(Refusal::NotHolder { ring })) = answer {
            let partition = view.partition_of(&watch.key);
            self.cluster.note_not_holder(partition, watch.replica, node, ring);
        }
        answer
    }
}

/// Waits for news at a peer, or polls it if it cannot take a watch.
async fn watch_peer(
    peer: &Peer,
    head: RequestHead,
    watch: &Watch,
) -> Result<Option<Arc<Object>>, CallError> {
    match peer.call(head, watch).await {
        Err(CallError::Refused(Refusal::Overloaded { .. })) => {
            look_for_news(peer, head, watch).await
        }
        answer => answer,
    }
}

/// Looks once for news at a peer that does not watch, and waits if there is nothing new.
async fn look_for_news(
    peer: &Peer,
    head: RequestHead,
    watch: &Watch,
) -> Result<Option<Arc<Object>>, CallError> {
    let fetch = Fetch { replica: watch.replica, key: watch.key.clone(), known: None };
    if let Fetched::Object(object) = peer.call(head, &fetch).await?
        && !watch.seen.covers(object.context())
        && !mutant("polled-replica-has-no-news")
    {
        return Ok(Some(object));
    }
    time::sleep(LOOK_EVERY).await;
    Ok(None)
}
