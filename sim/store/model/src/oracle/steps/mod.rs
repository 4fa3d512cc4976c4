//! Points 1 to 11, judged by what nodes did, step by step.
//!
//! A step that is left out seldom costs a client anything. An ack that comes before its sync loses
//! a write only if the power fails at that moment. These rules see it in every run.
//!
//! Each rule stands with its invariant. This module has what they share, and calls them.
//!
//! **Accuses** also what a node finds wrong itself when it looks at its work again
//! ([`SELF_CHECKS`]).
//!
//! These exemptions are common to several files:
//!
//! Exemption `replica-moves`: The replica moves in a ring that the node may be using, or that ring
//! was replaced before all nodes were ready. For `copy-or-hint` and `read-repair`, all replicas
//! count as moving while N changes.
//!
//! Exemption `older-ring`: The node lacks the newest ring. After a removal or a change of N, peers
//! refuse it.
//!
//! Exemption `node-fault`: A node that has to act was down, starting, paused or isolated, or had
//! run for under 10 s since a disk fault.
//!
//! Exemption `limit-reached`: A node that takes part refused a request or a hint at a limit.

pub(super) mod placement;

use std::collections::BTreeMap;

use super::agreement::{first_ring, ring, young_image};
use super::availability::fallbacks;
use super::durability::{log, promises};
use super::eventual_consistency::{
    copies, engines, objects, recovery, repairs, responses, stored, tombstones, writes,
};
use super::gossip::members;
use super::hinted_handoff::{hint_log, hints};
use super::linearizable::registers;
use super::story::{Story, seconds};
use crate::events::node;
use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::calm::after_running;
use crate::evidence::{Disturbance, Effect, Fault, Note, Noted, Target};
use crate::machine::{Machine, NodeNo};
use crate::oracle::{Check, Invariant, Ledger, Violation};

pub(super) const SECOND: u64 = 1_000_000_000;

/// For this long after a disk fault, a node may still retry its log or lack room for writes.
pub(super) const DISK_RECOVERY_NS: u64 = 10 * SECOND;

/// The events by which a node, or a program in its own evidence, reports a violation of a check.
const SELF_CHECKS: [(&str, Check); crate::events::SECOND_LOOKS.len()] = [
    (node::HintedCollected::NAME, tombstones::BLOCKED),
    (node::OldValueSent::NAME, responses::OLD_VALUE),
];

/// A self-check that a program has put into its own evidence.
const OTHER_SELF_CHECK: Check = Check::safety(Invariant::Agreement, "self-check");

pub(super) fn check(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) {
    let processes = processes(evidence);
    for process in &processes {
        log::check(evidence, process, found);
        self_checks(process, found);
    }
    let mut of_nodes: BTreeMap<NodeNo, Vec<&Note>> = BTreeMap::new();
    for note in &evidence.notes {
        of_nodes.entry(note.node).or_default().push(note);
    }
    for notes in of_nodes.values() {
        first_ring::check(evidence, notes, found);
        hint_log::check(evidence, notes, found);
        objects::check_actors(notes, found);
        recovery::check(evidence, notes, found);
        for process in notes.split(|note| note.what == Noted::Started) {
            log::check_files(process, found);
            responses::check_reads(process, found);
            members::check_pings(evidence, process, found);
            copies::check_kept_writes(process, found);
        }
    }
    for (node, steps) in &evidence.engines {
        engines::check(evidence, *node, steps, found);
        promises::check(*node, steps, found);
        promises::check_objects(*node, steps, found);
        tombstones::check_removed(*node, steps, found);
    }
    copies::check(evidence, &processes, found);
    writes::check(evidence, story, found);
    fallbacks::check(evidence, story, found);
    stored::check(evidence, story, found);
    objects::check(evidence, found);
    hints::check(evidence, found);
    ring::check(evidence, found);
    young_image::check(evidence, found);
    members::check(evidence, found);
    registers::check(evidence, found);
    responses::check_offers(evidence, found);
    responses::check_rounds(evidence, found);
    repairs::check(evidence, found);
    tombstones::check(evidence, found);
}

fn self_checks(process: &Process<'_>, found: &mut Ledger) {
    for step in process.steps.iter().copied() {
        let Noted::FoundWrong(event) = step.what else { continue };
        let known = SELF_CHECKS.iter().find(|known| known.0 == event);
        let check = known.map_or(OTHER_SELF_CHECK, |known| known.1);
        require(found, check, false, step, &format!("finds its own work wrong: {event}"));
    }
}

/// The steps of one process.
pub(super) struct Process<'a> {
    pub(super) node: NodeNo,
    pub(super) steps: Vec<&'a Note>,
}

/// The steps of each process, in the order of the nodes.
fn processes(evidence: &Evidence) -> Vec<Process<'_>> {
    let mut of_nodes: BTreeMap<NodeNo, Vec<&Note>> = BTreeMap::new();
    for step in &evidence.notes {
        of_nodes.entry(step.node).or_default().push(step);
    }
    let mut processes = Vec::new();
    for (node, steps) in of_nodes {
        let starts = steps.chunk_by(|_, next| next.what != Noted::Started);
        processes.extend(starts.map(|steps| Process { node, steps: steps.to_vec() }));
    }
    processes
}

