//! Compares what members believed with what was true.
//!
//! A member is dead from its crash to its restart. Otherwise it runs, even if it is paused or its
//! links are cut. [`detectors`](super) defines the figures.

use std::collections::BTreeMap;
use std::time::Duration;

use starling::runtime::time::Instant;

use super::schedule::{BEGIN, Incident, Schedule};
use super::simulation::{Change, Outcome};
use super::{Belief, MemberIndex};

/// Detections of crashes and restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Detections {
    /// Detection time, for each crash and observer.
    pub times: Vec<Duration>,
    /// Time until the last observer, for each crash that all observers detected.
    pub agreements: Vec<Duration>,
    /// Number of observers that did not have the member down at its restart, over all crashes.
    pub missed: usize,
    /// Time from the restart until the member is up again, for each observer that had it down.
    pub back: Vec<Duration>,
    /// Number of observers that had the member down at its restart, and never up again.
    pub never_back: usize,
}

impl Detections {
    /// Adds the detections of another run.
    pub fn extend(&mut self, other: Self) {
        self.times.extend(other.times);
        self.agreements.extend(other.agreements);
        self.missed += other.missed;
        self.back.extend(other.back);
        self.never_back += other.never_back;
    }
}

/// Running members that were taken for dead.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Mistakes {
    /// Length of each mistake. The end of the run ends them all.
    pub durations: Vec<Duration>,
    /// Measured hours, times members.
    pub node_hours: f64,
}

/// Measures how fast the observers detect each crash and restart of the schedule.
pub(crate) fn detections(schedule: &Schedule, outcome: &Outcome) -> Detections {
    let mut found = Detections::default();
    for (at, incident) in &schedule.incidents {
        let Incident::Crash(victim) = *incident else { continue };
        let back = restart_of(schedule, victim, *at);
        let until = back.unwrap_or(outcome.ended);
        let next = crash_of(schedule, victim, until).unwrap_or(outcome.ended);
        let mut times = Vec::new();
        let missed_before = found.missed;
        for observer in (0..schedule.members).filter(|o| is_running(schedule, *o, *at, until)) {
            let view: Vec<&Change> = outcome
                .changes
                .iter()
                .filter(|c| c.observer == observer && c.subject == victim)
                .collect();
            let Some(believed) = down_since(&view, until) else {
                found.missed += 1;
                continue;
            };
            times.push(believed.since(*at));
            if back.is_some() {
                match view.iter().find(|c| c.at > until && c.at < next && c.after == Belief::Up) {
                    Some(change) => found.back.push(change.at.since(until)),
                    None => found.never_back += 1,
                }
            }
        }
        if found.missed == missed_before {
            found.agreements.extend(times.iter().max());
        }
        found.times.extend(times);
    }
    found
}

/// Start of the belief that the member is down, if the observer holds it at `until`.
fn down_since(view: &[&Change], until: Instant) -> Option<Instant> {
    let last = view.iter().rfind(|c| c.at <= until)?;
    (last.after == Belief::Down).then_some(last.at)
}

/// Finds the mistakes after the warm-up.
pub fn mistakes(schedule: &Schedule, outcome: &Outcome) -> Mistakes {
    let from = schedule.measured_from();
    let mut durations = Vec::new();
    let mut open: BTreeMap<(MemberIndex, MemberIndex), Instant> = BTreeMap::new();
    let mut deaths = deaths(schedule).into_iter().peekable();
    for change in &outcome.changes {
        // A mistake ends when the member really dies.
        while let Some((at, dead)) = deaths.next_if(|(at, _)| *at <= change.at) {
            close(&mut open, &mut durations, |(_, subject)| *subject == dead, at);
        }
        let pair = (change.observer, change.subject);
        if change.after == Belief::Down {
            let was_up = matches!(change.before, Belief::Up | Belief::Suspect);
            let runs = is_running(schedule, change.subject, change.at, change.at);
            if was_up && runs && change.at >= from {
                open.insert(pair, change.at);
            }
        } else if let Some(since) = open.remove(&pair) {
            durations.push(change.at.since(since));
        }
    }
    for (at, dead) in deaths {
        close(&mut open, &mut durations, |(_, subject)| *subject == dead, at);
    }
    close(&mut open, &mut durations, |_| true, outcome.ended);
    let hours = outcome.ended.since(from).as_secs_f64() / 3_600.0;
    Mistakes { durations, node_hours: hours * schedule.members as f64 }
}

fn close(
    open: &mut BTreeMap<(MemberIndex, MemberIndex), Instant>,
    durations: &mut Vec<Duration>,
    which: impl Fn(&(MemberIndex, MemberIndex)) -> bool,
    at: Instant,
) {
    let closed: Vec<_> = open.keys().filter(|pair| which(pair)).copied().collect();
    durations.extend(closed.iter().filter_map(|pair| open.remove(pair)).map(|s| at.since(s)));
}

/// Time from the start until every member had every other up; `None`: never.
pub(crate) fn complete_after(outcome: &Outcome) -> Option<Duration> {
    outcome.complete.map(|at| at.since(BEGIN))
}

fn deaths(schedule: &Schedule) -> Vec<(Instant, MemberIndex)> {
    let crash = |(at, incident): &(Instant, Incident)| match incident {
        Incident::Crash(index) => Some((*at, *index)),
        Incident::Restart(_)
        | Incident::Pause(_)
        | Incident::Resume(_)
        | Incident::Cut(..)
        | Incident::Heal(..) => None,
    };
    schedule.incidents.iter().filter_map(crash).collect()
}

fn restart_of(schedule: &Schedule, index: MemberIndex, after: Instant) -> Option<Instant> {
    let found = |(at, incident): &&(Instant, Incident)| {
        *at > after && *incident == Incident::Restart(index)
    };
    schedule.incidents.iter().find(found).map(|(at, _)| *at)
}

fn crash_of(schedule: &Schedule, index: MemberIndex, after: Instant) -> Option<Instant> {
    deaths(schedule).into_iter().find(|(at, dead)| *at > after && *dead == index).map(|(at, _)| at)
}

/// True if the member runs without a crash from `from` to `to`.
fn is_running(schedule: &Schedule, index: MemberIndex, from: Instant, to: Instant) -> bool {
    deaths(schedule)
        .into_iter()
        .filter(|(at, dead)| *dead == index && *at <= to)
        .all(|(at, _)| restart_of(schedule, index, at).is_some_and(|back| back <= from))
}
