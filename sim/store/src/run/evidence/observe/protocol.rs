//! Reads the evidence about the steps of nodes.

use std::collections::{BTreeMap, BTreeSet};

use starling::domain::recovery::{STEPS, Step};
use starling_world::trace::{Event, Trace};

use crate::events::{match_event, node, operator, world};
use crate::evidence::Evidence;
use crate::evidence::protocol::{Note, Noted, Probe, Protocol, Record};
use crate::evidence::registers::RegisterStep;
use crate::evidence::witness::Fact;
use crate::evidence::{Held, KeyIndex, Words};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::run::budget;

pub(super) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    let words = Words::of(plan, &observed.history.keys);
    let mut tokens = vec![0; observed.history.keys.len()];
    for (token, keys) in &words.sharing {
        keys.iter().for_each(|key| tokens[key.0 as usize] = *token);
    }
    let removes = plan.changes.iter().any(|c| !c.remove.is_empty() || !c.lost.is_empty());
    let has_fences = removes || plan.changes_copies();
    let quiet_ns = budget::quiet_ms(plan) * 1_000_000;
    let mut protocol = Protocol { tokens, has_fences, quiet_ns, ..Protocol::default() };
    let mut reader = Reader {
        words,
        partition_bits: plan.settings.partitions.ilog2(),
        stored: Vec::new(),
        hint_key: None,
        logged_hint: 0,
        moved: 0,
        starts_ns: BTreeMap::new(),
        processes: BTreeMap::new(),
    };
    for event in trace.events() {
        // Nodes are the first machines that a run adds. The harness is number 0.
        let number = event.process.machine.number();
        if number == 0 {
            protocol.probes.extend(probe(event));
        } else if number as usize <= plan.nodes.len() && !observed.steps.is_empty() {
            let note = |what| Note { at_ns: event.at_ns, node: NodeNo(number), what };
            protocol.notes.extend(reader.noted(event).map(note));
            protocol.records.extend(reader.record(event));
            reader.remember(event);
        }
    }
    observed.protocol = protocol;
    observed.rings.held.extend(first_holders(plan, trace));
    observed.rings.held.sort_by_key(|held| held.from_ns);
}

/// The replicas that nodes held from the first ring on, and gave away. A process that starts in
/// that ring emits no event for what it holds.
fn first_holders(plan: &ClusterPlan, trace: &Trace) -> Vec<Held> {
    let mut processes = BTreeMap::new();
    let mut first = Vec::new();
    for event in trace.events() {
        let (node, at_ns) = (NodeNo(event.process.machine.number()), event.at_ns);
        match_event!(event.packed(), {
            world::ProcessStart if node.0 as usize <= plan.nodes.len() => {
                processes.insert(node, (at_ns, BTreeSet::new()));
            },
            node::ReplicaHeld { partition, replica } | node::ReplicaLeft { partition, replica } => {
                let Some((from_ns, known)) = processes.get_mut(&node) else { continue };
                if known.insert(partition) && event.kind == node::ReplicaLeft::NAME {
                    let (partition, replica) = (partition.into(), replica.0.into());
                    let (from_ns, to_ns) = (*from_ns, Some(at_ns));
                    first.push(Held { partition, replica, node, from_ns, to_ns, is_given: true });
                }
            },
            _ => {},
        });
    }
    first
}

fn probe(event: &Event) -> Option<Probe> {
    Some(match_event!(event.packed(), {
        operator::ConvergenceProbed { in_time, bound_ms } => Probe::Converged { in_time, bound_ms },
        operator::TreesProbed { wrong, node } => Probe::Trees { node, wrong },
        operator::CollectionProbed { left, bound_ms } => {
            Probe::Collected { left: left.map(KeyIndex), bound_ms }
        },
        _ => return None,
    }))
}

/// Joins events that a node emits directly after each other.
struct Reader {
    words: Words,
    partition_bits: u32,
    /// The dots that were stored since the last one was minted, with the words of their keys.
    stored: Vec<(node::Word, node::Write)>,
    /// The key of the next event about a hint.
    hint_key: Option<KeyIndex>,
    /// The hint that was logged last.
    logged_hint: u64,
    /// The partition that a request has just missed.
    moved: u64,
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
            node::BatchBegun => Noted::BatchBegun,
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
            node::ReadOverdue { key } => Noted::ReadOverdue(key.0),
            node::RootGiven { partition } => Noted::HandOverBegun(partition.into()),
            node::ReplicaGiven { partition } => Noted::HandedOver(partition.into()),
            node::ReplicaOutdated { partition } => Noted::Outdated(partition.into()),
            node::PartitionHandedOff { partition } => Noted::HandedOff(partition.into()),
            node::PartitionRemoved { partition } => Noted::Removed(partition.into()),
            node::AskedInVain { question } => Noted::Missed { question, partition: self.moved },
            _ => self.fact(event).map(Noted::Fact).or(register_step(event).map(Noted::Register))?,
        }))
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
