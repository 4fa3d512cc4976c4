//! Reads the evidence about the steps of nodes.

use std::collections::{BTreeMap, BTreeSet};

use starling_world::trace::{Event, Trace};

use crate::events::Words;
use crate::history::{Held, KeyIndex};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::protocol::{Note, Noted, Probe, Protocol};
use crate::observed::registers::RegisterStep;
use crate::plan::Scenario;

/// The kinds of events that [`read`] needs.
pub(super) const KINDS: &[&str] = &[
    "asked_in_vain",
    "batch_begun",
    "batch_written",
    "collection_probed",
    "convergence_probed",
    "copy_digested",
    "damage_found",
    "disk_sync",
    "disk_sync_dir",
    "folder_unverified",
    "helpers_counted",
    "hint_delivered",
    "hint_key",
    "hint_logged",
    "hint_recovered",
    "hint_sent",
    "hint_stored",
    "hint_unlogged",
    "hints_opened",
    "kept_write_dropped",
    "kept_write_refused",
    "log_cut",
    "log_stalled",
    "minted_under",
    "partition_handed_off",
    "partition_removed",
    "process_start",
    "proposal_chosen",
    "proposal_held",
    "range_compared",
    "rare_rival_proposer",
    "read_overdue",
    "register_voted",
    "replica_given",
    "replica_held",
    "replica_left",
    "replica_moved",
    "replica_outdated",
    "root_given",
    "root_wanted",
    "round_begun",
    "segment_rolled",
    "sibling_held",
    "sibling_hinted",
    "standing_given",
    "tombstone_collected",
    "tombstone_confirmed",
    "trees_probed",
    "votes_recovered",
    "voting_begins",
    "write_minted",
];

pub(super) fn read(plan: &Scenario, trace: &Trace, observed: &mut Observed) {
    let words = Words::new(plan, &observed.history.keys);
    let mut tokens = vec![0; observed.history.keys.len()];
    for (token, keys) in &words.sharing {
        keys.iter().for_each(|key| tokens[key.0 as usize] = *token);
    }
    let removes = plan.changes.iter().any(|c| !c.remove.is_empty() || !c.lost.is_empty());
    let has_fences = removes || plan.changes_copies();
    let mut protocol = Protocol { tokens, has_fences, ..Protocol::default() };
    let mut reader = Reader {
        words,
        partition_bits: plan.settings.partitions.ilog2(),
        stored: Vec::new(),
        hint_key: None,
        moved: 0,
    };
    for event in trace.events() {
        // Nodes are the first machines that a run adds. The harness is number 0.
        let number = event.process.machine.number();
        if number == 0 {
            protocol.probes.extend(probe(event));
        } else if number as usize <= plan.nodes.len() && !observed.steps.is_empty() {
            let note = |what| Note { at_ns: event.at_ns, node: NodeNo(number), what };
            protocol.notes.extend(reader.noted(event).map(note));
            reader.remember(event);
        }
    }
    observed.protocol = protocol;
    observed.rings.held.extend(first_holders(plan, trace));
    observed.rings.held.sort_by_key(|held| held.from_ns);
}

/// The replicas that nodes held from the first ring on, and gave away. A process that starts in
/// that ring emits no event for what it holds.
fn first_holders(plan: &Scenario, trace: &Trace) -> Vec<Held> {
    let mut processes = BTreeMap::new();
    let mut first = Vec::new();
    for &Event { at_ns, process, kind, a: partition, b: replica } in trace.events() {
        let node = NodeNo(process.machine.number());
        if kind == "process_start" && node.0 as usize <= plan.nodes.len() {
            processes.insert(node, (at_ns, BTreeSet::new()));
        } else if let "replica_held" | "replica_left" = kind
            && let Some((from_ns, known)) = processes.get_mut(&node)
            && known.insert(partition)
            && kind == "replica_left"
        {
            let (from_ns, to_ns) = (*from_ns, Some(at_ns));
            first.push(Held { partition, replica, node, from_ns, to_ns, is_given: true });
        }
    }
    first
}

/// A number beyond `u32` stands for "none".
fn probe(&Event { kind, a, b, .. }: &Event) -> Option<Probe> {
    let found = u32::try_from(a).ok();
    match kind {
        "convergence_probed" => Some(Probe::Converged { in_time: a == 1, bound_ms: b }),
        "trees_probed" => Some(Probe::Trees { node: NodeNo(b.try_into().ok()?), wrong: found }),
        "collection_probed" => Some(Probe::Collected { left: found.map(KeyIndex), bound_ms: b }),
        _ => None,
    }
}

