//! Measures the failure detector in the runs of a sweep.
//!
//! The table has a row for each [`Scenario`]. A moment belongs to the scenario of the worst fault
//! that is active, or ended less than the detector's bound ago. The bound is the time within which
//! a death must be noticed.
//!
//! | figure | meaning |
//! |---|---|
//! | detection | time from the death of a process until another node has it down |
//! | agreement | time until the last node has it down, if all do |
//! | missed | nodes that never have it down, though it is dead for longer than the bound |
//! | mistaken | beliefs that a running process is down, even if it is paused or cut off |
//! | mistake | time until the node has it up again, or one of the two processes ends |

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::evidence::{
    Belief, Disturbance, Effect, Ending, Evidence, Fault, Health, Membership, Process, Target,
};

/// The worst fault at a time, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scenario {
    /// No fault that matters to the detector.
    Quiet,
    /// A link lost, delayed or copied packets.
    Loss,
    /// A process was dead, or had just started.
    Crash,
    /// A process was paused.
    Pauses,
    /// A link was cut in one direction.
    OneWay,
    /// A link was cut in both directions.
    Partition,
}

/// The figures of each scenario that occurred.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quality {
    rows: BTreeMap<Scenario, Row>,
}

/// The figures of one scenario.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Row {
    detection_ms: Vec<u64>,
    agreement_ms: Vec<u64>,
    missed: u64,
    mistakes_ms: Vec<u64>,
    node_ms: u64,
}

impl Scenario {
    /// All scenarios, in the order of the table.
    pub const ALL: [Scenario; 6] = [
        Scenario::Quiet,
        Scenario::Loss,
        Scenario::Crash,
        Scenario::Pauses,
        Scenario::OneWay,
        Scenario::Partition,
    ];

    /// The name in the table.
    pub const fn name(self) -> &'static str {
        match self {
            Scenario::Quiet => "quiet",
            Scenario::Loss => "loss",
            Scenario::Crash => "crash",
            Scenario::Pauses => "pauses",
            Scenario::OneWay => "one way",
            Scenario::Partition => "partition",
        }
    }
}

impl Quality {
    /// Measures one run. The result is empty if its nodes do not gossip.
    pub fn measure(evidence: &Evidence) -> Self {
        let mut quality = Self::default();
        let Some(membership) = &evidence.membership else { return quality };
        let run = Run { membership, disturbances: &evidence.disturbances };
        run.deaths(&mut quality);
        run.mistakes(&mut quality);
        run.time(&mut quality);
        quality
    }

    /// Adds the figures of `other`.
    pub fn add(&mut self, other: &Quality) {
        for (scenario, row) in &other.rows {
            let own = self.rows.entry(*scenario).or_default();
            own.detection_ms.extend(&row.detection_ms);
            own.agreement_ms.extend(&row.agreement_ms);
            own.missed += row.missed;
            own.mistakes_ms.extend(&row.mistakes_ms);
            own.node_ms += row.node_ms;
        }
    }

    /// True if there are no figures.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Renders the table, or an empty text if there are no figures.
    pub fn render(&self) -> String {
        let mut page = String::new();
        if self.is_empty() {
            return page;
        }
        put(
            &mut page,
            "detector",
            [
                "found",
                "p50",
                "p99",
                "agreed p50",
                "p99",
                "missed",
                "mistaken",
                "/node-h",
                "for p50",
            ],
        );
        for scenario in Scenario::ALL {
            let Some(row) = self.rows.get(&scenario) else { continue };
            let hours = row.node_ms as f64 / 3.6e6;
            let rate = format!("{:.2}", row.mistakes_ms.len() as f64 / hours.max(1e-9));
            let cells = [
                row.detection_ms.len().to_string(),
                in_seconds(&row.detection_ms, 50),
                in_seconds(&row.detection_ms, 99),
                in_seconds(&row.agreement_ms, 50),
                in_seconds(&row.agreement_ms, 99),
                row.missed.to_string(),
                row.mistakes_ms.len().to_string(),
                rate,
                in_seconds(&row.mistakes_ms, 50),
            ];
            put(&mut page, &format!("  {}", scenario.name()), cells.each_ref().map(String::as_str));
        }
        page
    }

    fn row(&mut self, scenario: Scenario) -> &mut Row {
        self.rows.entry(scenario).or_default()
    }
}

struct Run<'a> {
    membership: &'a Membership,
    disturbances: &'a [Disturbance],
}

