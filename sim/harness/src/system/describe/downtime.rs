//! The check `zero-downtime`: no operation fails because of a deploy.
//!
//! A case is an operation that ends after the first deploy of such a role has begun. A fault can
//! leave a dead connection that fails a request at any later time. So operations that end after the
//! start of another fault are exempt, as `other-fault`.

use std::collections::BTreeMap;

use super::check::{Call, Checked, Outcome, Violation};

pub(crate) const NAME: &str = "zero-downtime";
const SHOWN_MAX: usize = 4;

/// `span` is the time from the first deploy to the first other fault. `reasons` says why the calls
/// at some places have not succeeded.
pub(crate) fn check<Op, R>(
    history: &[Call<Op, R>],
    span: std::ops::Range<u64>,
    reasons: &BTreeMap<usize, String>,
) -> Checked {
    let (mut checked, mut failed) = (Checked::default(), Vec::new());
    for (place, call) in history.iter().enumerate().filter(|(_, call)| call.to_ns >= span.start) {
        if call.to_ns < span.end {
            checked.cases += 1;
            failed.extend((!matches!(call.outcome, Outcome::Ok(_))).then_some(place));
        } else {
            *checked.exempt.entry("other-fault").or_default() += 1;
        }
    }
    if let Some(first) = failed.first() {
        let why = reasons.get(first).map(|why| format!(". The first: {why}")).unwrap_or_default();
        let text =
            format!("a deploy has failed {} of {} requests{why}", failed.len(), checked.cases);
        checked.violation = Some(Violation::new(text, failed.into_iter().take(SHOWN_MAX)));
    }
    checked
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::ClientNo;

    #[test]
    fn a_request_counts_from_the_deploy_until_another_fault_begins() {
        let verdict = |to_ns| {
            let call = Call {
                id: 1,
                client: ClientNo(1),
                op: (),
                outcome: Outcome::<()>::Unknown,
                from_ns: 0,
                to_ns,
            };
            let checked = check(&[call], 10..20, &BTreeMap::new());
            (checked.violation.is_some(), checked.exempt.len())
        };
        assert_eq!([9, 10, 19, 20].map(verdict), [(false, 0), (true, 0), (true, 0), (false, 1)]);
    }
}
