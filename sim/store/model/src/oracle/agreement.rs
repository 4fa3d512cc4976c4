//! Point 10: there is one ring of each number, each replica has one holder at a time, and after
//! healing all nodes list the same members, all up, and have one ring.
//!
//! **Accuses** a member that is missing in a list or is not up there, two nodes that know different
//! processes of one member, and two different partition tables. Also accuses two rings that ever
//! had the same number, two nodes that answered for one replica at the same time, and a node that
//! removed its data before another one held the replica.
//!
//! A run that was cut short has no lists.
//!
//! Exemption `removed-node`: The node held the replica between its removal and learning of it.
//!
//! Exemption `older-image`: The node runs on a disk image from before the replica moved. It
//! serves that until it meets an intact node, so for at most 15 s without a fault of either holder.
//! Then it withdraws from all its replicas, and `hand-off-before-delete` judges their removal.
//!
//! Exemption `ring-unheard`: A node acts on an old ring, and must let go later. It runs on an
//! unrecognized disk image, its cluster was founded again, or it is of the last release. It has
//! heard of no newer ring, or has not had 3 s without a fault to fetch that. A request under the
//! old ring can count that node, so its quorum need not overlap one under a newer ring. Both end
//! after 15 s without a fault of the old or the new replicas.
//!
//! Exemption `replica-retired`: The node's ring no longer has that replica, since N has fallen.
//! In evidence without ring files, any change of N counts.

pub(super) mod first_ring;
pub(super) mod neighbor;
pub(super) mod policies;
pub(super) mod ring;
pub(super) mod ring_change;
pub(super) mod young_image;

use std::collections::BTreeMap;

use super::knowledge::disaster;
use super::knowledge::old_ring::{LEARNED_NS, is_unaware, was_calm};
use super::steps::first_of;
use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::{Cleared, Health, Held, Listed, Membership, Noted, RingTaken, Rings, View};
use crate::oracle::{Check, Invariant, Ledger};

/// After healing, each node has the same members and ring as the others.
///
/// While incarnations keep rising, it must have those that any node knew half the detection bound
/// earlier.
const AGREEMENT: Check = Check::liveness(Invariant::Agreement, "agreement");
/// No two nodes adopt different rings with the same number.
const ONE_RING: Check = Check::safety(Invariant::Agreement, "one-ring-per-number");
/// While a node holds a replica, no other node does.
const ONE_HOLDER: Check = Check::safety(Invariant::Agreement, "one-holder");
/// A node deletes a replica only when another node holds it.
const HELD_ELSEWHERE: Check = Check::safety(Invariant::Agreement, "hand-over-before-delete");

pub(super) fn check(evidence: &Evidence, found: &mut Ledger) {
    two_rings(evidence, found);
    two_holders(evidence, found);
    cleared_early(evidence, found);
    let Some(membership) = &evidence.membership else { return };
    let Some(first) = membership.views.first() else { return };
    for view in &membership.views {
        let missed = missed(membership, view).or_else(|| differs(first, view));
        found.count(AGREEMENT, None);
        if let Some(problem) = missed {
            found.report_words(AGREEMENT, problem);
        }
    }
}

/// Reports a problem with the replicas of `partition`.
fn report(found: &mut Ledger, check: Check, at_ns: u64, partition: u64, problem: String) {
    let partition = u32::try_from(partition).ok();
    found.report_at(check, at_ns, problem).concerns(Concern::Ring { partition });
}

/// Two rings with the same number.
fn two_rings(evidence: &Evidence, found: &mut Ledger) {
    let mut first: BTreeMap<u64, &RingTaken> = BTreeMap::new();
    for ring in &evidence.rings.taken {
        let one = first.entry(ring.number).or_insert(ring);
        let why = disaster::exemption(evidence, ring.at_ns, ring.at_ns);
        if found.count(ONE_RING, why) && one.digest != ring.digest {
            let problem = format!(
                "{} and {} took different rings with the number {}.",
                one.node, ring.node, ring.number
            );
            let concern = Concern::Ring { partition: None };
            found.report_at(ONE_RING, ring.at_ns, problem).concerns(concern);
            return;
        }
    }
}

/// True if the node of `held` was removed while it held the replica, and had not heard of it yet.
fn is_removed(rings: &Rings, held: &Held) -> bool {
    let mut later = rings.removed.iter().filter(|removed| removed.heard_ns >= held.from_ns);
    later.any(|removed| {
        removed.node == held.node && held.to_ns.is_none_or(|to_ns| to_ns >= removed.from_ns)
    })
}