impl Run<'_> {
    fn deaths(&self, quality: &mut Quality) {
        for death in &self.membership.processes {
            let Some((died_ns, Ending::Killed)) = death.end else { continue };
            let next = self.processes_of(death).find(|process| process.start_ns >= died_ns);
            let back_ns = next.map_or(self.membership.end_ns, |process| process.start_ns);
            let mut found = Vec::new();
            let mut missed = 0;
            for observer in self.expected_observers(death, died_ns, back_ns) {
                let heard = self.beliefs(observer, death).find(|belief| {
                    (died_ns..back_ns).contains(&belief.at_ns) && is_gone(belief.state)
                });
                match heard {
                    Some(belief) => found.push(belief.at_ns - died_ns),
                    None => missed += 1,
                }
            }
            let late = back_ns - died_ns > self.membership.down_within_ns;
            let last_ns = found.iter().copied().max().unwrap_or(0);
            let own = [Effect::Down.on(death.node), Effect::PowerLoss.on(death.node)];
            let others = |fault| !own.contains(&fault);
            let row = quality.row(self.scenario(died_ns, died_ns + last_ns, &others));
            row.detection_ms.extend(found.iter().map(|ns| ns / 1_000_000));
            row.missed += if late { missed } else { 0 };
            if missed == 0 && !found.is_empty() {
                row.agreement_ms.push(last_ns / 1_000_000);
            }
        }
    }

    /// Processes of other nodes that should notice the death. They started at least one bound
    /// before it, and ran until the dead process was back or the bound was over.
    fn expected_observers(
        &self,
        death: &Process,
        died_ns: u64,
        back_ns: u64,
    ) -> impl Iterator<Item = &Process> {
        let bound_ns = self.membership.down_within_ns;
        let node = death.node;
        let until_ns = back_ns.min(died_ns + bound_ns);
        self.membership.processes.iter().filter(move |process| {
            process.node != node
                && process.start_ns + bound_ns <= died_ns
                && process.end.is_none_or(|(end_ns, _)| end_ns >= until_ns)
        })
    }

    fn mistakes(&self, quality: &mut Quality) {
        for belief in self.membership.beliefs.iter().filter(|b| b.state == Health::Down) {
            let alive = |process: &&Process, node| {
                process.node == node
                    && process.start_ns <= belief.at_ns
                    && process.end.is_none_or(|(end_ns, _)| end_ns > belief.at_ns)
            };
            let mut processes = self.membership.processes.iter();
            let Some(subject) = processes.find(|process| alive(process, belief.subject)) else {
                continue;
            };
            let mut processes = self.membership.processes.iter();
            let Some(observer) = processes.find(|process| alive(process, belief.observer)) else {
                continue;
            };
            let end_of = |process: &Process| {
                process.end.map_or(self.membership.end_ns, |(end_ns, _)| end_ns)
            };
            let back = self.beliefs(observer, subject).find(|b| b.at_ns > belief.at_ns);
            let over_ns = back.map_or(u64::MAX, |b| b.at_ns);
            let over_ns = over_ns.min(end_of(subject)).min(end_of(observer));
            let from_ns = belief.at_ns.saturating_sub(self.membership.down_within_ns);
            let row = quality.row(self.scenario(from_ns, belief.at_ns, &|_| true));
            row.mistakes_ms.push(over_ns.saturating_sub(belief.at_ns) / 1_000_000);
        }
    }

    /// Adds the running time of all processes to the scenarios in which they ran.
    fn time(&self, quality: &mut Quality) {
        let bound_ns = self.membership.down_within_ns;
        let mut edges: Vec<u64> = vec![0, self.membership.end_ns];
        for disturbance in self.disturbances {
            edges.extend([disturbance.start_ns, disturbance.end_ns.saturating_add(bound_ns)]);
        }
        edges.retain(|edge| *edge <= self.membership.end_ns);
        edges.sort_unstable();
        edges.dedup();
        for span in edges.windows(2) {
            let from_ns = span[0];
            let to_ns = span[1];
            let ran = self.membership.processes.iter().map(|process| {
                let end_ns = process.end.map_or(u64::MAX, |(end_ns, _)| end_ns);
                end_ns.min(to_ns).saturating_sub(process.start_ns.max(from_ns))
            });
            let ran_ns: u64 = ran.sum();
            // Leaves out a fault that ended exactly one bound ago.
            let reach_ns = (from_ns + 1).saturating_sub(bound_ns);
            quality.row(self.scenario(reach_ns, from_ns, &|_| true)).node_ms += ran_ns / 1_000_000;
        }
    }

    /// The worst scenario between `from_ns` and `to_ns`. Only faults for which `counts` is true
    /// matter.
    fn scenario(&self, from_ns: u64, to_ns: u64, counts: &dyn Fn(Fault) -> bool) -> Scenario {
        let then = self.disturbances.iter().filter(|d| d.overlaps(from_ns, to_ns));
        let then: Vec<Fault> = then.map(|d| d.fault).filter(|fault| counts(*fault)).collect();
        let scenarios = then.iter().map(|fault| scenario_of(*fault, &then));
        scenarios.max().unwrap_or(Scenario::Quiet)
    }

    fn beliefs(&self, observer: &Process, subject: &Process) -> impl Iterator<Item = &Belief> {
        let observer = *observer;
        let subject = subject.node;
        let end_ns = observer.end.map_or(u64::MAX, |(end_ns, _)| end_ns);
        self.membership.beliefs.iter().filter(move |belief| {
            (belief.observer, belief.subject) == (observer.node, subject)
                && (observer.start_ns..=end_ns).contains(&belief.at_ns)
        })
    }

    fn processes_of(&self, process: &Process) -> impl Iterator<Item = &Process> {
        let node = process.node;
        self.membership.processes.iter().filter(move |process| process.node == node)
    }
}

