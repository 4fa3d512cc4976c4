//! Runs the [membership machine](crate::domain::membership) over UDP.
//!
//! ```text
//!            datagrams                 events
//!  socket ◀───────────▶ machine ──────────────────▶ health in Cluster, log lines, waiting callers
//!                          ▲ addresses of seeds
//!            lookups ──────┘
//! ```
//!
//! One round of gossip: `Inner::tick` calls [`Machine::tick`] and sends the summaries that it
//! returns. `Inner::receive` passes the answers to [`Machine::receive`].
//! `domain/src/membership/round.rs` has what happens in between.
//!
//! All state is in the machine, behind one lock. The lock is held for one datagram or tick, and
//! never across an await.

pub(crate) mod cluster_id;
mod directory;
pub mod generation;
mod lookups;
pub(crate) mod own_address;
pub mod roster;
pub mod starting;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;

use self::lookups::Lookups;
use super::base::secrets::CurrentSecrets;
use super::cluster::Cluster;
use crate::domain::access::secret::Secret;
use crate::domain::causality::NodeId;
use crate::domain::clocks::LocalTime;
use crate::domain::event;
use crate::domain::membership::{
    Counters, DropReason, Effects, Event, Health, JoinState, Machine, MemberInfo, View,
};
use crate::domain::ring::RingNumber;
use crate::rpc::{Peers, local_time};
use crate::runtime::net::UdpSocket;
use crate::runtime::rng::{self, Rng};
use crate::runtime::sync::lock;
use crate::runtime::time;
use crate::runtime::{mutant, rare, task};

/// Size of the receive buffer. Members send shorter datagrams, so a longer one is cut and dropped.
const DATAGRAM_BYTES_MAX: usize = 2048;

/// The pause after a failed receive, so that a lasting error does not take a whole core.
const RECEIVE_AGAIN_AFTER: Duration = Duration::from_millis(10);

/// How often the connections to forgotten members are closed.
const FORGET_EVERY: Duration = Duration::from_secs(30);

/// Seeds used at most, and addresses of seeds.
const SEEDS_MAX: usize = 1024;

/// This node's gossip. Clones share one state.
#[derive(Clone)]
pub struct Gossip {
    inner: Arc<Inner>,
}

struct Inner {
    state: Mutex<State>,
    socket: UdpSocket,
    /// Wakes callers that wait for a change of members.
    changed: Notify,
    /// Wakes the ticking task: the next tick may be due earlier now.
    tick_moved: Notify,
    stop: Notify,
    seeds: Mutex<Vec<Seed>>,
    /// True if the configuration lists this node among its seeds. `seeds` leaves it out.
    is_seed: bool,
    start_command: OnceLock<String>,
    /// Get the health and the address of each member, once there is a ring.
    subscribers: OnceLock<(Arc<Cluster>, Peers)>,
}

struct State {
    machine: Machine,
    rng: Rng,
    last_call: LocalTime,
}

/// A configured seed, and what is known of it.
#[derive(Clone, Debug)]
pub struct Seed {
    /// `host:port`, as configured.
    pub address: String,
    /// Its addresses, or why the name does not resolve.
    pub found: Result<Vec<SocketAddr>, String>,
    /// Why the last datagram from there was dropped, if one was.
    pub dropped: Option<DropReason>,
}

impl Gossip {
    /// Starts to gossip on `socket`. `seeds` are `host:port`. It first waits for an address of
    /// one, since a machine without any address to ask believes it is the first member. `secrets`
    /// authenticate the gossip.
    pub async fn start(
        socket: UdpSocket,
        machine: Machine,
        seeds: Vec<String>,
        secrets: CurrentSecrets,
    ) -> Self {
        Self::start_as(false, socket, machine, seeds, secrets).await
    }

