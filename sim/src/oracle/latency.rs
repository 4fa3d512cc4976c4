//! `availability/latency`: a request that succeeds takes no longer than its route needs.
//!
//! No other check sees a timer where there should be a wake-up, or a request that waits for a node
//! that it does not need.
//!
//! **Violation:** a response after more than the [service time](Cost::service_ns) of its route. In
//! a cluster that has been free of faults for
//! [`Rules::recovery_ns`](crate::history::Rules::recovery_ns), nodes get only the time of their
//! disks. Requests wait for each other, so each also gets the time of all that ran with it.
//!
//! **Exemptions:** those of the route of the request, or of another one in its batch or pipeline.
//! The listing of a bucket takes an unknown number of pages (`many-pages`).

use super::availability::health::{Faults, Health};
use super::availability::placement::{Placement, datacenter};
use super::availability::route::Cost;
use super::availability::{self, Exemption, Routed};
use super::story::{Story, request, seconds};
use super::{Check, Ledger};
use crate::history::{Kind, Operation, Outcome, Rules};
use crate::observed::Observed;

const LATENCY: Check = Check::liveness(7, "latency");

/// Returns the number of responses that it checked.
pub(super) fn check(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) -> u64 {
    let faults = Faults::new(evidence);
    let requests = availability::requests(evidence, &faults);
    let mut checked = 0;
    for together in &requests {
        let shared = together.iter().find_map(|(_, cost)| cost.err());
        for &(op, cost) in together {
            if availability::has_failed(op) || matches!(op.outcome, Outcome::Refused { .. }) {
                continue;
            }
            let health = faults.during(op);
            let own_ns = shared.map_or(cost, Err).and_then(|cost| bound_ns(health, op, cost));
            found.count(LATENCY, own_ns.err());
            let Ok(own_ns) = own_ns else { continue };
            checked += 1;
            // The node's clock measures a wait, and may be a tenth too slow.
            let waits_ns = op.asked.waits_ns + op.asked.waits_ns / 9;
            let took_ns = (op.end_ns - op.start_ns).saturating_sub(waits_ns);
            if took_ns <= own_ns {
                continue;
            }
            let overlaps = |(other, _): &&Routed<'_>| {
                other.id != op.id && other.start_ns < op.end_ns && other.end_ns > op.start_ns
            };
            let others = requests.iter().flatten().filter(overlaps);
            let others = others.map(|(op, cost)| idle_ns(evidence, op, cost.unwrap_or_default()));
            let allowed_ns = others.fold(own_ns, u64::saturating_add);
            if took_ns > allowed_ns {
                let explanation = format!(
                    "{} ({}) began at {} and took {}, but its route takes {} at the most. {}",
                    op.id,
                    request(op),
                    seconds(op.start_ns),
                    seconds(took_ns),
                    seconds(allowed_ns),
                    availability::circumstances(health, op),
                );
                found.report(LATENCY, story.violation(7, op.key, vec![op.id], explanation));
            }
        }
    }
    checked
}

/// The longest time of `op` if it waits for no other request.
fn bound_ns(health: Health<'_>, op: &Operation, cost: Cost) -> Result<u64, Exemption> {
    if op.asked.lists_bucket() {
        return Err("many-pages");
    }
    let evidence = health.evidence;
    let recovered_ns =
        health.last_fault().map(|fault| fault.end_ns.saturating_add(evidence.rules.recovery_ns));
    if cost.detours == 0 && recovered_ns.is_none_or(|at_ns| at_ns < op.start_ns) {
        Ok(idle_ns(evidence, op, cost))
    } else if evidence.network.layout.is_some() {
        Ok(cost.service_ns(evidence, op))
    } else {
        Err("recovery")
    }
}

/// The longest time of `op` on nodes that have nothing else to do.
fn idle_ns(evidence: &Observed, op: &Operation, cost: Cost) -> u64 {
    if let Some(layout) = &evidence.network.layout {
        return layout.work_ns + cost.ns;
    }
    let Rules { answer_ns, far_ns, .. } = evidence.rules;
    let rounds = if op.kind == Kind::Get && op.context_from.is_some() { 2 } else { 1 };
    let here = datacenter(evidence, op.node);
    let placement = Placement::of(evidence, op);
    let is_local = placement.needed(evidence, op).iter().all(|site| site.datacenter == here);
    let far_ns = if is_local && rounds == 1 { 0 } else { far_ns };
    answer_ns.saturating_add(far_ns).saturating_mul(rounds).saturating_add(cost.ns)
}
