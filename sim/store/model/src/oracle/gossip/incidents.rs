//! Gossip in each [phase](crate::plan::phases) of a plan. There are no exemptions.
//!
//! - A silent node is an [outage](super::outages) for the others. Afterwards all are one core.
//! - `bridged`: while some links of a node are cut, all nodes stay up for each other. Others pass
//!   its heartbeats on, so few probes are needed.
//! - `relayed-ping`: a node that asks another one to ping a third gets the response.

use super::{Span, Watch, is_gone};
use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::core::Core;
use crate::evidence::{Health, Noted, Process};
use crate::machine::NodeNo;
use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger};

/// Nodes whose link is cut stay up for each other while a third one reaches both.
///
/// A node that returns behind such a link is marked up within the detection bound.
const BRIDGED: Check = Check::liveness(Invariant::FailureDetection, "bridged");
/// A ping through a helper gets its response while all three nodes are well.
const RELAYED: Check = Check::liveness(Invariant::FailureDetection, "relayed-ping");

/// The intervals in which all hear of a node that has restarted behind cut links.
const SPREAD_INTERVALS: u64 = 8;

/// A node that hears a member only when it asks probes it more often than once in so many
/// intervals.
const PROBE_INTERVALS: u64 = 6;

/// A fault begins and ends within this time of when the plan says.
const SLACK_NS: u64 = 1_000_000;

impl Watch<'_> {
    pub(super) fn judge_incidents(&self, evidence: &Evidence, found: &mut Ledger) {
        let terms = &evidence.terms;
        for phase in &terms.phases {
            let core = Core {
                nodes: self.nodes().difference(&phase.silent).copied().collect(),
                outside: phase.silent.iter().copied().collect(),
                from_ns: terms.ns(phase.span.start),
                until_ns: terms.ns(phase.span.end).saturating_sub(SLACK_NS),
                ..Core::default()
            };
            if let Some(bridged) = phase.bridged {
                self.judge_bridge(evidence, &core, bridged, found);
            } else if core.nodes.len() >= 2 {
                self.judge_outages(evidence, &core, found);
            }
        }
        self.judge_pings(evidence, found);
    }

    /// True if a node is down as the time of `core` begins, or is still taken for down.
    fn begins_with_an_outage(&self, core: &Core) -> bool {
        let start = Span { from_ns: core.from_ns, to_ns: core.from_ns };
        let misses_a_node = |observer: &Process| {
            let is_missed = |node: &NodeNo| {
                self.wrong_belief(observer, *node, start, |state| !is_gone(state)).is_some()
            };
            core.nodes.iter().any(is_missed)
        };
        !core.outside.is_empty() || self.running(start).any(misses_a_node)
    }

    /// Checks the nodes of `core`, of which `bridged` is cut off from some.
    fn judge_bridge(&self, evidence: &Evidence, core: &Core, bridged: NodeNo, found: &mut Ledger) {
        let interval_ns = self.membership.interval_ns;
        let spread_ns = if self.begins_with_an_outage(core) {
            self.membership.down_within_ns
        } else {
            SPREAD_INTERVALS * interval_ns
        };
        let span = Span { from_ns: core.from_ns + spread_ns, to_ns: core.until_ns };
        let Some(length_ns) = span.to_ns.checked_sub(span.from_ns) else { return };
        let hidden = self.hidden_from(bridged, span);
        if core.nodes.iter().all(|node| *node == bridged || hidden.contains(node)) {
            return;
        }
        for observer in self.running(span).filter(|process| core.nodes.contains(&process.node)) {
            let notes = evidence.notes.iter().filter(|note| {
                note.node == observer.node && (span.from_ns..span.to_ns).contains(&note.at_ns)
            });
            for &node in core.nodes.iter().filter(|node| **node != observer.node) {
                found.count(BRIDGED, None);
                let probes = notes.clone().filter(|note| note.what == Noted::Probed(node)).count();
                let is_often = probes as u64 > 3.max(length_ns / interval_ns / PROBE_INTERVALS);
                let often =
                    is_often.then(|| format!("{} probes {node} {probes} times", observer.node));
                let belief = self.wrong_belief(observer, node, span, |state| state == Health::Up);
                let at_ns = belief.as_ref().map_or(core.until_ns, |belief| belief.at_ns);
                if let Some(wrong) = belief.map(|belief| belief.words).or(often) {
                    let (from, until) = (seconds(core.from_ns), seconds(core.until_ns));
                    let words = format!(
                        "{wrong}. From {from} to {until}, links of {bridged} were cut, and another \
                         node reached both sides."
                    );
                    let concern = Concern::Member { observer: observer.node, member: node };
                    found.report_at(BRIDGED, at_ns, words).concerns(concern);
                }
            }
        }
    }

    fn judge_pings(&self, evidence: &Evidence, found: &mut Ledger) {
        let (notes, Some(layout)) = (&evidence.notes, &evidence.network.layout) else {
            return;
        };
        for (at, note) in notes.iter().enumerate() {
            let Noted::HelperAsked { helper, member } = note.what else { continue };
            let Some(mark) = evidence.terms.mark(note.node, note.at_ns) else { continue };
            let delay_ns = |to: NodeNo| layout.delay_ns(helper.into(), to.into());
            let to_ns = note.at_ns + 2 * (delay_ns(note.node) + delay_ns(member)) + 10 * SLACK_NS;
            let knows = |node: NodeNo, other: NodeNo| {
                let knew = |process: &Process| {
                    process.node == node && self.knew(process, other, note.at_ns)
                };
                !mark.without.contains(&other)
                    && self.running(Span { from_ns: note.at_ns, to_ns }).any(knew)
            };
            let pairs = [(note.node, helper), (helper, member), (helper, note.node)];
            if to_ns > evidence.terms.ns(mark.to_ms) || !pairs.iter().all(|(a, b)| knows(*a, *b)) {
                continue;
            }
            found.count(RELAYED, None);
            let mut later = notes[at..].iter().take_while(|later| later.at_ns <= to_ns);
            if !later.any(|later| (later.node, later.what) == (note.node, Noted::Pong(member))) {
                let (node, at) = (note.node, seconds(note.at_ns));
                let words = format!(
                    "at {at}, {node} asked {helper} to ping {member}, and got no response."
                );
                let concern = Concern::Member { observer: node, member };
                found.report_at(RELAYED, to_ns, words).concerns(concern);
            }
        }
    }
}
