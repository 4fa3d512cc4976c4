//! Each replica's own copy of a key, unmerged, for people who look into a conflict.
//!
//! Nothing is repaired by it. A replica that is away is not waited for.

use std::sync::Arc;

use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{Home, NodeIndex};
use crate::rpc::CallError;
use crate::rpc::message::{Fetch, FetchHinted, Fetched, RequestHead};
use crate::service::cluster::calls;
use crate::service::coordinator::Coordinator;

/// Fallbacks that are asked for hints.
const FALLBACKS_ASKED: usize = 8;

/// The copy of one home replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Copy {
    /// This object.
    Object(Arc<Object>),
    /// It holds nothing for the key.
    Nothing,
    /// It may lack writes, and is being compared with the others.
    Unverified,
    /// The node did not answer.
    Away,
}

impl Coordinator {
    /// The copy of each home replica of `key`, in the order of the preference list.
    pub async fn copies(&self, head: RequestHead, key: &Key) -> Vec<(NodeIndex, Copy)> {
        let view = self.cluster.view();
        let partition = view.partition_of(key);
        let ask = async |home: Home| {
            if !view.is_live(home.node) {
                return (home.node, Copy::Away);
            }
            let request = Fetch { replica: home.replica, key: key.clone(), known: None };
            let (node, answer) = self.ask_holder(head, partition, &request).await;
            let copy = match answer {
                Ok(Fetched::Object(object)) => Copy::Object(object),
                Ok(Fetched::Absent | Fetched::Same) => Copy::Nothing,
                Err(CallError::Refused(Refusal::Unverified { .. })) => Copy::Unverified,
                Err(_) => Copy::Away,
            };
            (node.unwrap_or(home.node), copy)
        };
        calls::all(view.homes(partition).iter().map(|home| ask(*home)).collect()).await
    }

    /// The hints for `key` that fallbacks near this node keep.
    pub(crate) async fn hinted_copies(
        &self,
        head: RequestHead,
        key: &Key,
    ) -> Vec<(NodeIndex, Arc<Object>)> {
        let view = self.cluster.view();
        let fallbacks = view.fallbacks(view.partition_of(key), view.read_in());
        let live = fallbacks.into_iter().filter(|node| view.is_live(*node));
        let ask = async |node: NodeIndex| {
            let hint = match view.peer(node) {
                None => self.replica.hinted(key),
                Some(peer) => {
                    let request = FetchHinted { key: key.clone() };
                    calls::call(peer, head, &request).await.ok().flatten()
                }
            };
            Some((node, hint?))
        };
        let asked = calls::all(live.take(FALLBACKS_ASKED).map(ask).collect()).await;
        asked.into_iter().flatten().collect()
    }
}
