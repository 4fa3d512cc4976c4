//! Runs the schedules of each experiment, and computes the rows of the tables.

use std::time::{Duration, Instant as Stopwatch};

use serde::Serialize;

use crate::dice::Dice;

use super::Factory;
use super::judge::{self, Detections};
use super::network::Network;
use super::schedule::Schedule;
use super::simulation::{self, Outcome};
use crate::quality::percentile;

/// The size of the experiments.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// Seed of all random draws.
    pub seed: u64,
    /// Cluster sizes for crashes and mistakes.
    pub sizes: Vec<usize>,
    /// Approximate number of observers of crashes, over all runs of one cluster size.
    pub crash_observers: usize,
    /// Simulated time of each scenario and cluster size: hours, times members.
    pub node_hours: u64,
    /// Length of the long scenarios in hours; 0: they are as short as the others.
    pub long_hours: u64,
    /// Cluster sizes for the experiment in which all members start at once, with one seed.
    pub joins: Vec<usize>,
}

impl Plan {
    /// The full tables. They take minutes.
    pub fn full(seed: u64) -> Self {
        Self {
            seed,
            sizes: vec![3, 5, 10, 100],
            crash_observers: 1_000,
            node_hours: 24,
            long_hours: 24,
            joins: vec![100, 1_000],
        }
    }

    /// A first look. It takes seconds.
    pub fn quick(seed: u64) -> Self {
        Self {
            seed,
            sizes: vec![3, 10],
            crash_observers: 200,
            node_hours: 4,
            long_hours: 0,
            joins: vec![100],
        }
    }
}

/// Cluster size of the long scenarios.
const LONG_MEMBERS: usize = 10;

/// Cluster size from which a detector that is slow to simulate gets less simulated time.
const MANY_MEMBERS: usize = 100;

/// Time from a crash to the restart, and from there to the end of the run.
const AWAY: Duration = Duration::from_secs(45);

/// Length of a pause.
const PAUSE: Duration = Duration::from_secs(3);

/// Time for which a flapping link is cut, and then works.
const FLAP: Duration = Duration::from_secs(10);

/// Length of a run in which all members start at once.
const JOIN: Duration = Duration::from_secs(60);

/// Faults of a run in which mistakes are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    Quiet,
    LossOne,
    LossFive,
    Pauses,
    BadLink,
    FlappingLink,
    Datacenters,
}

impl Scenario {
    const ALL: [Self; 7] = [
        Self::Quiet,
        Self::LossOne,
        Self::LossFive,
        Self::Pauses,
        Self::BadLink,
        Self::FlappingLink,
        Self::Datacenters,
    ];

    const LONG: [Self; 3] = [Self::LossOne, Self::Pauses, Self::Datacenters];

    const fn name(self) -> &'static str {
        match self {
            Self::Quiet => "quiet",
            Self::LossOne => "1 % loss",
            Self::LossFive => "5 % loss, 1 % twice",
            Self::Pauses => "3 s pauses",
            Self::BadLink => "one bad link",
            Self::FlappingLink => "flapping link",
            Self::Datacenters => "two datacenters",
        }
    }

    fn schedule(self, seed: u64, members: usize, measured: Duration) -> Schedule {
        let quiet = Schedule::quiet(seed, members, measured);
        let lossy = |lost_per_mille, twice_per_mille| Network {
            lost_per_mille,
            twice_per_mille,
            ..Network::default()
        };
        match self {
            Self::Quiet => quiet,
            Self::LossOne => Schedule { network: lossy(10, 0), ..quiet },
            Self::LossFive => Schedule { network: lossy(50, 10), ..quiet },
            Self::Pauses => quiet.with_pauses(PAUSE),
            Self::BadLink => quiet.with_bad_link(),
            Self::FlappingLink => quiet.with_flapping_link(FLAP),
            Self::Datacenters => {
                Schedule { network: Network { is_wide: true, ..Network::default() }, ..quiet }
            }
        }
    }
}

