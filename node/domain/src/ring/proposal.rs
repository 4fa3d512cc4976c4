//! The proposer's side of the [vote](super::vote) on a ring: which question goes to which voters,
//! and what their answers mean.
//!
//! # Eras
//!
//! A voter that is not [admitted](super::admission) may have forgotten a ring. If most voters are
//! such, the others cannot tell which numbers are taken. The proposal then begins a new *era*,
//! whose rings outrank all earlier ones. All voters must accept it, admitted or not. Each has the
//! ring that it follows, so it drops no change that any of them still knows.
//!
//! An operator can begin an era without some nodes. What only those know is then dropped. All other
//! storage nodes must accept that era, also those that still join. So it admits them all, even if
//! too few voters are left to respond to an [inquiry](super::admission::inquiry).
//!
//! What it does not do: send, wait or retry. The caller bounds the ballots, and spaces them out.

use super::record::Voter;
use super::vote::{Answer, Ballot, Election, Question};
use super::{NodeIndex, RingNumber, RingRecord};
use starling_runtime::mutant;

/// One record that a node wants decided, through all its ballots.
#[derive(Debug)]
pub struct Proposal {
    after: RingNumber,
    record: RingRecord,
    voters: Vec<NodeIndex>,
    /// The highest round that any voter has shown.
    round: u32,
    ballot: Ballot,
    election: Election,
    /// The record that the voters are asked to accept; `None`: they are asked for promises.
    offered: Option<RingRecord>,
    /// The voters that did not respond to the last request for promises.
    missing: Vec<NodeIndex>,
    /// The number of voters that responded to it, and have a vote on this ring.
    reached: usize,
}

/// What follows from the answers to one question.
#[derive(Debug, PartialEq, Eq)]
pub enum Turn {
    /// Enough voters have promised. Ask all to accept.
    Ask(Question),
    /// The record is decided. It may be that of another proposer.
    Decided(RingRecord),
    /// A voter has this later ring.
    Outdated(RingNumber),
    /// Most voters are not admitted, and all are there. The next ballot begins an era.
    BeginsEra,
    /// A voter has an older ring, and is about to get this one. Begin another ballot.
    VoterIsBehind,
    /// Another ballot may succeed.
    Failed,
    /// Too many voters do not respond, or are not admitted.
    NoMajority,
}

impl Proposal {
    /// Proposes `record` as the successor of `present`. A record of a later era needs all voters
    /// that it keeps. If some nodes are `absent`, it needs all other storage nodes.
    pub fn new(present: &RingRecord, record: RingRecord, absent: &[NodeIndex]) -> Self {
        let mut voters: Vec<NodeIndex> = present.voters.iter().map(|voter| voter.node).collect();
        if record.number.era > present.number.era {
            voters.retain(|node| record.voters.iter().any(|voter| voter.node == *node));
            if !absent.is_empty() && !mutant("era-leaves-joining-nodes-out") {
                voters = present.storage_nodes();
            }
            voters.retain(|node| !absent.contains(node));
        }
        Self {
            after: present.number,
            record,
            election: Election::new(voters.len()),
            voters,
            round: 0,
            ballot: Ballot::default(),
            offered: None,
            missing: Vec::new(),
            reached: 0,
        }
    }

    /// The record that it wants decided.
    pub fn record(&self) -> &RingRecord {
        &self.record
    }

    /// The nodes to which each question goes.
    pub fn voters(&self) -> &[NodeIndex] {
        &self.voters
    }

    /// The round of the present ballot.
    pub fn round(&self) -> u32 {
        self.ballot.round
    }

    /// The voters that did not respond when the last ballot began.
    pub fn missing(&self) -> &[NodeIndex] {
        &self.missing
    }

    /// The number of voters that took part in the last ballot.
    pub fn reached(&self) -> usize {
        self.reached
    }

    /// The number of voters that must agree.
    pub fn needed(&self) -> usize {
        self.election.needed()
    }

    /// Begins a ballot. `random` tells it from those of other proposers.
    pub fn begin(&mut self, random: u64) -> Question {
        let is_new_era = self.record.number.era > self.after.era;
        self.election = if is_new_era {
            Election::of_all(self.voters.len())
        } else {
            Election::new(self.voters.len())
        };
        self.round += 1;
        self.ballot = Ballot::new(self.round, random, is_new_era);
        self.offered = None;
        Question { after: self.after, ballot: self.ballot, record: None }
    }

    /// Takes all answers to the last question. Voters that did not respond are left out.
    ///
    /// `era_voters` gives the present directories of the voters if an era may begin now: no other
    /// member can have a later ring. What held when the proposal began does not count, since that
    /// ring may have been decided, and its voters lost, between two ballots.
    pub fn take(
        &mut self,
        answers: Vec<(NodeIndex, Answer)>,
        era_voters: impl FnOnce() -> Option<Vec<Voter>>,
    ) -> Turn {
        match self.offered.take() {
            None => self.count_promises(answers, era_voters),
            Some(offered) => self.count_accepts(offered, answers),
        }
    }

    fn count_promises(
        &mut self,
        answers: Vec<(NodeIndex, Answer)>,
        era_voters: impl FnOnce() -> Option<Vec<Voter>>,
    ) -> Turn {
        self.missing.clone_from(&self.voters);
        self.missing.retain(|node| answers.iter().all(|(from, _)| from != node));
        self.reached = 0;
        let mut is_behind = false;
        for (_, answer) in answers {
            match answer {
                Answer::Promised(accepted) => {
                    self.election.promised(accepted);
                    self.reached += 1;
                }
                Answer::Refused(promised) => {
                    self.round = self.round.max(promised.round);
                    self.reached += 1;
                }
                Answer::OtherRing(number) if number > self.after => return Turn::Outdated(number),
                Answer::OtherRing(_) => is_behind = true,
                Answer::NoVoter => self.election.lost(),
                Answer::Accepted => {}
            }
        }
        if let Some(record) = self.election.proposal(&self.record) {
            self.offered = Some(record.clone());
            return Turn::Ask(Question {
                after: self.after,
                ballot: self.ballot,
                record: Some(record),
            });
        }
        if self.election.is_forgotten()
            && (self.missing.is_empty() || mutant("era-begins-without-a-voter"))
            && self.record.number.era == self.after.era
            && let Some(voters) = era_voters()
        {
            self.begin_era(&voters);
            return Turn::BeginsEra;
        }
        if self.missing.len() > self.voters.len() / 2 {
            Turn::NoMajority
        } else if is_behind {
            Turn::VoterIsBehind
        } else if self.election.has_lost_voters() && self.reached < self.needed() {
            Turn::NoMajority
        } else {
            Turn::Failed
        }
    }

    fn begin_era(&mut self, present: &[Voter]) {
        self.record.number.era += 1;
        if mutant("era-begins-without-a-voter") {
            self.voters.retain(|node| !self.missing.contains(node));
        }
        for voter in &mut self.record.voters {
            if let Some(now) = present.iter().find(|now| now.node == voter.node) {
                voter.folder = now.folder;
            }
        }
    }

    fn count_accepts(&mut self, offered: RingRecord, answers: Vec<(NodeIndex, Answer)>) -> Turn {
        let mut is_decided = false;
        for (_, answer) in answers {
            match answer {
                Answer::Accepted => is_decided |= self.election.accepted(),
                Answer::Refused(promised) => self.round = self.round.max(promised.round),
                Answer::Promised(_) | Answer::OtherRing(_) | Answer::NoVoter => {}
            }
        }
        if is_decided { Turn::Decided(offered) } else { Turn::Failed }
    }
}
