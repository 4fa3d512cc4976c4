//! Compares acks with what storage engines were given, whatever the nodes report of their copies.
//!
//! A new value changes each copy and each hint that takes it, even if it loses to another value.
//! So each node that acks it has written its key since the request began.

use super::super::story::Story;
use crate::evidence::Evidence;
use crate::evidence::engines::Step;
use crate::evidence::{Kind, Noted, Outcome};
use crate::oracle::steps::Times;
use crate::oracle::{Check, Invariant, Ledger};

/// If the response to a PUT counts k acks, k storage engines have written its key or a hint of it.
const IN_STORAGE: Check = Check::safety(Invariant::StaleRead, "acks-reach-storage");

pub(crate) fn check(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) {
    // A stand-in for the store does not tell what it writes.
    if evidence.engines.is_empty() {
        return;
    }
    let mut writes = Vec::new();
    for (node, steps) in &evidence.engines {
        for (at_ns, step) in steps {
            if let Step::Written { entry, .. } = step {
                writes.push(((entry.token, *node), *at_ns));
            }
        }
    }
    for step in &evidence.notes {
        if let Noted::LocalHintGrown { key, .. } = step.what {
            writes.push(((evidence.protocol.token(key), step.node), step.at_ns));
        }
    }
    let writes = Times::new(writes.into_iter());
    for op in evidence.history.ops.iter().filter(|op| matches!(op.kind, Kind::Put { .. })) {
        let Outcome::Acked { received, .. } = op.outcome else { continue };
        let (token, span) = (evidence.protocol.token(op.key), (op.start_ns, op.end_ns));
        let stored =
            evidence.engines.keys().filter(|node| writes.has((token, **node), span)).count();
        found.count(IN_STORAGE, None);
        if stored < usize::from(received) {
            let explanation = format!(
                "the response to {} counts {received} acks, and {stored} nodes had stored anything.",
                op.id
            );
            found.report(story.violation(IN_STORAGE, op.key, vec![op.id], explanation));
        }
    }
}
