//! The oracle: decides from the outside whether the store kept its promises.
//!
//! Its input is [`Evidence`]: what clients sent and heard, which faults were injected, what home
//! replicas hold after healing, and sampled gauges. It has its own model of causality, decodes no
//! token, and compares copies as bytes. It uses the node's decoder to look into a stored copy.
//!
//! | module | invariants |
//! |---|---|
//! | `eventual_consistency` | 1 to 6: lost writes, phantoms, convergence, causality, stale reads |
//! | `availability` | 7 |
//! | `gossip` | 8: failure detection |
//! | `hinted_handoff` | 9 |
//! | `agreement` | 10: members, rings and buckets |
//! | `durability` | 11 |
//! | `bounds`, `access` | 12 and 13 |
//! | `linearizable` | 14 |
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
//! few lines on top of it. Points 8 to 10 rest on what nodes noted, compared with what the harness
//! did to machines and links.
//!
//! What it assumes: one request makes at most one write. (A node that forwards a request twice
//! breaks that, and is rightly accused.) Home replicas may move; `history` tells where they may
//! have been.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use starling_harness::report::Finding;

use crate::history::{Evidence, History, KeyIndex, OpId, Operation};
use crate::observed::Observed;

mod access;
mod agreement;
mod availability;
mod bounds;
mod core;
mod durability;
mod eventual_consistency;
mod gossip;
mod hinted_handoff;
mod knowledge;

mod ledger;
mod linearizable;
mod steps;
mod story;
mod wellformed;

#[cfg(test)]
mod tests;

pub(crate) use ledger::{Check, Found, Ledger};
pub(crate) use story::{answer, request};
pub use wellformed::Malformed;

use agreement::{neighbor, policies, ring_change};
use availability::{backlog, crowd, may_stop, patch, refusals, waiting};
use eventual_consistency::{
    acks, after, buckets, convergence, expiry, lost, not_found, phantom, renewal, resurrection,
    siblings, stale, timestamps,
};
use hinted_handoff::copies;
use knowledge::KeyView;
use knowledge::{majority_time, pruned};
use linearizable::{etag_floor, register_progress};
use story::Story;

/// The name and statement of each invariant, in the order of the points: as in
/// `sim/docs/invariants.md`.
const PROMISES: [&str; 14] = [
    "lost-write: An acked write survives, unless a write that had seen it replaces it.",
    "phantom-value: Every value that is read was written to that key.",
    "convergence: After faults end, replicas become byte-equal without any client request.",
    "resurrection: A deleted, replaced or expired value does not come back.",
    "causality: Only concurrent values are siblings.",
    "stale-read: With R+W>N and strict quorums, a read reflects every write acked in its datacenter.",
    "availability: A request fails only if too few of the nodes that it needs are reachable.",
    "failure-detection: Dead nodes are marked down in time, and live ones are not.",
    "hinted-handoff: A hint is kept until its write is on the home replicas.",
    "agreement: All nodes agree on the members and on the ring.",
    "durability: With sync: always, an acked write survives a power loss on all machines.",
    "bounds: Memory, queues and connections stay within their limits.",
    "access-control: A request is served only with a valid access token that has the right.",
    "linearizability: In a linearizable bucket, a request takes effect at one moment, at most once.",
];

/// What the store promises at `point`, from 1 to 14.
pub fn promise(point: u8) -> &'static str {
    PROMISES[usize::from(point) - 1]
}

/// The number of the invariant with this name, and what it promises.
pub(crate) fn promise_of(invariant: &str) -> Option<(u8, String)> {
    let place = names().position(|name| name == invariant)?;
    Some((place as u8 + 1, PROMISES[place].to_owned()))
}

/// The name of the invariant `point`.
pub(crate) fn name(point: u8) -> &'static str {
    names().nth(usize::from(point).wrapping_sub(1)).unwrap_or("unknown")
}

/// The names of all invariants, in the order of their points.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    PROMISES.iter().filter_map(|promise| Some(promise.split_once(':')?.0))
}

/// A broken promise.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Violation {
    /// The number of the invariant in `sim/docs/invariants.md`, from 1 to 14.
    pub point: u8,
    /// The key; `None`: it concerns none.
    pub key: Option<KeyIndex>,
    /// The operations that prove it, the accused one first.
    pub ops: Vec<OpId>,
    /// One paragraph: what was promised, what happened, and why nothing excuses it.
    pub explanation: String,
    /// The part of the key's history that a reader needs, one operation a line.
    pub story: Vec<String>,
}

impl Violation {
    /// Gives `finding` the key, the requests and the proof.
    pub(crate) fn add_details(&self, history: &History, finding: &mut Finding) {
        finding.key = self.key.map(|key| history.key_name(key).to_owned());
        finding.proof.clone_from(&self.story);
        for op in self.ops.iter().filter_map(|id| history.ops.get(id.0 as usize)) {
            finding.requests.push(op.id.0);
            finding.clients.push(op.client);
            finding.at_ns = finding.at_ns.max(Some(op.end_ns));
        }
    }
}

/// The most violations of one point that are reported: one bug breaks the same promise many times.
pub const VIOLATIONS_PER_POINT_MAX: usize = 20;

/// Judges a run. No violations: every promise was kept, as far as clients can tell.
///
/// Without [`Evidence::finals`] (a run that was cut short), only what must hold at all times is
/// judged. The time is about linear in the operations, and quadratic / 64 in the writes of a key.
///
/// # Errors
/// [`Malformed`] when the evidence contradicts itself: the harness is wrong, not the store.
pub fn judge(evidence: &Evidence) -> Result<Vec<Violation>, Malformed> {
    Ok(judge_counting(evidence)?.0)
}

/// What the oracle counts beside violations.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counted {
    /// Accusations that would be made if no context had been pruned.
    pub false_siblings: u64,
    /// Answers whose time was judged, since nothing was wrong.
    pub timed_answers: u64,
}

/// Judges a run as [`judge`] does, and counts what was excused or timed.
///
/// # Errors
/// [`Malformed`] when the evidence contradicts itself.
pub fn judge_counting(evidence: &Evidence) -> Result<(Vec<Violation>, Counted), Malformed> {
    let mut observed = Observed::from(evidence.clone());
    observed.find_recorded_disaster();
    let (ledger, counted) = judge_observed(&observed)?;
    Ok((ledger.violations.into_iter().map(|found| found.violation).collect(), counted))
}

/// Runs all checks.
pub(crate) fn judge_observed(evidence: &Observed) -> Result<(Ledger, Counted), Malformed> {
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
    found.violations.sort_by_key(|one| (one.violation.point, one.check.is_liveness));
    let mut count = [0_usize; PROMISES.len() + 1];
    found.violations.retain(|Found { violation: v, .. }| {
        count[usize::from(v.point)] += 1;
        count[usize::from(v.point)] <= VIOLATIONS_PER_POINT_MAX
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
