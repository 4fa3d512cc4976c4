//! `availability`: a request fails only if too few of the nodes that it needs are reachable.
//!
//! **Violation:** a request fails although it had a working [`route`], and a timeout that is long
//! enough for it. A failure is a 5xx, a 408, a 429, a broken or refused connection, or a client's
//! timeout. ([`refusals`](super::refusals) checks every other 4xx.)
//!
//! **Cases:** all requests, failed or not. Each operation of a batch is one. A listing is one,
//! however many keys it covers.
//!
//! **Exemptions** rest on what happened to the machines and links of that route while the request
//! ran ([`health`]). Two more allow only one kind of failure each:
//!
//! - `overload`: a 429 or 503 from a node that may have been at its limit of requests in flight.
//! - `idle-timeout`: a broken connection while the node closed an idle one.
//!
//! Evidence without a trace says nothing of packets and limits. There the times of
//! [`Rules`](crate::history::Rules) apply, and rough links and tight limits count all the time.

pub(super) mod health;
pub(super) mod placement;
pub(super) mod route;

use std::collections::{BTreeMap, BTreeSet};

use self::health::{Faults, Health};
use self::placement::Placement;
use self::route::Cost;
use super::story::{Story, answer, request, seconds};
use super::{Check, Ledger};
use crate::history::{Operation, Outcome, Target};
use crate::observed::Observed;
use crate::observed::network::Incident;

const AVAILABILITY: Check = Check::liveness(7, "availability");

/// The reason why a case is not checked.
pub(super) type Exemption = &'static str;

/// A request, and the cost of its route or why it must not count on one.
pub(super) type Routed<'a> = (&'a Operation, Result<Cost, Exemption>);

pub(super) fn check(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) {
    let faults = Faults::new(evidence);
    for together in requests(evidence, &faults) {
        let may_time_out = together.iter().any(|routed| in_time(evidence, *routed).is_err());
        for (op, cost) in together {
            let health = faults.during(op);
            let exemption = in_time(evidence, (op, cost)).err();
            let exemption = exemption.or_else(|| allowed_failure(health, op, may_time_out));
            if found.count(AVAILABILITY, exemption) && has_failed(op) {
                let explanation = format!(
                    "{} ({}) failed at {}: {}. Enough replicas were reachable to respond within \
                     {}, and the timeout was {}. {}",
                    op.id,
                    request(op),
                    seconds(op.end_ns),
                    answer(&op.outcome),
                    seconds(cost.unwrap_or_default().service_ns(evidence, op)),
                    seconds(op.asked.timeout_ns),
                    circumstances(health, op),
                );
                found.report(AVAILABILITY, story.violation(7, op.key, vec![op.id], explanation));
            }
        }
    }
}

/// All requests in the order of their starts. Those of one batch or pipeline are together.
pub(super) fn requests<'a>(evidence: &'a Observed, faults: &Faults<'_>) -> Vec<Vec<Routed<'a>>> {
    let mut groups: BTreeMap<_, Vec<&Operation>> = BTreeMap::new();
    for op in &evidence.history.ops {
        groups.entry((op.start_ns, op.client, op.asked.listed)).or_default().push(op);
    }
    let routed = |op: &'a Operation| (op, route::cost(faults.during(op), op));
    let of_group = |((.., is_listing), ops): ((_, _, bool), Vec<&'a Operation>)| {
        if !is_listing {
            return ops.into_iter().map(routed).collect();
        }
        let telling = ops.into_iter().max_by_key(|op| (has_failed(op), op.end_ns));
        Vec::from_iter(telling.map(routed))
    };
    groups.into_iter().map(of_group).collect()
}

pub(super) fn has_failed(op: &Operation) -> bool {
    match op.outcome {
        Outcome::Got(_) | Outcome::Acked { .. } | Outcome::NextPage => false,
        Outcome::Refused { status } => status.is_none_or(|code| matches!(code, 408 | 429 | 500..)),
        Outcome::Unknown { .. } => true,
    }
}

/// Sentences about the replicas of `op` and the last fault, for a violation.
pub(super) fn circumstances(health: Health<'_>, op: &Operation) -> String {
    let placement = Placement::of(health.evidence, op);
    let sites = placement.needed(health.evidence, op);
    let state =
        |node| format!("{node} ({})", health.call(op.node, node).err().unwrap_or("healthy"));
    let homes: Vec<String> = sites.iter().flat_map(|site| site.holders()).map(state).collect();
    let mut text = format!("The home replicas, seen from {}: {}.", op.node, homes.join(", "));
    if placement.is_changing {
        text += " The ring was being changed.";
    }
    if let Some(last) = health.last_fault() {
        let place = match last.fault.at {
            Target::Machine(machine) => machine.to_string(),
            Target::Link { from, to } => format!("the link from {from} to {to}"),
        };
        text += &format!(" The last fault was on {place}, until {}.", seconds(last.end_ns));
    }
    text
}

fn in_time(evidence: &Observed, (op, cost): Routed<'_>) -> Result<(), Exemption> {
    if cost?.service_ns(evidence, op) > op.asked.timeout_ns { Err("short-timeout") } else { Ok(()) }
}

/// Why `op` may fail in the way that it did, or in some way if it succeeded. `may_time_out`:
/// another operation of its batch may take until the deadline.
fn allowed_failure(health: Health<'_>, op: &Operation, may_time_out: bool) -> Option<Exemption> {
    let evidence = health.evidence;
    let is_shed = matches!(op.outcome, Outcome::Refused { status: Some(429 | 503) });
    if (is_shed || !has_failed(op)) && may_be_full(evidence, op) {
        return Some("overload");
    }
    if !has_failed(op) || matches!(op.outcome, Outcome::Unknown { status: None, .. }) {
        let link_ns = route::CLIENT * health.delay_ns(op.client.into(), op.node.into());
        let from_ns = op.start_ns.saturating_sub(link_ns);
        if evidence.network.has(Incident::IdleTimeout(op.node), from_ns, op.end_ns) {
            return Some("idle-timeout");
        }
        // A client waits a quarter longer than its timeout. A slow clock may take half of that.
        if (may_time_out || op.asked.lists_bucket()) && link_ns > op.asked.timeout_ns / 8 {
            return Some("short-timeout");
        }
    }
    None
}

/// True if the contacted node may have been at its limit of requests in flight. A request whose
/// client gave up counts for one more timeout.
fn may_be_full(evidence: &Observed, op: &Operation) -> bool {
    if evidence.rules.in_flight_max == u64::MAX {
        return false;
    }
    let is_there = |other: &&Operation| {
        let is_abandoned = matches!(other.outcome, Outcome::Unknown { status: None, .. });
        let linger_ns = if is_abandoned { other.asked.timeout_ns } else { 0 };
        other.node == op.node && other.end_ns.saturating_add(linger_ns) >= op.start_ns
    };
    let begun = evidence.history.ops.iter().take_while(|other| other.start_ns <= op.end_ns);
    let requests: BTreeSet<_> =
        begun.filter(is_there).map(|other| (other.client, other.start_ns)).collect();
    let of_operators =
        evidence.network.overlapping(Incident::OperatorRequest(op.node), op.start_ns, op.end_ns);
    (requests.len() + of_operators.count()) as u64 > evidence.rules.in_flight_max
}
