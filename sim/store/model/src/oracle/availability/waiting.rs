//! `availability/waiting-read`: a write wakes the reads that wait for one.
//!
//! **Cases:** reads with `wait` that got a response, and before whose end an acked write began that
//! their token cannot cover. Without a token: of a key whose values have all stayed so far.
//!
//! The plan must mark both, with no storage node failing: a read watches only one home replica.
//! The replicas must keep the write, and the wait must outlast the bound.
//!
//! **Violation:** the read ends later than [`WAKE_NS`] and its own deadline after the ack, be it
//! with the write or with "nothing new".

use crate::evidence::Evidence;
use crate::evidence::network::Incident;
use crate::evidence::{Operation, Outcome};
use crate::machine::NodeNo;
use crate::oracle::knowledge::{Attempt, Item, KeyView, Known};
use crate::oracle::story::{Story, seconds};
use crate::oracle::{Check, Invariant, Ledger};

/// A write wakes a watch within 500 ms of its ack, plus two deadlines, while no node fails.
const WAITING_READ: Check = Check::liveness(Invariant::Availability, "waiting-read");

/// The time in which a write wakes a request, without the links.
const WAKE_NS: u64 = 500_000_000;

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    ops: &[&Operation],
    story: &Story<'_>,
    found: &mut Ledger,
) {
    for read in ops.iter().filter(|op| op.asked.waits_ns > 0 && !op.asked.listed) {
        let stays = |write: &Attempt<'_>| {
            let may_go = write.item == Item::Deleted || write.op.asked.ttl_ns.is_some();
            write.op.start_ns > read.end_ns || !may_go
        };
        let sent = match (&read.outcome, read.context_from) {
            (Outcome::Got(_) | Outcome::Refused { status: Some(304) }, Some(from)) => {
                view.token(from)
            }
            (Outcome::Got(_), None)
                if view.renewals.is_empty() && view.attempts.iter().all(stays) =>
            {
                Known::default()
            }
            _ => continue,
        };

        let news = view.attempts.iter().enumerate().filter(|(at, write)| {
            write.op.is_acked() && write.op.start_ns <= read.end_ns && !sent.may.contains(*at)
        });
        let bounds = news.filter_map(|(_, write)| Some((due_ns(evidence, write, read)?, write.op)));
        let Some((due_ns, write)) = bounds.min_by_key(|(due_ns, _)| *due_ns) else { continue };
        found.count(WAITING_READ, None);
        if due_ns < read.end_ns {
            let explanation = format!(
                "{} waited for a write until {}. {} is one, and was acked at {}. The home replicas \
                 were reachable since.",
                read.id,
                seconds(read.end_ns),
                write.id,
                seconds(write.end_ns),
            );
            let ops = vec![read.id, write.id];
            found.report(story.violation(WAITING_READ, view.key, ops, explanation));
        }
    }
}

/// When `read` must have ended because of `write`.
fn due_ns(evidence: &Evidence, write: &Attempt<'_>, read: &Operation) -> Option<u64> {
    let from_ns = write.op.start_ns.min(read.start_ns);
    let is_since = |at_ns: &u64| (from_ns..=read.end_ns).contains(at_ns);
    let is_collected = evidence.collected.iter().any(|(key, at)| *key == read.key && is_since(at));
    let is_kept = write.acked && !is_collected && !write.dropped_ns.iter().any(is_since);
    // At a buggify point, copies become hints.
    let mut nodes = NodeNo::first(evidence.datacenters.len());
    let is_sent =
        !nodes.any(|node| evidence.network.has(Incident::Background(node), from_ns, read.end_ns));
    let is_calm = |op: &Operation| {
        [op.start_ns, op.end_ns]
            .iter()
            .filter_map(|at_ns| evidence.terms.mark(op.node, *at_ns))
            .all(|mark| mark.without.is_empty())
    };
    (is_kept && is_sent && is_calm(write.op) && is_calm(read)).then_some(())?;
    super::due_ns(evidence, write.op)?;
    let wan_ns =
        if evidence.are_near(write.op.node, read.node) { 0 } else { evidence.rules.far_ns };
    let own_ns = super::due_ns(evidence, &Operation { context_from: None, ..read.clone() })?;
    let due_ns = write.op.end_ns.max(read.start_ns) + WAKE_NS + wan_ns + 2 * own_ns;
    (due_ns < read.end_ns.max(read.start_ns + read.asked.waits_ns)).then_some(due_ns)
}
