//! `stale-read/not-found`: R home replicas say "not found", never a fallback.
//!
//! **Violation:** a 404 without a token when the contacted node could reach fewer than R home
//! replicas. A fallback that holds nothing knows nothing, so its reply must not count.
//!
//! A home replica is unreachable if it did not run, or its link to the contacted node was cut, from
//! before the request until after the response. One on a slow, lossy or flapping link is reachable.
//! While N changes, the least R of the factors that may have applied is enough.

use std::collections::BTreeSet;

use crate::evidence::Evidence;
use crate::evidence::Outcome;
use crate::machine::NodeNo;
use crate::oracle::availability::health::Faults;
use crate::oracle::availability::placement::{Placement, Site, quorums};
use crate::oracle::knowledge::disaster;
use crate::oracle::story::Story;
use crate::oracle::{Check, Invariant, Ledger};

/// A read gets 404 without a context only if R home replicas were reachable.
const NOT_FOUND: Check = Check::safety(Invariant::StaleRead, "not-found");

pub(crate) fn check(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) {
    if evidence.hints.is_none() {
        // Without hints there are no fallbacks. Stores in the harness's own tests keep none.
        return;
    }
    let faults = Faults::new(evidence);
    for op in &evidence.history.ops {
        let Outcome::Got(got) = &op.outcome else { continue };
        if got.context || got.deleted_shown || !got.values.is_empty() || !got.strange.is_empty() {
            continue;
        }
        if !found.count(NOT_FOUND, disaster::exemption(evidence, op.start_ns, op.end_ns)) {
            continue;
        }
        let health = faults.during(op);
        let is_reached = |holders: &&BTreeSet<NodeNo>| {
            holders.iter().any(|node| !health.is_cut_off(op.node, *node))
        };
        let reached = |site: &&Site| site.replicas.iter().filter(is_reached).count();
        let has_quorum =
            |site: &&Site| quorums(evidence, op, site).iter().any(|(r, _)| reached(site) >= *r);
        let placement = Placement::of(evidence, op);
        let sites = placement.needed(evidence, op);
        let homes: usize = sites.iter().map(reached).sum();
        let is_enough = if evidence.is_global(op) {
            homes >= usize::from(op.asked.need)
        } else if op.asked.each.is_some() {
            sites.iter().all(|site| has_quorum(site) || site.factors.contains(&0))
        } else {
            sites.iter().any(has_quorum)
        };
        if !is_enough {
            let explanation = format!(
                "{} says that there is nothing, which takes {} home replicas to know, and no more \
                 than {homes} of them could be asked: the others did not run, or were cut off from \
                 {}, from before the request until after its answer.",
                op.id, op.asked.need, op.node,
            );
            found.report(story.violation(NOT_FOUND, op.key, vec![op.id], explanation));
        }
    }
}