/// Times in which one detector notices crashes and restarts, in ms; `None`: no data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CrashRow {
    /// Number of members.
    pub members: usize,
    /// Name of the detector.
    pub subject: &'static str,
    /// Number of runs, with one crash each.
    pub runs: usize,
    /// Detection time, median.
    pub p50_ms: Option<u64>,
    /// Detection time, 99th percentile.
    pub p99_ms: Option<u64>,
    /// Detection time, maximum.
    pub max_ms: Option<u64>,
    /// Time until the last observer, median of the runs.
    pub agreed_p50_ms: Option<u64>,
    /// Time until the last observer, 99th percentile of the runs.
    pub agreed_p99_ms: Option<u64>,
    /// Observers that did not have the member down when it restarted.
    pub missed: usize,
    /// Time until an observer has the restarted member up, median.
    pub back_p50_ms: Option<u64>,
    /// Time until an observer has the restarted member up, 99th percentile.
    pub back_p99_ms: Option<u64>,
    /// Observers that never had the restarted member up.
    pub not_back: usize,
}

/// Mistakes and traffic of one detector, in one scenario and cluster size.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MistakeRow {
    /// Name of the scenario.
    pub scenario: &'static str,
    /// Number of members.
    pub members: usize,
    /// Name of the detector.
    pub subject: &'static str,
    /// Simulated hours.
    pub hours: f64,
    /// Number of mistakes.
    pub mistakes: usize,
    /// Mistakes for each member and hour.
    pub per_node_hour: f64,
    /// Length of a mistake in ms, median; `None`: no mistakes.
    pub lasted_p50_ms: Option<u64>,
    /// Length of the longest mistake in ms.
    pub lasted_max_ms: Option<u64>,
    /// Average bytes that a member sends in a second.
    pub bytes_per_s: u64,
    /// Most bytes that a member sent in one second.
    pub busiest_second_bytes: u64,
    /// Size of the largest datagram, in bytes.
    pub largest_datagram_bytes: usize,
}

/// Result of a run in which all members start at once.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct JoinRow {
    /// Number of members.
    pub members: usize,
    /// Name of the detector.
    pub subject: &'static str,
    /// Why there was no run. The other figures are empty then.
    pub skipped: Option<&'static str>,
    /// Time until every member had every other up, in ms; `None`: not before the end.
    pub complete_ms: Option<u64>,
    /// Share of pairs in which the first member has the second up, at the end.
    pub up_percent: f64,
    /// Average bytes that a member sends in a second.
    pub bytes_per_s: u64,
    /// Most bytes that a member sent in one second.
    pub busiest_second_bytes: u64,
    /// Real time of the simulation. Only this figure depends on the computer.
    pub wall_ms: u64,
}

/// The rows of all tables.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Tables {
    /// Seed of all random draws.
    pub seed: u64,
    /// Name and settings of each detector.
    pub subjects: Vec<(&'static str, String)>,
    /// Detection of crashes and restarts.
    pub crashes: Vec<CrashRow>,
    /// Mistakes and traffic.
    pub mistakes: Vec<MistakeRow>,
    /// Runs in which all members start at once.
    pub joins: Vec<JoinRow>,
}

/// Runs all experiments of the plan with each detector. Calls `progress` before each row.
pub fn run(factories: &[&dyn Factory], plan: &Plan, progress: &mut dyn FnMut(&str)) -> Tables {
    let subjects = factories.iter().map(|factory| (factory.name(), factory.settings())).collect();
    let mut tables = Tables {
        seed: plan.seed,
        subjects,
        crashes: Vec::new(),
        mistakes: Vec::new(),
        joins: Vec::new(),
    };
    for &members in &plan.sizes {
        for factory in factories {
            progress(&format!("{} crashes at {members}", factory.name()));
            tables.crashes.push(crashes(*factory, plan, members));
        }
    }
    for scenario in Scenario::ALL {
        for &members in &plan.sizes {
            for factory in factories {
                progress(&format!("{} {} at {members}", factory.name(), scenario.name()));
                tables.mistakes.push(mistakes(*factory, plan, scenario, members));
            }
        }
    }
    for &members in &plan.joins {
        for factory in factories {
            progress(&format!("{} start of {members}", factory.name()));
            tables.joins.push(join(*factory, plan, members));
        }
    }
    tables
}

