//! Point 6: k acks in an answer mean that k nodes had kept the write.
//!
//! **Accuses** an ack whose count is higher than the number of nodes that had noted a copy of the
//! key since the request began: home replicas for `received` less `hinted`, fallbacks with a hint
//! for `hinted`, and both together for `received`. A node notes a copy when its log
//! has it, and answers only then. So this sees an
//! ack that is counted twice, and one that comes before the copy is kept.
//!
//! **Excuses** nothing. It misses a bug where other clients write the key at the same time: a note
//! does not say which write it is about.

use std::collections::BTreeSet;

use crate::evidence::{Kept, Operation, Outcome};
use crate::machine::NodeNo;
use crate::oracle::knowledge::KeyView;
use crate::oracle::story::Story;
use crate::oracle::{Check, Invariant, Ledger};

/// If a response counts k acks, k nodes have stored the key.
const ACKS_ARE_STORED: Check = Check::safety(Invariant::StaleRead, "acks-are-stored");

pub(crate) fn check(view: &KeyView<'_>, story: &Story<'_>, found: &mut Ledger) {
    let writes = view.attempts.iter().map(|attempt| attempt.op);
    for op in writes.chain(view.renewals.iter().copied()).filter(|op| op.is_acked()) {
        let Some(kept) = view.copies.kept_during(op) else { return };
        found.count(ACKS_ARE_STORED, None);
        if let Some(problem) = too_few(op, kept) {
            let explanation = format!("the ack of {} can't be true: {problem}.", op.id);
            found.report(story.violation(ACKS_ARE_STORED, view.key, vec![op.id], explanation));
        }
    }
}

/// What is wrong with the ack of `op`, during which these copies of its key were `kept`.
fn too_few(op: &Operation, kept: &[&Kept]) -> Option<String> {
    let Outcome::Acked { received, hinted, .. } = op.outcome else { return None };
    let nodes = |hinted: bool| -> BTreeSet<NodeNo> {
        kept.iter().filter(|kept| kept.hinted == hinted).map(|kept| kept.node).collect()
    };
    let (homes, fallbacks) = (nodes(false), nodes(true));
    let together = homes.union(&fallbacks).count();
    let (homes, fallbacks) = (homes.len(), fallbacks.len());
    let copies = usize::from(received.saturating_sub(hinted));
    if homes < copies {
        Some(format!("it counts {copies} home replicas, and {homes} had kept a copy by then"))
    } else if fallbacks < usize::from(hinted) {
        Some(format!("it counts {hinted} hints, and {fallbacks} nodes had kept one by then"))
    } else if together < usize::from(received) {
        Some(format!("it counts {received} acks, and they come from {together} nodes"))
    } else {
        None
    }
}