/// True if the node runs on a disk image from before this replica moved, and lets go in
/// time. It serves what the image holds until it learns better.
fn is_from_image(evidence: &Evidence, held: &Held) -> bool {
    let all = evidence.rings.held.iter();
    let same =
        all.filter(|other| (other.partition, other.replica) == (held.partition, held.replica));
    let moves_ns = same.filter_map(|other| match other.node == held.node {
        true => other.to_ns.filter(|_| other.is_given),
        false => Some(other.from_ns),
    });
    // An emptied disk is a rollback to time 0, and holds nothing.
    let mut images =
        evidence.replacements(held.node).filter(|d| d.start_ns > 0 && d.end_ns <= held.from_ns);
    images.any(|image| moves_ns.clone().any(|ns| image.overlaps(ns, ns))) && lets_go(evidence, held)
}

/// True if the node runs on a disk image, and `held` ends because it has found that out.
fn has_withdrawn(evidence: &Evidence, held: &Held) -> bool {
    let span = held.from_ns..=held.to_ns.unwrap_or(0);
    let mut own = evidence.notes.iter().filter(|note| note.node == held.node);
    evidence.replacements(held.node).any(|d| d.start_ns > 0 && d.end_ns <= held.from_ns)
        && own.any(|note| note.what == Noted::FoundOld && span.contains(&note.at_ns))
}

/// True if the node took this replica while it could not know of the present ring, and has let go.
fn is_from_old_ring(evidence: &Evidence, held: &Held) -> bool {
    // A replica of the first ring counts from the start of the process, which first listens.
    let first = evidence.rings.taken.iter().filter(|t| t.node == held.node && t.number == 1);
    let span = held.from_ns..held.to_ns.unwrap_or(0);
    let at_ns = first.map(|t| t.at_ns).find(|ns| span.contains(ns)).unwrap_or(held.from_ns);
    is_unaware(evidence, held.node, at_ns) && lets_go(evidence, held)
}

/// True if `held` ends, and does so before its node had the time to learn of another holder.
fn lets_go(evidence: &Evidence, held: &Held) -> bool {
    let Some(to_ns) = held.to_ns else { return false };
    let mut others = evidence.rings.held.iter().filter(|other| {
        (other.partition, other.replica) == (held.partition, held.replica)
            && other.node != held.node
    });
    !others.any(|other| {
        let until_ns = other.to_ns.unwrap_or(to_ns).min(to_ns);
        let both = other.from_ns.max(held.from_ns)..until_ns;
        was_calm(evidence, &[held.node, other.node], LEARNED_NS, both)
    })
}

/// Two nodes that held the same replica at the same time. A removed node does until it hears of it.
fn two_holders(evidence: &Evidence, found: &mut Ledger) {
    let rings = &evidence.rings;
    let mut checked: BTreeMap<(u64, u64), Vec<&Held>> = BTreeMap::new();
    let mut in_order: Vec<&Held> = rings.held.iter().collect();
    in_order.sort_by_key(|held| held.from_ns);
    for held in in_order {
        let why = first_of([
            (is_removed(rings, held), "removed-node"),
            (is_from_image(evidence, held), "older-image"),
            (is_from_old_ring(evidence, held), "ring-unheard"),
        ]);
        if !found.count(ONE_HOLDER, why) {
            continue;
        }
        let holders = checked.entry((held.partition, held.replica)).or_default();
        holders.retain(|before| before.to_ns.is_none_or(|to_ns| to_ns > held.from_ns));
        holders.push(held);
        for before in holders.iter().filter(|before| before.node != held.node) {
            if !found.count(ONE_HOLDER, split_by_disaster(evidence, before, held)) {
                continue;
            }
            let until = before.to_ns.map_or("the end".to_owned(), |ns| format!("{} ns", ns));
            let problem = format!(
                "from {} ns on, {} held replica {} of partition {}, and {} held it until {until}.",
                held.from_ns, held.node, held.replica, held.partition, before.node,
            );
            report(found, ONE_HOLDER, held.from_ns, held.partition, problem);
        }
    }
}

