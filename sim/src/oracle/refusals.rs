//! Points 7 and 12: a valid request is never refused with a 4xx, and an invalid one always is.
//!
//! **Accuses** a 4xx for a valid request (7), another status than the contract names for a flaw
//! (7), and an ack of an invalid request (12). The client that sends a request knows whether it is
//! valid ([`Flaw`]).
//!
//! **Excuses** nothing: no fault makes a request valid or invalid. Three statuses depend on more
//! than the request, and other checks judge them: 409 (too many siblings)
//! [`siblings`](super::siblings), 408 (a slow body) and 429 (a full node)
//! [`availability`](super::availability). A PATCH may find no value (404) or another one (409).

use super::story::{Story, answer, request};
use crate::history::{Flaw, Operation, Outcome};
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(evidence: &Observed, story: &Story<'_>, found: &mut Ledger) {
    for op in &evidence.history.ops {
        let accusation = match op.outcome {
            Outcome::Refused { status: Some(status @ 400..500) } => undeserved(op, status),
            Outcome::Acked { .. } => must_fail(op),
            Outcome::Got(_)
            | Outcome::NextPage
            | Outcome::Refused { .. }
            | Outcome::Unknown { .. } => None,
        };
        if let Some((point, why)) = accusation {
            let told = format!("{} ({}): {}, {why}.", op.id, request(op), answer(&op.outcome));
            found.push(story.violation(point, op.key, vec![op.id], told));
        }
    }
}

/// Why a refusal with `status` is wrong, if it is.
fn undeserved(op: &Operation, status: u16) -> Option<(u8, String)> {
    if matches!(status, 408 | 409 | 429) || (status == 404 && op.is_renewal()) {
        return None;
    }
    match op.asked.flaw {
        None => Some((7, "although the request is valid".to_owned())),
        Some(flaw) if status_of(flaw) == status => None,
        Some(flaw) => Some((7, format!("where the contract has {}", status_of(flaw)))),
    }
}

/// Why an ack is wrong, if it is.
fn must_fail(op: &Operation) -> Option<(u8, String)> {
    let status = status_of(op.asked.flaw?);
    Some((12, format!("where the contract has it refused with {status}")))
}

/// The status that the contract names for a request with this flaw.
const fn status_of(flaw: Flaw) -> u16 {
    match flaw {
        Flaw::WrongContext => 400,
        Flaw::TooLarge => 413,
    }
}
