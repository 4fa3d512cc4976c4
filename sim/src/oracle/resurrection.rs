//! Point 4: what an acked write or delete replaced never comes back.
//!
//! Once a write W is acked whose token surely covered a write v, v is dead.
//!
//! **Accuses** a reply that shows a dead value or tombstone, if the reply must know W. That is so
//! for the final read, and for a strict read that began after the ack and has a replica in common
//! with W ([`super::meeting`]).
//!
//! **Excuses** an item of which any attempt is not dead: a late retry of v may rightly show the
//! bytes of v again. Excuses what pruning lets return ([`super::pruned`]). Sloppy reads may be
//! stale and are not judged.

use super::Violation;
use super::bits::Bits;
use super::knowledge::{Item, KeyView, Reading};
use super::meeting::meets;
use super::story::{Story, list};
use crate::history::OpId;
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for (at, reading) in view.readings.iter().enumerate() {
        let last = view.last == Some(at);
        if reading.op.asked.sloppy && !last {
            continue;
        }
        let dead = dead(evidence, view, reading, last);
        for &item in &reading.items {
            let attempts = view.candidates(item, reading.horizon);
            if !attempts.is_empty()
                && attempts
                    .iter()
                    .all(|&a| dead.contains(a) && !view.is_pruned(a, reading.op.end_ns))
            {
                found.push(accuse(evidence, view, reading, item, last, story));
            }
        }
    }
}

/// The attempts that `reading` must not show any more.
fn dead(evidence: &Observed, view: &KeyView<'_>, reading: &Reading<'_>, last: bool) -> Bits {
    let mut dead = Bits::default();
    for killer in killers(evidence, view, reading, last) {
        dead.add(&view.attempts[killer].seen.must);
    }
    dead
}

/// The attempts that `reading` must know.
fn killers<'v>(
    evidence: &'v Observed,
    view: &'v KeyView<'_>,
    reading: &'v Reading<'_>,
    last: bool,
) -> impl Iterator<Item = usize> + 'v {
    (0..reading.horizon).filter(move |&at| {
        let killer = &view.attempts[at];
        let due = killer.acked && killer.op.end_ns <= reading.op.start_ns;
        due && (last || meets(evidence, view, killer, reading))
    })
}

fn accuse(
    evidence: &Observed,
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
        let killer = killers(evidence, view, reading, last)
            .find(|&killer| view.attempts[killer].seen.must.contains(attempt));
        ops.extend(killer.map(|at| view.attempts[at].op.id));
    }
    ops.dedup();
    let which = if last { "the final read" } else { "the strict read" };
    let killer = ops.get(2).map_or(String::new(), OpId::to_string);
    let explanation = format!(
        "{which} {} showed {} again, which is dead: {killer}, acked before that read began, \
         carried a token that covers it, and no retry of it is left that could have come late.",
        reading.op.id,
        list(&[item]),
    );
    story.violation(4, view.key, ops, explanation)
}
