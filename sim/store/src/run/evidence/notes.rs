//! Reads what nodes did, step by step, out of the trace.

use std::collections::BTreeMap;

use starling::domain::recovery::{STEPS, Step};
use starling_world::trace::{Event, Trace};

use super::writes::Ways;
use crate::events::{SECOND_LOOKS, match_event, node, world};
use crate::evidence::protocol::Record;
use crate::evidence::registers::RegisterStep;
use crate::evidence::witness::Fact;
use crate::evidence::{Evidence, HintChange, KeyIndex, Note, Noted, ValueId, Vote, Words};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

/// Adds the notes of nodes, their records of processes and the ways of writes to `evidence`.
/// `values` are the values that clients sent, by their words.
pub(crate) fn read(
    plan: &ClusterPlan,
    values: &[(u64, ValueId)],
    trace: &Trace,
    evidence: &mut Evidence,
) {
    let mut reader = Reader {
        words: Words::of(plan, &evidence.history.keys),
        partition_bits: plan.settings.partitions.ilog2(),
        stored: Vec::new(),
        hint_key: None,
        logged_hint: 0,
        moved: 0,
        shallow: None,
        starts_ns: BTreeMap::new(),
        processes: BTreeMap::new(),
    };
    let mut ways = Ways::new(values);
    for event in trace.events() {
        // Nodes are the first machines that a run adds. The harness is number 0.
        let number = event.process.machine.number();
        if number == 0 || number as usize > plan.nodes.len() {
            continue;
        }
        let node = NodeNo(number);
        for what in reader.details(event).into_iter().chain(reader.noted(event)) {
            evidence.notes.push(Note { at_ns: event.at_ns, node, what });
        }
        evidence.protocol.records.extend(reader.record(event));
        reader.remember(event);
        ways.take(&reader.words, node, event);
    }
    evidence.writes = ways.writes;
}

/// Joins events that a node emits directly after each other.
struct Reader {
    words: Words,
    partition_bits: u32,
    /// The dots that were stored since the last one was minted, with the words of their keys.
    stored: Vec<(node::Word, node::Write)>,
    /// The key of the next event about a hint. Those name only its token, which keys may share.
    hint_key: Option<KeyIndex>,
    /// The hint that was logged last.
    logged_hint: u64,
    /// The partition that a request has just missed.
    moved: u64,
    /// The end of the last exchange that left recent writes out.
    shallow: Option<Event>,
    /// When the latest process of each node started.
    starts_ns: BTreeMap<NodeNo, u64>,
    /// The node and the start of each process, by its id.
    processes: BTreeMap<u64, (NodeNo, u64)>,
}

impl Reader {
    fn remember(&mut self, event: &Event) {
        let node = NodeNo(event.process.machine.number());
        match_event!(event.packed(), {
            world::ProcessStart => _ = self.starts_ns.insert(node, event.at_ns),
            node::ProcessNamed { process } => {
                self.processes.insert(process.0, (node, self.starts_ns[&node]));
            },
            node::SiblingHeld { key, write } | node::SiblingHinted { key, write } => {
                self.stored.push((key, write));
            },
            node::WriteMinted => self.stored.clear(),
            node::HintKey { key } => self.hint_key = self.words.own.get(&key.0).copied(),
            node::HintLogged { hint } => self.logged_hint = hint.0,
            node::ExchangeShallow => self.shallow = Some(*event),
            node::ReplicaMoved { partition } => self.moved = partition.into(),
            _ => {},
        });
    }

    fn record(&self, event: &Event) -> Option<Record> {
        match_event!(event.packed(), {
            node::ProcessKnown { member, process } => Some(Record {
                at_ns: event.at_ns,
                observer: NodeNo(event.process.machine.number()),
                subject: *self.words.nodes.get(&member.0)?,
                start_ns: self.processes.get(&process.0).map(|(_, start_ns)| *start_ns),
            }),
            _ => None,
        })
    }

