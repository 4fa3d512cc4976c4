//! Checks that a read repairs the stale replicas that it finds.
//!
//! Hints and anti-entropy would repair them later, so no client notices if this is left out. A
//! repair is one request from the coordinator to the replica. Only what happened to those two nodes
//! and their link is an exemption.
//!
//! A read past its deadline must not repair: its replies may hold values that were collected since.
//!
//! Exemption `link-fault`: The link between coordinator and replica was bad, or lost or delayed a
//! packet. A repair is not retried for long.
//!
//! Exemption `not-admitted`: The replica refused this repair, and had found its directory old since
//! the start of the read. It then only routes requests until it is admitted.

use std::collections::BTreeMap;

use crate::evidence::Evidence;
use crate::evidence::{Noted, Operation};
use crate::machine::NodeNo;
use crate::oracle::steps::placement::{Placement, newest, ring_of};
use crate::oracle::steps::{
    SECOND, Times, delay_ns, ends_before, first_of, is_impaired, report, require,
};
use crate::oracle::{Check, Invariant, Ledger};

/// A read repairs each stale replica that it finds, within 1.5 s plus 10 link delays.
const READ_REPAIR: Check = Check::liveness(Invariant::Convergence, "read-repair");
/// A read that is past its deadline repairs nothing.
const FRESH_REPAIR: Check = Check::safety(Invariant::Resurrection, "no-overdue-repair");

/// The bound, without link delays.
const REPAIR_NS: u64 = 3 * SECOND / 2;
/// The link delays that the bound allows: a new connection with TLS, and the request.
const CROSSINGS: u64 = 10;
/// The assumed duration of a read that no recorded request explains.
const READ_NS: u64 = 8 * SECOND;

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let protocol = &evidence.protocol;
    let copies = Times::of_copies(evidence);
    let refused = Times::new(evidence.notes.iter().filter_map(|note| {
        let Noted::KeptWriteRefused(token) = note.what else { return None };
        Some(((token, note.node), note.at_ns))
    }));
    let overdue = Times::new(evidence.notes.iter().filter_map(|note| {
        let Noted::ReadOverdue(token) = note.what else { return None };
        Some(((token, note.node), note.at_ns))
    }));
    let withdrawn = Times::new(evidence.notes.iter().filter_map(|note| {
        let Noted::AdmissionAwaited = note.what else { return None };
        Some((note.node, note.at_ns))
    }));
    let not_held = Times::new(evidence.notes.iter().filter_map(|note| {
        let Noted::RepairNotHeld { key, home } = note.what else { return None };
        Some(((key, note.node, home), note.at_ns))
    }));
    let mut requests: BTreeMap<(u64, NodeNo), Vec<&Operation>> = BTreeMap::new();
    for op in &evidence.history.ops {
        requests.entry((protocol.token(op.key), op.node)).or_default().push(op);
    }
    for step in &evidence.notes {
        let Noted::FoundBehind { key, home } = step.what else { continue };
        let (node, at_ns, token) = (step.node, step.at_ns, protocol.token(key));
        let is_fresh = !overdue.has((token, node), (at_ns, at_ns));
        require(found, FRESH_REPAIR, is_fresh, step, "began a repair after its read's deadline");
        // The replica responded after this time, so earlier faults were over.
        let mut requests = requests.get(&(token, node)).into_iter().flatten();
        let read = requests.find(|op| (op.start_ns..=op.end_ns).contains(&at_ns));
        let from_ns = read.map_or(at_ns.saturating_sub(READ_NS), |op| op.start_ns);
        let until_ns = at_ns + REPAIR_NS + CROSSINGS * delay_ns(evidence, node, home);
        let placement = Placement::of(evidence, key, node, (from_ns, until_ns));
        let is_behind = ring_of(evidence, node, at_ns) < newest(evidence, until_ns);
        let refused_ns = not_held.first((key, node, home), (at_ns, until_ns));
        let awaits_admission = refused_ns.is_some_and(|ns| withdrawn.has(home, (from_ns, ns)));
        let both = [node, home];
        let why = first_of([
            (evidence.kept.is_none() || ends_before(evidence, until_ns), "run-ended"),
            (placement.is_resizing || !placement.fixed.contains(&home), placement.reason),
            (protocol.has_fences && is_behind, "older-ring"),
            (both.iter().any(|at| is_impaired(evidence, *at, from_ns, until_ns)), "node-fault"),
            (awaits_admission, "not-admitted"),
            (evidence.link_disturbed(node, home, from_ns, until_ns), "link-fault"),
            (both.iter().any(|at| evidence.limit_reached(*at, at_ns, until_ns)), "limit-reached"),
            (refused.has((token, home), (at_ns, until_ns)), "limit-reached"),
        ]);
        if found.count(READ_REPAIR, why) && !copies.has((token, home), (at_ns, until_ns)) {
            let name = evidence.history.key_name(key);
            let words =
                format!("found that {home} lacks a write of key {name}, and did not repair it");
            report(found, READ_REPAIR, step, &words).about(key);
        }
    }
}
