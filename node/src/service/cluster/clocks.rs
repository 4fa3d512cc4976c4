//! Gathers the clocks of a key's replicas, whose [majority](crate::domain::clocks) decides expiry.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::{Cluster, Homes, View};
use crate::domain::clocks::{Interval, MajorityTime};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::quorum::Level;
use crate::domain::register::tally::majorities;
use crate::domain::ring::Home;
use crate::rpc::Peer;
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};
use crate::service::calls;

/// The longest wait for a pong, without the time on the link.
const PONG_WITHIN: Duration = Duration::from_millis(100);
/// The time between two looks whether it has come.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// More than the error of any reading that counts towards a majority.
const GUESS_MARGIN_MS: u64 = 5_000;

/// The replicas whose clocks count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Electorate {
    /// Those of all datacenters, as for each decision about a register.
    Global,
    /// Those of the datacenter in which this node reads.
    Local,
}

/// The start of a TTL, by fewer than a majority of the clocks.
#[derive(Clone, Copy)]
pub(crate) struct Guess {
    ms: u64,
    at: Instant,
}

impl Cluster {
    /// The time at the replicas of `key`; `None`: too few of their clocks are known.
    pub(crate) fn majority_time(&self, key: &Key, electorate: Electorate) -> Option<MajorityTime> {
        let (view, now, own_ms) = (self.view(), time::now(), time::wall_clock_ms());
        let record = view.ring().record();
        let needs = match electorate {
            Electorate::Global => majorities(record, view.datacenter()),
            Electorate::Local => record.read_needs(Level::Quorum, view.datacenter()),
        };
        let clock_of = |home: &Home| {
            let own = Some(Interval::exactly(own_ms));
            let clock = view.peer(home.node).map_or(own, |peer| peer.clock(now));
            view.ring().slot(home.replica).zip(clock)
        };
        let clocks: Vec<_> = electorate.of(&view, key).iter().filter_map(clock_of).collect();
        MajorityTime::of(&clocks, &needs, own_ms)
    }

    /// The time for a request that needs no majority. Without one, all known clocks count.
    pub(crate) fn time(&self, key: &Key) -> MajorityTime {
        let time = self.majority_time(key, Electorate::Local);
        let own_ms = time::wall_clock_ms();
        if mutant("plain-values-go-by-the-own-clock") {
            return MajorityTime::of_one(own_ms);
        }
        let time = time.unwrap_or_else(|| {
            let (view, now) = (self.view(), time::now());
            let clock_of = |home: &Home| view.peer(home.node)?.rough_clock(now);
            MajorityTime::of_few(view.homes_here(key).iter().filter_map(clock_of), own_ms)
        });
        for ms in [time.now_ms, time.latest_ms] {
            if event::ARE_READ && ms != own_ms {
                event::ClockOverruled { key: key.token(), by_ms: ms.wrapping_sub(own_ms) as i64 }
                    .note();
            }
        }
        time
    }

    /// The time from which a TTL counts now, if too few clocks are known to be sure of it.
    pub(crate) fn guess(&self, key: &Key) -> Option<Guess> {
        let is_known = self.majority_time(key, Electorate::Local).is_some();
        (!is_known).then(|| Guess { ms: self.time(key).latest_ms, at: time::now() })
    }

    /// True if clocks that were heard since show that `guess` was too early. A replica that acks a
    /// write has told its clock.
    pub(crate) fn refutes(&self, key: &Key, guess: Guess) -> bool {
        let passed_ms = time::now().since(guess.at).as_millis() as u64;
        self.time(key).latest_ms > guess.ms.saturating_add(passed_ms + GUESS_MARGIN_MS)
    }

    /// The time by which a read hides the expired values of `object`, in Unix milliseconds.
    pub(crate) fn now_ms(&self, key: &Key, object: &Object) -> u64 {
        if object.expires() { self.time(key).now_ms } else { time::wall_clock_ms() }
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
    while peer.is_usable() && peer.owes_clock() && time::now() < until {
        time::sleep(LOOK_EVERY).await;
    }
}
