//! Whether a data directory takes part in the ring.
//!
//! An empty or old directory may have forgotten rings, votes and hand-overs. The ring that it finds
//! first may be from a node that is behind. So it serves none of the replicas that it claims, and
//! has no vote, until a ring *admits* it. That ring must have been decided after the directory was
//! replaced, so it descends from all that the directory has forgotten:
//!
//! ```text
//! n1, on a new disk                                 n2 and n3
//!   routes requests, and serves no replica
//!   ── proposes ring 8: ring 7 with its new id ───▶ a majority of the admitted voters accepts
//!   takes ring 8, serves and votes
//! ```
//!
//! The first ring names the directories of the [founders](super::founding). A new node that joins
//! needs no admission for what a holder hands over to it, and the ring that ends its join names it.
//!
//! No replica is taken for lost on the word of a directory that is not admitted. The one before it
//! may have had that replica, and have handed it on under a later ring.
//!
//! If most voters wait, no majority is left. Then a [proposal](super::proposal) begins a new era.

use super::handover::{Holding, Role};
use super::record::Voter;
use super::vote::Acceptor;
use super::{NodeIndex, RingNumber, RingRecord};
use crate::causality::NodeId;
use starling_runtime::mutant;

/// Whether a ring has admitted a data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Admission {
    /// One has.
    #[default]
    Granted,
    /// Not yet. The directory has a new id, so each ring that names this id is new enough.
    AwaitedWithNewId,
    /// Not yet. The directory has kept its id, which older rings may name too.
    AwaitedWithOldId,
}

/// A node with its data directory, as the rules of the ring see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Seat {
    /// Its index in the ring; `None`: it never held data.
    pub node: Option<NodeIndex>,
    /// The id of its directory.
    pub directory: NodeId,
    /// Whether that is admitted.
    pub admission: Admission,
    /// True once a hand-over has had to wait, since it [may not deny](Self::may_deny) a replica.
    pub holds_up_a_replica: bool,
}

impl Seat {
    /// True if `ring` has this node as a voter, with any directory.
    pub fn is_voter(self, ring: &RingRecord) -> bool {
        self.voter(ring).is_some()
    }

    /// True if it counts in a majority of the voters of `ring`.
    pub fn has_vote(self, ring: &RingRecord) -> bool {
        let is_admitted =
            self.admission == Admission::Granted || mutant("unadmitted-directory-votes");
        // The first ring of an earlier release names no directories.
        let is_named = |voter: Voter| voter.folder.is_none_or(|named| named == self.directory);
        is_admitted && self.voter(ring).is_some_and(is_named)
    }

    /// True if it may say that it does not have a replica: to a node that looks for the holder, or
    /// to itself, when all others have said so.
    pub fn may_deny(self) -> bool {
        self.admission == Admission::Granted || mutant("unadmitted-directory-denies-a-replica")
    }

    /// True if it must take no replica for now. `holdings`: what it holds.
    pub fn is_waiting(self, ring: &RingRecord, holdings: &[Holding]) -> bool {
        let has_claims = holdings.iter().any(|holding| holding.role == Role::Recovering);
        let is_receiving =
            holdings.iter().any(|holding| matches!(holding.role, Role::Receiving { .. }));
        let is_needed = self.is_voter(ring) || has_claims || self.holds_up_a_replica;
        match self.admission {
            Admission::Granted => false,
            Admission::AwaitedWithNewId => is_needed,
            // Each ring suspends what an old directory serves, also what it has just taken over.
            Admission::AwaitedWithOldId => is_needed || is_receiving,
        }
    }

    /// True if it has to propose a ring, for its replicas or for its vote.
    pub fn must_ask(self, ring: &RingRecord, holdings: &[Holding]) -> bool {
        let lacks_vote = self.is_voter(ring) && !self.has_vote(ring);
        (lacks_vote || self.is_waiting(ring, holdings)) && !mutant("directory-never-asks")
    }

    /// True if `ring` names this directory, and so is younger than its id.
    fn is_admitted_by_name(self, ring: &RingRecord) -> bool {
        let is_named = self.voter(ring).is_some_and(|voter| voter.folder == Some(self.directory));
        let has_new_id =
            self.admission == Admission::AwaitedWithNewId || mutant("older-ring-admits-an-image");
        is_named && has_new_id
    }

    /// The admission with which a directory begins to run under the `ring` that it has found.
    /// Unless that ring admits it, the `holdings` that it claims are suspended.
    pub fn begin(self, ring: &RingRecord, holdings: &mut [Holding]) -> Admission {
        if self.is_admitted_by_name(ring) {
            return Admission::Granted;
        }
        for holding in holdings {
            holding.suspend();
        }
        self.admission
    }

    /// True if the ring `next` admits it, which it takes in place of `present`. `acceptor`: its
    /// vote on that ring. `is_own`: this process has proposed it.
    pub fn is_admitted_by(
        self,
        next: &RingRecord,
        present: RingNumber,
        acceptor: &Acceptor,
        is_own: bool,
    ) -> bool {
        // The ballot for an era may finish a record of the old one, which old directories have.
        let is_new_era = next.number.era > present.era || mutant("finished-vote-admits-an-image");
        is_own || is_new_era && acceptor.has_just_accepted(next) || self.is_admitted_by_name(next)
    }

