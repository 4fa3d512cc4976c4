//! `availability/may-stop`: after a yes, the stop fails no request with the default quorums.
//! `availability/may-stop-refusal`: while all is well, a node that quorums can spare gets a yes.
//! `availability/may-stop-full-disk`: a replica whose log is stalled does not count for a yes.
//! `availability/may-stop-majority`: no yes if a register needs every one of its replicas.
//!
//! A node that was down when the operator asked is no exemption for the first check, and neither is
//! one that had just come back: `may-stop` is there to find those.

use super::story::{Story, answer, request, seconds};
use super::{Check, Ledger, Violation};
use crate::history::{Disturbance, Effect, KeyInfo, Kind, Operation, Outcome, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::observed::network::Incident;
use crate::observed::operator::MayStop;

const MAY_STOP: Check = Check::liveness(7, "may-stop");
const REFUSAL: Check = Check::liveness(7, "may-stop-refusal");
const FULL_DISK: Check = Check::liveness(7, "may-stop-full-disk");
const MAJORITY: Check = Check::liveness(7, "may-stop-majority");

/// How long after a fault nodes may still reconnect and verify their data.
const RECOVERY_NS: u64 = 10_000_000_000;
/// How long a process takes to start, and its peers to see its connections close.
const PROCESS_NS: u64 = 2_000_000_000;

pub(super) fn check(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) {
    let all = &evidence.operator.may_stops;
    for stop in all {
        check_full_disk(evidence, stop, found);
        check_majority(evidence, stop, found);
        if found.count(REFUSAL, reason_to_refuse(evidence, stop)) && stop.back_ns.is_none() {
            let explanation = format!(
                "at {}, {} said that {} may not stop, although all nodes were well and the default \
                 quorums can spare a replica.",
                seconds(stop.end_ns),
                stop.asked,
                stop.node
            );
            let (ops, story) = Default::default();
            found.report(REFUSAL, Violation { point: 7, key: None, ops, explanation, story });
        }
    }
    for op in evidence.history.ops.iter().filter(|op| op.outcome != Outcome::NextPage) {
        let overlaps = |stop: &&MayStop| {
            stop.end_ns <= op.end_ns && stop.back_ns.is_some_and(|back_ns| op.start_ns <= back_ns)
        };
        // A response is about the partitions of its node, so a home replica's stop comes first.
        let stops = all.iter().filter(overlaps);
        let Some(stop) = stops.max_by_key(|stop| is_home(evidence, stop.node, op)) else {
            continue;
        };
        if found.count(MAY_STOP, exemption(evidence, stop, op)) && has_failed(op) {
            let explanation = format!(
                "at {}, {} said that {} may stop, and it was stopped. Then {} ({}) failed: {}.",
                seconds(stop.end_ns),
                stop.asked,
                stop.node,
                op.id,
                request(op),
                answer(&op.outcome)
            );
            found.report(MAY_STOP, story.violation(7, op.key, vec![op.id], explanation));
        }
    }
}

/// Checks `stop` if it would leave a key with too few replicas that take writes.
fn check_full_disk(evidence: &Observed, stop: &MayStop, found: &mut Ledger) {
    let operator = &evidence.operator;
    let is_stalled = |node: NodeNo| {
        let mut own =
            operator.stalls.iter().filter(|(of, at_ns, _)| *of == node && *at_ns <= stop.end_ns);
        let is_whole_time =
            |d: &Disturbance| d.start_ns <= stop.start_ns && stop.end_ns <= d.end_ns;
        let mut troubles =
            evidence.disturbances.iter().filter(|d| d.fault == Effect::DiskTrouble.on(node));
        own.next_back().is_some_and(|(_, at_ns, stalled)| *stalled && *at_ns < stop.start_ns)
            && troubles.any(is_whole_time)
    };
    let is_short = |key: &&KeyInfo| {
        let working = key.homes.iter().filter(|home| **home != stop.node && !is_stalled(**home));
        key.homes.contains(&stop.node)
            && key.homes.iter().any(|home| *home != stop.node && is_stalled(*home))
            && working.count() < usize::from(operator.default_need)
    };
    // The homes of keys are those of the last ring.
    let mut keys = evidence.history.keys.iter().filter(|_| evidence.rings.seen.is_empty());
    let Some(key) = keys.find(is_short) else { return };
    found.count(FULL_DISK, None);
    if stop.back_ns.is_some() {
        let explanation = format!(
            "at {}, {} said that {} may stop, although another replica of {} took no writes.",
            seconds(stop.end_ns),
            stop.asked,
            stop.node,
            key.name
        );
        let (ops, story) = Default::default();
        found.report(FULL_DISK, Violation { point: 7, key: None, ops, explanation, story });
    }
}

/// Checks `stop` if it would leave a register without its majority.
fn check_majority(evidence: &Observed, stop: &MayStop, found: &mut Ledger) {
    let is_needed = |homes: &Vec<NodeNo>| homes.contains(&stop.node) && homes.len() <= 2;
    if !evidence.registers.homes.iter().any(is_needed) {
        return;
    }
    found.count(MAJORITY, None);
    if stop.back_ns.is_some() {
        let explanation = format!(
            "at {}, {} said that {} may stop, although a register needs it for its majority.",
            seconds(stop.end_ns),
            stop.asked,
            stop.node
        );
        let (ops, story) = Default::default();
        found.report(MAJORITY, Violation { point: 7, key: None, ops, explanation, story });
    }
}

/// Why the response to `stop` may be no.
fn reason_to_refuse(evidence: &Observed, stop: &MayStop) -> Option<&'static str> {
    let from_ns = stop.start_ns.saturating_sub(RECOVERY_NS);
    let registers_need_all = (1..=2).contains(&evidence.registers.replicas);
    if evidence.operator.default_need >= evidence.operator.replicas || registers_need_all {
        Some("no-spare-replica")
    } else if faults(evidence, from_ns, stop.end_ns - 1).next().is_some() {
        Some("other-fault")
    } else if rings_taken(evidence, from_ns, stop.end_ns) {
        Some("ring-change")
    } else {
        incident(evidence, stop.start_ns.saturating_sub(PROCESS_NS), stop.end_ns)
    }
}

