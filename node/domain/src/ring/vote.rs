//! The vote on the next ring: single-value Paxos among the voters of the present one.
//!
//! Two operators may ask for different changes at once, on two sides of a broken network. If both
//! were carried out, two sets of nodes would answer for one partition. So a majority of the voters
//! decides each number:
//!
//! ```text
//! proposer                                voters
//!   ── prepare, ballot 5 ───────────────▶ promise: none with a lower ballot any more
//!   ◀── promised; accepted before: … ────
//!   ── accept, ballot 5, record ────────▶ accept it, unless a higher ballot was promised
//!   ◀── accepted ────────────────────────
//! a majority has accepted: the record is decided, and gossip spreads it
//! ```
//!
//! If a voter has accepted a record before, the proposer must propose that one: it may be decided
//! already. So a record that was accepted by a minority is not lost, and one that was decided never
//! changes.
//!
//! A voter syncs its state before it answers. A voter on an empty or old directory has lost its
//! promises, so it does not vote until it is [admitted](super::admission). If all others answer
//! they are enough, be they no majority: some of them know each record that a majority accepted. So
//! one of two nodes can still change the ring when the other has lost its disk.
//!
//! If most voters have lost their promises, as after a restore of the whole cluster, no record can
//! be decided like that. A [proposal](super::proposal) then *begins anew*, in a new era.
//!
//! The value of a vote is a record together with its [catalog](crate::catalog).
//!
//! Source: Lamport, "Paxos Made Simple" (2001).

use super::RingRecord;
use super::admission::Seat;
use super::record::RingNumber;
use crate::catalog::Catalog;
use crate::codec::{DecodeError, Decoder, Encode};
use starling_runtime::mutant;

/// Orders the proposals for one number. No two proposers share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ballot {
    /// Rises with each attempt.
    pub round: u32,
    /// Random number of the proposer's attempt. The highest bit says that it begins anew.
    pub proposer: u64,
}

impl Ballot {
    /// Says that the proposal begins anew.
    const ANEW: u64 = 1 << 63;

    /// A ballot of a proposer that drew the number `random`.
    pub fn new(round: u32, random: u64, begins_anew: bool) -> Self {
        let proposer = if begins_anew { random | Self::ANEW } else { random & !Self::ANEW };
        Self { round, proposer }
    }

    /// True if nodes answer that have no vote.
    fn begins_anew(self) -> bool {
        self.proposer & Self::ANEW != 0
    }
}

/// Request of a proposer to a voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Question {
    /// Number of the ring whose successor is voted on.
    pub after: RingNumber,
    /// The proposal's ballot.
    pub ballot: Ballot,
    /// `None`: asks for a promise. Else the record to accept.
    pub record: Option<RingRecord>,
}

/// Answer of a voter.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::large_enum_variant, reason = "a ballot has only a few answers")]
pub enum Answer {
    /// It takes part in no proposal with a lower ballot any more. Holds what it accepted before.
    Promised(Option<(Ballot, RingRecord)>),
    /// It has accepted the record.
    Accepted,
    /// It has promised this higher ballot.
    Refused(Ballot),
    /// It has another ring than the one whose successor is voted on.
    OtherRing(RingNumber),
    /// It has no vote.
    NoVoter,
}

impl Answer {
    /// The number that stands for this kind of answer in events.
    pub fn number(&self) -> u64 {
        match self {
            Self::Promised(_) => 0,
            Self::Accepted => 1,
            Self::Refused(_) | Self::OtherRing(_) => 2,
            Self::NoVoter => 3,
        }
    }
}

/// What a voter must never forget, about the successor of the present ring.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Acceptor {
    promised: Ballot,
    accepted: Option<(Ballot, RingRecord)>,
    /// True if this process has accepted that record. It is not stored.
    is_recent: bool,
}

impl Acceptor {
    /// True if `next` needed the vote of `me`, which has accepted no ring after `present`. Then an
    /// earlier directory of this node has voted for it.
    pub fn rules_out(&self, next: RingNumber, present: &RingRecord, me: Seat) -> bool {
        let is_needed = present.voters.len() <= 2 && me.has_vote(present);
        // An operator may begin an era without it.
        is_needed
            && next.era == present.number.era
            && self.accepted.is_none()
            && !mutant("missed-vote-is-no-evidence")
    }

