//! `availability/as-new`: faults that have ended leave nothing behind that costs requests.
//!
//! **Violation:** the [checkup](crate::evidence::checkup) has a symptom. The cluster is healed, so
//! there are no exemptions.

use crate::evidence::Evidence;
use crate::evidence::checkup::Symptom;
use crate::oracle::{Check, Invariant, Ledger};

/// A healed cluster serves a short load as well as it did before the faults.
///
/// No request fails. Within a minute, the load takes at most twice the time, hints, packets and
/// syncs of logs, and each node uses the same peers for it. After a ring change, only errors and
/// hints are compared.
const AS_NEW: Check = Check::liveness(Invariant::Availability, "as-new");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let Some(checkup) = &evidence.checkup else { return };
    found.count(AS_NEW, None);
    for symptom in checkup.symptoms() {
        found.report_words(AS_NEW, explain(&symptom)).concerns(symptom.concern());
    }
}

fn explain(symptom: &Symptom) -> String {
    match symptom {
        Symptom::Error { batch, response } => {
            format!("one of {batch} fails while the cluster has no fault: {response}")
        }
        Symptom::Slow { batch, before_ns, after_ns } => format!(
            "{batch} took {} ms before the faults. After healing they take {} ms at best.",
            before_ns / 1_000_000,
            after_ns / 1_000_000,
        ),
        Symptom::Avoided { batch, peer, served } => format!(
            "{peer} served {served} of {batch} before the faults. After healing it gets none."
        ),
        Symptom::More { what, before, after } => format!(
            "a short load took {before} {what} before the faults. After healing it takes {after} \
             at best."
        ),
    }
}
