//! The oracle: decides from the outside whether the store kept its promises.
//!
//! Its input is [`Evidence`]: what clients sent and heard, which faults were injected, what home
//! replicas hold after healing, and sampled gauges. It has its own model of causality, decodes no
//! token, and compares copies as bytes. It uses the node's decoder to look into a stored copy.
//!
//! | module | invariants |
//! |---|---|
//! | `eventual_consistency` | lost writes, phantoms, convergence, causality, stale reads |
//! | `availability` | availability |
//! | `gossip` | failure detection |
//! | `hinted_handoff` | hinted handoff |
//! | `agreement` | agreement on members, rings and buckets |
//! | `durability` | durability |
//! | `bounds`, `access` | bounds and access control |
//! | `linearizable` | linearizability |
//! | `core` | several, while only a core of the nodes is healthy |
//!
//! `sim/docs/checks.md` lists all checks with their files. `cargo manual` writes it from their doc
//! comments.
//!
//! Each file begins with the promise, what it accuses, and what excuses it until when. Two rules
//! hold for all:
//!
//! 1. **No false accusation.** A store that keeps its promises is never accused, whatever the
//!    faults. Each file says why.
//! 2. **As strict as that allows.** `tests/` breaks a model store in 18 ways and counts how often
//!    each is caught.
//!
//! `knowledge` works out, once for each key, what clients can know of contexts. Most checks are a
//! few lines on top of it. Those of gossip, hints and agreement rest on what nodes noted, compared
//! with what the harness did to machines and links.
//!
//! What it assumes: one request makes at most one write. (A node that forwards a request twice
//! breaks that, and is rightly accused.) Home replicas may move; `evidence` tells where they
//! may have been.

use std::collections::BTreeMap;

use crate::evidence::{Evidence, KeyIndex, Operation};

mod access;
mod agreement;
mod availability;
mod bounds;
mod core;
mod durability;
mod eventual_consistency;
mod gossip;
mod hinted_handoff;
mod invariant;
mod knowledge;
mod ledger;
mod linearizable;
mod steps;
mod story;
mod wellformed;

#[cfg(test)]
mod tests;

pub use invariant::Invariant;
pub use ledger::{Check, Ledger, Violation};
pub use story::{answer, request};
pub use wellformed::Malformed;

use agreement::{neighbor, policies, ring_change};
use availability::{backlog, checkup, crowd, may_stop, patch, refusals, waiting};
use eventual_consistency::{
    acks, after, buckets, convergence, expiry, lost, not_found, phantom, renewal, resurrection,
    siblings, stale, timestamps,
};
use hinted_handoff::copies;
use knowledge::KeyView;
use knowledge::{majority_time, pruned};
use linearizable::{etag_floor, register_progress};
use story::Story;

/// The most violations of one invariant that are reported: one bug breaks it many times.
const VIOLATIONS_PER_INVARIANT_MAX: usize = 20;

/// What the oracle counts beside violations.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counted {
    /// Accusations that would be made if no context had been pruned.
    pub false_siblings: u64,
    /// Answers whose time was judged, since nothing was wrong.
    pub timed_answers: u64,
}

/// Judges a run with all checks. No violations: every promise was kept, as far as clients can tell.
///
/// Without [`Evidence::finals`] (a run that was cut short), only what must hold at all times is
/// judged. The time is about linear in the operations, and quadratic / 64 in the writes of a key.
///
/// # Errors
/// [`Malformed`] when the evidence contradicts itself: the harness is wrong, not the store.
pub fn judge(evidence: &Evidence) -> Result<(Ledger, Counted), Malformed> {
    wellformed::check(evidence)?;
    let story = Story::new(evidence);
    let mut found = Ledger::default();
    let mut counted = Counted::default();
    let time = majority_time::MajorityTime::new(evidence);
    for (key, ops) in by_key(evidence) {
        let view = KeyView::new(evidence, &time, key, &ops);
        lost::check(evidence, &view, &story, &mut found);
        timestamps::check(evidence, &view, &story, &mut found);
        phantom::check(evidence, &view, &story, &mut found);
        resurrection::check(&view, &story, &mut found);
        expiry::check(evidence, &view, &story, &mut found);
        renewal::check(evidence, &view, &story, &mut found);
        siblings::check(evidence, &view, &story, &mut found);
        stale::check(evidence, &view, &story, &mut found);
        patch::check(evidence, &view, &story, &mut found);
        expiry::check_watches(evidence, &view, &ops, &story, &mut found);
        waiting::check(evidence, &view, &ops, &story, &mut found);
        after::check(evidence, &view, &story, &mut found);
        acks::check(&view, &story, &mut found);
        copies::check(evidence, &view, &story, &mut found);
        counted.false_siblings += pruned::excused(evidence, view, &story);
    }
    convergence::check(evidence, &story, &mut found);
    counted.timed_answers = availability::check(evidence, &story, &mut found);
    not_found::check(evidence, &story, &mut found);
    refusals::check(evidence, &story, &mut found);

    gossip::check(evidence, &mut found);
    core::check(evidence, &mut found);
    crowd::check(evidence, &mut found);
    checkup::check(evidence, &mut found);
    hinted_handoff::check(evidence, &mut found);
    agreement::check(evidence, &mut found);
    steps::check(evidence, &story, &mut found);
    bounds::check(evidence, &mut found);
    // Safety first, so that the limit never hides the worst verdict.
    may_stop::check(evidence, &mut found);
    backlog::check(evidence, &mut found);
    neighbor::check(evidence, &mut found);
    ring_change::check(evidence, &mut found);
    ring_change::check_loss(evidence, &mut found);
    buckets::check(evidence, &mut found);
    access::check(evidence, &mut found);
    linearizable::check(evidence, &mut found);
    etag_floor::check(evidence, &mut found);
    register_progress::check(evidence, &mut found);
    policies::check(evidence, &mut found);
    found.violations.sort_by_key(|one| (one.check.invariant, one.check.is_liveness));
    let mut counts: BTreeMap<Invariant, usize> = BTreeMap::new();
    found.violations.retain(|violation| {
        let count = counts.entry(violation.check.invariant).or_default();
        *count += 1;
        *count <= VIOLATIONS_PER_INVARIANT_MAX
    });
    Ok((found, counted))
}

/// The operations of each key that has any.
fn by_key(evidence: &Evidence) -> BTreeMap<KeyIndex, Vec<&Operation>> {
    let mut keys: BTreeMap<KeyIndex, Vec<&Operation>> = BTreeMap::new();
    for op in &evidence.history.ops {
        keys.entry(op.key).or_default().push(op);
    }
    keys
}