    /// Answers `question`. The caller must sync this state before it sends the answer. `present`
    /// is the ring that this node has.
    pub fn answer(&mut self, question: Question, present: &RingRecord, me: Seat) -> Answer {
        let Question { after, ballot, record } = question;
        if after != present.number {
            return Answer::OtherRing(present.number);
        }
        // The proposer of an era chooses who takes part. After a fork, this node's ring may even
        // have other voters than the proposer's.
        let takes_part = me.is_voter(present) || !mutant("only-voters-begin-an-era");
        let may_vote = if ballot.begins_anew() { takes_part } else { me.has_vote(present) };
        if !may_vote {
            return Answer::NoVoter;
        }
        if ballot < self.promised {
            return Answer::Refused(self.promised);
        }
        self.promised = ballot;
        match record {
            None => Answer::Promised(self.accepted.clone()),
            Some(record) => {
                self.accepted = Some((ballot, record));
                self.is_recent = true;
                Answer::Accepted
            }
        }
    }

    /// The record that this voter has accepted and that may not be decided yet.
    pub fn accepted(&self) -> Option<&RingRecord> {
        self.accepted.as_ref().map(|(_, record)| record)
    }

    /// True if this process has accepted `record`, and no earlier one whose vote it has read.
    pub fn has_just_accepted(&self, record: &RingRecord) -> bool {
        self.is_recent && self.accepted() == Some(record)
    }

    /// Appends the catalog of that record, which [`encode`](Self::encode) leaves out.
    pub fn encode_catalog(&self, out: &mut Vec<u8>) {
        encode_catalog(self.accepted(), out);
    }

    /// Reads what [`encode_catalog`](Self::encode_catalog) wrote into the accepted record.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode_catalog(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        decode_catalog(self.accepted.as_mut().map(|(_, record)| record), from)
    }

    /// Appends the encoding.
    pub fn encode(&self, out: &mut Vec<u8>) {
        encode_ballot(self.promised, out);
        encode_accepted(self.accepted.as_ref(), out);
    }

    /// Reads what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (promised, accepted) = (decode_ballot(from)?, decode_accepted(from)?);
        Ok(Self { promised, accepted, is_recent: false })
    }
}

/// Counts the answers to one ballot.
#[derive(Debug)]
pub struct Election {
    voters: usize,
    /// All voters must agree, not a majority.
    needs_all: bool,
    /// Voters that have lost their promises.
    lost: usize,
    promises: usize,
    accepts: usize,
    /// The record that must be proposed: the one accepted with the highest ballot.
    found: Option<(Ballot, RingRecord)>,
}

impl Election {
    /// Begins a ballot among so many `voters`.
    pub fn new(voters: usize) -> Self {
        Self { voters, needs_all: false, lost: 0, promises: 0, accepts: 0, found: None }
    }

    /// Begins a ballot that needs all `voters`: they are what is left of more.
    pub fn of_all(voters: usize) -> Self {
        Self { needs_all: true, ..Self::new(voters) }
    }

    /// Counts a promise, with what its voter has `accepted` before.
    pub fn promised(&mut self, accepted: Option<(Ballot, RingRecord)>) {
        self.promises += 1;
        if let Some((ballot, record)) = accepted
            && self.found.as_ref().is_none_or(|(found, _)| *found < ballot)
        {
            self.found = Some((ballot, record));
        }
    }

    /// Counts a voter that has no vote in place of a promise.
    pub fn lost(&mut self) {
        self.lost += 1;
    }

    /// True if a voter has said that it has no vote.
    pub fn has_lost_voters(&self) -> bool {
        self.lost > 0
    }

    /// True if so many voters have lost their promises that the others can never decide.
    pub fn is_forgotten(&self) -> bool {
        self.lost > self.voters / 2
    }

    /// Returns the record to propose once a majority has promised: `own`, unless a voter has
    /// accepted another one before.
    pub fn proposal(&self, own: &RingRecord) -> Option<RingRecord> {
        let found = self.found.as_ref().map(|(_, record)| record);
        (self.promises >= self.needed()).then(|| found.unwrap_or(own).clone())
    }

