//! Point 4: what an acked write or delete replaced never comes back.
//!
//! Once a write W is acked whose token surely covered a write v, v is dead.
//!
//! **Accuses** a reply that shows a dead value or tombstone, if the reply must know W. That is so
//! for the final read, and for a read that began after the ack and has a replica in common
//! with W ([`crate::oracle::knowledge::meeting`]).
//!
//! The exemptions of [`crate::oracle::knowledge::meeting`] apply, and
//! [`crate::oracle::knowledge::pruned`] has the rules of pruning.
//!
//! Exemption `retried`: Another attempt of the value was not replaced. A retry is a second write.
//!
//! Exemption `pruned`: A node has pruned the actor of the replaced value, so it may return as a
//! sibling.

use crate::evidence::OpId;
use crate::oracle::Violation;
use crate::oracle::knowledge::bits::Bits;
use crate::oracle::knowledge::{Item, KeyView, Reading};
use crate::oracle::story::{Story, list};
use crate::oracle::{Check, Invariant, Ledger};

/// A read that must know a write never shows a value that this write replaced.
const RESURRECTION: Check = Check::safety(Invariant::Resurrection, "resurrection");

pub(crate) fn check(view: &KeyView<'_>, story: &Story<'_>, found: &mut Ledger) {
    for (at, reading) in view.readings.iter().enumerate() {
        let Some((newest, promise)) = reading.due.newest_replacing else { continue };
        let mut dead = Bits::default();
        killers(reading).for_each(|killer| dead.add(&view.attempts[killer].seen.must));
        let may_return = |attempts: &[usize]| {
            if attempts.iter().any(|&at| !dead.contains(at)) {
                return Some("retried");
            }
            attempts.iter().any(|&at| view.is_pruned(at, reading.op.end_ns)).then_some("pruned")
        };
        // The read is counted by the value that was replaced last.
        let replaced = &view.attempts[newest].seen.must;
        let items = (0..newest).rev().filter(|&at| replaced.contains(at));
        if let Some(value) =
            items.map(|at| view.attempts[at].item).find(|item| *item != Item::Deleted)
        {
            let attempts = view.candidates(value, reading.horizon);
            found.count(RESURRECTION, promise.exemption.or_else(|| may_return(attempts)));
        }
        for &item in &reading.items {
            let attempts = view.candidates(item, reading.horizon);
            if !attempts.is_empty() && may_return(attempts).is_none() {
                found.report(accuse(view, reading, item, view.last == Some(at), story));
            }
        }
    }
}

/// The attempts that `reading` must know.
fn killers(reading: &Reading<'_>) -> impl Iterator<Item = usize> {
    (0..reading.horizon).filter(|&at| reading.due.known.contains(at))
}

fn accuse(
    view: &KeyView<'_>,
    reading: &Reading<'_>,
    item: Item,
    last: bool,
    story: &Story<'_>,
) -> Violation {
    let attempts = view.candidates(item, reading.horizon);
    let mut ops: Vec<OpId> = vec![reading.op.id];
    for &attempt in attempts {
        ops.push(view.attempts[attempt].op.id);
        let killer =
            killers(reading).find(|&killer| view.attempts[killer].seen.must.contains(attempt));
        ops.extend(killer.map(|at| view.attempts[at].op.id));
    }
    ops.dedup();
    let which = if last {
        "the final read"
    } else if reading.op.asked.sloppy {
        "the sloppy read"
    } else {
        "the strict read"
    };
    let killer = ops.get(2).map_or(String::new(), OpId::to_string);
    let explanation = format!(
        "{which} {} showed {} again, which is dead: {killer}, acked before that read began, \
         carried a token that covers it, and no retry of it is left that could have come late.",
        reading.op.id,
        list(&[item]),
    );
    story.violation(RESURRECTION, view.key, ops, explanation)
}
