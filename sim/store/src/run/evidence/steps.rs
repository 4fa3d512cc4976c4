//! Reads the steps of nodes, and the ways of writes, out of the trace.

use std::collections::BTreeMap;

use starling_world::trace::{Event, Trace};

use crate::events::{SECOND_LOOKS, match_event, node, world};
use crate::evidence::{Did, HintChange, KeyIndex, KeyInfo, Step, ValueId, Vote, Words, Written};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

/// What the trace tells.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    pub(crate) steps: Vec<Step>,
    pub(crate) writes: Vec<Written>,
}

impl Steps {
    /// Reads the trace of a run of `plan` with these `keys`. `values` are the values that clients
    /// sent, by their words.
    pub(crate) fn read(
        plan: &ClusterPlan,
        keys: &[KeyInfo],
        values: &[(u64, ValueId)],
        trace: &Trace,
    ) -> Self {
        let mut reader = Reader {
            words: Words::of(plan, keys),
            partitions: plan.settings.partitions,
            hint_key: None,
            shallow: None,
        };
        let mut ways = Ways { values: values.iter().copied().collect(), ..Ways::default() };
        let mut steps = Vec::new();
        for event in trace.events() {
            let number = event.process.machine.number();
            // Nodes are the first machines that a run adds. The harness is number 0.
            if number == 0 || number as usize > plan.nodes.len() {
                continue;
            }
            let node = NodeNo(number);
            let step = |what: Did| Step { at_ns: event.at_ns, node, what };
            steps.extend(reader.steps(event).into_iter().map(step));
            reader.remember(event);
            ways.take(&reader.words, node, event);
        }
        Self { steps, writes: ways.writes }
    }
}

struct Reader {
    words: Words,
    partitions: u32,
    /// The key of the next event about a hint. Those name only its token, which keys may share.
    hint_key: Option<KeyIndex>,
    /// The end of the last exchange that left recent writes out.
    shallow: Option<Event>,
}

impl Reader {
    fn steps(&self, event: &Event) -> Vec<Did> {
        // A key and a member.
        let hint = |owner: node::Member| Some((self.hint_key?, *self.words.nodes.get(&owner.0)?));
        let ended = |owner, how| hint(owner).map(|(key, owner)| Did::EndHint { key, owner, how });
        let one = match_event!(event.packed(), {
            world::ProcessStart => Some(Did::Start),
            world::DiskSync => Some(Did::Sync),
            node::BatchBegun { batch } => Some(Did::BeginBatch(batch)),
            node::BatchWritten { batch } => Some(Did::WriteBatch(batch)),
            node::CopyKept { batch } | node::HintKept { batch } => {
                Some(Did::Ack { batch, is_handed_over: false })
            },
            node::DeliveryKept { batch } => {
                let taken = self.hint_key.map(Did::TakeHint);
                let ack = Did::Ack { batch, is_handed_over: true };
                return taken.into_iter().chain([ack]).collect();
            },
            node::VoteAsked => Some(Did::BeginVote),
            node::VoteGiven { answer, after } => Some(Did::Vote { after, vote: vote(answer) }),
            node::VotesCounted { after, voters } => {
                Some(Did::Decide { after: after.word(), voters: voters as u64 })
            },
            node::HintGrown { owner } => {
                hint(owner).map(|(key, owner)| Did::GrowHint { key, owner })
            },
            node::HintSent { owner } => {
                hint(owner).map(|(key, owner)| Did::SendHint { key, owner })
            },
            node::HintDelivered { owner } => ended(owner, HintChange::Delivered),
            node::HintExpired { owner } => ended(owner, HintChange::Expired),
            node::HintReresolved { owner } => ended(owner, HintChange::Reresolved),
            node::RootWanted { partition, root } => {
                Some(Did::WantReplica { partition: partition.into(), root: root.0 })
            },
            node::RootGiven { partition, root } => {
                Some(Did::GiveReplica { partition: partition.into(), root: root.0 })
            },
            node::CopyBehind { key, home } => {
                let both = self.words.keys.get(&key.0).zip(self.words.nodes.get(&home.0));
                both.map(|(key, home)| Did::FindBehind { key: *key, home: *home })
            },
            node::AskedInVain { question, at } => {
                Some(Did::MissReplica { question, at: at.0.into() })
            },
            node::PartitionCompared { partition, with } => {
                let shallow = Event { kind: node::ExchangeShallow::NAME, ..*event };
                let with = self.words.nodes.get(&with.0).filter(|_| self.shallow != Some(shallow));
                let Some(&with) = with else { return Vec::new() };
                let (shift, partition) = (64 - self.partitions.ilog2(), u64::from(partition));
                let is_inside = |token: u64| token.checked_shr(shift).unwrap_or(0) == partition;
                return self.keys(is_inside).map(|key| Did::Compare { key, with }).collect();
            },
            node::RangeCompared { first, last } => {
                let is_inside = |token| (first.0..=last.0).contains(&token);
                return self.keys(is_inside).map(Did::Verify).collect();
            },
            node::FolderUnverified => Some(Did::DistrustFolder),
            node::RangeUnverified { first, last } => {
                ((first.0, last.0) == (0, u64::MAX)).then_some(Did::DistrustFolder)
            },
            node::IdentityRenewed => Some(Did::RenewId),
            node::PauseNoticed => Some(Did::NoticePause),
            node::SilentBeforeDown { member, silent_ns } => {
                let member = self.words.nodes.get(&member.0);
                member.map(|member| Did::TakeForDown { member: *member, silent_ns })
            },
            _ => SECOND_LOOKS.contains(&event.kind).then_some(Did::FindWrong(event.kind)),
        });
        one.into_iter().collect()
    }

