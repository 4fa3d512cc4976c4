//! Points 1 and 4 for PATCH: a value lives as long as its latest renewal says.
//!
//! A read must know an acked renewal if it sent that renewal's token as `after`, or if
//! R + W > N. The lifetime is then that of this renewal, or of one that may be later.
//!
//! **Violations:** the read lacks the value before any of these lifetimes can have ended (1), or
//! shows the value after all have ended (4).
//!
//! [`resurrection`](super::resurrection) checks that a renewal never outlives a write that replaced
//! its value. It needs no rule for that: to the oracle, a PATCH writes nothing.
//!
//! The renewals of a key's latest write are checked, with the exemptions of
//! [`crate::oracle::knowledge::meeting`].
//!
//! Exemption `unknown-value`: The renewed write was retried, or a concurrent write may have
//! replaced it.
//!
//! Exemption `unknown-expiry`: By the nodes' clocks, one possible lifetime has ended and another
//! has not.

use crate::evidence::Evidence;
use crate::evidence::Operation;
use crate::oracle::knowledge::clocks::{Span, TICK_NS};
use crate::oracle::knowledge::meeting::{Promise, Replies};
use crate::oracle::knowledge::undone::Acks;
use crate::oracle::knowledge::{Attempt, Item, KeyView, Reading};
use crate::oracle::story::{Story, answer, request};
use crate::oracle::{Check, Invariant, Ledger};

/// A renewed value stays until its new lifetime ends.
const RENEWAL: Check = Check::safety(Invariant::LostWrite, "renewal");
/// A renewed value is gone once its new lifetime has ended.
const RENEWED_EXPIRY: Check = Check::safety(Invariant::Resurrection, "renewed-expiry");

pub(crate) fn check(
    evidence: &Evidence,
    view: &KeyView<'_>,
    story: &Story<'_>,
    found: &mut Ledger,
) {
    let acked = view.renewals.iter().filter(|op| op.is_acked());
    let acked: Vec<(&Operation, Acks)> = acked.map(|op| (*op, view.copies.acks(op))).collect();
    for reading in &view.readings {
        // A delete has no lifetime. `resurrection` checks that it wins over renewals.
        let latest = view.attempts[..reading.horizon].last();
        let Some(write) = latest.filter(|write| write.item != Item::Deleted) else { continue };
        let read = reading.op;
        let since_write = acked.iter().rev().filter(|(op, _)| {
            op.end_ns >= write.op.start_ns && renews(evidence, op, write) != Some(false)
        });
        let mut promised = since_write
            .filter_map(|(op, acks)| Some((*op, promise(evidence, view, read, op, acks)?)));
        let Some((known, promise)) = promised.next() else { continue };
        let expiry = expiry(evidence, view, write, known, read);
        let now = view.time.read(read, read.end_ns);
        let has_ended = expiry.max_ns <= now.min_ns;
        // Replicas collect a value by their own clocks.
        let lasts =
            expiry.min_ns > view.clocks.read(known.start_ns, read.end_ns).max_ns.max(now.max_ns);
        let exemption = promise
            .exemption
            .or_else(|| (!renews_latest(evidence, view, reading, known)).then_some("unknown-value"))
            .or((!has_ended && !lasts).then_some("unknown-expiry"));
        let (check, state) =
            if has_ended { (RENEWED_EXPIRY, "had ended") } else { (RENEWAL, "had not ended") };
        if !found.count(check, exemption) || reading.items.contains(&write.item) != has_ended {
            continue;
        }
        let explanation = format!(
            "{} must know the renewal {} ({}), whose lifetime {state}, like that of every later \
             one. Its response: {}.",
            read.id,
            known.id,
            request(known),
            answer(&read.outcome),
        );
        let ops = vec![read.id, known.id, write.op.id];
        found.report(story.violation(check, view.key, ops, explanation));
    }
}

/// The promise that `read` knows the acked renewal `op`.
fn promise(
    evidence: &Evidence,
    view: &KeyView<'_>,
    read: &Operation,
    op: &Operation,
    acks: &Acks,
) -> Option<Promise> {
    if read.context_from == Some(op.id) {
        let disaster =
            crate::oracle::knowledge::disaster::exemption(evidence, op.start_ns, read.end_ns);
        return Some(Promise { exemption: disaster.or(acks.undone(read.end_ns)) });
    }
    Replies::of_read(evidence, read).promise(view, op, acks)
}

/// The bounds of the expiry of `write` at a read that knows the renewal `known`.
fn expiry(
    evidence: &Evidence,
    view: &KeyView<'_>,
    write: &Attempt<'_>,
    known: &Operation,
    read: &Operation,
) -> Span {
    let known_ns = view.time.read(known, known.end_ns).min_ns;
    let taken = |op| view.taken_by(evidence, op, read.end_ns);
    // A renewal's timestamp is the time at its node, raised above those of the key's earlier ones.
    let mut stamp_ns = i128::MIN;
    let mut renewals = view.renewals.iter().filter_map(|op| Some((op, taken(op)?)));
    let first_rival = renewals.find(|(op, taken_ns)| {
        stamp_ns = stamp_ns.max(view.time.read(op, *taken_ns).max_ns) + TICK_NS;
        stamp_ns >= known_ns
    });
    let rivals_from_ns = first_rival.map_or(known.start_ns, |(op, _)| op.start_ns);
    let rivals = view.renewals_of(write.op).filter_map(|op| {
        view.expiry(op, taken(op).filter(|taken_ns| *taken_ns >= rivals_from_ns)?)
    });
    rivals.fold(Span { min_ns: i128::MAX, max_ns: i128::MIN }, |all, one| Span {
        min_ns: all.min_ns.min(one.min_ns),
        max_ns: all.max_ns.max(one.max_ns),
    })
}

/// True if `renewal` renewed the last write before `reading`, and nothing can have replaced that.
fn renews_latest(
    evidence: &Evidence,
    view: &KeyView<'_>,
    reading: &Reading<'_>,
    renewal: &Operation,
) -> bool {
    let Some((write, earlier)) = view.attempts[..reading.horizon].split_last() else {
        return false;
    };
    let at = earlier.len();
    if view.candidates(write.item, reading.horizon).len() > 1 {
        return false;
    }
    let may_replace = |other: &Attempt<'_>| match view.last_write {
        true => view.may_outrank(other, write, reading.op.end_ns),
        false => other.seen.may.contains(at),
    };
    renews(evidence, renewal, write).unwrap_or(at == 0) && !earlier.iter().any(may_replace)
}

/// Whether the acked `renewal` was about the value of `write`; `None`: unknown.
fn renews(evidence: &Evidence, renewal: &Operation, write: &Attempt<'_>) -> Option<bool> {
    let notes = evidence.data.renewals.as_ref()?.during(renewal, renewal.end_ns);
    let value = notes.first()?.1?;
    notes.iter().all(|note| note.1 == Some(value)).then_some(write.item == Item::Value(value))
}
