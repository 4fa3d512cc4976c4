//! Point 7, for requests that are answered: where nothing is wrong, the answer comes soon.
//!
//! **Accuses** an answer that took longer than links and disks may take at their slowest
//! ([`Rules::answer_ns`](crate::history::Rules::answer_ns)). No other check sees a timer where
//! there should be a wake-up.
//!
//! **Excuses** an answer if any fault was on anywhere in the cluster, rough links included, from
//! before the request (by [`Rules::recovery_ns`](crate::history::Rules::recovery_ns)) until its
//! end. Wrong wall clocks and a few lost datagrams excuse nothing. Requests wait for each other, so
//! each has its own time and that of all that were under way with it. Slow links between
//! datacenters excuse only requests that need several of them.

use super::story::{Story, request, seconds};
use crate::history::{Disturbance, Effect, Kind, Operation, Outcome, Rules};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::oracle::Ledger;

/// The first pause of a node that asks replicas again.
const PAUSE_NS: u64 = 25_000_000;

/// Adds the answers that took too long to `found`. Returns the number of answers that it judged.
pub(super) fn check(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) -> u64 {
    if evidence.rules.tight {
        return 0;
    }
    let answered = |op: &&Operation| matches!(op.outcome, Outcome::Got(_) | Outcome::Acked { .. });
    let mut judged = 0;
    for op in evidence.history.ops.iter().filter(answered).filter(|op| is_calm(evidence, op)) {
        judged += 1;
        let took_ns = (op.end_ns - op.start_ns).saturating_sub(op.asked.waits_ns);
        let own_ns = own_ns(evidence, op);
        if took_ns <= own_ns {
            continue;
        }
        let others_ns = under_way(evidence, op).map(|other| self::own_ns(evidence, other));
        let allowed_ns = others_ns.fold(own_ns, u64::saturating_add);
        if took_ns <= allowed_ns {
            continue;
        }
        let explanation = format!(
            "{} ({}) was answered after {}. Nothing was wrong since {}, and the links and disks \
             take {} at the most.",
            op.id,
            request(op),
            seconds(took_ns),
            seconds(op.start_ns.saturating_sub(evidence.rules.recovery_ns)),
            seconds(allowed_ns),
        );
        found.push(story.violation(7, op.key, vec![op.id], explanation));
    }
    judged
}

/// The longest time of `op` if it waits for no other request.
fn own_ns(evidence: &Observed, op: &Operation) -> u64 {
    let Rules { answer_ns, far_ns, .. } = evidence.rules;
    let own_ns = if is_local(evidence, op) { answer_ns } else { answer_ns.saturating_add(far_ns) };
    if op.kind == Kind::Get && op.context_from.is_some() {
        // What the client has seen may be gone for good. Then every node that could have it is
        // asked twice, with a pause between.
        return own_ns.saturating_mul(2).saturating_add(PAUSE_NS);
    }
    own_ns
}

/// True if the request needs no other datacenter than that of the asked node.
fn is_local(evidence: &Observed, op: &Operation) -> bool {
    let of = |node: NodeNo| evidence.datacenters.get(node.index());
    let key = evidence.history.keys.get(op.key.0 as usize);
    let mut homes = key.into_iter().flat_map(|key| &key.homes);
    op.asked.each.is_none()
        && !evidence.data_moves_far()
        && homes.any(|home| of(*home) == of(op.node))
}

/// True if nothing was wrong anywhere while `op` was under way, nor shortly before.
fn is_calm(evidence: &Observed, op: &Operation) -> bool {
    let from_ns = op.start_ns.saturating_sub(evidence.rules.recovery_ns);
    let is_harmless =
        |d: &Disturbance| matches!(d.fault.what, Effect::ClockWrong | Effect::DatagramsRough);
    let mut near = evidence.disturbances.iter().filter(|d| d.overlaps(from_ns, op.end_ns));
    near.all(is_harmless)
}

/// The other requests that were under way with `op`.
fn under_way<'a>(evidence: &'a Observed, op: &Operation) -> impl Iterator<Item = &'a Operation> {
    let together = |other: &&Operation| other.start_ns < op.end_ns && other.end_ns > op.start_ns;
    evidence.history.ops.iter().filter(together).filter(|other| other.id != op.id)
}
