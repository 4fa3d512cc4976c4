//! Gives turns to owners, sends as much as their pacers allow, and removes what was acked.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use starling_runtime::mutant;
use starling_runtime::time::Instant;

use super::route::{Route, others_live, recipients};
use super::session::{Next, Session, next_hint};
use super::{Delivery, Hint, Holder, Options, Removal, State};
use crate::hint_pace::Pacer;
use crate::key::Key;

/// Shortest time between two checks of all owners: changes of membership come in groups.
const CHECK_PAUSE: Duration = Duration::from_millis(50);

/// How often one delivery follows a replica that has moved. Several may have, each more than once.
const REDIRECTS_MAX: u8 = 8;

/// The delivery of all hints of one node.
pub struct Machine {
    options: Options,
    sessions: BTreeMap<Arc<str>, Session>,
    /// The owner that had the last turn.
    last_turn: Option<Arc<str>>,
    in_flight_bytes: usize,
    /// What the last check has found, until it is taken.
    progress: Option<BTreeMap<Arc<str>, Progress>>,
    checked_at: Instant,
    /// Membership may have changed since the last check.
    has_changed: bool,
    /// A search for hints to send stopped half-way, so that other tasks get their turn.
    is_searching: bool,
}

/// What was last done for one owner.
#[derive(Clone, Debug)]
pub struct Progress {
    /// What becomes of its hints.
    pub state: State,
    /// Hints that were removed since it had none.
    pub delivered: u64,
    /// Knows the rate.
    pub pacer: Pacer,
}

impl Machine {
    /// A machine that looks for hints soon after `now`.
    pub fn new(options: Options, now: Instant) -> Self {
        Self {
            options,
            sessions: BTreeMap::new(),
            last_turn: None,
            in_flight_bytes: 0,
            progress: None,
            checked_at: now,
            has_changed: true,
            is_searching: false,
        }
    }

    /// Sends what may be sent now. Call it again at the time that it returns, and after
    /// [`answered`](Self::answered) or [`note_change`](Self::note_change).
    pub fn tick(&mut self, holder: &mut impl Holder, now: Instant) -> Instant {
        if now >= self.next_check() {
            self.check(holder, now);
        }
        self.send_all(holder, now);
        self.wake_at(holder, now)
    }

    /// Notes that the ring or the health of a member may have changed.
    pub fn note_change(&mut self) {
        self.has_changed = true;
    }

    /// Ends all pauses. An owner may take under a new ring what it has refused before: the ring may
    /// have admitted its directory, or given it the replica.
    pub fn note_new_ring(&mut self) {
        if mutant("new-ring-ends-no-pause") {
            return;
        }
        for session in self.sessions.values_mut() {
            session.pacer.forget_failures();
        }
    }

    /// Sends a hint again at once, after a recipient has said that its replica has moved. A holder
    /// learns that for one partition at a time, so it must not pause for each. Returns the delivery
    /// if it has failed instead.
    pub fn redirect(holder: &mut impl Holder, delivery: Delivery) -> Option<Delivery> {
        let may_follow = delivery.redirects < REDIRECTS_MAX
            && delivery.route != Route::Others
            && !mutant("moved-replica-pauses-hints");
        let hint = holder.hint(&delivery.owner, &delivery.key).filter(|_| may_follow);
        let Some(hint) = hint else { return Some(delivery) };
        let (route, homes) = recipients(holder, &delivery.owner, &delivery.key, delivery.route);
        let (digest, redirects) = (hint.object.digest(), delivery.redirects + 1);
        holder.send(Delivery { route, digest, redirects, ..delivery }, hint.object, homes);
        None
    }

    /// Ends a delivery. `is_acked`: all its recipients have it durably. Returns true if the hint
    /// was removed; else it is sent again.
    pub fn answered(
        &mut self,
        holder: &mut impl Holder,
        delivery: &Delivery,
        is_acked: bool,
        now: Instant,
    ) -> bool {
        let Delivery { owner, key, route, .. } = delivery;
        // If N has begun to change meanwhile, the owner may drop its copy.
        let may_be_dropped = *route == Route::Owner && holder.is_provisional(owner, key);
        if is_acked || !mutant("failed-hint-stays-in-flight") {
            self.in_flight_bytes -= delivery.bytes;
        }
        let clients_wait = holder.clients_wait();
        let Some(session) = self.sessions.get_mut(owner) else { return false };
        session.in_flight.remove(key);
        let has_arrived = is_acked && !may_be_dropped || mutant("undelivered-hint-is-dropped");
        let removal = has_arrived.then(|| holder.remove(owner, key, delivery.digest));
        match removal {
            None | Some(Removal::Failed) => session.pacer.failed(now, delivery.sent),
            Some(Removal::Grown) => session.pacer.delivered(now, delivery.sent, clients_wait),
            Some(Removal::Removed) => {
                session.pacer.delivered(now, delivery.sent, clients_wait);
                session.delivered += 1;
                session.expired += u64::from(*route == Route::Others);
            }
        }
        removal == Some(Removal::Removed)
    }

    /// The progress of each owner, if a check has found it since the last call.
    pub fn take_progress(&mut self) -> Option<BTreeMap<Arc<str>, Progress>> {
        self.progress.take()
    }

    /// True if it knows of no owner, and counts nothing as in flight.
    pub fn is_idle(&self) -> bool {
        self.sessions.is_empty() && self.in_flight_bytes == 0
    }

    fn next_check(&self) -> Instant {
        let wait = if self.has_changed { CHECK_PAUSE } else { self.options.check_interval };
        self.checked_at + if mutant("hints-wait-five-times-as-long") { wait * 5 } else { wait }
    }

