//! Point 2: a value that is read was written to that key. A tombstone that is read comes from a
//! delete.
//!
//! **Accuses** a reply that shows a value, or a tombstone, for which no attempt on that key began
//! before the reply ended. Refused requests do not count: a refusal says that the request is not
//! executed, now or later.
//!
//! **Excuses** nothing.

use crate::evidence::Evidence;
use crate::evidence::{Kind, OpId, Outcome};
use crate::oracle::Violation;
use crate::oracle::knowledge::{Item, KeyView, Reading};
use crate::oracle::story::{Story, list};
use crate::oracle::{Check, Invariant, Ledger};

/// Each value in a response was written to that key.
const PHANTOM_VALUE: Check = Check::safety(Invariant::PhantomValue, "phantom-value");

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for reading in &view.readings {
        found.count(PHANTOM_VALUE, None);
        for text in &reading.got.strange {
            let explanation = format!(
                "{} showed {text:?}, which is not, byte for byte, a value that any client ever \
                 sent.",
                reading.op.id
            );
            found.report(story.violation(
                PHANTOM_VALUE,
                view.key,
                vec![reading.op.id],
                explanation,
            ));
        }
        for &item in &reading.items {
            if view.candidates(item, reading.horizon).is_empty() {
                found.report(accuse(evidence, view, reading, item, story));
            }
        }
    }
}

fn accuse(
    evidence: &Evidence,
    view: &KeyView<'_>,
    reading: &Reading<'_>,
    item: Item,
    story: &Story<'_>,
) -> Violation {
    let (reason, proof) = origin(evidence, view, item, story);
    let mut ops = vec![reading.op.id];
    ops.extend(proof);
    let explanation = format!("{} showed {}, a phantom: {reason}.", reading.op.id, list(&[item]));
    story.violation(PHANTOM_VALUE, view.key, ops, explanation)
}

/// Where a phantom may come from, in words, and an operation that shows it.
fn origin(
    evidence: &Evidence,
    view: &KeyView<'_>,
    item: Item,
    story: &Story<'_>,
) -> (String, Option<OpId>) {
    let value = match item {
        Item::Value(value) => value,
        Item::Deleted => {
            let deletes =
                |op: &&_| matches!(op, crate::evidence::Operation { kind: Kind::Delete, .. });
            let of_key = evidence.history.ops.iter().filter(|op| op.key == view.key);
            let first = of_key.clone().find(deletes).map(|op| op.id);
            let reason = "no delete of this key that was not refused began before the read ended";
            return (reason.to_string(), first);
        }
    };
    let writes = || story.mentions(value).filter(|op| op.kind == Kind::Put { value });
    let here = writes().find(|op| op.key == view.key);
    if let Some(op) = here {
        let reason = match op.outcome {
            Outcome::Refused { .. } => format!("its write {} was refused", op.id),
            Outcome::Got(_)
            | Outcome::NextPage
            | Outcome::Acked { .. }
            | Outcome::Unknown { .. } => {
                format!("its first write {} began after the read had ended", op.id)
            }
        };
        return (reason, Some(op.id));
    }
    match writes().next() {
        Some(op) => (format!("{} wrote it to another key", op.id), Some(op.id)),
        None => ("no client ever wrote it".to_string(), None),
    }
}
