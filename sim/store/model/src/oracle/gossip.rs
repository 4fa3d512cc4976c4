//! Point 8: nodes that are down are found in time, nodes that run are not taken for down, and in
//! the end every node is up for every other.
//!
//! Three rules compare what nodes noted of each other with what the harness did:
//!
//! 1. **Found.** *Accuses* a node that runs and does not take a dead one for down, stopped or
//!    unreachable within the bound, if it ever took that one for up. *Excuses* everything that can
//!    hide the death or bring old news of the dead node: another node that starts, ends, pauses or
//!    is isolated, and a link between nodes that is cut or bad. A silence of the dead node before
//!    its death excuses for as long again as it lasted. The bound begins anew when the last of
//!    these ends. At least two nodes must run, since it takes two reporters (one in a cluster of
//!    two).
//! 2. **Not mistaken.** *Accuses* a node that takes a running one for down. *Excuses* it if, within
//!    the bound before that, the subject itself was down, paused, isolated or had trouble with its
//!    disk, or its links with two other nodes were cut or bad. One bad link is no excuse, nor is a
//!    pause of the observer, nor a little loss. "Stopped" is excused if the subject is about to
//!    stop, or did stop and some node or link had a fault within the bound: a node that paused may
//!    read an old goodbye late, and pass it on. "Unreachable" is excused by
//!    one bad link of either node: the others in a small datacenter may be dead.
//! 3. **In the end.** *Accuses* a node that does not take another for up at the end of the run, if
//!    both have run for the bound and nothing was wrong in that time.
//!
//! Rule 1 is for runs without a contract. Outages and incidents have stricter rules of their own.
//!
//! Why rule 1 is right: only news of a heartbeat clears a suspicion. Old heartbeats
//! of a dead node can wait only in nodes that were cut off or paused, or on slow links, and arrive
//! within the bound after that. Why rule 2 is right: both reporters must miss the heartbeats on
//! their own links and through other nodes, and a report expires within the bound. Wrong clocks
//! excuse nothing: the bound leaves room for a clock that is a tenth too slow.
//!
//! Exemption `just-started`: The process is younger than the bound, and the observer has not got
//! its record yet. So the belief is about its predecessor.
//!
//! Exemption `node-fault`: Within the bound, the node was down, paused or isolated, or had a disk
//! fault. `stopped` is also exempt around a real stop, or while a fault may have delayed an old
//! goodbye. The goodbye of a killed process counts only if it was asked to stop before. Once the
//! observer has the record of the running process, nothing counts that an earlier one did.
//!
//! Exemption `link-fault`: The node's links to two others were bad, which makes two reporters.
//! `unreachable` needs only one, and so does a node that knows of no third member.

mod incidents;
pub(super) mod members;
mod outages;

use std::collections::BTreeSet;

use super::story::seconds;
use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::core::Core;
use crate::evidence::{
    Belief, Disturbance, Effect, Ending, Fault, Health, Membership, Process, Target,
};
use crate::machine::{Machine, NodeNo};
use crate::oracle::{Check, Invariant, Ledger};

/// The other nodes mark a silent node down within the detection bound.
///
/// The bound is 15 gossip intervals, or 45 with several datacenters, plus 10 link delays. A shorter
/// fault is no case.
///
/// In an outage the bound is 8 intervals in the node's own datacenter, if two core nodes are there.
/// It is 15 after irregular heartbeats: a start, pause or isolation within 12 intervals, or a bad
/// link or more than two faults within 32. After a start, only the intervals count in which
/// heartbeats could arrive. It stays at 45 if they have lately come through another datacenter.
const FOUND: Check = Check::liveness(Invariant::FailureDetection, "failure-detection");
/// No node marks a running process down.
const MISTAKEN: Check = Check::safety(Invariant::FailureDetection, "false-positive");
/// In the end, each node sees each other one as up.
const ALL_UP: Check = Check::liveness(Invariant::FailureDetection, "up-after-healing");

/// The longest time between a process's goodbye and its end: `timeouts.drain_ms` for clients, the
/// same for peers, and what its disk takes.
const LEAVING_NS: u64 = 25_000_000_000;

/// A case of rule 2 is a running node at one moment. Moments are counted at this interval.
const CASE_NS: usize = 1_000_000_000;