    /// [`start`](Self::start) for a node that may be a seed itself, beside the other `seeds`.
    pub(crate) async fn start_as(
        is_seed: bool,
        socket: UdpSocket,
        mut machine: Machine,
        seeds: Vec<String>,
        secrets: CurrentSecrets,
    ) -> Self {
        event::ProcessNamed { process: event::Hash(machine.own().process) }.note();
        machine.set_keys(&gossip_keys(&secrets));
        machine.forget_early_if(|| rare::path(event::RareEarlyForgetting::NAME));
        machine.ping_needlessly_if(|| rare::path(event::RareNeedlessPing::NAME));
        if secrets.is_transition() {
            machine.let_in_members_without_secret();
        }
        let seeds = seeds.into_iter().take(SEEDS_MAX).map(|address| {
            let literal = address.parse().map_err(|_| "its lookup has not ended".to_owned());
            Seed { address, found: literal.map(|literal| vec![literal]), dropped: None }
        });
        let bound = socket.local_addr().unwrap_or(machine.own().gossip);
        let inner = Arc::new(Inner {
            state: Mutex::new(State { machine, rng: rng::fork("gossip"), last_call: local_time() }),
            socket,
            changed: Notify::new(),
            tick_moved: Notify::new(),
            stop: Notify::new(),
            seeds: Mutex::new(seeds.collect()),
            is_seed,
            start_command: OnceLock::new(),
            subscribers: OnceLock::new(),
        });
        let lookups = Lookups::start(&inner, bound).await;
        let running = inner.clone();
        task::spawn(async move {
            tokio::select! {
                biased;
                () = running.stop.notified() => {}
                () = running.receive() => {}
                () = running.tick() => {}
                () = lookups.follow(&running) => {}
                () = own_address::follow(&running, bound) => {}
                () = running.forget() => {}
                () = running.follow(secrets) => {}
            }
        });
        Self { inner }
    }

    /// Waits until this process is the member of its name, or cannot be.
    pub async fn joined(&self) -> JoinState {
        self.wait(|machine| match machine.join_state() {
            JoinState::Joining => None,
            state @ (JoinState::Member
            | JoinState::Outdated { .. }
            | JoinState::NameTaken { .. }) => Some(state),
        })
        .await
    }

    /// Waits until this member has to stop, since another live process has its name. Returns the
    /// gossip address of that process.
    pub(crate) async fn name_lost(&self) -> SocketAddr {
        self.wait(|machine| match machine.join_state() {
            JoinState::NameTaken { gossip } => Some(gossip),
            JoinState::Joining | JoinState::Member | JoinState::Outdated { .. } => None,
        })
        .await
    }

    /// Waits until another process may have acked writes under this node's name. Returns the
    /// [generation](Machine::rival_generation) of its data folder.
    pub async fn rival_generation(&self) -> u64 {
        self.wait(Machine::rival_generation).await
    }

    /// Tells other members the new id of the data folder.
    pub fn renew(&self, node: NodeId, generation: u64) {
        self.inner.lock().machine.renew(node, generation);
        self.inner.tick_moved.notify_one();
    }

    /// Tells other members the new generation of the data folder. It must be durable already.
    pub fn raise_generation(&self, generation: u64) {
        self.inner.lock().machine.raise_generation(generation);
    }

    /// Sends this node's record to some members now, without waiting for the next round.
    pub(crate) async fn announce(&self) {
        let effects = self.inner.call(|machine, _, out| machine.announce(out));
        self.inner.carry_out(effects).await;
    }

    /// Waits until all members called `names` were heard of. Returns what they tell about
    /// themselves.
    pub async fn heard(&self, names: &[String]) -> Vec<MemberInfo> {
        self.wait(|machine| {
            let now = time::now();
            names.iter().map(|name| machine.view(name, now).map(|view| view.info)).collect()
        })
        .await
    }

    /// The newest ring that another member was heard to have, and that member's name.
    pub fn newest_ring(&self) -> Option<(RingNumber, Arc<str>)> {
        self.inner.lock().machine.newest_ring()
    }

    /// The newest ring that this node can still get, and the members that have it.
    pub(crate) fn ring_sources(&self) -> (RingNumber, Vec<Arc<str>>) {
        let machine = &self.inner.lock().machine;
        let newest = machine.reachable_ring(time::now());
        (newest, machine.having_ring(newest))
    }

    /// True if the member called `name` told this one that it has no ring yet.
    pub(crate) fn has_no_ring(&self, name: &str) -> bool {
        self.inner.lock().machine.has_no_ring(name)
    }

    /// True once members that this node has forgotten have had time to reach it.
    pub(crate) fn has_listened(&self) -> bool {
        self.inner.lock().machine.has_listened()
    }

    /// Asks the members in `names` that have not told it yet whether they have a ring. In a large
    /// cluster gossip alone would take minutes to bring each of them to talk to this one.
    pub async fn ask_for_ring(&self, names: &[&str]) {
        let effects = self.inner.call(|machine, _, out| machine.ask_for_ring(names, out));
        self.inner.carry_out(effects).await;
    }