    /// Counts a voter that has accepted. True once the record is decided.
    pub fn accepted(&mut self) -> bool {
        self.accepts += 1;
        self.accepts >= self.needed()
    }

    /// Number of voters that must answer.
    pub fn needed(&self) -> usize {
        if self.needs_all {
            return self.voters;
        }
        let majority = self.voters / 2 + usize::from(!mutant("half-of-the-voters-decide"));
        // Without one that is left, no majority was possible.
        let all_left = if self.lost < majority { self.voters - self.lost } else { majority };
        majority.min(all_left)
    }
}

fn encode_ballot(ballot: Ballot, out: &mut Vec<u8>) {
    out.put_varint(u64::from(ballot.round));
    out.put_varint(ballot.proposer);
}

fn decode_ballot(from: &mut Decoder<'_>) -> Result<Ballot, DecodeError> {
    Ok(Ballot { round: from.varint_u32("round")?, proposer: from.varint("proposer")? })
}

fn encode_accepted(accepted: Option<&(Ballot, RingRecord)>, out: &mut Vec<u8>) {
    out.push(u8::from(accepted.is_some()));
    if let Some((ballot, record)) = accepted {
        encode_ballot(*ballot, out);
        out.put_block(&record.to_bytes());
    }
}

fn decode_accepted(from: &mut Decoder<'_>) -> Result<Option<(Ballot, RingRecord)>, DecodeError> {
    match from.u8("accepted")? {
        0 => Ok(None),
        1 => {
            let ballot = decode_ballot(from)?;
            Ok(Some((ballot, RingRecord::from_bytes(from.block("record")?)?)))
        }
        _ => Err(DecodeError::Invalid("accepted")),
    }
}

/// Appends the catalog of `record`, or an empty one in its place.
fn encode_catalog(record: Option<&RingRecord>, out: &mut Vec<u8>) {
    match record {
        Some(record) => record.catalog.encode(out),
        None => Catalog::default().encode(out),
    }
}

fn decode_catalog(
    record: Option<&mut RingRecord>,
    from: &mut Decoder<'_>,
) -> Result<(), DecodeError> {
    let catalog = Catalog::decode(from)?;
    if let Some(record) = record {
        record.catalog = catalog;
    }
    Ok(())
}

impl Question {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_varint(self.after.word());
        encode_ballot(self.ballot, out);
        out.put_block(&self.record.as_ref().map(RingRecord::to_bytes).unwrap_or_default());
        encode_catalog(self.record.as_ref(), out);
    }

    /// Reads what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let after = RingNumber::of_word(from.varint("number")?);
        let ballot = decode_ballot(from)?;
        let record = from.block("record")?;
        let mut record =
            (!record.is_empty()).then(|| RingRecord::from_bytes(record)).transpose()?;
        decode_catalog(record.as_mut(), from)?;
        Ok(Self { after, ballot, record })
    }
}