/// The scenario of `fault`, given all faults of the same time.
fn scenario_of(fault: Fault, then: &[Fault]) -> Scenario {
    match fault.at {
        Target::Machine(at) if at.is_node() => {
            if matches!(fault.what, Effect::Down | Effect::PowerLoss) {
                Scenario::Crash
            } else if fault.what == Effect::Paused {
                Scenario::Pauses
            } else if fault.what == Effect::Isolated {
                Scenario::Partition
            } else {
                Scenario::Quiet
            }
        }
        Target::Link { from, to } if from.is_node() && to.is_node() => {
            if fault.what != Effect::LinkCut {
                Scenario::Loss
            } else if then.contains(&Effect::LinkCut.on_link(to, from)) {
                Scenario::Partition
            } else {
                Scenario::OneWay
            }
        }
        Target::Machine(_) | Target::Link { .. } => Scenario::Quiet,
    }
}

const fn is_gone(state: Health) -> bool {
    matches!(state, Health::Down | Health::Stopped)
}

/// The percentile of `values` by nearest rank; `None` if there are none.
///
/// # Panics
/// If `percent` is not from 1 to 100.
pub fn percentile<T: Copy + Ord>(values: &[T], percent: usize) -> Option<T> {
    assert!((1..=100).contains(&percent), "{percent} is no percentile");
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    let rank = (sorted.len() * percent).div_ceil(100);
    sorted.get(rank.checked_sub(1)?).copied()
}

/// A percentile in seconds, or a dash if there are no times.
fn in_seconds(all_ms: &[u64], percent: usize) -> String {
    match percentile(all_ms, percent) {
        Some(ms) => format!("{:.2} s", ms as f64 / 1e3),
        None => "-".to_owned(),
    }
}

