//! What may keep a node from doing its part in the ring: its disk, its links, or a stop.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ANSWER_WITHIN, RingKeeper};
use crate::domain::membership::Health;
use crate::rpc::message::{GetReport, RequestHead};
use crate::runtime::{fs, mutant, time};
use crate::service::cluster::calls;
use crate::service::repair::hints::KeptHints;

/// A disk that hangs must not hold up the report.
pub(crate) const SPACE_WITHIN: Duration = Duration::from_millis(200);

/// A disk with less room counts as full, although its log has not failed yet.
const FULL_BELOW_BYTES: u64 = 1 << 20;

/// Replication that has not completed after this time is reported.
pub(crate) const OVERDUE: Duration = Duration::from_secs(5);

/// The fields of a node's report that are about its disk, its links and its process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Condition {
    /// Why its log takes no writes. The report has this field already.
    #[serde(skip_serializing)]
    pub(crate) log_stalled: Option<String>,
    /// `None`: unknown.
    pub(crate) free_bytes: Option<u64>,
    /// Why it takes no new values, although it takes deletes.
    pub(crate) disk_low: Option<String>,
    /// It got SIGTERM, and lingers.
    pub(crate) is_stopping: bool,
    /// The hints that it keeps. The report has this field already.
    #[serde(skip_serializing)]
    pub(crate) hints: Vec<KeptHints>,
    /// See [`RingKeeper::stuck_links`].
    pub(crate) stuck_links: BTreeMap<String, u64>,
}

impl Condition {
    /// Why the node takes no writes, or is about to take none.
    pub(super) fn why_no_writes(&self) -> Option<&str> {
        let is_full = self.free_bytes.is_some_and(|free| free < FULL_BELOW_BYTES);
        self.log_stalled
            .as_deref()
            .or(is_full.then_some("its disk is full"))
            .or(self.disk_low.as_deref())
    }
}

impl RingKeeper {
    /// Notes that this node was asked to stop.
    pub(crate) fn note_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// True if the ring wants no data here, and still counts this node among the holders.
    pub(super) fn is_leaving(&self) -> bool {
        let view = self.view();
        let is_wanted = |me| view.ring().member(me).vnodes > 0;
        view.me().is_some_and(|me| !is_wanted(me) && view.owners().contains(&me))
    }

    /// Makes room on a full disk for what a change of the ring must write. False: there is none.
    pub(super) async fn lend_reserve(&self) -> bool {
        !mutant("full-disk-blocks-the-ring") && self.replica.engine().lend_reserve().await
    }

    /// Lets a node that leaves end its hints although its disk is full.
    pub(super) async fn make_room_for_leaving(&self) {
        let (engine, is_leaving) = (self.replica.engine(), self.is_leaving());
        engine.set_leaving(is_leaving);
        let stats = is_leaving.then(|| engine.stats());
        if stats.is_some_and(|stats| stats.stalled.is_some() && stats.hints > 0) {
            self.lend_reserve().await;
        }
    }

    pub(crate) async fn condition(&self) -> Condition {
        let space = time::timeout(SPACE_WITHIN, fs::space(&self.folder)).await;
        Condition {
            log_stalled: self.replica.engine().stats().stalled.map(|reason| reason.to_string()),
            free_bytes: space.ok().and_then(Result::ok).map(|space| space.free),
            disk_low: self.replica.engine().why_no_new_values(),
            is_stopping: self.is_stopping.load(Ordering::Relaxed),
            hints: self.kept_hints(),
            stuck_links: self.stuck_links(),
        }
    }

    /// The hints for each owner.
    fn kept_hints(&self) -> Vec<KeptHints> {
        let engine = self.replica.engine();
        let kept = engine.hint_owners().into_iter().map(|kept| KeptHints {
            owner: kept.owner.to_string(),
            count: kept.count,
            oldest_ms: engine.hint_now_ms().saturating_sub(kept.oldest_ms),
        });
        kept.collect()
    }

    /// The storage nodes that are up, and with which this one completes no handshake or no
    /// anti-entropy exchange. Each has the time for which that has been so, in ms.
    pub(crate) fn stuck_links(&self) -> BTreeMap<String, u64> {
        let (view, broken, now) = (self.view(), self.anti_entropy.broken(), time::now());
        let mut stuck = BTreeMap::new();
        for node in view.owners() {
            let lost = view.peer(node).filter(|peer| !peer.is_usable() && !peer.is_pending());
            let times = [lost.map(|peer| peer.status().since), broken.get(&node).copied()];
            let Some(since) = times.into_iter().flatten().min() else { continue };
            let Some(member) = self.gossip.member(view.name(node)) else { continue };
            let time = now.since(since.max(member.since));
            if member.health == Health::Up && time >= OVERDUE {
                stuck.insert(view.name(node).to_owned(), time.as_millis() as u64);
            }
        }
        stuck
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
        let head =
            RequestHead { request_id: 0, deadline: calls::deadline(&view, node, ANSWER_WITHIN) };
        let report = calls::call(&peer, head, &GetReport).await.ok()?;
        Some((name, serde_json::from_slice(&report).ok()?))
    }
}