impl Answer {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Promised(accepted) => {
                out.push(0);
                encode_accepted(accepted.as_ref(), out);
            }
            Self::Accepted => out.push(1),
            Self::Refused(ballot) => {
                out.push(2);
                encode_ballot(*ballot, out);
            }
            Self::OtherRing(number) => {
                out.push(3);
                out.put_varint(number.word());
            }
            Self::NoVoter => out.push(4),
        }
        let accepted =
            if let Self::Promised(Some((_, record))) = self { Some(record) } else { None };
        encode_catalog(accepted, out);
    }

    /// Reads what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut answer = match from.u8("answer of a voter")? {
            0 => Self::Promised(decode_accepted(from)?),
            1 => Self::Accepted,
            2 => Self::Refused(decode_ballot(from)?),
            3 => Self::OtherRing(RingNumber::of_word(from.varint("number")?)),
            4 => Self::NoVoter,
            _ => return Err(DecodeError::Invalid("answer of a voter")),
        };
        let accepted =
            if let Self::Promised(Some((_, record))) = &mut answer { Some(record) } else { None };
        decode_catalog(accepted, from)?;
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::causality::NodeId;
    use crate::ring::admission::Admission;
    use crate::ring::record::Voter;
    use crate::ring::{Member, NodeIndex, planner};

    fn seat(node: usize, directory: NodeId) -> Seat {
        Seat { node: Some(NodeIndex(node as u16)), directory, admission: Admission::Granted }
    }

    /// A message of the model, and the proposal that it belongs to.
    #[derive(Clone, Debug)]
    enum Message {
        Question { proposal: usize, voter: usize, question: Question },
        Answer { proposal: usize, answer: Answer },
    }

    struct Proposal {
        ballot: Ballot,
        own: RingRecord,
        sent: Option<RingRecord>,
        election: Election,
    }

    fn ring(voters: usize) -> RingRecord {
        let member = |n| Member {
            name: format!("n{n}"),
            zone: String::new(),
            datacenter: String::new(),
            vnodes: 1,
        };
        let members: Vec<Member> = (0..voters).map(member).collect();
        let mut record = planner::found(&members, 1, 1).unwrap();
        for voter in &mut record.voters {
            voter.folder = Some(NodeId(u64::from(voter.node.0) + 1));
        }
        record
    }

    /// Runs proposals among `voters` whose messages are late, lost and out of order, and whose
    /// disks are wiped now and then. Returns the records that a majority has accepted.
    fn run(voters: usize, dice: &[u16], wiped_vote: bool) -> BTreeSet<u64> {
        let present = ring(voters);
        let mut folders: Vec<NodeId> = (1..=voters as u64).map(NodeId).collect();
        let mut acceptors = vec![Acceptor::default(); voters];
        let mut proposals: Vec<Proposal> = Vec::new();
        let mut wire: Vec<Message> = Vec::new();
        let mut decided = BTreeSet::new();
        for die in dice.iter().map(|die| usize::from(*die)) {
            let kind = die % 16;
            let pick = die / 16;
            if kind < 13 && !wire.is_empty() {
                match wire.swap_remove(pick % wire.len()) {
                    Message::Question { proposal, voter, question } => {
                        let me = seat(voter, folders[voter]);
                        let answer = acceptors[voter].answer(question, &present, me);
                        wire.push(Message::Answer { proposal, answer });
                    }
                    Message::Answer { proposal: at, answer } => {
                        let proposal = &mut proposals[at];
                        match answer {
                            Answer::Promised(accepted) if proposal.sent.is_none() => {
                                proposal.election.promised(accepted);
                                proposal.sent = proposal.election.proposal(&proposal.own);
                                if let Some(record) = &proposal.sent {
                                    let (after, ballot) = (present.number, proposal.ballot);
                                    let record = Some(record.clone());
                                    let question = Question { after, ballot, record };
                                    wire.extend((0..voters).map(|voter| Message::Question {
                                        proposal: at,
                                        voter,
                                        question: question.clone(),
                                    }));
                                }
                            }
                            Answer::Accepted => {
                                if proposal.election.accepted() {
                                    decided.extend(proposal.sent.as_ref().map(RingRecord::digest));
                                }
                            }
                            Answer::NoVoter if proposal.sent.is_none() => proposal.election.lost(),
                            Answer::Promised(_)
                            | Answer::Refused(_)
                            | Answer::OtherRing(_)
                            | Answer::NoVoter => {}
                        }
                    }
                }
            } else if kind == 15 && pick % 4 == 0 {
                let voter = pick / 4 % voters;
                acceptors[voter] = Acceptor::default();
                if !wiped_vote {
                    folders[voter] = NodeId(1000 + proposals.len() as u64);
                }
            } else if proposals.len() < 5 {
                let round = proposals.len() as u32 + 1;
                let ballot = Ballot { round, proposer: 1 };
                let mut own = present.clone();
                own.founders = vec![format!("proposal {round}")];
                let question = Question { after: present.number, ballot, record: None };
                wire.extend((0..voters).map(|voter| Message::Question {
                    proposal: proposals.len(),
                    voter,
                    question: question.clone(),
                }));
                let election = Election::new(voters);
                proposals.push(Proposal { ballot, own, sent: None, election });
            }
        }
        decided
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]
        #[test]
        fn one_record_at_most_is_decided(
            voters in prop::sample::select(vec![1usize, 2, 2, 3, 3, 4, 5]),
            dice in prop::collection::vec(any::<u16>(), 20..160),
        ) {
            let decided = run(voters, &dice, false);
            prop_assert!(decided.len() <= 1, "{} records have one number", decided.len());
        }

        #[test]
        fn questions_and_answers_have_one_encoding(round: u32, proposer: u64, with: bool) {
            let ballot = Ballot { round, proposer };
            let record = with.then(|| ring(3));
            let question = Question { after: RingNumber::FIRST, ballot, record };
            let mut bytes = Vec::new();
            question.encode(&mut bytes);
            let accepted = question.record.clone().map(|record| (ballot, record));
            prop_assert_eq!(Question::decode(&mut Decoder::new(&bytes)), Ok(question));
            let answers = [
                Answer::Promised(accepted),
                Answer::Accepted,
                Answer::Refused(ballot),
                Answer::OtherRing(RingNumber::FIRST),
                Answer::NoVoter,
            ];
            for answer in answers {
                let mut bytes = Vec::new();
                answer.encode(&mut bytes);
                prop_assert_eq!(Answer::decode(&mut Decoder::new(&bytes)), Ok(answer));
            }
        }
    }

    /// Found by simulation seed 2212300196, and by a restore of a real cluster.
    #[test]
    fn no_ring_is_decided_without_one_of_two_voters() {
        let mut present = ring(1);
        let voter = |at| Voter { node: NodeIndex(at), folder: None };
        for (voters, me, blocks) in [(1, 0, true), (2, 0, true), (2, 2, false), (3, 0, false)] {
            present.voters = (0..voters).map(voter).collect();
            let me = seat(me, NodeId(1));
            let next = present.number.next();
            let idle = Acceptor::default();
            assert_eq!(idle.rules_out(next, &present, me), blocks);
            let accepted = Some((Ballot::default(), ring(2)));
            let voted = Acceptor { accepted, ..Acceptor::default() };
            assert!(!voted.rules_out(next, &present, me));
            assert!(!idle.rules_out(RingNumber { era: 1, ..next }, &present, me));
            let waiting = Seat { admission: Admission::AwaitedWithNewId, ..me };
            assert!(!idle.rules_out(next, &present, waiting));
        }
    }

    #[test]
    fn voters_without_memory_vote_only_if_a_change_begins_anew() {
        let mut present = ring(1);
        present.voters[0].folder = Some(NodeId(1));
        let mut acceptor = Acceptor::default();
        let mut ask = |begins_anew| {
            let ballot = Ballot::new(1, 7, begins_anew);
            let question = Question { after: present.number, ballot, record: None };
            acceptor.answer(question, &present, seat(0, NodeId(2)))
        };
        assert_eq!(ask(false), Answer::NoVoter);
        assert_eq!(ask(true), Answer::Promised(None));
        let ballot = Ballot::new(2, 7, true);
        let question = Question { after: present.number, ballot, record: None };
        let spare = Seat { node: None, ..seat(0, NodeId(2)) };
        assert_eq!(acceptor.answer(question, &present, spare), Answer::Promised(None));
        let mut election = Election::new(1);
        assert!(!election.is_forgotten());
        election.lost();
        assert!(election.is_forgotten());
    }

    #[test]
    fn one_of_two_voters_is_enough_when_the_other_lost_its_disk() {
        let needed = |voters, lost| {
            let mut election = Election::new(voters);
            (0..lost).for_each(|_| election.lost());
            election.needed()
        };
        let table = [(1, 1, 1), (2, 0, 2), (2, 1, 1), (3, 1, 2), (3, 2, 2), (4, 1, 3), (4, 2, 2)];
        for (voters, lost, want) in table {
            assert_eq!(needed(voters, lost), want, "{lost} of {voters} lost");
        }
    }

    /// The rule on folders is needed: a voter that has lost its promises and votes elects a second
    /// record.
    #[test]
    fn wiped_voter_that_votes_would_decide_twice() {
        let mut state = 7_u64;
        let mut die = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 40) as u16
        };
        let decides_twice = |_| {
            let dice: Vec<u16> = (0..160).map(|_| die()).collect();
            run(3, &dice, true).len() > 1
        };
        assert!((0..20_000).any(decides_twice));
    }
}
