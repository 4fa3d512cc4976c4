//! Which events of nodes met each other in many runs, and which never did. `cargo sim coverage`
//! prints it.
//!
//! Two events *meet* if the second one happens on the same node within [`WITHIN_NS`] after the
//! first. If both were spread evenly over the time and the nodes, each pair would be expected to
//! meet so many times. One that was expected a thousand times and never met is a place that no run
//! has tested: either it is impossible, or no plan leads there.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::LazyLock;

use starling_harness::report::Report;

use crate::events::{self, world};
use crate::report::Measured;

/// How close two events are that meet.
pub(crate) const WITHIN_NS: u64 = 100_000_000;

/// The usual number of nodes in a plan.
const NODES: u64 = 4;

/// The most pairs that are listed.
const LISTED_MAX: usize = 40;

/// What happens to a node's process and its disk.
const PROCESS: [&str; 5] = [
    world::DiskSyncFailed::NAME,
    world::PowerLoss::NAME,
    world::ProcessKill::NAME,
    world::ProcessPause::NAME,
    world::ProcessStart::NAME,
];

/// The names of the events that count. A pair holds two places in this list.
pub(crate) static EVENTS: LazyLock<Vec<&'static str>> =
    LazyLock::new(|| [events::NODE, events::RARE, &PROCESS].concat());

/// Two events: their places in [`EVENTS`].
pub(crate) type Pair = (u16, u16);

/// The pairs that met, among events that are ordered by time. Each has a time, a machine and a
/// kind.
pub(crate) fn met(events: impl Iterator<Item = (u64, u32, &'static str)>) -> BTreeSet<Pair> {
    let places: BTreeMap<&str, u16> = EVENTS.iter().copied().zip(0..).collect();
    let mut last: BTreeMap<u32, BTreeMap<u16, u64>> = BTreeMap::new();
    let mut met = BTreeSet::new();
    for (at_ns, machine, kind) in events {
        let Some(second) = places.get(kind) else { continue };
        let last = last.entry(machine).or_default();
        last.retain(|_, seen_ns| at_ns - *seen_ns <= WITHIN_NS);
        met.extend(last.keys().map(|first| (*first, *second)));
        last.insert(*second, at_ns);
    }
    met
}

/// What many runs met.
#[derive(Clone, Debug, Default)]
pub(crate) struct Coverage {
    runs: u32,
    /// For each event, the number of runs that had it.
    had: BTreeMap<u16, u32>,
    /// For two different events, the lower one first, how often they were expected to meet, in
    /// thousandths.
    expected: BTreeMap<Pair, u64>,
    met: BTreeSet<Pair>,
}

impl Coverage {
    /// Adds a run that noted its pairs.
    pub(crate) fn add(&mut self, report: &Report) {
        self.runs += 1;
        let count = |name: &str| report.events.get(name).copied().unwrap_or(0);
        let counts = EVENTS.iter().zip(0..).map(|(name, place)| (place, count(name)));
        let had: Vec<(u16, u64)> = counts.filter(|(_, count)| *count > 0).collect();
        // The stretches of time in which two events can meet, on all nodes.
        let stretches = (NODES * report.simulated_ms * 1_000_000 / WITHIN_NS).max(1);
        for (at, (first, count)) in had.iter().enumerate() {
            *self.had.entry(*first).or_default() += 1;
            for (second, other) in &had[at + 1..] {
                let expected = count * other * 1_000 / stretches;
                *self.expected.entry((*first, *second)).or_default() += expected;
            }
        }
        self.met.extend(Measured::of(report).met);
    }

    /// The pairs that never met, with how often they were expected to, in thousandths. The most
    /// expected ones come first.
    fn never_met(&self) -> Vec<(u64, Pair)> {
        let both_ways = self.expected.iter();
        let both_ways = both_ways.flat_map(|((a, b), e)| [(*e, (*a, *b)), (*e, (*b, *a))]);
        let mut never: Vec<(u64, Pair)> =
            both_ways.filter(|(_, pair)| !self.met.contains(pair)).collect();
        never.sort_by_key(|(expected, pair)| (Reverse(*expected), *pair));
        never
    }

    /// The result for people.
    pub(crate) fn render(&self) -> String {
        let name = |place: &u16| EVENTS[usize::from(*place)];
        let never = self.never_met();
        let possible = self.expected.len() * 2;
        let mut text = String::new();
        let missing = (0..EVENTS.len() as u16).filter(|place| !self.had.contains_key(place));
        for place in missing {
            writeln!(text, "never      {}", name(&place)).expect("a string takes all");
        }
        writeln!(
            text,
            "\n{:<10}{:<28}then, within 100 ms on the same node",
            "expected", "never: first"
        )
        .expect("a string takes all");
        for (expected, (first, second)) in never.iter().take(LISTED_MAX) {
            let (expected, first, second) = (expected / 1_000, name(first), name(second));
            writeln!(text, "{expected:<10}{first:<28}{second}").expect("a string takes all");
        }
        let left = never.len().saturating_sub(LISTED_MAX);
        let met = possible - never.len();
        let percent = (100 * met).checked_div(possible).unwrap_or(0);
        writeln!(
            text,
            "\nleft out   {left} more pairs that never met\n\
             coverage   {} of {} events; {met} of {possible} pairs met ({percent} %) in {} runs",
            self.had.len(),
            EVENTS.len(),
            self.runs
        )
        .expect("a string takes all");
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use starling_harness::report::Verdict;

    fn report(events: &[(u64, u32, &'static str)]) -> Report {
        let mut report = Report::new(Verdict::Ok);
        report.events = events.iter().map(|(_, _, kind)| ((*kind).to_owned(), 1)).collect();
        let measured = Measured { met: met(events.iter().copied()), ..Measured::default() };
        report.figures = serde_json::json!(measured);
        report
    }

    #[test]
    fn events_meet_on_one_node_within_a_tenth_of_a_second() {
        let ms = 1_000_000;
        let mut coverage = Coverage::default();
        coverage.add(&report(&[
            (0, 1, "hint_stored"),
            (50 * ms, 1, "power_loss"),
            (50 * ms, 2, "table_written"),
            (140 * ms, 1, "table_written"),
        ]));
        let names = |pair: &Pair| (EVENTS[usize::from(pair.0)], EVENTS[usize::from(pair.1)]);
        let met: Vec<_> = coverage.met.iter().map(names).collect();
        assert_eq!(met, [("hint_stored", "power_loss"), ("power_loss", "table_written")]);
        assert_eq!(coverage.never_met().len(), 4, "of 3 events, each with 2 others");
        assert!(coverage.render().ends_with("2 of 6 pairs met (33 %) in 1 runs\n"));
    }
}
