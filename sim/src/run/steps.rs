//! Reads the steps of nodes, and the ways of writes, out of the trace.

use std::collections::BTreeMap;

use starling_world::trace::{Event, Trace};

use crate::events::{SECOND_LOOKS, Words};
use crate::history::{Did, HintChange, KeyIndex, KeyInfo, Step, ValueId, Vote, Written};
use crate::machine::NodeNo;
use crate::plan::Plan;

/// The kinds of events that are read here, beside the second looks.
pub(super) const KINDS: &[&str] = &[
    "process_start",
    "disk_sync",
    "batch_begun",
    "batch_written",
    "copy_kept",
    "hint_kept",
    "delivery_kept",
    "vote_asked",
    "vote_given",
    "votes_counted",
    "hint_key",
    "exchange_shallow",
    "hint_grown",
    "hint_sent",
    "hint_delivered",
    "hint_expired",
    "hint_reresolved",
    "root_wanted",
    "root_given",
    "asked_in_vain",
    "copy_behind",
    "partition_compared",
    "range_compared",
    "range_unverified",
    "folder_unverified",
    "identity_renewed",
    "pause_noticed",
    "silent_before_down",
    "write_minted",
    "value_minted",
    "minted_under",
    "minted_for_hint",
    "sibling_hinted",
];

/// What the trace tells.
#[derive(Debug, Default)]
pub(super) struct Steps {
    pub(super) steps: Vec<Step>,
    pub(super) writes: Vec<Written>,
}

impl Steps {
    /// Reads the trace of a run of `plan` with these `keys`. `values` are the values that clients
    /// sent, by their words.
    pub(super) fn read(
        plan: &Plan,
        keys: &[KeyInfo],
        values: &[(u64, ValueId)],
        trace: &Trace,
    ) -> Self {
        let mut reader = Reader {
            words: Words::new(plan, keys),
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
        let (a, b) = (event.a, event.b);
        // A key and a member.
        let hint = || Some((self.hint_key?, *self.words.nodes.get(&b)?));
        let ended = |how| hint().map(|(key, owner)| Did::EndHint { key, owner, how });
        let one = match event.kind {
            "process_start" => Some(Did::Start),
            "disk_sync" => Some(Did::Sync),
            "batch_begun" => Some(Did::BeginBatch(b)),
            "batch_written" => Some(Did::WriteBatch(b)),
            "copy_kept" | "hint_kept" => Some(Did::Ack { batch: b, is_handed_over: false }),
            "delivery_kept" => {
                let taken = self.hint_key.map(Did::TakeHint);
                let ack = Did::Ack { batch: b, is_handed_over: true };
                return taken.into_iter().chain([ack]).collect();
            }
            "vote_asked" => Some(Did::BeginVote),
            "vote_given" => Some(Did::Vote { after: b, vote: vote(a) }),
            "votes_counted" => Some(Did::Decide { after: a, voters: b }),
            "hint_grown" => hint().map(|(key, owner)| Did::GrowHint { key, owner }),
            "hint_sent" => hint().map(|(key, owner)| Did::SendHint { key, owner }),
            "hint_delivered" => ended(HintChange::Delivered),
            "hint_expired" => ended(HintChange::Expired),
            "hint_reresolved" => ended(HintChange::Reresolved),
            "root_wanted" => Some(Did::WantReplica { partition: a, root: b }),
            "root_given" => Some(Did::GiveReplica { partition: a, root: b }),
            "copy_behind" => {
                let both = self.words.keys.get(&a).zip(self.words.nodes.get(&b));
                both.map(|(key, home)| Did::FindBehind { key: *key, home: *home })
            }
            "asked_in_vain" => Some(Did::MissReplica { question: a, at: b }),
            "partition_compared"
                if self.shallow == Some(Event { kind: "exchange_shallow", ..*event }) =>
            {
                None
            }
            "partition_compared" => {
                let Some(with) = self.words.nodes.get(&b).copied() else { return Vec::new() };
                let shift = 64 - self.partitions.ilog2();
                let is_inside = |token: u64| token.checked_shr(shift).unwrap_or(0) == a;
                return self.keys(is_inside).map(|key| Did::Compare { key, with }).collect();
            }
            "range_compared" => {
                return self.keys(|token| (a..=b).contains(&token)).map(Did::Verify).collect();
            }
            "folder_unverified" => Some(Did::DistrustFolder),
            "range_unverified" => ((a, b) == (0, u64::MAX)).then_some(Did::DistrustFolder),
            "identity_renewed" => Some(Did::RenewId),
            "pause_noticed" => Some(Did::NoticePause),
            "silent_before_down" => {
                let member = self.words.nodes.get(&a);
                member.map(|member| Did::TakeForDown { member: *member, silent_ns: b })
            }
            kind => SECOND_LOOKS.contains(&kind).then_some(Did::FindWrong(kind)),
        };
        one.into_iter().collect()
    }

    fn remember(&mut self, event: &Event) {
        match event.kind {
            "hint_key" => self.hint_key = self.words.own.get(&event.a).copied(),
            "exchange_shallow" => self.shallow = Some(*event),
            _ => {}
        }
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
        let (at_ns, place) = (event.at_ns, (event.a, event.b));
        match event.kind {
            "write_minted" => {
                let Some(key) = words.own.get(&event.a).copied() else { return };
                self.places.insert(place, self.writes.len());
                let (value, actor, is_hint, hinted_ns) = (None, 0, false, None);
                self.writes.push(Written { key, node, at_ns, value, actor, is_hint, hinted_ns });
            }
            // These follow at once, and tell more of the same write.
            "value_minted" | "minted_under" | "minted_for_hint" => {
                let Some(last) = self.writes.last_mut().filter(|last| last.at_ns == at_ns) else {
                    return;
                };
                match event.kind {
                    "value_minted" => last.value = self.values.get(&event.b).copied(),
                    "minted_under" => last.actor = event.b,
                    _ => last.is_hint = true,
                }
            }
            "sibling_hinted" => {
                if let Some(at) = self.places.get(&place) {
                    self.writes[*at].hinted_ns.get_or_insert(at_ns);
                }
            }
            _ => {}
        }
    }
}