/// Joins events that a node emits directly after each other.
struct Reader {
    words: Words,
    partition_bits: u32,
    /// The dots that were stored since the last one was minted, with the words of their keys.
    stored: Vec<(u64, u64)>,
    /// The key of the next event about a hint.
    hint_key: Option<KeyIndex>,
    /// The partition that a request has just missed.
    moved: u64,
}

impl Reader {
    fn remember(&mut self, &Event { kind, a, b, .. }: &Event) {
        match kind {
            "sibling_held" | "sibling_hinted" => self.stored.push((a, b)),
            "write_minted" => self.stored.clear(),
            "hint_key" => self.hint_key = self.words.own.get(&a).copied(),
            "replica_moved" => self.moved = a,
            _ => {}
        }
    }

    fn noted(&self, &Event { kind, a, b, .. }: &Event) -> Option<Noted> {
        let owner = || self.words.nodes.get(&b).copied();
        let remote = || self.hint_key.filter(|_| owner().is_none());
        Some(match kind {
            "process_start" => Noted::Started,
            "disk_sync" => Noted::FileSynced,
            "disk_sync_dir" => Noted::DirectorySynced,
            "batch_begun" => Noted::BatchBegun,
            "segment_rolled" => Noted::SegmentRolled,
            "batch_written" => Noted::BatchWritten(b),
            "log_stalled" => Noted::LogStalled,
            "log_cut" => Noted::LogCut(b),
            "hint_stored" => Noted::HintStored { token: a, owner: owner() },
            "hint_logged" => Noted::HintLogged { hint: a, batch: b },
            "hint_unlogged" => Noted::HintUnlogged { hint: a, batch: b },
            "hint_recovered" => Noted::HintRecovered { hint: a, batch: b },
            "hints_opened" => Noted::HintsOpened,
            "hint_sent" => Noted::RemoteHintSent { key: remote()?, owner: b },
            "hint_delivered" => Noted::RemoteHintDelivered { key: remote()?, owner: b },
            "damage_found" => Noted::Damaged { first: a, last: b },
            "range_compared" => Noted::Compared { first: a, last: b },
            "root_wanted" => {
                let first = a.checked_shl(64 - self.partition_bits).unwrap_or(0);
                Noted::Compared { first, last: first | (u64::MAX >> self.partition_bits) }
            }
            "kept_write_dropped" => Noted::KeptWriteDropped(a),
            "kept_write_refused" => Noted::KeptWriteRefused(a),
            "write_minted" => {
                let is_stored = self.stored.contains(&(a, b));
                Noted::Minted { key: *self.words.own.get(&a)?, dot: b, is_stored }
            }
            "minted_under" => Noted::ActorUsed(b),
            "copy_digested" => Noted::Digested { digest: a, context: b },
            "tombstone_confirmed" => {
                Noted::TombstoneConfirmed { key: *self.words.keys.get(&a)?, digest: b }
            }
            "tombstone_collected" => {
                Noted::TombstoneCollected { key: *self.words.keys.get(&a)?, digest: b }
            }
            "folder_unverified" => Noted::Register(RegisterStep::VotesLost),
            "voting_begins" => Noted::Register(RegisterStep::VotingBegins),
            "helpers_counted" => Noted::Register(RegisterStep::Recovered { helpers: a }),
            "votes_recovered" => Noted::Register(RegisterStep::VotesStored { missing: b }),
            "standing_given" => Noted::Register(RegisterStep::Helped { partition: a }),
            "round_begun" => Noted::Register(RegisterStep::RoundBegun { request: b }),
            "register_voted" => Noted::Register(RegisterStep::Voted { partition: a, request: b }),
            "proposal_held" => Noted::Register(RegisterStep::Held { proposal: b }),
            "proposal_chosen" => Noted::Register(RegisterStep::Chosen { proposal: b }),
            "rare_rival_proposer" => Noted::Register(RegisterStep::Rival),
            "read_overdue" => Noted::ReadOverdue(a),
            "root_given" => Noted::HandOverBegun(a),
            "replica_given" => Noted::HandedOver(a),
            "replica_outdated" => Noted::Outdated(a),
            "partition_handed_off" => Noted::HandedOff(a),
            "partition_removed" => Noted::Removed(a),
            "asked_in_vain" => Noted::Missed { question: a, partition: self.moved },
            _ => return None,
        })
    }
}