    fn voter(self, ring: &RingRecord) -> Option<Voter> {
        ring.voters.iter().copied().find(|voter| Some(voter.node) == self.node)
    }
}

/// The voters of `ring`, each with the directory that `present` knows for its name, or else with
/// the one that it had.
pub fn present_voters(ring: &RingRecord, present: impl Fn(&str) -> Option<NodeId>) -> Vec<Voter> {
    let mut voters = ring.voters.clone();
    for voter in &mut voters {
        let name = &ring.members[usize::from(voter.node.0)].name;
        voter.folder = present(name).or(voter.folder);
    }
    voters
}

/// The successor of `ring` that changes nothing but the directories of its voters.
pub fn renewal(ring: &RingRecord, present: impl Fn(&str) -> Option<NodeId>) -> RingRecord {
    RingRecord { number: ring.number.next(), voters: present_voters(ring, present), ..ring.clone() }
}

#[cfg(test)]
mod tests {
    use super::Admission::{AwaitedWithNewId, AwaitedWithOldId, Granted};
    use super::*;
    use crate::ring::vote::{Answer, Ballot, Question};
    use crate::ring::{Member, ReplicaId, planner};

    /// The only voter has the directory `named`.
    fn ring(named: Option<u64>) -> RingRecord {
        let member =
            Member { name: "n1".into(), zone: String::new(), datacenter: String::new(), vnodes: 1 };
        let mut ring = planner::found(&[member], 1, 1).unwrap();
        ring.voters[0].folder = named.map(NodeId);
        ring
    }

    fn seat(node: u16, admission: Admission) -> Seat {
        let node = Some(NodeIndex(node));
        Seat { node, directory: NodeId(7), admission, holds_up_a_replica: false }
    }

    #[test]
    fn a_voter_asks_until_it_is_admitted_and_named() {
        for (admission, named, has_vote, is_waiting) in [
            (Granted, Some(7), true, false),
            (Granted, None, true, false),
            (Granted, Some(6), false, false),
            (AwaitedWithNewId, None, false, true),
            (AwaitedWithOldId, Some(7), false, true),
        ] {
            let voter = seat(0, admission);
            let ring = ring(named);
            assert_eq!(voter.has_vote(&ring), has_vote, "{admission:?} {named:?}");
            assert_eq!(voter.must_ask(&ring, &[]), !has_vote, "{admission:?} {named:?}");
            assert_eq!(voter.is_waiting(&ring, &[]), is_waiting, "{admission:?} {named:?}");
        }
    }

    #[test]
    fn another_node_asks_only_for_replicas_that_it_claims() {
        let joining = seat(1, AwaitedWithNewId);
        let mut holding = Holding::serving(ReplicaId(0));
        assert!(!joining.must_ask(&ring(None), &[holding, Holding::FREE]));
        holding.suspend();
        assert!(joining.must_ask(&ring(None), &[holding, Holding::FREE]));
    }

    #[test]
    fn only_a_new_directory_receives_without_an_admission() {
        let receiving =
            [Holding { replica: ReplicaId(0), role: Role::Receiving { attempt: None } }];
        assert!(!seat(1, AwaitedWithNewId).is_waiting(&ring(None), &receiving));
        assert!(seat(1, AwaitedWithOldId).is_waiting(&ring(None), &receiving));
        assert!(seat(1, AwaitedWithOldId).must_ask(&ring(None), &receiving));
    }

    #[test]
    fn a_directory_that_may_not_deny_a_replica_asks_once_that_matters() {
        for admission in [AwaitedWithNewId, AwaitedWithOldId, Granted] {
            let idle = seat(1, admission);
            assert_eq!(idle.may_deny(), admission == Granted);
            assert!(!idle.must_ask(&ring(None), &[]));
            let needed = Seat { holds_up_a_replica: true, ..idle };
            assert_eq!(needed.must_ask(&ring(None), &[]), admission != Granted);
        }
    }

    #[test]
    fn a_name_admits_only_a_new_id() {
        for (admission, named, is_own, is_admitted) in [
            (AwaitedWithNewId, 7, false, true),
            (AwaitedWithNewId, 6, false, false),
            (AwaitedWithOldId, 7, false, false),
            (AwaitedWithOldId, 7, true, true),
        ] {
            let next = ring(Some(named));
            let idle = Acceptor::default();
            let found = seat(0, admission).is_admitted_by(&next, next.number, &idle, is_own);
            assert_eq!(found, is_admitted, "{admission:?} {named} {is_own}");
        }
    }

    #[test]
    fn a_vote_admits_only_for_a_new_era() {
        let present = ring(Some(7));
        let image = seat(0, AwaitedWithOldId);
        for era in [0, 1] {
            let next = RingRecord { number: RingNumber { era, number: 2 }, ..present.clone() };
            let ballot = Ballot::new(1, 1, true);
            let question = Question { after: present.number, ballot, record: Some(next.clone()) };
            let mut acceptor = Acceptor::default();
            assert_eq!(acceptor.answer(question, &present, image), Answer::Accepted);
            assert_eq!(image.is_admitted_by(&next, present.number, &acceptor, false), era == 1);
        }
    }
}