/// Why `op` may fail during `stop`.
fn exemption(evidence: &Observed, stop: &MayStop, op: &Operation) -> Option<&'static str> {
    let (asked, rules) = (op.asked, evidence.rules);
    let needs_more = asked.need.max(asked.reads.unwrap_or(0)) > evidence.operator.default_need
        || asked.each.is_some()
        || evidence.is_global(op)
        || op.is_renewal()
        || (op.kind == Kind::Get && op.context_from.is_some());
    let lately_ns = op.start_ns.saturating_sub(PROCESS_NS);
    let known_ns = stop.start_ns.saturating_sub(PROCESS_NS).min(lately_ns);
    let was_considered = is_home(evidence, stop.node, op);
    let is_known = |d: &Disturbance| {
        d.fault.what == Effect::Down
            && (was_considered && d.start_ns <= known_ns || is_approved(evidence, d))
    };
    let since_ns = stop.start_ns.min(op.start_ns).saturating_sub(RECOVERY_NS);
    let datacenter = |node: NodeNo| evidence.datacenters.get(node.index());
    let mut homes = evidence.history.keys[op.key.0 as usize].homes.iter();
    let is_local = homes.any(|home| datacenter(*home) == datacenter(op.node));
    let attempt_ns = rules.answer_ns + if is_local { 0 } else { rules.far_ns };
    let is_shed = rules.in_flight_max < u64::MAX && {
        let there = evidence.history.ops.iter().filter(|other| {
            other.node == op.node && other.start_ns <= op.end_ns && other.end_ns >= op.start_ns
        });
        there.count() as u64 > rules.in_flight_max
    };
    if faults(evidence, lately_ns, op.end_ns).any(|d| d.fault.silences(Machine::Node(op.node))) {
        Some("asked-node-down")
    } else if needs_more {
        Some("above-default-quorum")
    } else if !faults(evidence, since_ns, op.end_ns).all(is_known) {
        Some("other-fault")
    } else if rings_taken(evidence, known_ns, op.end_ns) {
        Some("ring-change")
    } else if asked.timeout_ns < 2 * attempt_ns {
        Some("short-timeout")
    } else if is_shed || evidence.network.has(Incident::IdleTimeout(op.node), lately_ns, op.end_ns)
    {
        Some("limit-reached")
    } else if evidence.link_disturbed(op.client, op.node, op.start_ns, op.end_ns) {
        Some("packet-loss")
    } else {
        incident(evidence, op.start_ns, op.end_ns)
    }
}

/// True if `node` may have held a replica of the key of `op`.
fn is_home(evidence: &Observed, node: NodeNo, op: &Operation) -> bool {
    let holders = evidence.holders(op.key, op.node, op.start_ns, op.end_ns);
    holders.iter().flatten().any(|holder| *holder == node)
}

/// The faults in this time. Links that are always a little lossy count by their [`incident`]s.
fn faults(evidence: &Observed, from_ns: u64, to_ns: u64) -> impl Iterator<Item = &Disturbance> {
    let all = evidence.disturbances.iter();
    all.filter(move |d| d.fault.what != Effect::LinkRough && d.overlaps(from_ns, to_ns))
}

/// True if `down` is a part of a stop that got a yes.
fn is_approved(evidence: &Observed, down: &Disturbance) -> bool {
    evidence.operator.may_stops.iter().any(|stop| {
        down.fault.at == Target::Machine(Machine::Node(stop.node))
            && stop.back_ns.is_some_and(|back_ns| (stop.end_ns..=back_ns).contains(&down.start_ns))
    })
}

/// True if some node took a changed ring in this time.
fn rings_taken(evidence: &Observed, from_ns: u64, to_ns: u64) -> bool {
    !evidence.rings.seen.is_empty()
        && evidence.rings.taken.iter().any(|taken| (from_ns..=to_ns).contains(&taken.at_ns))
}

/// The exemption if a node reached a limit in this time, or a packet between nodes was held up.
fn incident(evidence: &Observed, from_ns: u64, to_ns: u64) -> Option<&'static str> {
    let nodes = || NodeNo::first(evidence.datacenters.len());
    if nodes().any(|node| evidence.limit_reached(node, from_ns, to_ns)) {
        return Some("limit-reached");
    }
    let mut pairs = nodes().flat_map(|a| NodeNo::first(a.index()).map(move |b| (a, b)));
    pairs.any(|(a, b)| evidence.link_disturbed(a, b, from_ns, to_ns)).then_some("packet-loss")
}

const fn has_failed(op: &Operation) -> bool {
    matches!(
        op.outcome,
        Outcome::Unknown { .. } | Outcome::Refused { status: None | Some(408 | 429 | 500..) }
    )
}
