//! Compares what nodes send with what their storage holds, and with what others have sent them.
//!
//! No node's own opinion counts here. A value whose key was
//! [pruned](crate::oracle::knowledge::pruned) may return.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::evidence::witness::Fact;
use crate::evidence::{Note, Noted};
use crate::machine::NodeNo;
use crate::oracle::hinted_handoff::may_be_unsynced;
use crate::oracle::steps::{report, require};
use crate::oracle::{Check, Invariant, Ledger};

/// A node responds to a read only for a replica that the ring file on its disk lets it serve.
const HOLDERS: Check = Check::safety(Invariant::Agreement, "only-holders-respond");
/// No copy counts in a read that its engine has marked as unverified, until it was compared.
const VERIFIED: Check = Check::safety(Invariant::StaleRead, "unverified-copy-read");
/// An unverified copy brings no value back to an intact replica that had dropped it before the
/// sender started.
pub(crate) const OLD_VALUE: Check = Check::safety(Invariant::Resurrection, "unverified-value-sent");
/// A round is won only after a majority of each replication factor has sent its votes.
const MAJORITIES: Check = Check::safety(Invariant::Linearizability, "register-majorities");
/// In a read of a register, those votes are from replicas whose proposal has the promised ballot.
const SETTLED: Check = Check::safety(Invariant::Linearizability, "only-votes-are-read");

/// Checks the reads to which one process has responded.
pub(crate) fn check_reads(process: &[&Note], found: &mut Ledger) {
    let (mut holdings, mut ranges) = (BTreeMap::new(), Vec::new());
    for note in process.iter().copied() {
        if let Noted::Compared { first, last } = note.what {
            ranges.push((first..=last, true));
        }
        let Noted::Fact(fact) = note.what else { continue };
        match fact {
            Fact::RingFile => holdings.clear(),
            Fact::Holdings { replica, from, mask } => _ = holdings.insert((replica, from), mask),
            Fact::Responded { replica, partition } => {
                let mask = holdings.get(&(replica, partition / 64 * 64)).unwrap_or(&0);
                let words = "responded for a replica that its ring file does not give it";
                require(found, HOLDERS, mask >> (partition % 64) & 1 == 1, note, words);
            }
            Fact::Unverified { first, last } => ranges.push((first..=last, false)),
            Fact::Served(token) => {
                let last = ranges.iter().rfind(|(range, _)| range.contains(&token));
                let words = "responded to a read with a copy that may lack acked writes";
                require(
                    found,
                    VERIFIED,
                    last.is_none_or(|(_, is_compared)| *is_compared),
                    note,
                    words,
                );
            }
            Fact::Sibling { .. } | Fact::Offered { .. } | Fact::Voted { .. } | Fact::Won { .. } => {
            }
        }
    }
}

/// Checks the values that unverified copies send.
pub(crate) fn check_offers(evidence: &Evidence, found: &mut Ledger) {
    let is_intact = |node: NodeNo| {
        evidence.replacements(node).next().is_none()
            && evidence.disturbances.iter().all(|d| d.fault != Effect::Damaged.on(node))
            && evidence.rings.cleared.iter().all(|cleared| cleared.node != node)
    };
    let (mut dropped, mut started_ns) = (BTreeMap::new(), BTreeMap::new());
    let mut offers = BTreeMap::new();
    for note in &evidence.notes {
        if note.what == Noted::Started {
            started_ns.insert(note.node, note.at_ns);
        } else if let Noted::Fact(Fact::Sibling { key, sibling, is_held }) = note.what {
            dropped.insert((note.node, sibling), (!is_held).then_some((key, note.at_ns)));
            if is_held && let Some(offer) = offers.remove(&(note.node, sibling)) {
                let words = format!("sent an unverified value, which came back at {}", note.node);
                report(found, OLD_VALUE, offer, &words);
            }
        } else if let Noted::Fact(Fact::Offered { sibling, to }) = note.what
            && is_intact(to)
        {
            // A crash may undo a drop. And after its start, the sender may have seen the value.
            let old = dropped.get(&(to, sibling)).copied().flatten().filter(|(_, at_ns)| {
                Some(at_ns) < started_ns.get(&note.node)
                    && !may_be_unsynced(evidence, to, (*at_ns, *at_ns))
            });
            let is_pruned =
                old.is_some_and(|(key, _)| evidence.pruned.iter().any(|one| one.key == key));
            if found.count(OLD_VALUE, is_pruned.then_some("pruned")) && old.is_some() {
                offers.insert((to, sibling), note);
            }
        }
    }
}

