//! Gathers the clocks of a key's replicas, whose [majority](crate::domain::clocks) gives its time.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::{Cluster, Homes, View};
use crate::domain::clocks::{Clocks, LocalTime, MajorityTime, Reading};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::quorum::{self, Level};
use crate::domain::register::tally::majorities;
use crate::domain::ring::{Home, NodeIndex};
use crate::rpc::{Peer, local_time};
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};
use crate::service::cluster::calls;

/// The longest wait for a pong, without the time on the link.
const PONG_WITHIN: Duration = Duration::from_millis(100);
/// The time between two looks whether it has come.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// The replicas whose clocks count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Electorate {
    /// Those of all datacenters, as for each decision about a register.
    Global,
    /// Those of the datacenter in which this node reads.
    Local,
}

impl Cluster {
    /// The time at the replicas of `key`; `None`: too few of their clocks are known.
    pub(crate) fn majority_time(&self, key: &Key, electorate: Electorate) -> Option<MajorityTime> {
        self.view().clocks(key, electorate).majority()
    }

    /// The time for a request that needs no majority.
    pub(crate) fn time(&self, key: &Key) -> MajorityTime {
        let view = self.view();
        view.time(key, &view.clocks(key, Electorate::Local))
    }

    /// The same, if a majority of the clocks are known, or those of so many `others`. If not, this
    /// asks for them.
    pub(in crate::service) fn witnessed_time(&self, key: &Key, others: u8) -> Option<MajorityTime> {
        let view = self.view();
        let clocks = view.clocks(key, Electorate::Local);
        if clocks.majority().is_some() || view.heard(key, clocks.now).count() >= others.into() {
            return Some(view.time(key, &clocks));
        }
        let live = view.witnesses(key).filter(|(node, _)| view.is_live(*node));
        for (_, peer) in live.take(usize::from(view.copies() + others)) {
            peer.ask_for_clock();
        }
        None
    }

    /// The time by which a read hides the expired values of `object`, in Unix milliseconds.
    pub(crate) fn now_ms(&self, key: &Key, object: &Object) -> u64 {
        if object.expires() { self.time(key).now_ms } else { time::wall_clock_ms() }
    }

    /// The time up to which values of `key` have certainly expired; 0 without a majority.
    pub(in crate::service) fn expired_until_ms(&self, key: &Key) -> u64 {
        self.majority_time(key, Electorate::Local).map_or(0, |time| time.certain_ms)
    }

    /// [`time`](Self::time), after a [wait](Self::await_clocks) for missing clocks.
    pub(crate) async fn learn_time(&self, key: &Key, deadline: Instant) -> MajorityTime {
        Box::pin(self.await_clocks(key, Electorate::Local, deadline)).await;
        self.time(key)
    }

    /// Makes sure that [`now_ms`](Self::now_ms) has the clocks that it needs for `object`.
    pub(crate) async fn learn_time_for(&self, key: &Key, object: &Object, deadline: Instant) {
        if object.expires() && !object.is_register() {
            self.learn_time(key, deadline).await;
        }
    }

    /// Waits briefly for the clocks of live replicas, unless the known ones agree. A node that
    /// connects on demand knows none at first. The request keeps half of its time.
    pub(crate) async fn await_clocks(&self, key: &Key, electorate: Electorate, deadline: Instant) {
        let agree = || self.majority_time(key, electorate).is_some_and(MajorityTime::is_undisputed);
        if agree() {
            return;
        }
        let (view, now) = (self.view(), time::now());
        let homes = electorate.of(&view, key);
        let live = || homes.iter().map(|home| home.node).filter(|node| view.is_live(*node));
        let until = calls::deadline(&view, live(), PONG_WITHIN).min(now + deadline.since(now) / 2);
        let peers = live().filter_map(|node| view.peer(node));
        let mut pongs: FuturesUnordered<_> = peers.map(|peer| await_clock(peer, until)).collect();
        while pongs.next().await.is_some() && !agree() {}
    }
}

impl View {
    fn clocks(&self, key: &Key, electorate: Electorate) -> Clocks {
        let (record, now) = (self.ring().record(), local_time());
        let majorities = match electorate {
            Electorate::Global => majorities(record, self.datacenter()),
            Electorate::Local => record.read_needs(Level::Quorum, self.datacenter()),
        };
        let reading = |home: &Home| {
            let reading = self.peer(home.node).map_or(Some(Reading::own(now)), Peer::clock);
            self.ring().slot(home.replica).zip(reading)
        };
        let replicas = electorate.of(self, key).iter().filter_map(reading).collect();
        Clocks { now, replicas, majorities }
    }

    fn time(&self, key: &Key, clocks: &Clocks) -> MajorityTime {
        let own_ms = clocks.now.wall_ms;
        if mutant("plain-values-go-by-the-own-clock") {
            return MajorityTime::of_one(own_ms);
        }
        let time = clocks
            .time(|| self.heard(key, clocks.now).take(quorum::required(&clocks.majorities).into()));
        for ms in [time.now_ms, time.latest_ms] {
            if event::ARE_READ && ms != own_ms {
                event::ClockOverruled { key: key.token(), by_ms: ms.wrapping_sub(own_ms) as i64 }
                    .note();
            }
        }
        time
    }

    /// The other nodes that may ack a write of `key`: home replicas, fallbacks, and remote
    /// replicas.
    pub(in crate::service) fn witnesses(
        &self,
        key: &Key,
    ) -> impl Iterator<Item = (NodeIndex, &Peer)> {
        let mut nodes = self.nodes_of(key, self.read_in());
        for home in self.homes(self.partition_of(key)).iter() {
            nodes.extend((!nodes.contains(&home.node)).then_some(home.node));
        }
        nodes.into_iter().filter_map(|node| Some((node, self.peer(node)?)))
    }

    /// Their recent readings.
    fn heard(&self, key: &Key, now: LocalTime) -> impl Iterator<Item = Reading> {
        self.witnesses(key).filter_map(move |(_, peer)| {
            peer.clock().filter(|reading| reading.roughly_at(now).is_some())
        })
    }
}

impl Electorate {
    fn of(self, view: &View, key: &Key) -> Homes {
        match self {
            Self::Global => view.homes(view.partition_of(key)),
            Self::Local => view.homes_here(key),
        }
    }
}

async fn await_clock(peer: &Peer, until: Instant) {
    calls::connect(peer, until).await;
    while peer.ask_for_clock() && time::now() < until {
        time::sleep(LOOK_EVERY).await;
    }
}
