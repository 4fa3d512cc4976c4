//! Points 1 and 4 for PATCH: a value lives as long as its latest renewal says.
//!
//! A read must know an acked renewal if it sent that renewal's token as `after`, or if it is strict
//! and R + W > N. The lifetime is then that of this renewal, or of one that may be later.
//!
//! **Violations:** the read shows no value before any of these lifetimes can have ended (1), or
//! shows the value after all have ended (4).
//!
//! **Exemptions:** runs with a wrong clock or a disk that lost data, and acks that may not have
//! been synced. A response does not say which value was renewed, so a key is checked only until its
//! second write begins.
//!
//! [`resurrection`](super::resurrection) checks that a renewal never outlives a write that replaced
//! its value. It needs no rule for that: to the oracle, a PATCH writes nothing.

use super::Violation;
use super::knowledge::{CLOCK_SKEW_NS, KeyView, Reading, at_risk, has_wrong_clock};
use super::story::{Story, answer, request};
use crate::history::{Effect, Operation, Outcome};
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    let has_silent_loss = evidence.disturbances.iter().any(|d| d.fault.what == Effect::SilentLoss);
    if has_wrong_clock(evidence) || has_silent_loss || !view.losses.is_empty() {
        return;
    }
    let readings = view.readings.iter().filter(|reading| reading.horizon == 1);
    found.extend(readings.filter_map(|reading| violation(evidence, view, reading, story)));
}

fn violation(
    evidence: &Observed,
    view: &KeyView<'_>,
    reading: &Reading<'_>,
    story: &Story<'_>,
) -> Option<Violation> {
    let (write, read) = (view.attempts.first()?.op, reading.op);
    let renewals = || view.renewals_of(write).filter(|op| op.start_ns <= read.end_ns);
    let known = renewals().filter(|renewal| must_know(evidence, read, renewal)).last()?;
    let mut latest =
        renewals().filter(|op| !op.is_acked() || op.end_ns + CLOCK_SKEW_NS >= known.start_ns);
    let ttl_ns = |op: &Operation| op.asked.ttl_ns.unwrap_or(0);
    let lasts = |op: &Operation| op.start_ns + ttl_ns(op) > read.end_ns + CLOCK_SKEW_NS;
    let has_ended =
        |op: &Operation| op.is_acked() && op.end_ns + ttl_ns(op) + CLOCK_SKEW_NS <= read.start_ns;
    let (point, state) = if reading.got.values.is_empty() {
        latest.all(lasts).then_some((1, "had not ended"))?
    } else {
        latest.all(has_ended).then_some((4, "had ended"))?
    };
    let explanation = format!(
        "{} must know the renewal {} ({}), whose lifetime {state}, like that of every later one. \
         Its response: {}.",
        read.id,
        known.id,
        request(known),
        answer(&read.outcome),
    );
    Some(story.violation(point, view.key, vec![read.id, known.id, write.id], explanation))
}

fn must_know(evidence: &Observed, read: &Operation, renewal: &Operation) -> bool {
    let Outcome::Acked { received, hinted, .. } = renewal.outcome else { return false };
    // With `each`, the acks of several datacenters are added up.
    let overlaps = !read.asked.sloppy
        && renewal.asked.each.is_none()
        && evidence.are_near(read.node, renewal.node)
        && received.saturating_sub(hinted) + read.asked.need > read.asked.n;
    renewal.end_ns <= read.start_ns
        && !at_risk(evidence, renewal)
        && (overlaps || read.context_from == Some(renewal.id))
}
