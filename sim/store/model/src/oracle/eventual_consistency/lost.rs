//! Points 1 and 11: an acked write is never lost.
//!
//! **Accuses** an acked write that the final read does not know. That read asks all home replicas
//! of the key after healing. It knows a write if it shows it, or if a request behind something
//! shown had a token that covers the write ([`crate::oracle::knowledge`]). The violation is of
//! point 11 if a machine lost its power after the write began, else of point 1.
//!
//! Never accuses a store that is right: everything that *may* stand behind a shown item counts,
//! writes without an answer among them. It misses a loss that a delete hides, if the delete's token
//! may have covered the write.
//!
//! A write is exempt if faults may have [undone](crate::oracle::knowledge::undone) all its acks. In
//! an LWW bucket, an earlier write may win within the injected `clock-skew`.

use crate::evidence::Evidence;
use crate::evidence::{Effect, Target};
use crate::oracle::Violation;
use crate::oracle::knowledge::{Attempt, KeyView, Reading};
use crate::oracle::story::{Story, list, seconds};
use crate::oracle::{Check, Invariant, Ledger};

/// The final read returns each acked write, or one that replaced it.
const LOST_WRITE: Check = Check::safety(Invariant::LostWrite, "lost-write");
/// The final read returns each acked write after which a machine lost power, or its replacement.
const DURABILITY: Check = Check::safety(Invariant::Durability, "durability");

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    let last = view.last.map(|at| &view.readings[at]);
    let power_losses = evidence.disturbances.iter().filter(|d| d.fault.what == Effect::PowerLoss);
    let last_power_loss_ns = power_losses.map(|d| d.start_ns).max();
    for (at, attempt) in view.attempts.iter().enumerate().filter(|(_, a)| a.op.is_acked()) {
        let check =
            if last_power_loss_ns >= Some(attempt.op.start_ns) { DURABILITY } else { LOST_WRITE };
        let Some(last) = last else {
            found.count(check, Some("run-ended"));
            continue;
        };
        let undone = attempt.acks.lost_for_good();
        found.count(check, undone.or_else(|| view.skew_exemption(at)));
        if undone.is_none() && !last.token.may.contains(at) {
            found.report(accuse(check, evidence, view, attempt, last, story));
        }
    }
}

fn accuse(
    check: Check,
    evidence: &Evidence,
    view: &KeyView<'_>,
    lost: &Attempt<'_>,
    last: &Reading<'_>,
    story: &Story<'_>,
) -> Violation {
    let power = match power_loss_after(evidence, lost.op.start_ns) {
        Some((what, at)) => format!(" {what} lost its power at {}.", seconds(at)),
        None => " No machine lost its power after it began.".to_string(),
    };
    let mut ops = vec![lost.op.id, last.op.id];
    ops.extend(view.writers(&last.items, last.horizon));
    let seen_by = view.readings.iter().rev().find(|r| r.items.contains(&lost.item));
    let sight = match seen_by {
        Some(reading) => {
            ops.push(reading.op.id);
            format!("it was last shown by {}", reading.op.id)
        }
        None => "no read ever showed it".to_string(),
    };
    let means =
        if view.last_write { "timestamp that could win over" } else { "token that could cover" };
    let explanation = format!(
        "the acked write {} ({}) is lost. The final read {} of all home replicas shows {}: the \
         write is not among that, and no request behind it had a {means} the write; \
         {sight}.{power}",
        lost.op.id,
        list(&[lost.item]),
        last.op.id,
        list(&last.items),
    );
    story.violation(check, view.key, ops, explanation)
}

/// The machine and time of the first power loss after `ns`.
fn power_loss_after(evidence: &Evidence, ns: u64) -> Option<(String, u64)> {
    let later = evidence.disturbances.iter().filter(|d| d.start_ns >= ns);
    let losses = later.filter_map(|d| match d.fault.at {
        Target::Machine(machine) if d.fault.what == Effect::PowerLoss => {
            Some((machine.to_string(), d.start_ns))
        }
        Target::Machine(_) | Target::Link { .. } => None,
    });
    losses.min_by_key(|loss| loss.1)
}