/// Checks the rounds of registers. The rounds of one request share their votes.
pub(crate) fn check_rounds(evidence: &Evidence, found: &mut Ledger) {
    let mut votes = BTreeSet::new();
    for note in &evidence.notes {
        if let Noted::Fact(Fact::Voted { round, replica, is_settled }) = note.what {
            votes.extend([(round, replica, false), (round, replica, is_settled)]);
        } else if let Noted::Fact(Fact::Won { round, ring, is_read }) = note.what
            && let Some(factors) = evidence.registers.acceptors.get(&ring)
        {
            let is_won = |must_be_settled: bool| {
                let has_voted = |id: &&u32| votes.contains(&(round, **id, must_be_settled));
                factors.iter().all(|all| 2 * all.iter().filter(has_voted).count() > all.len())
            };
            let words = "won a round without a majority of each replication factor";
            require(found, MAJORITIES, is_won(false), note, words);
            if is_read && is_won(false) {
                let words = "counted a copy in a read, though its proposal is below its promise";
                require(found, SETTLED, is_won(true), note, words);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::{KeyIndex, Pruned};

    /// The checks that fail if the nodes note these things, one after the other.
    fn failing(mut evidence: Evidence, steps: &[(u32, Noted)]) -> Vec<Check> {
        let note = |(at_ns, &(node, what))| Note { at_ns, node: NodeNo(node), what };
        evidence.notes = (0..).zip(steps).map(note).collect();
        let mut found = Ledger::default();
        check_reads(&Vec::from_iter(&evidence.notes), &mut found);
        check_offers(&evidence, &mut found);
        check_rounds(&evidence, &mut found);
        found.violations.into_iter().map(|found| found.check).collect()
    }

    #[test]
    fn a_response_needs_its_holding_and_a_round_its_votes() {
        let held = Fact::Holdings { replica: 1, from: 64, mask: 0b10 };
        let responded = |replica, partition| Fact::Responded { replica, partition };
        let unverified = Fact::Unverified { first: 5, last: 7 };
        let vote = |replica, is_settled| Fact::Voted { round: 9, replica, is_settled };
        let won = |is_read| Fact::Won { round: 9, ring: 1, is_read };
        for (facts, expected) in [
            (&[held, responded(1, 65)][..], None),
            (&[held, responded(0, 65)], Some(HOLDERS)),
            (&[held, responded(1, 64)], Some(HOLDERS)),
            (&[held, Fact::RingFile, responded(1, 65)], Some(HOLDERS)),
            (&[unverified, Fact::Served(8)], None),
            (&[unverified, Fact::Served(7)], Some(VERIFIED)),
            (&[vote(0, false), vote(2, true), won(false)], None),
            (&[vote(0, false), vote(2, true), won(true)], Some(SETTLED)),
            (&[vote(1, true), vote(2, true), won(true)], Some(MAJORITIES)),
        ] {
            let mut evidence = Evidence::default();
            evidence.registers.acceptors.insert(1, vec![vec![0, 1, 2], vec![0]]);
            let steps = Vec::from_iter(facts.iter().map(|fact| (1, Noted::Fact(*fact))));
            assert_eq!(failing(evidence, &steps), expected.as_slice(), "{facts:?}");
        }
    }

    #[test]
    fn a_dropped_value_returns_only_if_its_own_key_was_pruned() {
        let drops =
            (2, Noted::Fact(Fact::Sibling { key: KeyIndex(0), sibling: 7, is_held: false }));
        let offers = (1, Noted::Fact(Fact::Offered { sibling: 7, to: NodeNo(2) }));
        let holds = (2, Noted::Fact(Fact::Sibling { key: KeyIndex(0), sibling: 7, is_held: true }));
        let starts = (1, Noted::Started);
        for (steps, pruned, expected) in [
            ([drops, starts, offers, holds], 1, Some(OLD_VALUE)),
            ([drops, starts, offers, holds], 0, None),
            ([holds, drops, starts, offers], 1, None),
            ([starts, drops, offers, holds], 1, None),
        ] {
            let mut evidence = Evidence::default();
            let key = KeyIndex(pruned);
            evidence.pruned = vec![Pruned { key, dropped_ns: vec![0], minted_ns: vec![0] }];
            assert_eq!(failing(evidence, &steps), expected.as_slice());
        }
    }
}
