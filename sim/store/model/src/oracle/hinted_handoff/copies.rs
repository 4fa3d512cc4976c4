//! Point 9: k acks mean k home replicas with the write, once every hint is delivered.
//!
//! **Accuses** a write that fewer home replicas have than acked it, before the final reads repair
//! any. An ack comes from a home replica, or from a fallback in place of one that did not ack. So
//! this sees a hint that was dropped too early, even if other copies survive.
//!
//! **Excuses** as many copies as faults may have undone acks ([`crate::oracle::knowledge`]), and
//! the copy of a hint's owner once a hint of the key was too old. Under `sync: interval`, it also
//! excuses a write that a node may have acked and lost before its sync. It judges nothing while a
//! hint is left, which is a violation by itself.

use super::may_be_unsynced;
use crate::evidence::Evidence;
use crate::evidence::Operation;
use crate::machine::NodeNo;
use crate::oracle::knowledge::{KeyView, Known};
use crate::oracle::story::{Story, list};
use crate::oracle::{Check, Invariant, Ledger};

/// Once the hints are delivered, a write with k acks is on k home replicas.
const COPIES: Check = Check::safety(Invariant::HintedHandoff, "hinted-handoff");

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    let left = evidence.hints.iter().filter_map(|hints| hints.left.as_ref()).flatten();
    let has_hints = left.into_iter().any(|row| row.count > 0);
    let of_key = evidence.unrepaired.iter().filter(|copy| copy.key == view.key);
    let known: Vec<(NodeNo, Known)> =
        of_key.map(|copy| (copy.node, view.known_by(&copy.got))).collect();
    if known.is_empty() || has_hints {
        return;
    }
    for (at, attempt) in
        view.attempts.iter().enumerate().filter(|(_, attempt)| attempt.op.is_acked())
    {
        let unsynced = is_unsynced(evidence, attempt.op).then_some("not-synced");
        let why = attempt.acks.undone(u64::MAX).or(unsynced);
        if !found.count(COPIES, why) {
            continue;
        }
        let without = known.iter().filter(|(_, known)| !known.may.contains(at));
        let without: Vec<String> = without.map(|(node, _)| node.to_string()).collect();
        // There may be fewer replicas by now.
        if known.len() - without.len() >= usize::from(attempt.copies).min(known.len()) {
            continue;
        }
        let explanation = format!(
            "the write {} ({}) must be on {} home replicas when all hints are delivered, and \
             before any read repaired them it was on {}: {} do not have it.",
            attempt.op.id,
            list(&[attempt.item]),
            attempt.copies,
            known.len() - without.len(),
            without.join(", "),
        );
        found.report(story.violation(COPIES, view.key, vec![attempt.op.id], explanation));
    }
}

/// True if a node may have acked `op`, and died before it had synced it.
fn is_unsynced(evidence: &Evidence, op: &Operation) -> bool {
    if evidence.rules.sync_always {
        return false;
    }
    let info = evidence.history.keys.get(op.key.0 as usize);
    let homes = info.into_iter().flat_map(|info| info.homes.iter().chain(&info.fallbacks).copied());
    let mut nodes = homes.chain(NodeNo::first(evidence.datacenters.len()));
    nodes.any(|node| may_be_unsynced(evidence, node, (op.start_ns, op.end_ns)))
}
