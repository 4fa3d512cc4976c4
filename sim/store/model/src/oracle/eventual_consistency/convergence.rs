//! Point 3: after healing, the home replicas of a key are byte-equal.
//!
//! **Accuses** copies that differ. They were taken after a period of anti-entropy and the time that
//! hints need, before any client read the key. Also accuses the final read with `r=all` if it
//! fails, or if it shows something that no home replica holds.
//!
//! **Excuses** nothing, since all faults are over. A tombstone that the read showed may be gone if
//! nodes noted since that they collected the key.
//!
//! Where replicas never compare their data, a crash may leave the tombstone of a collected key at
//! some of them. Others do not take it back from a read. So there it counts as nothing. An expired
//! value is such a tombstone: it has an expiry, and the read of all home replicas shows no value.
//!
//! Exemption `no-anti-entropy`: The plan switches anti-entropy off, and the check is about its
//! work. `convergence` then exempts only a collected key.
//!
//! Exemption `not-awaited`: Even seeds do not wait for the collection, so that their final reads
//! see tombstones.

use starling_domain::codec::Decoder;
use starling_domain::object::{Content, Object, Sibling};

use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::protocol::Probe;
use crate::evidence::{FinalState, Outcome, ReplicaCopy};
use crate::oracle::story::{Story, answer};
use crate::oracle::{Check, Invariant, Ledger};

/// After healing, a key's home replicas are byte-equal, and the final read returns what they hold.
const CONVERGENCE: Check = Check::liveness(Invariant::Convergence, "convergence");
/// Soon after healing, all replicas are equal and verified, and no hint is left.
///
/// The bound is 30 s plus one anti-entropy period, or three periods with several datacenters.
const IN_TIME: Check = Check::liveness(Invariant::Convergence, "healed-in-time");
/// After healing, all deleted keys are collected.
const COLLECTED: Check = Check::liveness(Invariant::Convergence, "tombstones-collected");
/// A node's Merkle trees match a scan of its data.
const TREES: Check = Check::safety(Invariant::Convergence, "hash-trees");

pub(crate) fn check(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) {
    probes(evidence, found);
    for state in &evidence.finals {
        let Some(read) = evidence.history.ops.get(state.read.0 as usize) else { continue };
        let leaves_tombstones = may_leave_tombstones(evidence, state);
        // With a value anywhere, the replicas must be equal all the same.
        let is_hidden = matches!(&read.outcome, Outcome::Got(got) if got.values.is_empty());
        let is_live = |bytes: &[u8]| has_value(bytes, is_hidden);
        let is_deleted = || !state.copies.iter().filter_map(|c| c.bytes.as_deref()).any(is_live);
        let counts = |bytes: &[u8]| !leaves_tombstones || is_live(bytes);
        found.count(CONVERGENCE, (leaves_tombstones && is_deleted()).then_some("no-anti-entropy"));
        let problem = match &read.outcome {
            Outcome::Got(got) => unequal(state, counts).or_else(|| {
                let empty = state.copies.iter().all(|c| c.bytes.is_none());
                let shows = !got.values.is_empty() || !got.strange.is_empty();
                let since = |(key, at_ns): &(_, u64)| *key == state.key && *at_ns >= read.start_ns;
                let collected = evidence.collected.iter().any(since);
                (empty && (shows || got.context && !collected)).then(|| {
                    format!(
                        "{} {}, and yet no home replica holds the key",
                        read.id,
                        answer(&read.outcome)
                    )
                })
            }),
            Outcome::Acked { .. }
            | Outcome::NextPage
            | Outcome::Refused { .. }
            | Outcome::Unknown { .. } => Some(format!(
                "all faults are over and {} of all home replicas still fails",
                read.id
            )),
        };
        if let Some(problem) = problem {
            let explanation = format!("the home replicas have not converged: {problem}.");
            found.report(story.violation(CONVERGENCE, state.key, vec![read.id], explanation));
        }
    }
}

