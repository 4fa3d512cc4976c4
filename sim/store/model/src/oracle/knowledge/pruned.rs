//! False siblings: what the pruning of contexts may cost, and no more.
//!
//! A replica that dropped an actor from a context no longer knows the old writes of that actor. If
//! one of them arrives again, the replica takes it for new, and it stands beside what had replaced
//! it (`starling_domain::object::pruning`).
//!
//! **Excuses** a write v from the moment when a node drops the actor of v from the context of its
//! key. From then on v may be shown again (point 4), beside what replaced it (point 5), and count
//! as one sibling more (points 5 and 12). Nothing else is excused: no other write, and no other
//! point. Pruning never loses a write.
//!
//! **Until** the first write w that replaced v is acked. A write keeps the actor of what it
//! replaces, so from then on v may come back only if its actor is dropped once more:
//!
//! ```text
//! v ───── dropped ───── w mints (and drops) ── w is acked ─────────── dropped ───────────▶
//!            └ excuses v ─────────────────────┘ v is dead            └ excuses v again
//! ```
//!
//! Why only the first: no other write had replaced v, so each replica that knew v still held it and
//! its actor, and the others learn the actor with w. The coordinator of a second write may have
//! replaced v long ago and drop the actor now, while a replica that was away still shows v.
//!
//! Clients do not know the actor of a write. An acked write has one that minted a dot of its key
//! while the request was under way. A write without an answer may have any later one.

use super::KeyView;
use crate::evidence::Evidence;
use crate::evidence::{Operation, Outcome};
use crate::oracle::eventual_consistency::{resurrection, siblings};
use crate::oracle::story::Story;

/// The first write that replaced another.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replaced {
    /// The earliest moment at which it can have minted its dot.
    pub(crate) minted_ns: u64,
    /// When its client heard the ack.
    pub(crate) acked_ns: u64,
}

/// The times at which nodes dropped an actor that the write `op` may have.
pub(crate) fn dropped_ns(evidence: &Evidence, op: &Operation) -> Vec<u64> {
    let until_ns = match op.outcome {
        Outcome::Acked { .. } => op.end_ns,
        Outcome::Got(_) | Outcome::NextPage | Outcome::Refused { .. } | Outcome::Unknown { .. } => {
            u64::MAX
        }
    };
    let may_be = |minted: &u64| (op.start_ns..=until_ns).contains(minted);
    let of_key = evidence.pruned.iter().filter(|pruned| pruned.key == op.key);
    let of_actor = of_key.filter(|pruned| pruned.minted_ns.iter().any(may_be));
    of_actor.flat_map(|pruned| pruned.dropped_ns.iter().copied()).collect()
}

/// The write that surely was the first to replace the attempt `at`; `None`: there is none, or
/// pruning does not concern the attempt.
pub(crate) fn replaced(evidence: &Evidence, view: &KeyView<'_>, at: usize) -> Option<Replaced> {
    // Where the last write wins, a write may replace another without having seen it.
    if view.attempts[at].dropped_ns.is_empty() || view.last_write {
        return None;
    }
    let others = view.attempts.iter().enumerate();
    let mut may = others.filter(|(other, _)| view.may_replace(*other).contains(at)).map(|(_, o)| o);
    let first = may.next().filter(|first| first.acked && first.seen.must.contains(at))?;
    // Attempts are in order of their start.
    if may.next().is_some_and(|next| next.op.start_ns <= first.op.end_ns) {
        return None;
    }
    let of_key = evidence.minted.iter().filter(|(key, _)| *key == first.op.key);
    let mut minted = of_key.map(|(_, at_ns)| *at_ns).filter(|at_ns| *at_ns >= first.op.start_ns);
    Some(Replaced { minted_ns: minted.next()?, acked_ns: first.op.end_ns })
}

/// The number of accusations that would come in addition if nothing had been pruned.
pub(crate) fn excused(evidence: &Evidence, view: KeyView<'_>, story: &Story<'_>) -> u64 {
    if view.attempts.iter().all(|attempt| attempt.dropped_ns.is_empty()) {
        return 0;
    }
    let count = |view: &KeyView<'_>| {
        let mut found = crate::oracle::Ledger::default();
        resurrection::check(view, story, &mut found);
        siblings::check(evidence, view, story, &mut found);
        found.violations.len() as u64
    };
    let (with, mut strict) = (count(&view), view);
    strict.attempts.iter_mut().for_each(|attempt| attempt.dropped_ns.clear());
    count(&strict) - with
}