    /// Time of the next work that no event announces.
    fn wake_at(&self, holder: &mut impl Holder, now: Instant) -> Instant {
        if self.is_searching {
            return now;
        }
        let paused = self.sessions.values().filter_map(|session| session.pacer.paused_until(now));
        let active = self.sessions.values().filter(|session| session.active);
        let paced = active.clone().filter_map(|session| session.pacer.paced_until(now));
        let wide_free_at = holder.wide_free_at(now);
        let is_held_back = wide_free_at > now && active.clone().any(|s| s.datacenter.is_some());
        let budgeted = is_held_back.then_some(wide_free_at);
        paused.chain(paced).chain(budgeted).chain([self.next_check()]).min().unwrap_or(now)
    }

    /// Finds the owners that have hints, and chooses where the hints of each go.
    fn check(&mut self, holder: &impl Holder, now: Instant) {
        self.checked_at = now;
        self.has_changed = false;
        let kept = holder.backlogs();
        for stats in &kept {
            if !self.sessions.contains_key(&stats.owner) {
                self.sessions.insert(stats.owner.clone(), Session::new(&self.options));
            }
        }
        let has_hints: BTreeSet<&Arc<str>> = kept.iter().map(|stats| &stats.owner).collect();
        self.sessions
            .retain(|owner, session| has_hints.contains(owner) || !session.in_flight.is_empty());
        for (owner, session) in &mut self.sessions {
            let stats = kept.iter().find(|stats| stats.owner == *owner);
            let kept = stats.map_or((0, Duration::ZERO), |stats| (stats.count, stats.age));
            session.datacenter = holder.datacenter(owner);
            session.choose_route(owner, kept, (holder, &self.options), now);
        }
        self.progress = Some(self.progress_at(now));
    }

    fn progress_at(&self, now: Instant) -> BTreeMap<Arc<str>, Progress> {
        let progress = self.sessions.iter().map(|(owner, session)| {
            let state = session.state(now);
            let pacer = session.pacer.clone();
            (owner.clone(), Progress { state, delivered: session.delivered, pacer })
        });
        progress.collect()
    }

    /// Gives turns to owners, and sends what may be sent.
    fn send_all(&mut self, holder: &mut impl Holder, now: Instant) {
        self.is_searching = false;
        let mut turns = 0;
        for session in self.sessions.values_mut() {
            if session.active && !session.is_ready(now) {
                session.pause();
            }
            turns += usize::from(session.active);
        }
        let active =
            |(owner, session): (&Arc<str>, &Session)| session.active.then(|| owner.clone());
        for owner in self.sessions.iter().filter_map(active).collect::<Vec<_>>() {
            turns -= usize::from(!self.send_to(holder, &owner, now));
        }
        for owner in self.owners_in_turn() {
            if turns >= self.options.owners_max {
                break;
            }
            let Some(session) = self.sessions.get_mut(&owner) else { continue };
            if session.active || !session.is_ready(now) {
                continue;
            }
            session.active = true;
            self.last_turn = Some(owner.clone());
            turns += usize::from(self.send_to(holder, &owner, now));
        }
    }

    /// All owners in order of their names, from the one behind the last turn and around.
    fn owners_in_turn(&self) -> Vec<Arc<str>> {
        let from = self.last_turn.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let behind = self.sessions.range::<Arc<str>, _>((from, Bound::Unbounded));
        let behind = behind.map(|(owner, _)| owner);
        behind.chain(self.sessions.keys()).take(self.sessions.len()).cloned().collect()
    }

    /// Sends as many hints as may be sent to an owner whose turn it is. Returns false when none is
    /// left to send or in flight: then the owner's turn has ended.
    fn send_to(&mut self, holder: &mut impl Holder, owner: &Arc<str>, now: Instant) -> bool {
        loop {
            let Some(session) = self.sessions.get_mut(owner) else { return false };
            let is_held_back = session.datacenter.is_some() && holder.wide_free_at(now) > now;
            if is_held_back
                || !session.pacer.may_send(now)
                || !has_room(&self.options, self.in_flight_bytes)
            {
                return true;
            }
            let only_old = session.route == Route::Others;
            let is_wanted = |key: &Key, hint: &Hint| {
                !only_old || hint.age >= self.options.max_age && others_live(holder, owner, key)
            };
            match next_hint(holder, owner, session, is_wanted) {
                Next::Hint(key, hint) => self.send(holder, owner, key, hint, now),
                Next::Unknown => {
                    self.is_searching = true;
                    return true;
                }
                Next::End => {
                    if session.in_flight.is_empty() {
                        session.end_turn(holder, owner, &self.options, now);
                    }
                    return session.active;
                }
            }
        }
    }

    /// Sends one hint.
    fn send(
        &mut self,
        holder: &mut impl Holder,
        owner: &Arc<str>,
        key: Key,
        hint: Hint,
        now: Instant,
    ) {
        let Some(session) = self.sessions.get_mut(owner) else { return };
        let (route, homes) = recipients(holder, owner, &key, session.route);
        session.in_flight.insert(key.clone());
        let delivery = Delivery {
            owner: owner.clone(),
            datacenter: session.datacenter,
            bytes: key.size_bytes() + hint.object.size_bytes(),
            key,
            route,
            // Two old hints must not end each other: both would be dropped.
            is_sloppy: route != Route::Others || mutant("old-hint-ends-as-a-hint"),
            deadline: now + self.options.ack_timeout,
            digest: hint.object.digest(),
            sent: session.pacer.sent(now),
            redirects: 0,
        };
        self.in_flight_bytes += delivery.bytes;
        holder.send(delivery, hint.object, homes);
    }
}

/// True if one more hint may be sent.
fn has_room(options: &Options, in_flight_bytes: usize) -> bool {
    in_flight_bytes == 0 || in_flight_bytes < options.in_flight_bytes_max
}
