//! Whether a data directory takes part in the ring.
//!
//! An empty or old directory may have forgotten rings, votes and hand-overs. The ring that it finds
//! first may be from a node that is behind. So it serves no replica, takes no part in a
//! hand-over and has no vote, until a ring *admits* it. That ring must have been the newest after
//! the directory was replaced, so it descends from all that the directory has forgotten:
//!
//! ```text
//! n1, on a new disk                                 n2 and n3
//!   routes requests, and serves no replica
//!   ── proposes ring 8: ring 7 with its new id ───▶ a majority of the admitted voters accepts
//!   takes ring 8, serves and votes
//! ```
//!
//! The first ring names the directories of the [founders](super::founding).
//!
//! A storage node that is no voter, such as one that joins, has no votes to forget. It needs no new
//! ring, only the proof that its own is the newest: a majority of the voters responds to its
//! [`inquiry`] that no vote on a successor has begun.
//!
//! If most voters wait, no majority is left. Then a [proposal](super::proposal) begins a new era.

use super::handover::{Holding, Role};
use super::record::Voter;
use super::vote::{Acceptor, Answer, Ballot, Election, Question};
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

    /// True if it has a part in `ring`, and is not admitted. `holdings`: what it holds.
    pub fn is_waiting(self, ring: &RingRecord, holdings: &[Holding]) -> bool {
        let Some(node) = self.node else { return false };
        if self.admission == Admission::Granted {
            return false;
        }
        let has_claims = holdings.iter().any(|holding| holding.role == Role::Recovering);
        self.is_voter(ring) || has_claims || ring.storage_nodes().contains(&node)
    }

    /// True if it must not tell whether it has a replica. An earlier directory may have had that
    /// one, and have handed it on under a later ring.
    pub fn is_in_doubt(self) -> bool {
        self.admission != Admission::Granted && !mutant("unadmitted-directory-denies-a-replica")
    }

    /// True if it has to ask for an admission, for its replicas or for its vote.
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

/// Asks a voter whether a vote on the successor of `ring` has begun. It has the lowest ballot, so
/// it changes nothing at the voter, and disturbs no proposal.
pub fn inquiry(ring: &RingRecord) -> Question {
    Question { after: ring.number, ballot: Ballot::default(), record: None }
}

/// True if the `answers` to an [`inquiry`] prove that `ring` had no successor when it was sent.
pub fn is_newest(ring: &RingRecord, answers: Vec<(NodeIndex, Answer)>) -> bool {
    if mutant("any-ring-admits-a-joining-node") {
        return true;
    }
    let mut election = Election::new(ring.voters.len());
    for (_, answer) in answers {
        match answer {
            Answer::Promised(None) => election.promised(None),
            Answer::NoVoter => election.lost(),
            Answer::Promised(Some(_))
            | Answer::Accepted
            | Answer::Refused(_)
            | Answer::OtherRing(_) => {}
        }
    }
    election.proposal(ring).is_some()
}

#[cfg(test)]
mod tests {
    use super::Admission::{AwaitedWithNewId, AwaitedWithOldId, Granted};
    use super::*;
    use crate::ring::planner::{self, Changes};
    use crate::ring::{Member, ReplicaId};

    fn member(name: &str) -> Member {
        Member { name: name.into(), zone: String::new(), datacenter: String::new(), vnodes: 1 }
    }

    /// The only voter has the directory `named`.
    fn ring(named: Option<u64>) -> RingRecord {
        let mut ring = planner::found(&[member("n1")], 1, 1).unwrap();
        ring.voters[0].folder = named.map(NodeId);
        ring
    }

    fn seat(node: u16, admission: Admission) -> Seat {
        Seat { node: Some(NodeIndex(node)), directory: NodeId(7), admission }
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
    fn a_node_without_a_vote_asks_if_it_stores_data_or_claims_a_replica() {
        let changes = Changes { join: vec![member("n2")], ..Changes::default() };
        let joined = planner::plan(&ring(None), &changes).unwrap();
        let mut claim = Holding::serving(ReplicaId(0));
        claim.suspend();
        for admission in [AwaitedWithNewId, AwaitedWithOldId, Granted] {
            let other = seat(1, admission);
            let must_ask = admission != Granted;
            assert_eq!(other.is_in_doubt(), must_ask);
            assert_eq!(other.must_ask(&joined, &[]), must_ask);
            assert_eq!(other.must_ask(&ring(None), &[claim]), must_ask);
            assert!(!other.must_ask(&ring(None), &[Holding::FREE]));
        }
    }

    #[test]
    fn an_inquiry_changes_nothing_and_needs_a_majority_without_a_vote() {
        let present = planner::found(&["n1", "n2", "n3"].map(member), 1, 1).unwrap();
        let mut acceptors = vec![Acceptor::default(); 3];
        for (at, is_still_newest) in [(0, true), (1, false)] {
            let ballot = Ballot::new(1, 1, false);
            let prepare = Question { ballot, ..inquiry(&present) };
            acceptors[usize::from(at)].answer(prepare, &present, seat(at, Granted));
            let before = acceptors.clone();
            let mut answers = Vec::new();
            for (node, acceptor) in (0..).zip(&mut acceptors) {
                let answer = acceptor.answer(inquiry(&present), &present, seat(node, Granted));
                answers.push((NodeIndex(node), answer));
            }
            assert_eq!(acceptors, before);
            assert_eq!(is_newest(&present, answers), is_still_newest, "{at}");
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
