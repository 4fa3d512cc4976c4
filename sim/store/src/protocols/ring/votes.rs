//! Who proposes which ring, and the messages of a vote.

use std::rc::Rc;

use starling::domain::catalog::BucketPolicy;
use starling::domain::causality::NodeId;
use starling::domain::ring::admission;
use starling::domain::ring::planner::{self, Changes};
use starling::domain::ring::proposal::{Proposal, Turn};
use starling::domain::ring::record::Voter;
use starling::domain::ring::vote::{Answer, Question};
use starling::domain::ring::{NodeIndex, Ring, RingRecord};
use starling::runtime::time::Instant;

use super::super::name;
use super::cluster::{ANSWER_WITHIN, Cluster, Message, RING, place_of};
use super::directories::member;
use crate::dice::Die;

/// The ballots that one proposal tries.
const BALLOTS_MAX: u32 = 8;

pub(super) enum Voting {
    Question {
        call: u64,
        question: Question,
    },
    /// `replacements`: those of the voter's directory so far.
    Answer {
        call: u64,
        answer: Answer,
        replacements: u32,
    },
}

/// A proposal under way.
pub(super) struct Proposing {
    proposal: Proposal,
    /// The ring whose successor it is.
    present: Rc<Ring>,
    ballots: u32,
    /// The question that is out; `None`: it pauses between two ballots.
    asked: Option<Asked>,
}

struct Asked {
    call: u64,
    deadline: Instant,
    /// The number of voters that could be reached.
    expected: usize,
    answers: Vec<(NodeIndex, Answer)>,
    /// The voters that have accepted, each with the replacements of its directory until then.
    accepted_by: Vec<(usize, u32)>,
}

impl Cluster {
    /// An operator asks `node` to let a node join or leave, or to create a bucket.
    pub(super) fn ask_for_change(&mut self, node: usize, die: &mut Die) {
        let Some(ring) = self.ring(node) else { return };
        let present = ring.record();
        let other = name(die.index(self.nodes.len()));
        let mut changes = Changes::default();
        if present.owners().any(|owner| owner == other) {
            changes.leave.push(other);
        } else {
            changes.join.push(member(other));
        }
        let record = match planner::plan(present, &changes) {
            Ok(record) if die.chance(80) => record,
            Ok(_) | Err(_) => {
                let number = present.number.next();
                let bucket = format!("b{}", self.next_serial());
                let catalog = present.catalog.begin(number.number, &bucket, BucketPolicy::Lww);
                RingRecord { number, catalog, ..present.clone() }
            }
        };
        let owners: Vec<&str> = record.owners().collect();
        self.journal.say(format!("{} is asked for a ring of {}", name(node), owners.join(" ")));
        self.propose(node, record, &[]);
    }

    /// True if all nodes that have started are admitted. If not, an operator goes on without the
    /// node `absent`.
    pub(super) fn go_on_without(&mut self, absent: usize) -> bool {
        let Some((waiting, ring)) = (0..self.nodes.len()).find_map(|at| self.waiting(at)) else {
            return true;
        };
        let mut left = Vec::new();
        for node in ring.record().storage_nodes() {
            left.push(place_of(&ring, node));
        }
        left.retain(|at| *at != absent);
        let Some(first) = left.first().copied() else { return true };
        // The command admits the storage nodes, and the node to which it is sent.
        let node = if left.contains(&waiting) { first } else { waiting };
        let Some(ring) = self.ring(node) else { return false };
        if self.process(node).proposing.is_none() && self.awaited(node, &ring) == [absent] {
            let mut record = admission::renewal(ring.record(), |name| self.heard_id(node, name));
            record.number.era += 1;
            self.exceed_limit("an operator goes on without a node");
            self.propose(node, record, &Vec::from_iter(ring.index_of(&name(absent))));
        }
        false
    }

    /// `node` and its ring, if it waits for its admission.
    pub(super) fn waiting(&self, node: usize) -> Option<(usize, Rc<Ring>)> {
        let ring = self.ring(node)?;
        let holdings = [self.nodes[node].directory.holding];
        self.seat(node, &ring).is_waiting(ring.record(), &holdings).then_some((node, ring))
    }