    fn noted(&self, event: &Event) -> Option<Noted> {
        let local = |owner: node::Member| self.words.nodes.get(&owner.0).copied();
        let remote = |owner| self.hint_key.filter(|_| local(owner).is_none());
        Some(match_event!(event.packed(), {
            world::ProcessStart => Noted::Started,
            node::RingHeard { process, ring } => {
                let (from, start_ns) = *self.processes.get(&process.0)?;
                Noted::RingHeard { ring: ring.word(), from, start_ns }
            },
            node::FirstRingBuilt => Noted::FirstRingBuilt,
            world::DiskSyncDir => Noted::DirectorySynced,
            node::BatchBegun { batch } => Noted::BatchBegun(batch),
            node::SegmentRolled => Noted::SegmentRolled,
            node::BatchWritten { batch } => Noted::BatchWritten(batch),
            node::LogStalled => Noted::LogStalled,
            node::LogCut { first_batch } => Noted::LogCut(first_batch),
            node::HintStored { key, owner } => {
                Noted::HintStored { token: key.0, owner: local(owner) }
            },
            node::HintLogged { hint, batch } => Noted::HintLogged { hint: hint.0, batch },
            node::HintGrown { key } => Noted::HintGrown { hint: self.logged_hint, token: key.0 },
            node::HintUnlogged { hint, batch } => Noted::HintUnlogged { hint: hint.0, batch },
            node::HintRecovered { hint, batch } => Noted::HintRecovered { hint: hint.0, batch },
            node::HintExpired { key } => Noted::HintExpired(key.0),
            node::MemberProbed { member } => Noted::Probed(local(member)?),
            node::HelperAsked { helper, member } => {
                Noted::HelperAsked { helper: local(helper)?, member: local(member)? }
            },
            node::PongTaken { member } => Noted::Pong(local(member)?),
            node::RecoveryStep { step } if STEPS.get(step as usize) == Some(&Step::RetireHints) => {
                Noted::HintsRetired
            },
            node::DirectoryFoundOld => Noted::FoundOld,
            node::WitnessesAsked => Noted::WitnessesAsked,
            node::HintsOpened => Noted::HintsOpened,
            node::HintSent { owner } => {
                Noted::RemoteHintSent { key: remote(owner)?, owner: owner.0 }
            },
            node::HintDelivered { owner } => {
                Noted::RemoteHintDelivered { key: remote(owner)?, owner: owner.0 }
            },
            node::DamageFound { first, last } => Noted::Damaged { first: first.0, last: last.0 },
            node::RangeCompared { first, last } => Noted::Compared { first: first.0, last: last.0 },
            node::RootWanted { partition } => {
                let first = u64::from(partition).checked_shl(64 - self.partition_bits).unwrap_or(0);
                Noted::Compared { first, last: first | (u64::MAX >> self.partition_bits) }
            },
            node::KeptWriteDropped { key } => Noted::KeptWriteDropped(key.0),
            node::KeptWriteRefused { key } => Noted::KeptWriteRefused(key.0),
            node::WriteMinted { key, write } => {
                let is_stored = self.stored.contains(&(key, write));
                Noted::Minted { key: *self.words.own.get(&key.0)?, dot: write.0, is_stored }
            },
            node::MintedUnder { actor } => Noted::ActorUsed(actor.0),
            node::CopyDigested { digest, context } => {
                Noted::Digested { digest: digest.0, context: context.0 }
            },
            node::TombstoneConfirmed { key, digest } => {
                Noted::TombstoneConfirmed { key: *self.words.keys.get(&key.0)?, digest: digest.0 }
            },
            node::TombstoneCollected { key, digest } => {
                Noted::TombstoneCollected { key: *self.words.keys.get(&key.0)?, digest: digest.0 }
            },
            node::AdmissionAwaited => Noted::AdmissionAwaited,
            node::ReadOverdue { key } => Noted::ReadOverdue(key.0),
            node::RootGiven { partition, root } => {
                Noted::HandOverBegun { partition: partition.into(), root: root.0 }
            },
            node::OrphansTaken => Noted::OrphansTaken,
            node::GenerationRaised => Noted::GenerationRaised,
            node::ReplicaGiven { partition } => Noted::HandedOver(partition.into()),
            node::ReplicaOutdated { partition } => Noted::Outdated(partition.into()),
            node::PartitionHandedOff { partition } => Noted::HandedOff(partition.into()),
            node::PartitionRemoved { partition } => Noted::Removed(partition.into()),
            node::AskedInVain { question, at } => {
                Noted::Missed { question, partition: self.moved, at: at.0.into() }
            },
            _ => self.fact(event).map(Noted::Fact).or(register_step(event).map(Noted::Register))?,
        }))
    }