    fn remember(&mut self, event: &Event) {
        match_event!(event.packed(), {
            node::HintKey { key } => self.hint_key = self.words.own.get(&key.0).copied(),
            node::ExchangeShallow => self.shallow = Some(*event),
            _ => {},
        });
    }

    fn keys(&self, has_token: impl Fn(u64) -> bool) -> impl Iterator<Item = KeyIndex> {
        let found = self.words.sharing.iter().filter(move |(token, _)| has_token(**token));
        found.flat_map(|(_, keys)| keys.iter().copied())
    }
}

fn vote(number: u64) -> Vote {
    match number {
        1 => Vote::Accepted,
        3 => Vote::Lost,
        _ => Vote::Other,
    }
}

/// Follows each write from the node that minted its dot.
#[derive(Default)]
struct Ways {
    values: BTreeMap<u64, ValueId>,
    writes: Vec<Written>,
    /// The place of each write, by the words of its key and of its dot.
    places: BTreeMap<(u64, u64), usize>,
}

impl Ways {
    fn take(&mut self, words: &Words, node: NodeNo, event: &Event) {
        let at_ns = event.at_ns;
        let last = self.writes.last_mut().filter(|last| last.at_ns == at_ns).into_iter();
        match_event!(event.packed(), {
            node::WriteMinted { key: word, write } => {
                let Some(key) = words.own.get(&word.0).copied() else { return };
                self.places.insert((word.0, write.0), self.writes.len());
                let (value, actor, is_hint, hinted_ns) = (None, 0, false, None);
                self.writes.push(Written { key, node, at_ns, value, actor, is_hint, hinted_ns });
            },
            // These three follow at once, and tell more of the same write.
            node::ValueMinted { content } => {
                last.for_each(|last| last.value = self.values.get(&content.0).copied());
            },
            node::MintedUnder { actor } => last.for_each(|last| last.actor = actor.0),
            node::MintedForHint => last.for_each(|last| last.is_hint = true),
            node::SiblingHinted { key, write } => {
                if let Some(at) = self.places.get(&(key.0, write.0)) {
                    self.writes[*at].hinted_ns.get_or_insert(at_ns);
                }
            },
            _ => {},
        });
    }
}
