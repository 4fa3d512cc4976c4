//! Members as operators see them: the health of each one, and the reasons for it.

use std::sync::Arc;
use std::time::Duration;

use super::members::Entry;
use super::probing::Probe;
use super::types::{Health, JoinState, MemberInfo};
use super::{Machine, hash_of};
use starling_runtime::time::Instant;

/// One member at one moment.
#[derive(Clone, PartialEq, Debug)]
pub struct View {
    /// What the member tells about itself.
    pub info: MemberInfo,
    /// What this node thinks of it.
    pub health: Health,
    /// When that began.
    pub since: Instant,
    /// Its latest heartbeat; 0 if it was never heard of.
    pub heartbeat: u64,
    /// Time since its heartbeat last rose here; if it never did, since the member was learned.
    pub heartbeat_age: Duration,
    /// How unlikely that silence is: -log10 of its chance. 0 if the member was never heard.
    pub phi: f64,
    /// Rises with each restart and each change of address.
    pub incarnation: u64,
    /// Names of the live members that suspect it, this one included.
    pub suspected_by: Vec<Arc<str>>,
    /// The reasons for `health`, in words.
    pub reasons: String,
    /// True for this process itself.
    pub is_self: bool,
}

impl Machine {
    /// All members sorted by name, this one included.
    pub fn members(&self, now: Instant) -> Vec<View> {
        let mut views: Vec<View> =
            self.members.values().map(|entry| self.view_of(entry, now)).collect();
        views.push(self.own_view(now));
        views.sort_by(|a, b| a.info.name.cmp(&b.info.name));
        views
    }

    /// The member called `name`.
    pub fn view(&self, name: &str, now: Instant) -> Option<View> {
        if name == &*self.own.info.name {
            return Some(self.own_view(now));
        }
        self.view_or_placeholder(name, now).filter(|view| !view.info.is_placeholder())
    }

    /// The other member called `name`, even if only the ring knows it.
    pub fn view_or_placeholder(&self, name: &str, now: Instant) -> Option<View> {
        self.members.get(hash_of(name)).map(|entry| self.view_of(entry, now))
    }

    /// The names of the other members that were heard, and can hold data.
    pub fn storing_members(&self) -> impl Iterator<Item = &Arc<str>> {
        let heard = self.members.values().filter(|entry| entry.health != Health::Unknown);
        let infos = heard.map(|entry| &entry.record.info);
        infos.filter(|info| info.vnodes > 0 && !info.is_placeholder()).map(|info| &info.name)
    }

    /// Health of the member called `name`; [`Health::Unknown`] if there is none.
    pub fn health(&self, name: &str) -> Health {
        if name == &*self.own.info.name {
            return self.own_health();
        }
        self.members.get(hash_of(name)).map_or(Health::Unknown, |entry| entry.health)
    }

    fn own_health(&self) -> Health {
        if self.own.version.beat.stopped() { Health::Stopped } else { Health::Up }
    }

    fn own_view(&self, now: Instant) -> View {
        let mut reasons = match self.join_state() {
            JoinState::Joining => "joining: listens before it announces itself".to_owned(),
            JoinState::Member => "this process".to_owned(),
            JoinState::Outdated { generation } => {
                format!("not announced: others know generation {generation} of its data folder")
            }
            JoinState::NameTaken { gossip } => {
                format!("not announced: a live process at {gossip} has this name")
            }
        };
        if self.recent_pauses > 0 {
            let pauses = self.recent_pauses;
            reasons += &format!("; paused {pauses} times lately, so it suspects others later");
        }
        View {
            info: self.own.info.clone(),
            health: self.own_health(),
            since: self.own_name.listening_since().unwrap_or(now),
            heartbeat: self.own.version.beat.heartbeat(),
            heartbeat_age: Duration::ZERO,
            phi: 0.0,
            incarnation: self.own.version.incarnation,
            suspected_by: Vec::new(),
            reasons,
            is_self: true,
        }
    }

    fn view_of(&self, entry: &Entry, now: Instant) -> View {
        let name_of = |hash: u64| self.members.get(hash).map(|e| e.record.info.name.clone());
        let reporters = self.reporters(entry, now);
        let mut suspected_by: Vec<Arc<str>> = reporters.into_iter().filter_map(name_of).collect();
        if entry.probe == Probe::Failed {
            suspected_by.push(self.own.info.name.clone());
        }
        suspected_by.sort();
        View {
            info: entry.record.info.clone(),
            health: entry.health,
            since: entry.health_since,
            heartbeat: entry.record.version.beat.heartbeat(),
            heartbeat_age: now.since(entry.arrivals.last),
            phi: self.detector.phi(&entry.arrivals, now),
            incarnation: entry.record.version.incarnation,
            reasons: self.reasons(entry, &suspected_by, now),
            suspected_by,
            is_self: false,
        }
    }

    fn reasons(&self, entry: &Entry, suspected_by: &[Arc<str>], now: Instant) -> String {
        let silence = now.since(entry.arrivals.last).as_secs_f64();
        let limit = self.detector.silence_limit(&entry.arrivals).as_secs_f64();
        let phi = self.detector.phi(&entry.arrivals, now);
        let mut text = match entry.health {
            Health::Stopped => return "said goodbye".to_owned(),
            Health::Unknown => format!("known for {silence:.1} s, never heard"),
            Health::Up if silence <= limit => format!("heartbeat {silence:.1} s ago"),
            Health::Unreachable => {
                let datacenter = &entry.record.info.datacenter;
                return format!(
                    "silent for {silence:.1} s, like all members of datacenter {datacenter:?}. It \
                     may run there"
                );
            }
            Health::Up | Health::Suspect | Health::Down => {
                format!("silent for {silence:.1} s (phi {phi:.1}; up to {limit:.1} s is normal)")
            }
        };
        text += match entry.probe {
            Probe::Idle => "",
            Probe::Direct { .. } => "; a ping is under way",
            Probe::Indirect { .. } => "; no answer to a ping, other members try too",
            Probe::Failed => "; no answer to pings, neither direct nor through others",
        };
        if !suspected_by.is_empty() {
            text += &format!("; suspected by {}", suspected_by.join(", "));
        }
        let needed = self.reporters_needed();
        if entry.health == Health::Suspect && suspected_by.len() < needed {
            text += &format!("; down when {needed} live members suspect it");
        }
        text
    }
}
