//! Gets newer rings from the members that have them.
//!
//! Peers refuse the requests of a node whose ring is too old. So one slow member must not hold the
//! ring up: after [`HEDGE_AFTER`], the next one that has it is asked as well.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::{ANSWER_WITHIN, RingKeeper};
use crate::domain::event;
use crate::domain::ring::RingRecord;
use crate::rpc::message::RequestHead;
use crate::rpc::message::catalog::GetRing;
use crate::rpc::{CallError, Peer};
use crate::runtime::time;
use crate::service::cluster::calls::{self, Distance};

/// Pause after a ring could not be got or kept.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// Time without a response after which another member is asked.
const HEDGE_AFTER: Duration = Duration::from_millis(50);
/// Members that are asked at once.
const ASKED_MAX: usize = 4;

impl RingKeeper {
    /// Fetches the ring of each member that is said to have a newer one. Never returns.
    pub(super) async fn follow_rings(self: Arc<Self>) {
        let mut fetches = FuturesUnordered::new();
        let mut asked = BTreeSet::new();
        loop {
            let is_hedge = !asked.is_empty();
            let next = async {
                if is_hedge {
                    time::sleep(HEDGE_AFTER).await;
                }
                self.cluster.newer_ring().await
            };
            tokio::select! {
                           biased;
                           Some(name) = fetches.next() => {
            asked.remove(&name);
            }
                           name = next, if asked.len() < ASKED_MAX => {
                               if !asked.insert(name.clone()) {
                                   // Its response may be older than the ring that it has now.
                                   self.cluster.note_newer_ring(&name);
                                   continue;
                               }
                               if is_hedge && event::ARE_READ {
                                   event::RingFetchHedged.note();
                               }
                               fetches.push(self.fetch_or_requeue(name));
                           }
                       }
        }
    }

    /// Fetches the ring of `name`, or notes that member again. Returns the name.
    async fn fetch_or_requeue(&self, name: String) -> String {
        if let Err(error) = self.get_ring(&name).await {
            event::RingFetchFailed.note();
            tracing::debug!(from = name, error, "cannot get a newer ring: trying again");
            time::sleep(RETRY_AFTER).await;
            self.cluster.note_newer_ring(&name);
        }
        name
    }

    async fn get_ring(&self, from: &str) -> Result<(), String> {
        let Some(record) = self.ring_of(from).await? else { return Ok(()) };
        self.adopt(record).await.map_err(|error| error.to_string())
    }

    /// The ring of the member called `name`. `None` for this node itself.
    pub(super) async fn ring_of(&self, name: &str) -> Result<Option<RingRecord>, String> {
        let Some(peer) = self.cluster.peer_called(name) else { return Ok(None) };
        let deadline = calls::peer_deadline(&peer, Distance::Remote, ANSWER_WITHIN);
        let head = RequestHead { request_id: 0, deadline };
        fetch_ring(&peer, head).await.map(Some).map_err(|error| error.to_string())
    }
}

/// Gets the ring of `peer`.
pub(in crate::service) async fn fetch_ring(
    peer: &Peer,
    head: RequestHead,
) -> Result<RingRecord, CallError> {
    calls::connect(peer, head.deadline).await;
    peer.call(head, &GetRing).await
}
