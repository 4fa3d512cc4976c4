//! Point 6: a read with R + W > N knows every write that was acked before it began.
//!
//! **Accuses** a read whose token cannot cover such a write. R replies and the acks of home
//! replicas are together more than N, so one reply knows the write. The write is shown, or
//! something shown replaced it; in both cases the token covers it ([`crate::oracle::knowledge`]).
//!
//! **Accuses** an ack that cannot be true: with fewer acks than were asked for, with fallbacks
//! where none were allowed, or with more fallbacks or home replicas than there are.
//!
//! **Exemptions:** those of [`crate::oracle::knowledge::meeting`]. In an LWW bucket, an earlier
//! write may win within the injected `clock-skew`. The final read is left to point 1, which asks
//! more of it.

use std::collections::BTreeSet;

use crate::evidence::Evidence;
use crate::evidence::Outcome;
use crate::oracle::Violation;
use crate::oracle::knowledge::{Attempt, KeyView};
use crate::oracle::story::{Story, list};
use crate::oracle::{Check, Invariant, Ledger};

/// A read reflects each earlier write whose acks overlap its quorum.
const STALE_READ: Check = Check::safety(Invariant::StaleRead, "stale-read");
/// The counts in an ack fit its request.
///
/// While N changes, `required` has only an upper bound.
const ACK_COUNTS: Check = Check::safety(Invariant::StaleRead, "ack-counts");

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for attempt in view.attempts.iter().filter(|attempt| attempt.op.is_acked()) {
        let op = attempt.op;
        let from_ns = op.start_ns.saturating_sub(evidence.rules.recovery_ns);
        let met = evidence.homes_met(view.key, op.node, from_ns, op.end_ns);
        // A replica may move during the write, and then its last holder is a fallback.
        let fallbacks =
            met.iter().flat_map(|homes| &homes.fallbacks).collect::<BTreeSet<_>>().len();
        let n_changes = evidence.rules.n_changes;
        // Those are the fallbacks of one datacenter and one N. 0 stands for an unknown number.
        let fallbacks = if evidence.is_global(op) || n_changes { 0 } else { fallbacks };
        let datacenters = if evidence.data_moves_far() { 2 } else { 1 };
        found.count(ACK_COUNTS, None);
        if let Some(violation) =
            dishonest(view, attempt, (fallbacks, n_changes, datacenters), story)
        {
            found.report(violation);
        }
    }
    for (at, reading) in view.readings.iter().enumerate() {
        let Some((newest, promise)) = reading.due.newest.filter(|_| view.last != Some(at)) else {
            continue;
        };
        found.count(STALE_READ, promise.exemption.or_else(|| view.skew_exemption(newest)));
        let asked = reading.op.asked;
        let due =
            view.attempts.iter().enumerate().filter(|(at, _)| reading.due.known.contains(*at));
        let mut missed = due.filter(|(at, _)| !reading.token.may.contains(*at)).map(|(_, a)| a);
        let Some(first) = missed.next() else { continue };
        let more = missed.count();
        let others =
            if more > 0 { format!(" ({more} other writes as well)") } else { String::new() };
        let replicas = match evidence.rules.n_changes {
            true => format!("the replicas of its ring (N changes, and is {} at most)", asked.n),
            false => format!("{} of {} replicas", asked.need, asked.n),
        };
        let explanation = format!(
            "the {} read {} asked {replicas} and missed the write {} ({}){others}, \
             which {} home replicas had acked before the read began. It showed {}, and nothing of \
             that can have superseded the write.",
            if asked.sloppy { "sloppy" } else { "strict" },
            reading.op.id,
            first.op.id,
            list(&[first.item]),
            first.home_acks,
            list(&reading.items),
        );
        let mut ops = vec![reading.op.id, first.op.id];
        ops.extend(view.writers(&reading.items, reading.horizon));
        found.report(story.violation(STALE_READ, view.key, ops, explanation));
    }
}

fn dishonest(
    view: &KeyView<'_>,
    attempt: &Attempt<'_>,
    (fallbacks, n_changes, datacenters): (usize, bool, u8),
    story: &Story<'_>,
) -> Option<Violation> {
    let Outcome::Acked { required, received, hinted, .. } = attempt.op.outcome else {
        return None;
    };
    let asked = attempt.op.asked;
    let datacenters = asked.each.unwrap_or(datacenters);
    // While N changes, `need` is that of the highest N.
    let most = asked.need * datacenters;
    let least = if n_changes { 1 } else { most };
    let problem = if !(least..=most).contains(&required) {
        format!("it asked for {} acks and the answer says {required}", asked.need)
    } else if received < required {
        format!("it was acked although only {received} of {required} acks had come")
    } else if hinted > received || (hinted > 0 && !asked.sloppy) {
        format!(
            "its answer counts {hinted} fallbacks among {received} acks, sloppy={}",
            asked.sloppy
        )
    } else if fallbacks > 0 && usize::from(hinted) > fallbacks && datacenters == 1 {
        format!(
            "its answer counts {hinted} acks of fallbacks, and the cluster has {fallbacks} for \
             that key"
        )
    } else if received - hinted > asked.n * datacenters {
        format!("its answer counts {received} acks, {hinted} of fallbacks, where N is {}", asked.n)
    } else {
        return None;
    };
    let explanation = format!("the ack of {} can't be true: {problem}.", attempt.op.id);
    Some(story.violation(ACK_COUNTS, view.key, vec![attempt.op.id], explanation))
}