    /// Tells others that this node has the ring `number`.
    pub fn set_ring(&self, number: RingNumber) {
        self.inner.lock().machine.set_ring(number, time::now());
        self.inner.tick_moved.notify_one();
    }

    /// The names in `names` that were not heard of yet.
    pub fn missing<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        let now = time::now();
        let state = self.inner.lock();
        let is_missing = |name: &&'a String| state.machine.view(name, now).is_none();
        names.iter().filter(is_missing).map(String::as_str).collect()
    }

    /// The seeds without a live member at their addresses.
    pub(crate) fn silent_seeds(&self) -> Vec<Seed> {
        let members = self.members();
        let is_live = |address: &SocketAddr| {
            members.iter().any(|m| m.info.gossip == *address && m.health == Health::Up)
        };
        let is_heard =
            |seed: &Seed| seed.found.as_ref().is_ok_and(|found| found.iter().any(is_live));
        let mut seeds = self.inner.seeds().clone();
        seeds.retain(|seed| !is_heard(seed));
        seeds
    }

    /// From now on passes the health of members to `cluster` and their addresses to `peers`.
    pub(crate) fn publish_to(&self, cluster: Arc<Cluster>, peers: Peers) {
        let is_first = self.inner.subscribers.set((cluster, peers)).is_ok();
        assert!(is_first, "a node has one cluster");
        self.tell_health();
    }

    /// Passes the health and the address of all members on: the ring may have new ones.
    pub(crate) fn tell_health(&self) {
        if let Some((cluster, _)) = self.inner.subscribers.get() {
            let view = cluster.view();
            let owners = view.owners().into_iter().map(|node| view.ring().member(node));
            self.inner.lock().machine.expect_members(owners, time::now());
        }
        let members = self.members_and_placeholders();
        members.iter().filter(|view| !view.is_self).for_each(|view| self.inner.publish(view));
    }

    /// The member called `name`, as this node sees it.
    pub fn member(&self, name: &str) -> Option<View> {
        self.inner.view(name)
    }

    /// Returns a function that finds the address of a member. The cluster keeps it, and gossip
    /// keeps the cluster. A clone of this in it would keep the socket open after the node has
    /// stopped.
    pub(crate) fn find_address(&self) -> impl Fn(&str) -> Option<String> + Send + Sync + use<> {
        let inner = Arc::downgrade(&self.inner);
        move |name| Some(inner.upgrade()?.view(name)?.info.rpc.to_string())
    }

    /// The health of the member called `name`, even if only the ring knows it.
    pub(crate) fn health(&self, name: &str) -> Health {
        self.inner.lock().machine.health(name)
    }

    /// True if a member called `name` was heard of.
    pub fn knows(&self, name: &str) -> bool {
        self.inner.view(name).is_some()
    }

    /// What the member called `name` tells about itself, if it is up.
    pub fn live(&self, name: &str) -> Option<MemberInfo> {
        self.inner.view(name).filter(|view| view.health == Health::Up).map(|view| view.info)
    }

    /// All members that this node knows, itself included, sorted by name.
    pub fn members(&self) -> Vec<View> {
        let mut members = self.members_and_placeholders();
        members.retain(|view| !view.info.is_placeholder());
        members
    }

    /// The same with the storage nodes that only the ring knows.
    pub(crate) fn members_and_placeholders(&self) -> Vec<View> {
        self.inner.lock().machine.members(time::now())
    }

    /// Counts since the start.
    pub fn counters(&self) -> Counters {
        self.inner.lock().machine.counters()
    }

    /// Tells other members the number of requests in flight here.
    pub(crate) fn set_load(&self, load: u32) {
        self.inner.lock().machine.update_own(|own| own.load = load);
    }

    /// Says goodbye to other members and stops gossiping.
    pub async fn stop(&self) {
        let mut effects = Effects::default();
        self.inner.lock().machine.goodbye(&mut effects);
        self.inner.carry_out(effects).await;
        self.inner.stop.notify_one();
    }

    /// Waits until a member was heard that can hold data, and `is_new`. Returns its name.
    pub(crate) async fn new_storing_member(&self, is_new: impl Fn(&str) -> bool) -> Arc<str> {
        self.wait(|machine| machine.storing_members().find(|name| is_new(name)).cloned()).await
    }

    /// Waits until `look` finds something in the machine.
    async fn wait<T>(&self, mut look: impl FnMut(&Machine) -> Option<T>) -> T {
        loop {
            let changed = self.inner.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if let Some(found) = look(&self.inner.lock().machine) {
                return found;
            }
            changed.await;
        }
    }
}

