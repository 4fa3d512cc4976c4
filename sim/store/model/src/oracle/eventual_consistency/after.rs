//! Point 6 for reads with `after`: they know all that their client has seen.
//!
//! **Violation:** a response whose token cannot cover a write that the token in the request surely
//! covers ([`crate::oracle::knowledge`]). It does not matter how many replicas the read asked.
//!
//! A write is exempt if faults have [undone](crate::oracle::knowledge::undone) all its acks, or if
//! a replaced directory has [hidden a ring](crate::oracle::knowledge::old_ring).
//!
//! Exemption `never-acked`: The context covers a write without an ack, and a node has crashed or
//! lost data since. A read can show a write before its sync.

use crate::evidence::Evidence;
use crate::oracle::knowledge::KeyView;
use crate::oracle::knowledge::disaster;
use crate::oracle::knowledge::old_ring::have_other_rings;
use crate::oracle::story::Story;
use crate::oracle::{Check, Invariant, Ledger};

/// A read with `after` shows that state or a newer one.
const READ_AFTER: Check = Check::safety(Invariant::StaleRead, "read-after");

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for reading in &view.readings {
        let Some(from) = reading.op.context_from else { continue };
        let sent = view.token(from);
        let Some(newest) = sent.must.last() else { continue };
        let exemption = |at: usize| {
            let (write, end_ns) = (&view.attempts[at], reading.op.end_ns);
            if let Some(why) = disaster::exemption(evidence, write.op.start_ns, end_ns) {
                Some(why)
            } else if have_other_rings(evidence, reading.op, write.op) {
                Some("ring-unheard")
            } else if write.op.is_acked() {
                write.acks.undone(end_ns)
            } else {
                view.copies.is_threatened(write.op, end_ns).then_some("never-acked")
            }
        };
        found.count(READ_AFTER, exemption(newest));
        let is_missed = |&at: &usize| {
            sent.must.contains(at) && !reading.token.may.contains(at) && exemption(at).is_none()
        };
        let Some(at) = (0..reading.horizon).find(is_missed) else { continue };
        let missed = view.attempts[at].op.id;
        let explanation = format!(
            "{} asked for what the token of {from} covers, which is {missed} among others, and the \
             answer knows nothing of {missed}.",
            reading.op.id
        );
        found.report(story.violation(
            READ_AFTER,
            view.key,
            vec![reading.op.id, from, missed],
            explanation,
        ));
    }
}