fn put(page: &mut String, name: &str, cells: [&str; 9]) {
    let line = cells.iter().fold(format!("{name:<14}"), |line, cell| format!("{line}{cell:>11}"));
    writeln!(page, "{line}").expect("a string takes all that is written to it");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Machine, NodeNo};

    const S: u64 = 1_000_000_000;

    fn process(node: u32, from_s: u64, end: Option<(u64, Ending)>) -> Process {
        let end = end.map(|(at_s, how)| (at_s * S, how));
        Process { node: NodeNo(node), start_ns: from_s * S, end }
    }

    fn says(observer: u32, subject: u32, at_s: u64, state: Health) -> Belief {
        let (observer, subject) = (NodeNo(observer), NodeNo(subject));
        Belief { observer, subject, at_ns: at_s * S, state }
    }

    fn evidence(
        processes: Vec<Process>,
        beliefs: Vec<Belief>,
        faults: &[(Fault, u64, u64)],
    ) -> Evidence {
        let membership = Membership {
            processes,
            beliefs,
            members: 3,
            end_ns: 100 * S,
            down_within_ns: 10 * S,
            ..Membership::default()
        };
        let disturbance = |&(fault, from_s, to_s): &(Fault, u64, u64)| Disturbance {
            fault,
            start_ns: from_s * S,
            end_ns: to_s * S,
        };
        Evidence {
            membership: Some(membership),
            disturbances: faults.iter().map(disturbance).collect(),
            ..Evidence::default()
        }
    }

    fn at(node: u32) -> Machine {
        Machine::Node(NodeNo(node))
    }

    #[test]
    fn deaths_and_mistakes_are_counted_by_scenario() {
        let processes = vec![
            process(1, 0, None),
            process(2, 0, None),
            process(3, 0, Some((20, Ending::Killed))),
            process(3, 40, None),
        ];
        let beliefs = vec![
            says(1, 3, 23, Health::Down),
            says(2, 3, 25, Health::Down),
            says(1, 3, 41, Health::Up),
            says(2, 1, 71, Health::Down),
            says(2, 1, 73, Health::Up),
        ];
        let faults = [(Effect::Down.on(at(3)), 20, 40), (Effect::Paused.on(at(1)), 65, 72)];
        let quality = Quality::measure(&evidence(processes, beliefs, &faults));
        // Of 100 s, 30 s (20..50) belong to the crash and 17 s (65..82) to the pause.
        insta::assert_snapshot!(quality.render(), @"
        detector            found        p50        p99 agreed p50        p99     missed   mistaken    /node-h    for p50
          quiet                 2     3.00 s     5.00 s     5.00 s     5.00 s          0          0       0.00          -
          crash                 0          -          -          -          -          0          0       0.00          -
          pauses                0          -          -          -          -          0          1      70.59     2.00 s
        ");
    }

    #[test]
    fn undetected_death_is_missed() {
        let processes = vec![process(1, 0, None), process(2, 0, Some((20, Ending::Killed)))];
        let faults = [(Effect::Down.on(at(2)), 20, 100)];
        let quality = Quality::measure(&evidence(processes.clone(), Vec::new(), &faults));
        assert_eq!(quality.rows[&Scenario::Quiet].missed, 1);
        let found = vec![says(1, 2, 22, Health::Down)];
        let quality = Quality::measure(&evidence(processes, found, &faults));
        assert_eq!(quality.rows[&Scenario::Quiet].missed, 0);
        assert_eq!(quality.rows[&Scenario::Quiet].detection_ms, [2_000]);
    }

    #[test]
    fn worst_fault_decides_the_scenario() {
        let cut = |from, to| Effect::LinkCut.on_link(at(from), at(to));
        let rough = Effect::LinkRough.on_link(at(1), at(2));
        let worst = |faults: &[Fault]| {
            let faults: Vec<_> = faults.iter().map(|fault| (*fault, 50, 60)).collect();
            let mistake = vec![says(1, 2, 65, Health::Down)];
            let processes = vec![process(1, 0, None), process(2, 0, None)];
            let quality = Quality::measure(&evidence(processes, mistake, &faults));
            let mut rows = quality.rows.iter().filter(|(_, row)| !row.mistakes_ms.is_empty());
            rows.next().map(|(scenario, _)| *scenario).unwrap()
        };
        assert_eq!(worst(&[]), Scenario::Quiet);
        assert_eq!(
            worst(&[Effect::ClockWrong.on(at(1)), Effect::DiskTrouble.on(at(2))]),
            Scenario::Quiet
        );
        assert_eq!(worst(&[rough]), Scenario::Loss);
        assert_eq!(worst(&[rough, Effect::Down.on(at(3))]), Scenario::Crash);
        assert_eq!(worst(&[Effect::Down.on(at(3)), Effect::Paused.on(at(2))]), Scenario::Pauses);
        assert_eq!(worst(&[Effect::Paused.on(at(2)), cut(1, 2)]), Scenario::OneWay);
        assert_eq!(worst(&[cut(1, 2), cut(2, 1)]), Scenario::Partition);
    }

    #[test]
    fn figures_of_runs_add_up() {
        let processes = vec![process(1, 0, None), process(2, 0, None)];
        let one = Quality::measure(&evidence(processes, vec![says(1, 2, 5, Health::Down)], &[]));
        let mut both = one.clone();
        both.add(&one);
        assert_eq!(both.rows[&Scenario::Quiet].mistakes_ms.len(), 2);
        assert_eq!(both.rows[&Scenario::Quiet].node_ms, 2 * one.rows[&Scenario::Quiet].node_ms);
        assert_eq!(Quality::default().render(), "");
    }

    #[test]
    fn percentile_uses_nearest_rank() {
        let values = Vec::from_iter((1..=200).rev());
        assert_eq!(percentile(&values, 50), Some(100));
        assert_eq!(percentile(&values, 99), Some(198));
        assert_eq!(percentile(&values, 100), Some(200));
        assert_eq!(percentile(&values[..1], 1), Some(200));
        assert_eq!(percentile(&values[..0], 50), None);
    }
}
