//! Point 6 for reads with `after`: they know all that their client has seen, or wait for more.
//!
//! **Accuses** an answer whose token cannot cover an acked write that the token in the request
//! surely covers ([`super::knowledge`]). It does not matter how many replicas the read asked.
//!
//! **Accuses** a request that waited on although a write came that its token cannot cover. It ends
//! [`Rules::service_ns`](crate::history::Rules::service_ns) and [`WAKE_NS`] after the ack of the
//! write at the latest, with the write or with "nothing new".
//!
//! **Excuses** writes that faults may have undone, since no node remembers them. A wait is excused
//! if a machine that it or the write needs had a fault shortly before the write or since, as the
//! node that it watched may not have got the write. So are waits for keys that were collected, or
//! whose contexts were pruned: their replicas may know less than clients.

use super::Violation;
use super::knowledge::KeyView;
use super::story::{Story, seconds};
use crate::history::{Disturbance, Effect, Kind, Operation, Outcome, Target};
use crate::machine::Machine;
use crate::observed::Observed;
use crate::oracle::Ledger;

/// The time in which a write wakes a request.
const WAKE_NS: u64 = 500_000_000;

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    ops: &[&Operation],
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for reading in &view.readings {
        let Some(from) = reading.op.context_from else { continue };
        let sent = view.token(from);
        let is_missed = |at: &usize| {
            view.attempts[*at].acked && sent.must.contains(*at) && !reading.token.may.contains(*at)
        };
        let Some(at) = (0..reading.horizon).find(is_missed) else { continue };
        let missed = view.attempts[at].op.id;
        let explanation = format!(
            "{} asked for what the token of {from} covers, which is {missed} among others, and the \
             answer knows nothing of {missed}.",
            reading.op.id
        );
        found.push(story.violation(6, view.key, vec![reading.op.id, from, missed], explanation));
    }
    let waits = ops
        .iter()
        .filter(|op| op.kind == Kind::Get && op.asked.waits_ns > 0 && !op.asked.lists_bucket());
    found.extend(waits.filter_map(|op| slept(evidence, view, op, story)));
}

/// Accuses a request that did not wake when a write came.
fn slept(
    evidence: &Observed,
    view: &KeyView<'_>,
    op: &Operation,
    story: &Story<'_>,
) -> Option<Violation> {
    let is_answer = matches!(op.outcome, Outcome::Got(_) | Outcome::Refused { status: Some(304) });
    let is_collected = evidence.collected.iter().any(|(key, _)| *key == view.key);
    if !is_answer || is_collected || evidence.rules.tight {
        return None;
    }
    let sent = view.token(op.context_from?);
    let patience_ns = evidence.rules.service_ns + WAKE_NS;
    let (_, write) = view.attempts.iter().enumerate().find(|(at, write)| {
        let since_ns = write.op.end_ns.max(op.start_ns);
        write.acked
            && write.home_acks > 0
            && write.dropped_ns.is_empty()
            && since_ns.saturating_add(patience_ns) < op.end_ns
            && !sent.may.contains(*at)
            && is_calm(evidence, (write.op, op), (write.op.start_ns, op.end_ns))
    })?;
    let explanation = format!(
        "{} waited for a write until {}. {} is one, and was acked at {}. Nothing was wrong since.",
        op.id,
        seconds(op.end_ns),
        write.op.id,
        seconds(write.op.end_ns),
    );
    Some(story.violation(6, view.key, vec![op.id, write.op.id], explanation))
}

/// True if nothing was wrong in this time, nor shortly before, with the machines that the write and
/// the read need: their clients, the asked nodes, and the home replicas. Where replicas move, these
/// are all.
fn is_calm(
    evidence: &Observed,
    (write, read): (&Operation, &Operation),
    (from_ns, to_ns): (u64, u64),
) -> bool {
    let from_ns = from_ns.saturating_sub(evidence.rules.recovery_ns);
    let homes = evidence.history.keys.get(read.key.0 as usize).map_or(&[][..], |key| &key.homes);
    let is_needed = |machine: Machine| match machine {
        Machine::Node(node) => {
            !evidence.rings.seen.is_empty()
                || homes.contains(&node)
                || [write.node, read.node].contains(&node)
        }
        Machine::Client(client) => [write.client, read.client].contains(&client),
    };
    let is_harmless = |d: &Disturbance| {
        matches!(d.fault.what, Effect::ClockWrong | Effect::DatagramsRough)
            || match d.fault.at {
                Target::Machine(machine) => !is_needed(machine),
                Target::Link { from, to } => !is_needed(from) || !is_needed(to),
            }
    };
    evidence.disturbances.iter().filter(|d| d.overlaps(from_ns, to_ns)).all(is_harmless)
}
