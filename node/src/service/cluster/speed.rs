//! Which members are [slow](crate::domain::slowness), as this node sees them.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use super::view::{Link, View};
use crate::domain::ring::NodeIndex;
use crate::domain::slowness::{Latency, lag_of_most, stands_out};
use crate::rpc::Peer;
use crate::runtime::mutant;
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};

/// The kinds of calls that are measured apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::service) enum CallKind {
    Read,
    /// A forwarded write, which the peer coordinates.
    Write,
}

impl CallKind {
    /// Differences up to this do not count. A write waits for syncs, whose times vary more. It
    /// also keeps its usual coordinator although that is in another zone, a round trip of
    /// `distance` away.
    fn noise(self, distance: impl FnOnce() -> Duration) -> Duration {
        match self {
            Self::Read => Duration::from_micros(500),
            Self::Write => Duration::from_millis(2) + 2 * distance(),
        }
    }
}

/// Measures one call, until it is dropped.
pub(in crate::service) struct CallTimer {
    link: Arc<Link>,
    kind: CallKind,
    began: Instant,
    has_succeeded: bool,
}

impl CallTimer {
    pub(in crate::service) fn stop(mut self, has_succeeded: bool) {
        self.has_succeeded = has_succeeded;
    }
}

impl Drop for CallTimer {
    fn drop(&mut self) {
        let now = time::now();
        self.link.latency(self.kind).end(now, now.since(self.began), self.has_succeeded);
    }
}

impl Link {
    fn latency(&self, kind: CallKind) -> MutexGuard<'_, Latency> {
        lock(&self.latencies[kind as usize])
    }
}

impl View {
    /// Begins to measure a call to `node`.
    pub(in crate::service) fn time_call(&self, node: NodeIndex, kind: CallKind) -> CallTimer {
        let (link, began) = (self.links[usize::from(node.0)].clone(), time::now());
        link.latency(kind).begin(began);
        CallTimer { link, kind, began, has_succeeded: false }
    }

    /// Those of `nodes` that should get a call of this `kind` only if the others do not take it.
    pub(in crate::service) fn slow_among(
        &self,
        nodes: impl Iterator<Item = NodeIndex> + Clone,
        kind: CallKind,
    ) -> Vec<NodeIndex> {
        if mutant("slow-node-keeps-its-place") {
            return Vec::new();
        }
        let now = time::now();
        let latency = |node: NodeIndex| self.links[usize::from(node.0)].latency(kind);
        let is_sick = |node| match kind {
            CallKind::Read => self.has_stalled_disk(node) || self.lags(node),
            CallKind::Write => self.coordinates_slowly(node),
        };
        let peers = nodes.filter(|node| Some(*node) != self.me() && self.is_live(*node));
        let distances = peers.clone().filter_map(|node| self.peer(node)).map(Peer::least_rtt);
        let noise = kind.noise(|| distances.max().unwrap_or_default());
        let sound = peers.clone().filter(|node| !is_sick(*node));
        let Some(best) = sound.map(|node| latency(node).expected(now)).min() else {
            return Vec::new();
        };
        peers.filter(|node| is_sick(*node) || latency(*node).is_slow(now, best, noise)).collect()
    }

    /// The number of reads that wait for `node`.
    pub(in crate::service) fn open_reads(&self, node: NodeIndex) -> u32 {
        self.links[usize::from(node.0)].latency(CallKind::Read).open_calls()
    }

    /// True if `node` has finished a write a moment ago.
    pub(in crate::service) fn has_just_responded(&self, node: NodeIndex) -> bool {
        self.links[usize::from(node.0)].latency(CallKind::Write).has_just_succeeded(time::now())
    }

    /// True if `node` says that its disk hangs or fails.
    pub(in crate::service) fn has_stalled_disk(&self, node: NodeIndex) -> bool {
        self.peer(node).is_some_and(|peer| peer.disk().is_stalled)
    }

    /// True if the pings of `node` have become slow, unlike those of others.
    fn lags(&self, node: NodeIndex) -> bool {
        self.stands_out_by(node, Peer::lag)
    }

    /// True if `node` says that most of its links have become slow, unlike others. The link to this
    /// node need not be one of them.
    fn lags_onward(&self, node: NodeIndex) -> bool {
        self.stands_out_by(node, Peer::onward_lag) && !mutant("lagging-proposer-keeps-its-keys")
    }

    /// By how much most links to the storage nodes of this datacenter lag.
    pub(in crate::service) fn onward_lag(&self) -> Duration {
        let peers = self.me().into_iter().flat_map(|me| self.storage_peers_near(me));
        lag_of_most(peers.map(Peer::lag).collect())
    }

    /// True if `node` is likely to finish a write much later than other replicas would. Unlike
    /// them, it cannot leave its own copy to a fallback. This holds without a measured call, so
    /// also for requests that wait for every replica.
    fn coordinates_slowly(&self, node: NodeIndex) -> bool {
        let minds_its_disk = !mutant("slow-disk-coordinates");
        self.gathers_slowly(node) || minds_its_disk && self.acks_slowly(node)
    }

    /// True if `node` is likely to gather the acks or votes of other replicas much later than they
    /// would.
    pub(in crate::service) fn gathers_slowly(&self, node: NodeIndex) -> bool {
        self.has_stalled_disk(node) || self.lags(node) || self.lags_onward(node)
    }

    /// True if `node` is likely to ack a copy or a hint much later than others.
    pub(in crate::service) fn acks_slowly(&self, node: NodeIndex) -> bool {
        self.has_stalled_disk(node)
            || self.lags(node)
            || self.stands_out_by(node, |peer| peer.disk().sync)
    }

    /// Compares `node` with the other storage nodes of its datacenter.
    fn stands_out_by(&self, node: NodeIndex, measure: fn(&Peer) -> Duration) -> bool {
        let Some(peer) = self.peer(node) else { return false };
        stands_out(measure(peer), || self.storage_peers_near(node).map(measure).min())
    }

    /// The connected storage nodes in the datacenter of `node`.
    fn storage_peers_near(&self, node: NodeIndex) -> impl Iterator<Item = &Peer> {
        let datacenter = &self.member(node).datacenter;
        let members = self.ring.members().iter().zip(&self.links);
        let alike =
            members.filter(move |(other, _)| other.vnodes > 0 && other.datacenter == *datacenter);
        alike.filter_map(|(_, link)| link.peer.as_ref()).filter(|other| other.is_usable())
    }
}
