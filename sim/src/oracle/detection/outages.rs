//! A healthy core marks the nodes outside it as down in time, and none of its own.
//!
//! Nothing can hide an outage from the core, so earlier faults exempt nothing. They only decide
//! which of two bounds holds: a detector that has lately seen irregular heartbeats waits longer.

use std::collections::BTreeSet;

use super::{FOUND, Span, Watch, is_gone, is_mild, name, violation};
use crate::history::{Disturbance, Effect, Health, Process};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::core::Core;
use crate::oracle::core::circumstances;
use crate::oracle::steps::first_of;
use crate::oracle::story::seconds;
use crate::oracle::{Check, Ledger};

const CORE_UP: Check = Check::liveness(8, "core-up");

/// The bound in gossip intervals while heartbeats are regular: 1 for the last one to spread, 5 of
/// silence, and 2 for the probe and its report.
const REGULAR_INTERVALS: u64 = 8;

/// The same after faults.
const IRREGULAR_INTERVALS: u64 = 15;

/// The number of heartbeats that a detector remembers.
const REMEMBERED_INTERVALS: u64 = 32;

/// So many gaps among them add less than an interval.
const GAPS_MAX: usize = 2;

/// For so many intervals after a start or a pause, a detector is more patient.
const FRESH_INTERVALS: u64 = 12;

impl Watch<'_> {
    pub(super) fn judge_outages(&self, evidence: &Observed, found: &mut Ledger) {
        let Some(core) = self.core else { return };
        let end = Span { from_ns: core.until_ns, to_ns: core.until_ns };
        let observers: Vec<&Process> =
            self.running(end).filter(|process| core.nodes.contains(&process.node)).collect();
        let healthy_ns = self.healthy_ns(core);
        let due_ns = healthy_ns.saturating_add(self.membership.down_within_ns);
        for &node in &core.outside {
            // A pause holds one process, not the next.
            let has_run = self.during(end).any(|d| d.fault == Effect::Paused.on(node))
                && self
                    .processes_of(node)
                    .any(|own| own.start_ns > core.from_ns && own.start_ns < core.until_ns);
            let knowing = || {
                observers.iter().filter(|observer| {
                    self.beliefs(observer, node).any(|b| b.at_ns < core.until_ns)
                })
            };
            let why = first_of([
                (due_ns > core.until_ns || has_run, "other-faults"),
                (knowing().next().is_none(), "too-few-observers"),
            ]);
            if !found.count(FOUND, why) {
                continue;
            }
            for observer in knowing() {
                let bound_ns = self.bound_ns(evidence, core, observer.node, node);
                let span = Span { from_ns: healthy_ns + bound_ns, to_ns: core.until_ns };
                if let Some(wrong) = self.wrong_belief(observer, node, span, is_gone) {
                    let bound = seconds(bound_ns);
                    let words = format!(
                        "{wrong}, and had {bound} to mark it down. {}",
                        circumstances(core)
                    );
                    found.report(FOUND, violation(words));
                }
            }
        }
        let span = Span { from_ns: due_ns, to_ns: core.until_ns };
        for observer in &observers {
            for &node in core.nodes.iter().filter(|node| **node != observer.node) {
                let is_live = |state| matches!(state, Health::Up | Health::Suspect);
                if found.count(CORE_UP, (due_ns > core.until_ns).then_some("other-faults"))
                    && let Some(wrong) = self.wrong_belief(observer, node, span, is_live)
                {
                    found.report(CORE_UP, violation(format!("{wrong}. {}", circumstances(core))));
                }
            }
        }
    }

    /// From when on the core had no fault, and no old packet was on its way.
    fn healthy_ns(&self, core: &Core) -> u64 {
        let earlier = self.disturbances.iter().filter(|d| d.start_ns < core.until_ns);
        let ends = earlier.filter_map(|d| {
            if d.fault.what == Effect::LinkBad {
                return Some(d.end_ns.saturating_add(self.membership.late_ns));
            }
            core.nodes.iter().any(|node| d.fault.silences((*node).into())).then_some(d.end_ns)
        });
        ends.fold(core.from_ns, u64::max)
    }

    /// The time in which `observer` must mark `node` down.
    fn bound_ns(&self, evidence: &Observed, core: &Core, observer: NodeNo, node: NodeNo) -> u64 {
        let interval_ns = self.membership.interval_ns;
        let is_near = |other: &NodeNo| {
            evidence.datacenters.get(other.index()) == evidence.datacenters.get(node.index())
        };
        let has_reporters =
            is_near(&observer) && core.nodes.iter().filter(|other| is_near(other)).count() >= 2;
        match &evidence.network.layout {
            Some(layout) if has_reporters => {
                let intervals = if self.is_regular(core, node) {
                    REGULAR_INTERVALS
                } else {
                    IRREGULAR_INTERVALS
                };
                let delays = core
                    .nodes
                    .iter()
                    .filter(|other| is_near(other))
                    .map(|other| layout.delay_ns(node.into(), (*other).into()));
                intervals * interval_ns + 10 * delays.max().unwrap_or(0)
            }
            Some(_) | None => self.membership.down_within_ns,
        }
    }

    /// False if the core may wait longer for `node`: one of them has just started or paused, or its
    /// heartbeats have had more than a few gaps.
    fn is_regular(&self, core: &Core, node: NodeNo) -> bool {
        let within = |intervals: u64| {
            let ago_ns = intervals * self.membership.interval_ns;
            let span = Span { from_ns: core.from_ns.saturating_sub(ago_ns), to_ns: core.until_ns };
            self.during(span).filter(|d| {
                !is_mild(d.fault) && (d.start_ns, d.end_ns) != (core.from_ns, core.until_ns)
            })
        };
        let is_of = |d: &Disturbance, at: &NodeNo| d.fault.silences((*at).into());
        let is_fresh = within(FRESH_INTERVALS)
            .any(|d| core.nodes.iter().chain([&node]).any(|at| is_of(d, at)));
        let gaps: BTreeSet<u64> = within(REMEMBERED_INTERVALS).map(|d| d.end_ns).collect();
        let was_bad = within(REMEMBERED_INTERVALS).any(|d| d.fault.what == Effect::LinkBad);
        !is_fresh && !was_bad && gaps.len() <= GAPS_MAX
    }

    /// The first belief of `observer` about `node` in `span` that is not right, in words.
    fn wrong_belief(
        &self,
        observer: &Process,
        node: NodeNo,
        span: Span,
        is_right: impl Fn(Health) -> bool,
    ) -> Option<String> {
        let beliefs = || self.beliefs(observer, node).map(|belief| (belief.at_ns, belief.state));
        let before = beliefs().take_while(|(at_ns, _)| *at_ns <= span.from_ns).last();
        let first = (span.from_ns, before.map_or(Health::Unknown, |(_, state)| state));
        let later = beliefs().filter(|(at_ns, _)| *at_ns > span.from_ns && *at_ns < span.to_ns);
        let (at_ns, state) =
            std::iter::once(first).chain(later).find(|(_, state)| !is_right(*state))?;
        Some(format!("at {}, {} takes {node} for {}", seconds(at_ns), observer.node, name(state)))
    }
}