    /// What `event` says of single keys, acks and votes.
    fn details(&self, event: &Event) -> Vec<Noted> {
        // A key and a member.
        let hint = |owner: node::Member| Some((self.hint_key?, *self.words.nodes.get(&owner.0)?));
        let ended =
            |owner, how| hint(owner).map(|(key, owner)| Noted::LocalHintEnded { key, owner, how });
        let one = match_event!(event.packed(), {
            world::DiskSync => Some(Noted::FileSynced),
            node::CopyKept { batch } | node::HintKept { batch } => {
                Some(Noted::Acked { batch, is_handed_over: false })
            },
            node::DeliveryKept { batch } => {
                let taken = self.hint_key.map(Noted::HintTaken);
                let ack = Noted::Acked { batch, is_handed_over: true };
                return taken.into_iter().chain([ack]).collect();
            },
            node::VoteAsked => Some(Noted::VoteBegun),
            node::VoteGiven { answer, after } => Some(Noted::Voted { after, vote: vote(answer) }),
            node::VotesCounted { after, voters } => {
                Some(Noted::Decided { after: after.word(), voters: voters as u64 })
            },
            node::HintGrown { owner } => {
                hint(owner).map(|(key, owner)| Noted::LocalHintGrown { key, owner })
            },
            node::HintSent { owner } => {
                hint(owner).map(|(key, owner)| Noted::LocalHintSent { key, owner })
            },
            node::HintDelivered { owner } => ended(owner, HintChange::Delivered),
            node::HintExpired { owner } => ended(owner, HintChange::Expired),
            node::HintReresolved { owner } => ended(owner, HintChange::Reresolved),
            node::RootWanted { partition, root } => {
                Some(Noted::ReplicaWanted { partition: partition.into(), root: root.0 })
            },
            node::CopyBehind { key, home } => {
                let both = self.words.keys.get(&key.0).zip(self.words.nodes.get(&home.0));
                both.map(|(key, home)| Noted::FoundBehind { key: *key, home: *home })
            },
            node::RepairNotHeld { key, home } => {
                let both = self.words.keys.get(&key.0).zip(self.words.nodes.get(&home.0));
                both.map(|(key, home)| Noted::RepairNotHeld { key: *key, home: *home })
            },
            node::PartitionCompared { partition, with } => {
                let shallow = Event { kind: node::ExchangeShallow::NAME, ..*event };
                let with = self.words.nodes.get(&with.0).filter(|_| self.shallow != Some(shallow));
                let Some(&with) = with else { return Vec::new() };
                let shift = 64 - self.partition_bits;
                let partition = u64::from(partition);
                let is_inside = |token: u64| token.checked_shr(shift).unwrap_or(0) == partition;
                return self.keys(is_inside).map(|key| Noted::KeyCompared { key, with }).collect();
            },
            node::RangeCompared { first, last } => {
                let is_inside = |token| (first.0..=last.0).contains(&token);
                return self.keys(is_inside).map(Noted::KeyVerified).collect();
            },
            node::FolderUnverified => Some(Noted::FolderDistrusted),
            node::RangeUnverified { first, last } => {
                ((first.0, last.0) == (0, u64::MAX)).then_some(Noted::FolderDistrusted)
            },
            node::IdentityRenewed => Some(Noted::IdRenewed),
            node::PauseNoticed => Some(Noted::PauseNoticed),
            node::SilentBeforeDown { member, silent_ns } => {
                let member = self.words.nodes.get(&member.0);
                member.map(|member| Noted::TakenForDown { member: *member, silent_ns })
            },
            _ => SECOND_LOOKS.contains(&event.kind).then_some(Noted::FoundWrong(event.kind)),
        });
        one.into_iter().collect()
    }

    fn keys(&self, has_token: impl Fn(u64) -> bool) -> impl Iterator<Item = KeyIndex> {
        let found = self.words.sharing.iter().filter(move |(token, _)| has_token(**token));
        found.flat_map(|(_, keys)| keys.iter().copied())
    }

    fn fact(&self, event: &Event) -> Option<Fact> {
        Some(match_event!(event.packed(), {
            node::RingFileStored => Fact::RingFile,
            node::HoldingsStored { of: (replica, from), mask } => {
                Fact::Holdings { replica, from, mask }
            },
            node::ReplicaResponded { key, replica } => {
                let partition = key.0.checked_shr(64 - self.partition_bits).unwrap_or(0) as u32;
                Fact::Responded { replica: replica.0.into(), partition }
            },
            node::UnverifiedStored { first, last } | node::RangeUnverified { first, last } => {
                Fact::Unverified { first: first.0, last: last.0 }
            },
            node::CopyServed { key } => Fact::Served(key.0),
            node::SiblingHeld { key, write } | node::SiblingDropped { key, write } => {
                let is_held = event.kind == node::SiblingHeld::NAME;
                let sibling = key.0 ^ write.0;
                Fact::Sibling { key: *self.words.own.get(&key.0)?, sibling, is_held }
            },
            node::UnverifiedValueSent { sibling, to } => {
                Fact::Offered { sibling: sibling.0, to: *self.words.nodes.get(&to.0)? }
            },
            node::VoteSent { round, vote: (replica, settled) } => {
                Fact::Voted { round: round.0, replica, is_settled: settled == 1 }
            },
            node::RoundWon { round, ring } | node::ReadWon { round, ring } => {
                let is_read = event.kind == node::ReadWon::NAME;
                Fact::Won { round: round.0, ring: ring.0, is_read }
            },
            _ => return None,
        }))
    }
}

fn register_step(event: &Event) -> Option<RegisterStep> {
    Some(match_event!(event.packed(), {
        node::FolderUnverified => RegisterStep::VotesLost,
        node::VotingBegins => RegisterStep::VotingBegins,
        node::HelpersCounted { helpers } => RegisterStep::Recovered { helpers: helpers.into() },
        node::VotesRecovered { missing } => RegisterStep::VotesStored { missing: missing as u64 },
        node::StandingGiven { partition } => RegisterStep::Helped { partition: partition.into() },
        node::RoundBegun { request } => RegisterStep::RoundBegun { request },
        node::RegisterVoted { partition, request } => {
            RegisterStep::Voted { partition: partition.into(), request }
        },
        node::ProposalHeld { proposal } => RegisterStep::Held { proposal: proposal.0 },
        node::ProposalChosen { proposal } => RegisterStep::Chosen { proposal: proposal.0 },
        node::RareRivalProposer => RegisterStep::Rival,
        _ => return None,
    }))
}

fn vote(number: u64) -> Vote {
    match number {
        1 => Vote::Accepted,
        3 => Vote::Lost,
        _ => Vote::Other,
    }
}