impl Inner {
    /// Calls [`Machine::tick`] whenever it is due.
    async fn tick(&self) {
        loop {
            let due = self.lock().machine.next_tick();
            if due > time::now() {
                tokio::select! {
                    biased;
                    () = self.tick_moved.notified() => {}
                    () = time::sleep_until(due) => {}
                }
                continue;
            }
            let effects = self.call(|machine, rng, effects| {
                machine.tick(time::now(), rng, effects);
            });
            self.carry_out(effects).await;
        }
    }

    /// Calls [`Machine::receive`] with each datagram.
    async fn receive(&self) {
        let mut buffer = [0; DATAGRAM_BYTES_MAX];
        // The time that errors have cost since the socket was last empty.
        let mut behind = Duration::ZERO;
        loop {
            let received = match self.socket.recv_from(&mut buffer).now_or_never() {
                Some(received) => received,
                None => {
                    behind = Duration::ZERO;
                    self.socket.recv_from(&mut buffer).await
                }
            };
            match received {
                Ok((length, from)) => {
                    let effects = self.call(|machine, rng, effects| {
                        machine.notice_backlog(time::now(), behind);
                        machine.receive(time::now(), from, &buffer[..length], rng, effects);
                    });
                    if let Some(reason) = effects.dropped {
                        self.note_dropped(from, reason);
                    }
                    self.tick_moved.notify_one();
                    self.carry_out(effects).await;
                }
                Err(_) if mutant("receive-error-ends-gossip") => return,
                Err(error) => {
                    // Mostly the answer to an earlier datagram, to a port that is closed now.
                    tracing::debug!(%error, "cannot receive gossip");
                    time::sleep(RECEIVE_AGAIN_AFTER).await;
                    behind += RECEIVE_AGAIN_AFTER;
                }
            }
        }
    }

    /// Takes new keys when the secret file has changed.
    async fn follow(&self, mut secrets: CurrentSecrets) {
        loop {
            secrets.changed().await;
            self.lock().machine.set_keys(&gossip_keys(&secrets));
        }
    }

