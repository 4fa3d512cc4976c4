//! Points 7 and 12: a valid request is never refused with a 4xx, and an invalid one always is.
//!
//! **Accuses** a 4xx for a valid request (7), another status than the contract names for a flaw
//! (7), and an ack of an invalid request (12). The client that sends a request knows whether it is
//! valid ([`Flaw`]).
//!
//! **Excuses** nothing: no fault makes a request valid or invalid. Three statuses depend on more
//! than the request, and other checks judge them: 409 (too many siblings)
//! [`siblings`](crate::oracle::eventual_consistency::siblings), 408 (a slow body) and 429 (a full
//! node) [`availability`](super). [`patch`](super::patch) checks a PATCH's 404 and 409.

use crate::evidence::Evidence;
use crate::evidence::{Flaw, Operation, Outcome};
use crate::oracle::story::{Story, answer, request};
use crate::oracle::{Check, Invariant, Ledger};

/// A valid request gets no 4xx, except 409 for a write and 404 for a PATCH.
const VALID: Check = Check::safety(Invariant::Availability, "valid-request");
/// If an invalid request gets a 4xx, that is the documented one.
const STATUS: Check = Check::safety(Invariant::Availability, "refusal-status");
/// An invalid request is never served.
const INVALID: Check = Check::safety(Invariant::Bounds, "invalid-request");

pub(crate) fn check(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) {
    for op in &evidence.history.ops {
        let mut judge = |check: Check, wrong: Option<String>| {
            found.count(check, None);
            if let Some(why) = wrong {
                let told = format!("{} ({}): {}, {why}.", op.id, request(op), answer(&op.outcome));
                found.report(story.violation(check, op.key, vec![op.id], told));
            }
        };
        let Some(due) = op.asked.flaw.map(status_of) else {
            let undeserved = refusal(op).filter(|status| !depends_on_data(op, *status));
            judge(VALID, undeserved.map(|_| "although the request is valid".to_owned()));
            continue;
        };
        let other = refusal(op).filter(|status| *status != due);
        judge(STATUS, other.map(|_| format!("where the contract has {due}")));
        let is_served = matches!(op.outcome, Outcome::Acked { .. } | Outcome::Got(_));
        judge(INVALID, is_served.then(|| format!("where the contract has it refused with {due}")));
    }
}

/// The status, if it is a 4xx that is no failure.
fn refusal(op: &Operation) -> Option<u16> {
    let Outcome::Refused { status: Some(status @ 400..500) } = op.outcome else { return None };
    Some(status).filter(|status| !matches!(status, 408 | 429))
}

/// True if a valid request of this kind may get `status` for what its key holds.
const fn depends_on_data(op: &Operation, status: u16) -> bool {
    (status == 409 && !op.is_read()) || (status == 404 && op.is_renewal())
}

/// The status that the contract names for a request with this flaw.
const fn status_of(flaw: Flaw) -> u16 {
    match flaw {
        Flaw::WrongContext => 400,
        Flaw::TooLarge => 413,
    }
}