/// The node and the time of a step.
pub(super) struct Moment(pub(super) NodeNo, pub(super) u64);

impl From<&Note> for Moment {
    fn from(note: &Note) -> Self {
        Self(note.node, note.at_ns)
    }
}

/// Reports that a node did what `words` say.
pub(super) fn report<'a>(
    found: &'a mut Ledger,
    check: Check,
    at: impl Into<Moment>,
    words: &str,
) -> &'a mut Violation {
    let Moment(node, at_ns) = at.into();
    let explanation = format!("{node} {words}, at {}.", seconds(at_ns));
    found.report_at(check, at_ns, explanation).concerns(Concern::Node(node))
}

/// Counts a case as checked, and reports it unless it `holds`.
pub(super) fn require(
    found: &mut Ledger,
    check: Check,
    holds: bool,
    at: impl Into<Moment>,
    words: &str,
) {
    found.count(check, None);
    if !holds {
        report(found, check, at, words);
    }
}

/// The first exemption that applies.
pub(super) fn first_of<const N: usize>(all: [(bool, &'static str); N]) -> Option<&'static str> {
    all.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

/// An index of the times at which something happened.
pub(super) struct Times<K>(Vec<(K, u64)>);

impl<K: Ord + Copy> Times<K> {
    pub(super) fn new(events: impl Iterator<Item = (K, u64)>) -> Self {
        let mut events: Vec<_> = events.collect();
        events.sort_unstable();
        Self(events)
    }

    /// True if `what` happened in this time, both ends included.
    pub(super) fn has(&self, what: K, span: (u64, u64)) -> bool {
        self.first(what, span).is_some()
    }

    /// When `what` first happened in this time, both ends included.
    pub(super) fn first(&self, what: K, (from_ns, to_ns): (u64, u64)) -> Option<u64> {
        let next = self.0.partition_point(|event| *event < (what, from_ns));
        let event = self.0.get(next).filter(|event| **event <= (what, to_ns))?;
        Some(event.1)
    }
}

impl Times<(u64, NodeNo)> {
    /// When home replicas stored keys, by token and node.
    pub(super) fn of_copies(evidence: &Evidence) -> Self {
        let copies = evidence.kept.iter().flatten().filter(|kept| !kept.hinted);
        Self::new(copies.map(|kept| ((evidence.protocol.token(kept.key), kept.node), kept.at_ns)))
    }
}

/// The faults at some moment of this time, without those that excuse nothing.
pub(super) fn faults(
    evidence: &Evidence,
    from_ns: u64,
    to_ns: u64,
) -> impl Iterator<Item = &Disturbance> {
    let during = evidence.disturbances.iter().filter(move |d| d.overlaps(from_ns, to_ns));
    during.filter(|d| !matches!(d.fault.what, Effect::ClockWrong | Effect::DatagramsRough))
}

/// True if `node` may have been unable to store anything at some moment of this time.
pub(super) fn is_impaired(evidence: &Evidence, node: NodeNo, from_ns: u64, to_ns: u64) -> bool {
    let mut own = evidence.disturbances.iter().filter(|d| d.fault.hits(node.into()));
    own.any(|d| d.start_ns <= to_ns && from_ns <= recovered_ns(evidence, node, d))
}

/// When `node` has got over its `fault`. It retries its log and looks for room only while it runs.
pub(super) fn recovered_ns(evidence: &Evidence, node: NodeNo, fault: &Disturbance) -> u64 {
    if fault.fault.what != Effect::DiskTrouble {
        return fault.end_ns;
    }
    let pauses = evidence.disturbances.iter().filter(|d| d.fault == Effect::Paused.on(node));
    after_running(pauses.map(|d| d.start_ns..d.end_ns).collect(), fault.end_ns, DISK_RECOVERY_NS)
}

/// True if the run may have ended before this time.
pub(super) fn ends_before(evidence: &Evidence, at_ns: u64) -> bool {
    evidence.membership.as_ref().is_none_or(|membership| membership.end_ns <= at_ns)
}

/// The longest delay of an undisturbed packet between two nodes.
pub(super) fn delay_ns(evidence: &Evidence, one: NodeNo, other: NodeNo) -> u64 {
    match &evidence.network.layout {
        Some(layout) => layout.delay_ns(one.into(), other.into()),
        // That bound allows 20 delays.
        None => evidence.rules.fallback_ns / 20,
    }
}

/// True if the fault is one of `node` or of a link to or from it.
pub(super) fn concerns(fault: Fault, node: NodeNo) -> bool {
    let node = Machine::Node(node);
    match fault.at {
        Target::Machine(machine) => machine == node,
        Target::Link { from, to } => from == node || to == node,
    }
}