    /// Stops calling members that were forgotten.
    async fn forget(&self) {
        loop {
            time::sleep(FORGET_EVERY).await;
            if let Some((_, peers)) = self.subscribers.get() {
                peers.forget(|name| self.view(name).is_none());
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn seeds(&self) -> MutexGuard<'_, Vec<Seed>> {
        lock(&self.seeds)
    }

    fn view(&self, name: &str) -> Option<View> {
        self.lock().machine.view(name, time::now())
    }

    /// Calls the machine, and returns what it wants done.
    fn call(&self, step: impl FnOnce(&mut Machine, &mut Rng, &mut Effects)) -> Effects {
        let mut effects = Effects::default();
        let State { machine, rng, last_call } = &mut *self.lock();
        let (pauses, now) = (machine.counters().pauses, local_time());
        if now.has_parted_since(std::mem::replace(last_call, now)) {
            machine.notice_suspend(now.monotonic);
        }
        step(machine, rng, &mut effects);
        if machine.counters().pauses > pauses {
            event::PauseNoticed.note();
        }
        effects
    }

    /// Handles the events and sends the datagrams that the machine returned.
    async fn carry_out(&self, effects: Effects) {
        for event in &effects.events {
            self.handle(event);
        }
        if !effects.events.is_empty() {
            self.changed.notify_waiters();
        }
        for (to, datagram) in effects.datagrams {
            if let Err(error) = self.socket.send_to(&datagram, to).await {
                tracing::debug!(%to, %error, "cannot send gossip");
                if mutant("send-error-ends-gossip") {
                    self.stop.notify_one();
                }
            }
        }
    }

    /// Logs an event. If it is about a member, publishes that member's health and address.
    fn handle(&self, event: &Event) {
        match event {
            Event::NewerRing(name) => {
                if let Some((cluster, _)) = self.subscribers.get() {
                    cluster.note_newer_ring(name);
                }
            }
            Event::JoinState(state) => tracing::debug!(?state, "this process has a new join state"),
            Event::NameWanted(from) => {
                event::NameWanted.note();
                tracing::warn!(
                    %from,
                    "refused another process that has this node's name, perhaps on a copy of its \
                     data folder. Stop that process, or give it another name and an empty folder"
                );
            }
            Event::NameShared(other) => {
                event::NameContested.note();
                tracing::warn!(
                    %other,
                    "another process has run under this node's name or on a copy of its data \
                     folder, and may have acked writes that this node lacks. This node now compares \
                     all its data with the other replicas"
                );
            }
            Event::Learned(name)
            | Event::Changed(name)
            | Event::Restarted(name)
            | Event::Up(name)
            | Event::Suspected(name)
            | Event::Unreachable(name)
            | Event::Down(name)
            | Event::Stopped(name) => {
                let view = self.lock().machine.view_or_placeholder(name, time::now());
                if let Some(view) = view {
                    log_member(event, &view);
                    if view.info.is_placeholder() {
                        event::PlaceholderSilent { member: event::Member::named(name) }.note();
                    }
                    self.publish(&view);
                }
            }
        }
    }

    /// Passes a member's address to its peer, and its health to the cluster.
    fn publish(&self, view: &View) {
        let Some((cluster, peers)) = self.subscribers.get() else { return };
        if view.health == Health::Unknown {
            // Another member has told of it, so its peer need not rely on DNS.
            if let Some(peer) = peers.get(&view.info.name).filter(|_| view.incarnation > 0) {
                peer.connect_now();
            }
            return;
        }
        if let Some(peer) = peers.get(&view.info.name).filter(|_| !view.info.is_placeholder()) {
            peer.set_address(&view.info.rpc);
        }
        cluster.set_health(&view.info.name, view.health);
    }

    /// Remembers why a datagram from a seed was dropped.
    fn note_dropped(&self, from: SocketAddr, reason: DropReason) {
        let mut seeds = self.seeds();
        let is_there =
            |seed: &&mut Seed| seed.found.as_ref().is_ok_and(|found| found.contains(&from));
        if let Some(seed) = seeds.iter_mut().find(is_there) {
            seed.dropped = Some(reason);
        }
    }
}

/// Logs an event about a member. `view` is the member as it is now.
fn log_member(event: &Event, view: &View) {
    let member = &*view.info.name;
    let rpc = &view.info.rpc;
    let heartbeat = view.heartbeat;
    let reasons = &view.reasons;
    let named = event::Member::named(member);
    let incarnation = view.incarnation;
    if event::ARE_READ {
        event::ProcessKnown { member: named, process: event::Hash(view.info.process) }.note();
    }
    match event {
        Event::Learned(_) => tracing::info!(%member, %rpc, "heard of a member"),
        Event::Changed(_) => tracing::info!(%member, %rpc, "member has new settings"),
        Event::Restarted(_) => {
            event::MemberRestarted { member: named, incarnation }.note();
            tracing::info!(%member, generation = view.info.generation, "member has restarted");
        }
        Event::Up(_) => {
            event::MemberUp { member: named, incarnation }.note();
            tracing::info!(%member, %rpc, "member is up");
        }
        Event::Suspected(_) => {
            event::MemberSuspect { member: named, incarnation }.note();
            tracing::info!(%member, heartbeat, "member is suspected: {reasons}");
        }
        Event::Unreachable(_) => {
            event::MemberUnreachable { member: named, incarnation }.note();
            tracing::warn!(%member, heartbeat, "member is unreachable: {reasons}");
        }
        Event::Down(_) => {
            event::MemberDown { member: named, incarnation }.note();
            if view.health == Health::Down {
                event::SilentBeforeDown {
                    member: named,
                    silent_ns: view.heartbeat_age.as_nanos() as u64,
                }
                .note();
            }
            tracing::warn!(%member, heartbeat, "member is down: {reasons}");
        }
        Event::Stopped(_) => {
            event::MemberStopped { member: named, incarnation }.note();
            tracing::info!(%member, "member has stopped");
        }
        Event::NewerRing(_) | Event::JoinState(_) | Event::NameWanted(_) | Event::NameShared(_) => {
        }
    }
}

/// Keys that authenticate gossip. The first one signs.
fn gossip_keys(secrets: &CurrentSecrets) -> Vec<[u8; 32]> {
    let secrets = secrets.get();
    secrets.iter().flat_map(|secrets| secrets.accepted()).map(Secret::gossip_key).collect()
}