/// The exemption, if two nodes share a replica only during a disaster, and by different rings.
fn split_by_disaster(evidence: &Evidence, before: &Held, held: &Held) -> Option<&'static str> {
    let ring = |one: &Held| evidence.stored_ring(one.node, held.from_ns).map(|ring| ring.digest);
    let to_ns = before.to_ns.unwrap_or(u64::MAX).min(held.to_ns.unwrap_or(u64::MAX));
    let is_split = ring(held).is_none() || ring(before) != ring(held);
    disaster::exemption(evidence, to_ns, to_ns)
        .filter(|_| is_split && evidence.in_disaster(held.from_ns, held.from_ns))
}

/// True if the ring that the node of `held` has at `at_ns` lacks that replica.
fn is_retired(evidence: &Evidence, held: &Held, at_ns: u64) -> bool {
    let ring = evidence.stored_ring(held.node, at_ns);
    match ring.and_then(|ring| evidence.registers.acceptors.get(&ring.digest)) {
        Some(factors) => factors.iter().flatten().all(|id| u64::from(*id) != held.replica),
        None => evidence.rules.n_changes,
    }
}

/// A node that gave its replica away, and removed the data before another node took the replica.
fn cleared_early(evidence: &Evidence, found: &mut Ledger) {
    let rings = &evidence.rings;
    for Cleared { partition, node, at_ns } in &rings.cleared {
        let of_partition = |held: &&Held| held.partition == *partition;
        let held = rings.held.iter().filter(of_partition);
        let own = held.clone().rfind(|held| held.node == *node && held.from_ns <= *at_ns);
        let Some(own) = own.filter(|own| own.is_given) else { continue };
        let given_ns = own.to_ns.unwrap_or(*at_ns);
        let next = held.clone().find(|next| {
            next.replica == own.replica && next.node != *node && next.from_ns >= given_ns
        });
        let why = first_of([
            (is_removed(rings, own), "removed-node"),
            (is_from_image(evidence, own) || has_withdrawn(evidence, own), "older-image"),
            (is_from_old_ring(evidence, own), "ring-unheard"),
            ([given_ns, *at_ns].iter().any(|ns| is_retired(evidence, own, *ns)), "replica-retired"),
        ]);
        // On another directory it removes other data, such as a copy that it had begun to receive.
        if why.is_none() && own.to_ns.is_some_and(|ns| evidence.has_forgotten(*node, ns, *at_ns)) {
            continue;
        }
        let disaster = disaster::exemption(evidence, given_ns, *at_ns);
        if !found.count(HELD_ELSEWHERE, why.or(disaster)) {
            continue;
        }
        let then = match next {
            Some(next) if next.from_ns <= *at_ns => continue,
            Some(next) => format!("{} had it from {} ns on", next.node, next.from_ns),
            None => "no other node ever had it".to_owned(),
        };
        let problem = format!(
            "at {at_ns} ns, {node} began to remove replica {} of partition {partition}, and {then}.",
            own.replica,
        );
        report(found, HELD_ELSEWHERE, *at_ns, *partition, problem);
    }
}

/// What is wrong with a list by itself.
fn missed(membership: &Membership, view: &View) -> Option<String> {
    let listed = view.members.len();
    if listed != membership.members as usize {
        return Some(format!(
            "after healing, {} lists {listed} members of {}: {}.",
            view.node,
            membership.members,
            names(&view.members),
        ));
    }
    let not_up = view.members.iter().find(|row| row.health != Health::Up)?;
    Some(format!(
        "after healing, {} lists {} as {:?}, though every node is up and has had its time.",
        view.node, not_up.name, not_up.health,
    ))
}

/// What the lists of two nodes disagree on.
fn differs(one: &View, other: &View) -> Option<String> {
    let (a, b) = (one.node, other.node);
    let mut rows = one.members.iter().zip(&other.members);
    if let Some((x, y)) = rows.find(|(x, y)| (&x.name, x.incarnation) != (&y.name, y.incarnation)) {
        return Some(if x.name == y.name {
            format!(
                "after healing, {a} knows incarnation {} of {}, and {b} knows {}.",
                x.incarnation, x.name, y.incarnation
            )
        } else {
            format!(
                "after healing, {a} lists {}, and {b} lists {}.",
                names(&one.members),
                names(&other.members)
            )
        });
    }
    (one.ring != other.ring).then(|| {
        format!(
            "after healing, the partition tables of {a} ({:016x}) and {b} ({:016x}) differ.",
            one.ring, other.ring
        )
    })
}

fn names(rows: &[Listed]) -> String {
    rows.iter().map(|row| row.name.as_str()).collect::<Vec<_>>().join(", ")
}
