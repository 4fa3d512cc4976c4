//! Looks up the names of seeds and of silent members, in the background.
//!
//! Each name has its own lookup, so a slow one holds up no other. After a failure a name keeps its
//! last addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use super::{Inner, SEEDS_MAX};
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, net};

/// The time between two lookups of a name that leads to a live member.
pub(super) const SETTLED_EVERY: Duration = Duration::from_secs(30);
/// The same for one that does not. It grows slowly to the former.
pub(super) const UNSETTLED_EVERY: Duration = Duration::from_secs(1);
/// Longer than a resolver takes to try three name servers twice.
const TIMEOUT: Duration = Duration::from_secs(35);
/// How long a start waits for further names once it has an address to ask.
const START_WITHIN: Duration = Duration::from_millis(200);
/// Each lookup takes a thread.
const RUNNING_MAX: usize = 32;
/// Silent members whose names are looked up. The first that responds tells of the others.
const SILENT_MAX: usize = 16;

type Found = io::Result<Vec<SocketAddr>>;

/// The names that gossip needs, and their lookups.
pub(super) struct Lookups {
    bound: SocketAddr,
    names: BTreeMap<String, Name>,
    running: FuturesUnordered<BoxFuture<'static, (String, Found)>>,
}

#[derive(Default)]
struct Name {
    addresses: Vec<SocketAddr>,
    is_running: bool,
    has_failed: bool,
    /// When its last lookup ended.
    ended_at: Option<Instant>,
    /// Lookups since it last led to a live member.
    in_vain: u32,
}

/// The addresses of `host` that a socket at `bound` can use. There is at least one.
pub(super) async fn look_up(host: &str, bound: SocketAddr) -> Found {
    let late = |_| io::Error::other(format!("no answer within {} s", TIMEOUT.as_secs()));
    let mut found = time::timeout(TIMEOUT, net::lookup_host(host)).await.map_err(late)??;
    let takes_both = bound.is_ipv6() && bound.ip().is_unspecified();
    if !takes_both && !mutant("first-address-is-advertised") {
        found.retain(|address| address.is_ipv4() == bound.is_ipv4());
    }
    found.truncate(SEEDS_MAX);
    if found.is_empty() {
        return Err(io::Error::other(format!("it has no address of the IP version of {bound}")));
    }
    Ok(found)
}

impl Lookups {
    /// Returns once there is an address to ask, or all first lookups have ended.
    pub(super) async fn start(inner: &Inner, bound: SocketAddr) -> Self {
        let mut lookups = Self { bound, names: BTreeMap::new(), running: FuturesUnordered::new() };
        let began = time::now();
        lookups.begin_due(inner);
        loop {
            let has_address = lookups.publish(inner) || inner.lock().machine.has_members();
            let deadline = began + if has_address { START_WITHIN } else { TIMEOUT };
            match time::timeout_at(deadline, lookups.running.next()).await {
                Ok(Some((host, found))) => drop(lookups.end(inner, &host, found)),
                Ok(None) | Err(_) => return lookups,
            }
        }
    }

    /// Never returns.
    pub(super) async fn follow(mut self, inner: &Inner) {
        loop {
            tokio::select! {
                biased;
                Some((host, found)) = self.running.next() => {
                    let new = self.end(inner, &host, found);
                    self.publish(inner);
                    let effects = inner.call(|machine, rng, out| {
                        for address in new.into_iter().take(SILENT_MAX) {
                            machine.greet(address, time::now(), rng, out);
                        }
                    });
                    inner.carry_out(effects).await;
                }
                () = time::sleep(UNSETTLED_EVERY) => {}
            }
            if !mutant("names-are-looked-up-once") {
                self.begin_due(inner);
            }
        }
    }

    fn begin_due(&mut self, inner: &Inner) {
        let is_name = |host: &String| host.parse::<SocketAddr>().is_err();
        let mut wanted: Vec<String> =
            inner.seeds().iter().map(|seed| seed.address.clone()).collect();
        wanted.retain(is_name);
        let state = inner.lock();
        let silent = state.machine.silent_hosts().map(|host| host.to_string());
        wanted.extend(silent.filter(is_name).take(SILENT_MAX));
        wanted.sort();
        self.names.retain(|host, name| name.is_running || wanted.binary_search(host).is_ok());
        wanted.sort_by_key(|host| self.names.get(host).and_then(|name| name.ended_at));
        for host in wanted {
            let name = self.names.entry(host.clone()).or_default();
            let mut pause = SETTLED_EVERY.min(UNSETTLED_EVERY * (1 + name.in_vain / 60));
            if name.addresses.iter().any(|address| state.machine.is_live_at(*address)) {
                (name.in_vain, pause) = (0, SETTLED_EVERY);
            }
            let is_due = name.ended_at.is_none_or(|at| at + pause <= time::now());
            if is_due && !name.is_running && self.running.len() < RUNNING_MAX {
                name.is_running = true;
                let bound = self.bound;
                self.running.push(Box::pin(async move {
                    let found = look_up(&host, bound).await;
                    (host, found)
                }));
            }
        }
    }

    /// Takes the result of a lookup. Returns the addresses that are new.
    fn end(&mut self, inner: &Inner, host: &str, found: Found) -> Vec<SocketAddr> {
        let name = self.names.entry(host.to_owned()).or_default();
        (name.is_running, name.ended_at) = (false, Some(time::now()));
        name.in_vain = name.in_vain.saturating_add(1);
        for seed in inner.seeds().iter_mut().filter(|seed| seed.address == host) {
            if found.is_ok() || seed.found.is_err() {
                seed.found = found.as_ref().cloned().map_err(io::Error::to_string);
            }
        }
        let had_failed = std::mem::replace(&mut name.has_failed, found.is_err());
        match found {
            Ok(mut found) => {
                let before = std::mem::replace(&mut name.addresses, found.clone());
                found.retain(|address| !before.contains(address));
                return found;
            }
            Err(error) if !had_failed => tracing::warn!(%host, %error, "cannot resolve a name"),
            Err(_) => {}
        }
        Vec::new()
    }

    /// Gives all addresses to the machine. False: there is none.
    fn publish(&self, inner: &Inner) -> bool {
        let (mut seeds, mut others) = (Vec::new(), Vec::new());
        for seed in inner.seeds().iter() {
            seeds.extend(seed.found.iter().flatten());
        }
        for name in self.names.values() {
            others.extend(&name.addresses);
        }
        let has_any = !seeds.is_empty() || !others.is_empty();
        let unresolved = inner.seeds().iter().filter(|seed| seed.found.is_err()).count();
        let machine = &mut inner.lock().machine;
        if inner.is_seed {
            seeds.push(machine.own().gossip);
        }
        machine.set_addresses(seeds, unresolved, others);
        has_any
    }
}
