//! A healthy core marks the nodes outside it as down in time, and none of its own.
//!
//! Nothing can hide an outage from the core, so earlier faults exempt nothing. They only decide
//! which of two bounds holds: a detector that has lately seen irregular heartbeats waits longer.

use std::collections::BTreeSet;

use super::{FOUND, Span, Watch, is_gone, is_mild};
use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::core::Core;
use crate::evidence::network::Incident;
use crate::evidence::{Disturbance, Effect, Health, Noted, Process};
use crate::machine::{Machine, NodeNo};
use crate::oracle::core::circumstances;

use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger};

/// Each node of its datacenter pings a silent node within the detection bound.
///
/// It asks helpers within one more interval, unless it was paused lately.
const PROBE: Check = Check::liveness(Invariant::FailureDetection, "probe-time");
/// From the detection bound on, no node of the healthy core marks another one down.
const CORE_UP: Check = Check::liveness(Invariant::FailureDetection, "core-up");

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

/// For so many intervals, each pause of a node lets its probes take longer: 8 rounds of gossip.
const PAUSE_INTERVALS: u64 = 10;

/// When a node believes something wrong, and that as a part of a sentence.
pub(super) struct WrongBelief {
    pub(super) at_ns: u64,
    pub(super) words: String,
}

impl Watch<'_> {
    pub(super) fn judge_outages(&self, evidence: &Evidence, core: &Core, found: &mut Ledger) {
        let end = Span { from_ns: core.until_ns, to_ns: core.until_ns };
        let observers: Vec<&Process> =
            self.running(end).filter(|process| core.nodes.contains(&process.node)).collect();
        let healthy_ns = self.healthy_ns(core);
        for &node in &core.outside {
            // A storage node must be missed even by those that have never heard it.
            let mut founders = evidence.network.layout.iter().flat_map(|all| all.founders());
            let is_in_ring = evidence.rings.seen.is_empty() && founders.any(|one| one == node);
            let mut is_case = false;
            for observer in &observers {
                let starting = Incident::Starting(observer.node);
                let knows_it = self.beliefs(observer, node).any(|b| b.at_ns < core.until_ns)
                    || is_in_ring && !evidence.network.has(starting, core.until_ns, core.until_ns);
                let due_ns = healthy_ns + self.bound_ns(evidence, core, observer.node, node);
                if !knows_it || due_ns > core.until_ns {
                    continue;
                }
                let span = Span { from_ns: due_ns, to_ns: core.until_ns };
                self.judge_probe(evidence, (observer, node), healthy_ns, span, found);
                self.judge_belief(core, observer, node, due_ns, found);
                is_case = true;
            }
            found.count_many(FOUND, None, is_case.into());
        }
        let due_ns = healthy_ns.saturating_add(self.membership.down_within_ns);
        for observer in observers.iter().filter(|_| due_ns <= core.until_ns) {
            for &node in core.nodes.iter().filter(|node| **node != observer.node) {
                found.count(CORE_UP, None);
                self.judge_belief(core, observer, node, due_ns, found);
            }
        }
    }

    /// Checks what `observer` takes `node` for from `due_ns` on.
    fn judge_belief(
        &self,
        core: &Core,
        observer: &Process,
        node: NodeNo,
        due_ns: u64,
        found: &mut Ledger,
    ) {
        let is_outside = core.outside.contains(&node);
        let is_right = |state| state != Health::Unknown && is_gone(state) == is_outside;
        let span = Span { from_ns: due_ns, to_ns: core.until_ns };
        let Some(wrong) = self.wrong_belief(observer, node, span, is_right) else { return };
        let (check, right) = if is_outside { (FOUND, "down") } else { (CORE_UP, "up") };
        let bound = seconds(due_ns - core.from_ns);
        let WrongBelief { at_ns, words } = wrong;
        let words = format!("{words}, and had {bound} to mark it {right}. {}", circumstances(core));
        let concern = Concern::Member { observer: observer.node, member: node };
        found.report_at(check, at_ns, words).concerns(concern);
    }

    /// Checks the last probe of the silent `node` by one `observer` of its datacenter, whose
    /// slowness the reports of two others would hide. The node must be down throughout `down`.
    fn judge_probe(
        &self,
        evidence: &Evidence,
        (observer, node): (&Process, NodeNo),
        healthy_ns: u64,
        down: Span,
        found: &mut Ledger,
    ) {
        let notes = evidence.notes.iter();
        let mut own = notes.filter(|note| {
            note.node == observer.node && (healthy_ns..down.to_ns).contains(&note.at_ns)
        });
        let is_near = evidence.datacenters.get(observer.node.index())
            == evidence.datacenters.get(node.index());
        let Some(probe) = own.clone().rfind(|note| is_near && note.what == Noted::Probed(node))
        else {
            return;
        };
        let interval_ns = self.membership.interval_ns;
        let life = Span { from_ns: observer.start_ns, to_ns: down.to_ns };
        let pauses = self.during(life).filter(|d| d.fault == Effect::Paused.on(observer.node));
        let (count, last_ns) = pauses.fold((0, 0), |(count, ns), d| (count + 1, d.end_ns.max(ns)));
        let is_rested = last_ns + count * PAUSE_INTERVALS * interval_ns <= probe.at_ns;
        let is_helped = |what| matches!(what, Noted::HelperAsked { member, .. } if member == node);
        let help = own.find(|note| note.at_ns >= probe.at_ns && is_helped(note.what));
        let help_ns = help.map_or(0, |note| note.at_ns - probe.at_ns);
        // Without a helper that is up, it asks none.
        let is_up = |other: &NodeNo| {
            *other != node
                && self
                    .wrong_belief(
                        observer,
                        *other,
                        Span { from_ns: probe.at_ns, to_ns: probe.at_ns + interval_ns },
                        |state| state == Health::Up,
                    )
                    .is_none()
        };
        found.count(PROBE, None);
        if probe.at_ns > down.from_ns
            || is_rested && help_ns > interval_ns * 9 / 10 && self.nodes().iter().any(is_up)
        {
            let [since, at, later] = [healthy_ns, probe.at_ns, help_ns].map(seconds);
            let words = format!(
                "{node} is silent from {since} on. {} pings it at {at}, and asks a helper {later} later.",
                observer.node
            );
            let concern = Concern::Member { observer: observer.node, member: node };
            found.report_at(PROBE, probe.at_ns + help_ns, words).concerns(concern);
        }
    }

    /// From when on the core had no fault, no old packet was on its way, and the grace was over.
    fn healthy_ns(&self, core: &Core) -> u64 {
        let earlier = self.disturbances.iter().filter(|d| d.start_ns < core.until_ns);
        let ends = earlier.filter_map(|d| {
            if d.fault.what == Effect::LinkBad {
                return Some(d.end_ns.saturating_add(self.membership.late_ns));
            }
            core.nodes.iter().any(|node| d.fault.silences((*node).into())).then_some(d.end_ns)
        });
        ends.fold(core.from_ns + self.evidence.terms.grace_ns, u64::max)
    }

    /// The time in which `observer` must mark `node` down.
    fn bound_ns(&self, evidence: &Evidence, core: &Core, observer: NodeNo, node: NodeNo) -> u64 {
        let interval_ns = self.membership.interval_ns;
        let is_near = |other: &NodeNo| {
            evidence.datacenters.get(other.index()) == evidence.datacenters.get(node.index())
        };
        let has_reporters =
            is_near(&observer) && core.nodes.iter().filter(|other| is_near(other)).count() >= 2;
        match &evidence.network.layout {
            Some(layout) if has_reporters && !self.came_over_the_wan(evidence, core, node) => {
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

    /// True if heartbeats of `node` may lately have reached its own datacenter through another one.
    /// Detectors have learned that slower pace, or get the last ones only when the cut ends.
    fn came_over_the_wan(&self, evidence: &Evidence, core: &Core, node: NodeNo) -> bool {
        let from_ns =
            core.from_ns.saturating_sub(REMEMBERED_INTERVALS * self.membership.interval_ns);
        let cuts = || {
            self.disturbances.iter().filter(|d| {
                d.fault.what == Effect::LinkCut && d.start_ns < core.from_ns && d.end_ns >= from_ns
            })
        };
        let (near, far): (Vec<NodeNo>, Vec<NodeNo>) = self.nodes().iter().partition(|other| {
            evidence.datacenters.get(other.index()) == evidence.datacenters.get(node.index())
        });
        cuts().any(|cut| {
            let is_open = |from: NodeNo, to: NodeNo| {
                !cuts().any(|d| {
                    d.start_ns == cut.start_ns && d.fault == Effect::LinkCut.on_link(from, to)
                })
            };
            near.iter().any(|to| {
                cut.fault == Effect::LinkCut.on_link(node, *to)
                    && far.iter().any(|via| is_open(node, *via))
            })
        })
    }

    /// False if the core may wait longer for `node`: one of them has just started or paused, the
    /// core was just split, or its heartbeats have had more than a few gaps.
    fn is_regular(&self, core: &Core, node: NodeNo) -> bool {
        let within = |intervals: u64| {
            let ago_ns = intervals * self.membership.interval_ns;
            let span = Span { from_ns: core.from_ns.saturating_sub(ago_ns), to_ns: core.until_ns };
            self.during(span).filter(|d| {
                !is_mild(d.fault) && (d.start_ns < core.from_ns || d.end_ns < core.until_ns)
            })
        };
        let is_of = |d: &Disturbance, at: &NodeNo| d.fault.silences((*at).into());
        let splits_core = |d: &Disturbance| {
            let is_inside = |end| core.nodes.iter().any(|at| end == Machine::Node(*at));
            let Some((from, to)) = d.fault.broken_link() else { return false };
            let back = Disturbance { fault: Effect::LinkCut.on_link(to, from), ..*d };
            is_inside(from) && is_inside(to) && self.disturbances.contains(&back)
        };
        let is_fresh = within(FRESH_INTERVALS)
            .any(|d| splits_core(d) || core.nodes.iter().chain([&node]).any(|at| is_of(d, at)));
        let gaps: BTreeSet<u64> = within(REMEMBERED_INTERVALS).map(|d| d.end_ns).collect();
        let was_bad = within(REMEMBERED_INTERVALS).any(|d| d.fault.what == Effect::LinkBad);
        let start = Span { from_ns: core.from_ns, to_ns: core.from_ns };
        let is_young = self.running(start).any(|observer| {
            core.nodes.contains(&observer.node)
                && self.has_heard_little(observer, node, core.from_ns)
        });
        !is_fresh && !is_young && !was_bad && gaps.len() <= GAPS_MAX
    }

    /// True if faults have hidden `node` from `observer`, and left it under [`FRESH_INTERVALS`]
    /// of heartbeats from its start to `at_ns`. A detector learns from heartbeats, not from time.
    fn has_heard_little(&self, observer: &Process, node: NodeNo, at_ns: u64) -> bool {
        let hides = |d: &&Disturbance| {
            d.start_ns < at_ns
                && d.end_ns > observer.start_ns
                && (d.fault.silences(node.into())
                    || d.fault.silences(observer.node.into())
                    || d.fault == Effect::LinkCut.on_link(node, observer.node))
        };
        let mut hidden: Vec<&Disturbance> = self.disturbances.iter().filter(hides).collect();
        hidden.sort_by_key(|d| d.start_ns);
        let (mut heard_ns, mut since_ns) = (0, observer.start_ns);
        for fault in &hidden {
            heard_ns += fault.start_ns.saturating_sub(since_ns);
            since_ns = since_ns.max(fault.end_ns);
        }
        heard_ns += at_ns.saturating_sub(since_ns);
        !hidden.is_empty() && heard_ns < FRESH_INTERVALS * self.membership.interval_ns
    }

    /// The first belief of `observer` about `node` in `span` that is not right.
    pub(super) fn wrong_belief(
        &self,
        observer: &Process,
        node: NodeNo,
        span: Span,
        is_right: impl Fn(Health) -> bool,
    ) -> Option<WrongBelief> {
        let beliefs = || self.beliefs(observer, node).map(|belief| (belief.at_ns, belief.state));
        let before = beliefs().take_while(|(at_ns, _)| *at_ns <= span.from_ns).last();
        let first = (span.from_ns, before.map_or(Health::Unknown, |(_, state)| state));
        let later = beliefs().filter(|(at_ns, _)| *at_ns > span.from_ns && *at_ns < span.to_ns);
        let (at_ns, state) =
            std::iter::once(first).chain(later).find(|(_, state)| !is_right(*state))?;
        let words =
            format!("at {}, {} takes {node} for {}", seconds(at_ns), observer.node, state.word());
        Some(WrongBelief { at_ns, words })
    }
}