pub(super) fn check(evidence: &Evidence, found: &mut Ledger) {
    let Some(membership) = &evidence.membership else { return };
    let watch = Watch {
        evidence,
        membership,
        disturbances: &evidence.disturbances,
        core: evidence.core.as_ref(),
    };
    evidence.core.iter().for_each(|core| watch.judge_outages(evidence, core, found));
    watch.judge_incidents(evidence, found);
    for node in watch.nodes().into_iter().filter(|_| evidence.terms.named.is_none()) {
        watch.judge_deaths(node, found);
    }
    let gone = |belief: &&Belief| is_gone(belief.state);
    for belief in membership.beliefs.iter().filter(gone) {
        watch.judge_mistake(belief, found);
    }
    watch.count_running(found);
    watch.judge_end(found);
}

const fn is_gone(state: Health) -> bool {
    matches!(state, Health::Unreachable | Health::Down | Health::Stopped)
}

struct Watch<'a> {
    evidence: &'a Evidence,
    membership: &'a Membership,
    disturbances: &'a [Disturbance],
    core: Option<&'a Core>,
}

/// A stretch of time, both ends included.
#[derive(Clone, Copy)]
struct Span {
    from_ns: u64,
    to_ns: u64,
}

impl Watch<'_> {
    fn nodes(&self) -> BTreeSet<NodeNo> {
        self.membership.processes.iter().map(|process| process.node).collect()
    }

    /// Applies rule 1 to every death of `node`.
    fn judge_deaths(&self, node: NodeNo, found: &mut Ledger) {
        let processes: Vec<&Process> = self.processes_of(node).collect();
        for (place, process) in processes.iter().enumerate() {
            let Some((died_ns, _)) = process.end else { continue };
            if self.core.is_some_and(|core| core.from_ns == died_ns && core.outside.contains(&node))
            {
                // That is an outage, which has a rule of its own.
                continue;
            }
            let back = processes.get(place + 1).map(|next| next.start_ns);
            let dead = Span { from_ns: died_ns, to_ns: back.unwrap_or(self.membership.end_ns) };
            let mut unaware = BTreeSet::new();
            let spans = self.quiet_spans(node, dead);
            let knew = |span: &Span| {
                self.running(*span).any(|observer| self.knew(observer, node, span.to_ns))
            };
            found.count_many(FOUND, None, spans.iter().any(knew).into());
            for span in spans {
                for observer in self.running(span).filter(|observer| observer.node != node) {
                    if self.is_unaware(observer, node, span.to_ns) && unaware.insert(observer.node)
                    {
                        found
                            .report_at(
                                FOUND,
                                span.to_ns,
                                self.accuse_unaware(observer, node, dead, span),
                            )
                            .concerns(Concern::Member { observer: observer.node, member: node });
                    }
                }
            }
        }
    }

    /// The stretches of time, each as long as the bound, in which `node` was dead and nothing could
    /// hide that.
    fn quiet_spans(&self, node: NodeNo, dead: Span) -> Vec<Span> {
        let bound_ns = self.membership.down_within_ns;
        let mut starts = vec![dead.from_ns];
        for process in self.membership.processes.iter().filter(|process| process.node != node) {
            starts.push(process.start_ns);
            starts.extend(process.end.map(|(end_ns, _)| end_ns));
        }
        starts
            .extend(self.hiding_spans(node, dead.from_ns).map(|span| span.to_ns.saturating_add(1)));
        starts
            .retain(|start| *start >= dead.from_ns && start.saturating_add(bound_ns) < dead.to_ns);
        starts.sort_unstable();
        starts.dedup();
        let spans = starts.into_iter().map(|from_ns| Span { from_ns, to_ns: from_ns + bound_ns });
        spans.filter(|span| self.is_quiet(node, dead.from_ns, *span)).collect()
    }

    fn is_quiet(&self, node: NodeNo, died_ns: u64, span: Span) -> bool {
        let edge = |at_ns: u64| at_ns > span.from_ns && at_ns <= span.to_ns;
        let mut others = self.membership.processes.iter().filter(|process| process.node != node);
        let changes =
            others.any(|process| edge(process.start_ns) || process.end.is_some_and(|e| edge(e.0)));
        let needed = if self.membership.members > 2 { 2 } else { 1 };
        !changes
            && self.running(span).filter(|process| process.node != node).count() >= needed
            && !self
                .hiding_spans(node, died_ns)
                .any(|hiding| hiding.from_ns <= span.to_ns && hiding.to_ns >= span.from_ns)
    }

    /// The times at which something could hide that `node` died at `died_ns`, or delay old news of
    /// it.
    fn hiding_spans(&self, node: NodeNo, died_ns: u64) -> impl Iterator<Item = Span> {
        let dead = Machine::Node(node);
        self.disturbances.iter().filter_map(move |d| {
            let span = |late_ns: u64| Span {
                from_ns: d.start_ns,
                to_ns: d.end_ns.saturating_add(late_ns),
            };
            // Others have seen for how long the dead node can be silent, and come back. So they
            // wait up to that much longer.
            let was_silent =
                || (d.end_ns <= died_ns).then(|| span(d.end_ns.saturating_sub(d.start_ns)));
            match (d.fault.at, d.fault.what) {
                (Target::Machine(at), Effect::Paused | Effect::Isolated) if at.is_node() => {
                    if at == dead { was_silent() } else { Some(span(0)) }
                }
                (Target::Link { from, to }, what) if from.is_node() && to.is_node() => {
                    if what == Effect::LinkBad {
                        Some(span(self.membership.late_ns))
                    } else if what != Effect::LinkCut {
                        None
                    } else if from == dead || to == dead {
                        was_silent()
                    } else {
                        Some(span(0))
                    }
                }
                (Target::Machine(_) | Target::Link { .. }, _) => None,
            }
        })
    }

    fn knew(&self, observer: &Process, node: NodeNo, at_ns: u64) -> bool {
        self.beliefs(observer, node).any(|b| b.at_ns <= at_ns && b.state == Health::Up)
    }

    fn is_unaware(&self, observer: &Process, node: NodeNo, at_ns: u64) -> bool {
        let last = self.beliefs(observer, node).filter(|b| b.at_ns <= at_ns).last();
        self.knew(observer, node, at_ns) && !last.is_some_and(|belief| is_gone(belief.state))
    }

    fn accuse_unaware(&self, observer: &Process, node: NodeNo, dead: Span, span: Span) -> String {
        format!(
            "{node} is dead from {} to {}, and {} does not take it for down by {}, though nothing \
             could hide that from {} on and the bound is {}.{}",
            seconds(dead.from_ns),
            seconds(dead.to_ns),
            observer.node,
            seconds(span.to_ns),
            seconds(span.from_ns),
            seconds(self.membership.down_within_ns),
            self.told(observer, node),
        )
    }

    /// Counts the moments at which it would break rule 2 to take a running node for down.
    fn count_running(&self, found: &mut Ledger) {
        for process in &self.membership.processes {
            let end_ns = process.end.map_or(self.membership.end_ns, |(end_ns, _)| end_ns);
            for at_ns in (process.start_ns..end_ns).step_by(CASE_NS) {
                let (observer, subject) = (process.node, process.node);
                let belief = Belief { observer, subject, at_ns, state: Health::Down };
                found.count(MISTAKEN, self.may_mistake(&belief).err());
            }
        }
    }

    /// True if `process` was asked to stop before it was killed at `end_ns`.
    fn was_leaving(&self, process: &Process, end_ns: u64) -> bool {
        let mut stops =
            self.disturbances.iter().filter(|d| d.fault == Effect::Down.on(process.node));
        stops.any(|d| (process.start_ns + 1..end_ns).contains(&d.start_ns))
    }

    /// The exemption of `belief` from rule 2, or else the nodes whose links with its subject were
    /// bad.
    fn may_mistake(&self, belief: &Belief) -> Result<BTreeSet<NodeNo>, &'static str> {
        let at_ns = belief.at_ns;
        let bound_ns = self.membership.down_within_ns;
        let before = Span { from_ns: at_ns.saturating_sub(bound_ns), to_ns: at_ns };
        let known_ns = self.known_start_ns(belief);
        let runs = self.processes_of(belief.subject).any(|process| {
            (process.start_ns <= before.from_ns || known_ns == Some(process.start_ns))
                && process.end.is_none_or(|(end_ns, _)| end_ns > at_ns)
        });
        let left = |process: &Process| {
            let said_by_ns = at_ns.saturating_add(LEAVING_NS);
            let late =
                Span { from_ns: before.from_ns.saturating_sub(self.membership.late_ns), ..before };
            let may_be_late = self.during(late).any(|d| !is_mild(d.fault));
            process.end.is_some_and(|(end_ns, how)| {
                (how == Ending::Exit || end_ns < at_ns && self.was_leaving(process, end_ns))
                    && known_ns <= Some(process.start_ns)
                    && end_ns <= said_by_ns
                    && (may_be_late || end_ns >= late.from_ns)
            })
        };
        let old_goodbye =
            belief.state == Health::Stopped && self.processes_of(belief.subject).any(left);
        if !runs {
            return Err("just-started");
        }
        let own = Span { from_ns: before.from_ns.max(known_ns.map_or(0, |ns| ns + 1)), ..before };
        if old_goodbye || self.has_fault(belief.subject, own) {
            return Err("node-fault");
        }
        let is_unreachable = belief.state == Health::Unreachable;
        let mut hidden = self.hidden_from(belief.subject, before);
        if is_unreachable {
            hidden.extend(self.hidden_from(belief.observer, before));
        }
        if let Some(core) = self.core
            && core.from_ns + self.membership.late_ns < before.from_ns
            && at_ns < core.until_ns
            && [belief.observer, belief.subject].iter().all(|node| core.nodes.contains(node))
        {
            // No report from outside reaches the core.
            hidden.clear();
        }
        let needed = if self.knows_a_third(belief) && !is_unreachable { 2 } else { 1 };
        if hidden.len() >= needed { Err("link-fault") } else { Ok(hidden) }
    }

    /// When the subject's latest process started, if the observer's process has had its record. A
    /// belief of a node about itself stands for that of any observer.
    fn known_start_ns(&self, belief: &Belief) -> Option<u64> {
        let Belief { observer, subject, at_ns, .. } = *belief;
        let started_ns =
            |node| self.processes_of(node).map(|own| own.start_ns).filter(|ns| *ns <= at_ns).max();
        let (start_ns, records) = (started_ns(subject)?, &self.evidence.protocol.records);
        let since_ns = started_ns(observer)?.max(start_ns);
        let earlier = &records[..records.partition_point(|record| record.at_ns < at_ns)];
        for record in earlier.iter().rev().take_while(|record| record.at_ns >= since_ns) {
            let is_own =
                record.subject == subject && [record.observer, subject].contains(&observer);
            if is_own && record.start_ns? == start_ns {
                return Some(start_ns);
            }
        }
        None
    }

    /// True if the observer of `belief` must know of three members. On a replaced directory, it
    /// knows only the founders and those that it has heard of.
    fn knows_a_third(&self, belief: &Belief) -> bool {
        let Belief { observer, subject, at_ns, .. } = *belief;
        let is_third = |node: NodeNo| node != observer && node != subject;
        let has_founder = self.evidence.network.layout.as_ref().is_some_and(|layout| {
            let mut nodes = NodeNo::first(layout.nodes.len()).zip(&layout.nodes);
            nodes.any(|(node, plan)| is_third(node) && !plan.proxy && !plan.spare)
        });
        let is_known = |earlier: &Belief| {
            earlier.observer == observer
                && is_third(earlier.subject)
                && earlier.at_ns <= at_ns
                && !self.evidence.has_forgotten(observer, earlier.at_ns, at_ns)
        };
        self.membership.members > 2
            && (has_founder
                || self.evidence.replacements(observer).all(|d| d.end_ns > at_ns)
                || self.membership.beliefs.iter().any(is_known))
    }

    /// Applies rule 2.
    fn judge_mistake(&self, belief: &Belief, found: &mut Ledger) {
        let Ok(hidden) = self.may_mistake(belief) else { return };
        let (at_ns, bound_ns) = (belief.at_ns, self.membership.down_within_ns);
        let bound_ns = bound_ns.min(at_ns - self.known_start_ns(belief).unwrap_or(0));
        let hidden: Vec<String> = hidden.iter().map(NodeNo::to_string).collect();
        let hidden = if hidden.is_empty() { "no node".to_owned() } else { hidden.join(", ") };
        found.report_at(MISTAKEN, at_ns, format!(
            "{} takes {} for {} at {}, though it has been running and well for {}, and only its \
             links with {hidden} were cut or bad.",
            belief.observer,
            belief.subject,
            belief.state.word(),
            seconds(at_ns),
            seconds(bound_ns),
        )).concerns(Concern::Member { observer: belief.observer, member: belief.subject });
    }

    /// True if something was wrong with the node itself.
    fn has_fault(&self, node: NodeNo, span: Span) -> bool {
        self.during(span).any(|d| d.fault.hits(Machine::Node(node)))
    }

    /// The other nodes whose link with this one was cut or bad, in either direction.
    fn hidden_from(&self, node: NodeNo, span: Span) -> BTreeSet<NodeNo> {
        let own = Machine::Node(node);
        let late = Span { from_ns: span.from_ns.saturating_sub(self.membership.late_ns), ..span };
        let mut hidden = BTreeSet::new();
        for Disturbance { fault, .. } in self.during(late) {
            let other = match fault.broken_link() {
                Some((from, to)) if to == own => Some(from),
                Some((from, to)) if from == own => Some(to),
                Some(_) => None,
                None => fault.isolated(),
            };
            if let Some(Machine::Node(other)) = other {
                hidden.insert(other);
            }
        }
        hidden
    }

    /// Applies rule 3.
    fn judge_end(&self, found: &mut Ledger) {
        let end_ns = self.membership.end_ns;
        let bound_ns = self.membership.down_within_ns;
        let last = Span { from_ns: end_ns.saturating_sub(bound_ns), to_ns: end_ns };
        let calm = |d: &Disturbance| {
            is_mild(d.fault) || d.end_ns.saturating_add(self.membership.late_ns) < last.from_ns
        };
        let is_calm = end_ns >= bound_ns && self.disturbances.iter().all(calm);
        let there: Vec<&Process> = self.running(last).filter(|_| is_calm).collect();
        let pairs = |nodes: usize| (nodes * nodes.saturating_sub(1)) as u64;
        found.count_many(ALL_UP, None, pairs(there.len()));
        found.count_many(
            ALL_UP,
            Some("run-ended"),
            pairs(self.nodes().len()).saturating_sub(pairs(there.len())),
        );
        for observer in &there {
            for subject in there.iter().filter(|subject| subject.node != observer.node) {
                let state = self.beliefs(observer, subject.node).last().map(|b| b.state);
                if state == Some(Health::Up) {
                    continue;
                }
                found.report_words(ALL_UP, format!(
                    "at the end, {} takes {} for {}, though both have run since {} and nothing has \
                     been wrong for {}.",
                    observer.node,
                    subject.node,
                    state.map_or("unknown", Health::word),
                    seconds(observer.start_ns.max(subject.start_ns)),
                    seconds(bound_ns),
                )).concerns(Concern::Member { observer: observer.node, member: subject.node });
            }
        }
    }

    fn told(&self, observer: &Process, node: NodeNo) -> String {
        let last = self.beliefs(observer, node).last();
        let told =
            |b: &Belief| format!(" Last it noted {} at {}.", b.state.word(), seconds(b.at_ns));
        last.map_or_else(String::new, told)
    }

    fn processes_of(&self, node: NodeNo) -> impl Iterator<Item = &Process> {
        self.membership.processes.iter().filter(move |process| process.node == node)
    }

    /// The processes that ran throughout and were not asked to stop. A process that was asked to
    /// stop says goodbye, listens no more, and may take a while to end.
    fn running(&self, span: Span) -> impl Iterator<Item = &Process> {
        self.membership.processes.iter().filter(move |process| {
            process.start_ns <= span.from_ns
                && process.end.is_none_or(|(end_ns, _)| end_ns > span.to_ns)
                && !self.during(span).any(|d| d.fault == Effect::Down.on(process.node))
        })
    }

    /// What a process believed of a node, in order of time.
    fn beliefs(&self, observer: &Process, subject: NodeNo) -> impl Iterator<Item = &Belief> {
        let observer = *observer;
        let end_ns = observer.end.map_or(u64::MAX, |(end_ns, _)| end_ns);
        self.membership.beliefs.iter().filter(move |belief| {
            (belief.observer, belief.subject) == (observer.node, subject)
                && (observer.start_ns..=end_ns).contains(&belief.at_ns)
        })
    }

    fn during(&self, span: Span) -> impl Iterator<Item = &Disturbance> {
        self.disturbances.iter().filter(move |d| d.overlaps(span.from_ns, span.to_ns))
    }
}

/// True for a fault that never excuses taking a node for down, however long it lasts.
fn is_mild(fault: Fault) -> bool {
    match fault.at {
        Target::Machine(at) => !at.is_node() || !fault.hits(at),
        Target::Link { from, to } => {
            !from.is_node() || !to.is_node() || fault.broken_link().is_none()
        }
    }
}
