//! What may keep a node from doing its part in the ring: its disk, or that it is about to stop.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ANSWER_WITHIN, RingKeeper};
use crate::rpc::message::GetReport;
use crate::runtime::{fs, time};
use crate::service::calls;

/// A disk that hangs must not hold up the report.
const SPACE_WITHIN: Duration = Duration::from_millis(200);

/// The fields of a node's report that are about its disk and its process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Condition {
    /// Why its log takes no writes. The report has this field already.
    #[serde(skip_serializing)]
    pub(crate) log_stalled: Option<String>,
    /// `None`: unknown.
    pub(crate) free_bytes: Option<u64>,
    /// It got SIGTERM, and lingers.
    pub(crate) is_stopping: bool,
}

impl RingKeeper {
    /// Notes that this node was asked to stop.
    pub(crate) fn note_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) async fn condition(&self) -> Condition {
        let space = time::timeout(SPACE_WITHIN, fs::space(&self.folder)).await;
        Condition {
            log_stalled: self.replica.engine().stats().stalled.map(|reason| reason.to_string()),
            free_bytes: space.ok().and_then(Result::ok).map(|space| space.free),
            is_stopping: self.is_stopping.load(Ordering::Relaxed),
        }
    }

    /// The conditions of those of the nodes called `names` that respond.
    pub(crate) async fn conditions<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
    ) -> BTreeMap<String, Condition> {
        let asked = names.into_iter().map(|name| self.condition_of(name.to_owned())).collect();
        calls::all(asked).await.into_iter().flatten().collect()
    }

    async fn condition_of(&self, name: String) -> Option<(String, Condition)> {
        if name == self.cluster.name() {
            return Some((name, self.condition().await));
        }
        let (view, peer) = (self.view(), self.cluster.peer_called(&name)?);
        let node = view.ring().index_of(&name);
        if node.is_some_and(|node| view.is_down(node)) {
            return None;
        }
        let head = GetReport::head(calls::deadline(&view, node, ANSWER_WITHIN));
        let report = calls::call(&peer, head, &GetReport).await.ok()??;
        Some((name, serde_json::from_slice(&report).ok()?))
    }
}