    /// The step of a node as a proposer. `other` is a node whose ring it may see.
    pub(super) fn vote_by_itself(&mut self, node: usize, other: usize) {
        let Some(ring) = self.ring(node) else { return };
        let now = self.journal.now();
        if let Some(proposing) = &self.process(node).proposing {
            match &proposing.asked {
                None => self.begin_ballot(node),
                Some(asked) if now >= asked.deadline => self.count_answers(node),
                Some(_) => {}
            }
            return;
        }
        let seat = self.seat(node, &ring);
        let directory = &self.nodes[node].directory;
        let must_ask = seat.must_ask(ring.record(), &[directory.holding]);
        let accepted = directory.acceptor.accepted().cloned();
        let is_forked = self.reaches(node, other)
            && seat.node.is_some_and(|me| ring.is_owner(me))
            && self.ring(other).is_some_and(|theirs| {
                theirs.number() == ring.number() && theirs.name() != ring.name()
            });
        if must_ask && !seat.is_voter(ring.record()) && self.die.chance(90) {
            self.inquire(node, &ring);
        } else if must_ask && self.die.chance(30) || is_forked && self.die.chance(10) {
            let record = admission::renewal(ring.record(), |name| self.heard_id(node, name));
            self.propose(node, record, &[]);
        } else if let Some(record) = accepted {
            // Its proposer may be gone.
            if self.die.chance(3) {
                self.propose(node, record, &[]);
            }
        } else if self.die.chance(10)
            && let Some(record) = self.closed(node, &ring)
        {
            self.propose(node, record, &[]);
        }
    }

    /// Admits `node` if the voters tell it that its `ring` is the newest. That takes no time, and
    /// some answers are lost.
    fn inquire(&mut self, node: usize, ring: &Ring) {
        let mut answers = Vec::new();
        for voter in &ring.record().voters {
            let at = place_of(ring, voter.node);
            if self.reaches(node, at)
                && self.die.chance(80)
                && let Some(theirs) = self.ring(at)
            {
                let seat = self.seat(at, &theirs);
                let acceptor = &mut self.nodes[at].directory.acceptor;
                let question = admission::inquiry(ring.record());
                answers.push((voter.node, acceptor.answer(question, theirs.record(), seat)));
            }
        }
        if admission::is_newest(ring.record(), answers) {
            self.admit(node);
        }
    }

    /// The ring that closes `ring`, if all its storage nodes tell `node` that nothing moves.
    fn closed(&self, node: usize, ring: &Ring) -> Option<RingRecord> {
        let present = ring.record();
        if present.is_closed() || !self.seat(node, ring).is_voter(present) {
            return None;
        }
        let mut voters = Vec::new();
        for index in present.storage_nodes() {
            let at = place_of(ring, index);
            let directory = &self.nodes[at].directory;
            let has_hints = !ring.is_owner(index) && !directory.hints.is_empty();
            let has_ring = self.ring(at).is_some_and(|theirs| theirs.number() == present.number);
            if !self.reaches(node, at) || !has_ring || directory.holding.is_moving() || has_hints {
                return None;
            }
            if ring.is_owner(index) {
                voters.push(Voter { node: index, folder: Some(directory.id) });
            }
        }
        Some(planner::next_step(present, voters))
    }

    /// The id of the directory of the member called `member`, if `node` hears it.
    fn heard_id(&self, node: usize, member: &str) -> Option<NodeId> {
        let at = (0..self.nodes.len()).find(|at| name(*at) == member)?;
        self.hears(node, at).then_some(self.nodes[at].directory.id)
    }

    /// The storage nodes of `ring` and the spare nodes that `node` cannot reach.
    fn awaited(&self, node: usize, ring: &Ring) -> Vec<usize> {
        let mut awaited: Vec<usize> = (0..self.nodes.len()).collect();
        awaited.retain(|at| !self.reaches(node, *at) && may_have_later_ring(ring, *at));
        awaited
    }

    /// The directories of the voters of `present`, if `node` may begin an era after that ring now.
    fn era_voters(&self, node: usize, present: &Ring) -> Option<Vec<Voter>> {
        let is_newer = |at: usize| {
            self.reaches(node, at) && self.ring(at).is_some_and(|r| r.number() > present.number())
        };
        let mut awaited = self.awaited(node, present);
        // Gossip may take a voter for live. The proposal has to notice that it is not.
        awaited.retain(|at| !self.seat(*at, present).is_voter(present.record()));
        if !awaited.is_empty() || (0..self.nodes.len()).any(is_newer) {
            return None;
        }
        Some(admission::present_voters(present.record(), |name| self.heard_id(node, name)))
    }