fn crashes(factory: &dyn Factory, plan: &Plan, members: usize) -> CrashRow {
    let runs = (plan.crash_observers / members).clamp(1, 200);
    let mut found = Detections::default();
    let mut die = Dice::new(plan.seed).stream("lab crash runs", members as u64, 0);
    for _ in 0..runs {
        let seed = die.within(0, u64::MAX);
        // The crash is in the first ten seconds. Then come the time away and the time to return.
        let measured = Duration::from_secs(10) + AWAY + AWAY;
        let schedule = Schedule::quiet(seed, members, measured).with_crash(AWAY);
        found.extend(judge::detections(&schedule, &simulation::run(factory, &schedule)));
    }
    CrashRow {
        members,
        subject: factory.name(),
        runs,
        p50_ms: ms(percentile(&found.times, 50)),
        p99_ms: ms(percentile(&found.times, 99)),
        max_ms: ms(percentile(&found.times, 100)),
        agreed_p50_ms: ms(percentile(&found.agreements, 50)),
        agreed_p99_ms: ms(percentile(&found.agreements, 99)),
        missed: found.missed,
        back_p50_ms: ms(percentile(&found.back, 50)),
        back_p99_ms: ms(percentile(&found.back, 99)),
        not_back: found.never_back,
    }
}

fn mistakes(factory: &dyn Factory, plan: &Plan, scenario: Scenario, members: usize) -> MistakeRow {
    let long = plan.long_hours > 0 && members == LONG_MEMBERS && Scenario::LONG.contains(&scenario);
    let hours = if long { plan.long_hours * members as u64 } else { plan.node_hours };
    let slowness = if long || members >= MANY_MEMBERS { factory.slowness() } else { 1 };
    let measured = Duration::from_secs(hours * 3_600 / members as u64 / slowness);
    let mut die = Dice::new(plan.seed).stream(scenario.name(), members as u64, 0);
    let schedule = scenario.schedule(die.within(0, u64::MAX), members, measured);
    let outcome = simulation::run(factory, &schedule);
    let found = judge::mistakes(&schedule, &outcome);
    MistakeRow {
        scenario: scenario.name(),
        members,
        subject: factory.name(),
        hours: measured.as_secs_f64() / 3_600.0,
        mistakes: found.durations.len(),
        per_node_hour: found.durations.len() as f64 / found.node_hours,
        lasted_p50_ms: ms(percentile(&found.durations, 50)),
        lasted_max_ms: ms(percentile(&found.durations, 100)),
        bytes_per_s: bytes_per_s(&outcome, measured),
        busiest_second_bytes: busiest(&outcome),
        largest_datagram_bytes: outcome.traffic.iter().map(|t| t.largest).max().unwrap_or(0),
    }
}

fn join(factory: &dyn Factory, plan: &Plan, members: usize) -> JoinRow {
    let mut row = JoinRow {
        members,
        subject: factory.name(),
        skipped: None,
        complete_ms: None,
        up_percent: 0.0,
        bytes_per_s: 0,
        busiest_second_bytes: 0,
        wall_ms: 0,
    };
    if let Some((_, why)) = factory.limit().filter(|(most, _)| members > *most) {
        return JoinRow { skipped: Some(why), ..row };
    }
    let seed = Dice::new(plan.seed).stream("lab join", members as u64, 0).within(0, u64::MAX);
    let schedule =
        Schedule { seeds: 1, warm_up: Duration::ZERO, ..Schedule::quiet(seed, members, JOIN) };
    let schedule = Schedule { length: JOIN, ..schedule };
    let stopwatch = Stopwatch::now();
    let outcome = simulation::run(factory, &schedule);
    row.wall_ms = u64::try_from(stopwatch.elapsed().as_millis()).unwrap_or(u64::MAX);
    row.complete_ms = ms(judge::complete_after(&outcome));
    row.up_percent = 100.0 * outcome.up as f64 / (members * (members - 1)) as f64;
    row.bytes_per_s = bytes_per_s(&outcome, JOIN);
    row.busiest_second_bytes = busiest(&outcome);
    row
}

fn bytes_per_s(outcome: &Outcome, measured: Duration) -> u64 {
    let sent: u64 = outcome.traffic.iter().map(|t| t.bytes).sum();
    sent / measured.as_secs().max(1) / (outcome.traffic.len() as u64).max(1)
}

fn busiest(outcome: &Outcome) -> u64 {
    outcome.traffic.iter().map(|t| t.busiest).max().unwrap_or(0)
}

fn ms(time: Option<Duration>) -> Option<u64> {
    time.map(|t| u64::try_from(t.as_millis()).unwrap_or(u64::MAX))
}