/// Counts and reports what the harness found while it waited for the cluster to heal.
fn probes(evidence: &Evidence, found: &mut Ledger) {
    let probes = &evidence.protocol.probes;
    for probe in probes {
        let mut key = None;
        let mut concern = Concern::General;
        let (check, problem) = match *probe {
            Probe::Converged { in_time, bound_ms } => {
                let differs = |state: &&FinalState| unequal(state, |_| true).is_some();
                key = evidence.finals.iter().find(differs).map(|state| state.key);
                let late = "replicas still differ, a copy is unverified, or a hint is left";
                (
                    IN_TIME,
                    (!in_time).then(|| format!("{} s after healing, {late}.", bound_ms / 1_000)),
                )
            }
            Probe::Trees { node, wrong } => {
                let words =
                    |at| format!("{node}'s hash tree of partition {at} does not fit its data.");
                if let Some(partition) = wrong {
                    concern = Concern::Tree { node, partition };
                }
                (TREES, wrong.map(words))
            }
            Probe::Collected { left, bound_ms } => {
                key = left;
                let late = format!("is not collected {} s after healing", bound_ms / 1_000);
                (
                    COLLECTED,
                    left.map(|key| {
                        format!("the deleted key {} {late}.", evidence.history.key_name(key))
                    }),
                )
            }
        };
        found.count(check, None);
        if let Some(explanation) = problem {
            found.report_words(check, explanation).concerns(concern).about(key);
        }
    }
    if evidence.rules.no_exchanges {
        found.count(IN_TIME, Some("no-anti-entropy"));
        found.count(COLLECTED, Some("no-anti-entropy"));
        found.count_many(TREES, Some("no-anti-entropy"), evidence.datacenters.len() as u64);
    } else if !probes.is_empty() && !probes.iter().any(|p| matches!(p, Probe::Collected { .. })) {
        found.count(COLLECTED, Some("not-awaited"));
    }
}

fn may_leave_tombstones(evidence: &Evidence, state: &FinalState) -> bool {
    evidence.rules.no_exchanges && evidence.collected.iter().any(|(key, _)| *key == state.key)
}

/// Says which replica differs from the first one, and how. A copy that does not count is like none.
fn unequal(state: &FinalState, counts: impl Fn(&[u8]) -> bool) -> Option<String> {
    let held = |copy: &ReplicaCopy| copy.bytes.clone().filter(|bytes| counts(bytes));
    let (first, rest) = state.copies.split_first()?;
    let other = rest.iter().find(|copy| held(copy) != held(first))?;
    let first_holds = summary(first.bytes.as_deref());
    let other_holds = summary(other.bytes.as_deref());
    if first_holds == other_holds {
        return Some(format!(
            "{} and {} hold {first_holds} each, and differ",
            first.node, other.node
        ));
    }
    Some(format!("{} holds {first_holds}, and {} holds {other_holds}", first.node, other.node))
}

/// True for what is no object, too: then something is wrong. If a read has shown nothing
/// (`is_hidden`), a value with an expiry has expired.
fn has_value(bytes: &[u8], is_hidden: bool) -> bool {
    let is_live = |sibling: &Sibling| {
        let has_expired = is_hidden && sibling.expires_at_ms.is_some();
        matches!(sibling.content, Content::Value(_)) && !has_expired
    };
    let object = Object::decode(&mut Decoder::new(bytes));
    object.map_or(true, |object| object.siblings().iter().any(is_live))
}

/// A copy in words, such as "2 values and 1 tombstone".
fn summary(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return "nothing".to_owned() };
    let Ok(object) = Object::decode(&mut Decoder::new(bytes)) else {
        return format!("{} bytes that are no object", bytes.len());
    };
    let count = |count: usize, what: &str| match count {
        1 => format!("1 {what}"),
        _ => format!("{count} {what}s"),
    };
    let siblings = object.siblings();
    let tombstones = siblings.iter().filter(|one| one.content == Content::Tombstone).count();
    let values = count(siblings.len() - tombstones, "value");
    if tombstones == 0 {
        values
    } else {
        format!("{values} and {}", count(tombstones, "tombstone"))
    }
}