    fn propose(&mut self, node: usize, record: RingRecord, absent: &[NodeIndex]) {
        let Some(present) = self.ring(node) else { return };
        if self.process(node).proposing.is_some() {
            return;
        }
        let proposal = Proposal::new(present.record(), record, absent);
        let proposing = Proposing { proposal, present, ballots: 0, asked: None };
        self.process(node).proposing = Some(proposing);
        self.begin_ballot(node);
    }

    fn proposing(&mut self, node: usize) -> &mut Proposing {
        self.process(node).proposing.as_mut().expect("only a proposer counts votes")
    }

    fn begin_ballot(&mut self, node: usize) {
        let random = self.die.within(0, u64::MAX);
        let question = self.proposing(node).proposal.begin(random);
        self.ask_voters(node, &question);
    }

    fn ask_voters(&mut self, node: usize, question: &Question) {
        let call = self.next_serial();
        let deadline = self.journal.now() + ANSWER_WITHIN;
        let Proposing { proposal, present, .. } = self.proposing(node);
        let mut voters: Vec<usize> =
            proposal.voters().iter().map(|voter| place_of(present, *voter)).collect();
        voters.retain(|voter| self.reaches(node, *voter));
        for voter in &voters {
            let question = Voting::Question { call, question: question.clone() };
            self.send(node, *voter, Message::Vote(Box::new(question)));
        }
        let expected = voters.len();
        let asked =
            Asked { call, deadline, expected, answers: Vec::new(), accepted_by: Vec::new() };
        self.proposing(node).asked = Some(asked);
    }

    pub(super) fn take_voting(&mut self, from: usize, node: usize, voting: Voting) {
        match voting {
            Voting::Question { call, question } => {
                let Some(ring) = self.ring(node) else { return };
                let seat = self.seat(node, &ring);
                let offered = question.record.as_ref().map(|record| record.number);
                let round = question.ballot.round;
                let answer =
                    self.nodes[node].directory.acceptor.answer(question, ring.record(), seat);
                if let Some(number) = offered
                    && answer == Answer::Accepted
                {
                    let by = name(from);
                    let line =
                        format!("{} accepts ring {number} from {by}, round {round}", name(node));
                    self.journal.note(RING, line);
                }
                let replacements = self.nodes[node].replacements;
                let answer = Voting::Answer { call, answer, replacements };
                self.send(node, from, Message::Vote(Box::new(answer)));
            }
            Voting::Answer { call, answer, replacements } => {
                if let Some(Proposing { asked: Some(asked), present, .. }) =
                    &mut self.process(node).proposing
                    && asked.call == call
                    && let Some(voter) = present.index_of(&name(from))
                {
                    if answer == Answer::Accepted {
                        asked.accepted_by.push((from, replacements));
                    }
                    asked.answers.push((voter, answer));
                    if asked.answers.len() == asked.expected {
                        self.count_answers(node);
                    }
                }
            }
        }
    }

    fn count_answers(&mut self, node: usize) {
        let before = self.proposing(node).present.clone();
        let era_voters = self.era_voters(node, &before);
        let proposing = self.proposing(node);
        let Some(Asked { answers, accepted_by, .. }) = proposing.asked.take() else { return };
        match proposing.proposal.take(answers, || era_voters) {
            Turn::Ask(question) => self.ask_voters(node, &question),
            Turn::BeginsEra => {
                self.note_era(&before);
                self.begin_ballot(node);
            }
            Turn::Decided(record) => {
                let is_own = record == *proposing.proposal.record();
                let wants_era = proposing.proposal.record().number.era > before.number().era;
                self.process(node).proposing = None;
                let ring = Rc::new(Ring::new(record));
                self.journal.note(RING, format!("{} decides ring {}", name(node), ring.number()));
                if accepted_by.iter().all(|(at, count)| self.nodes[*at].replacements != *count) {
                    self.exceed_limit(
                        "all directories that accepted a ring are lost before it spreads",
                    );
                }
                self.check_history(&before, &ring, wants_era);
                self.adopt(node, ring, is_own);
            }
            Turn::VoterIsBehind | Turn::Failed if proposing.ballots < BALLOTS_MAX => {
                proposing.ballots += 1;
            }
            Turn::VoterIsBehind | Turn::Failed | Turn::NoMajority | Turn::Outdated(_) => {
                self.process(node).proposing = None;
            }
        }
    }
}

/// True if a new era after `ring` waits for `node`: it stores data, or was never a member.
pub(super) fn may_have_later_ring(ring: &Ring, node: usize) -> bool {
    ring.index_of(&name(node)).is_none_or(|index| ring.record().storage_nodes().contains(&index))
}
