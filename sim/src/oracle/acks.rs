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

use super::knowledge::{Attempt, KeyView};
use super::story::Story;
use crate::history::{Kept, Outcome};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    let Some(kept) = &evidence.kept else { return };
    let of_key: Vec<&Kept> = kept.iter().filter(|kept| kept.key == view.key).collect();
    found.extend(view.attempts.iter().filter_map(|attempt| {
        let problem = too_few(attempt, &of_key)?;
        let explanation = format!("the ack of {} can't be true: {problem}.", attempt.op.id);
        Some(story.violation(6, view.key, vec![attempt.op.id], explanation))
    }));
}

/// What is wrong with the ack of `attempt`; `kept` lists the copies of its key in order of time.
fn too_few(attempt: &Attempt<'_>, kept: &[&Kept]) -> Option<String> {
    let Outcome::Acked { received, hinted, .. } = attempt.op.outcome else { return None };
    let from = kept.partition_point(|kept| kept.at_ns < attempt.op.start_ns);
    let to = kept.partition_point(|kept| kept.at_ns <= attempt.op.end_ns);
    let nodes = |hinted: bool| -> BTreeSet<NodeNo> {
        kept[from..to].iter().filter(|kept| kept.hinted == hinted).map(|kept| kept.node).collect()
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
