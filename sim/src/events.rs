//! The names of all typed events, so that a sweep shows which never happened, and what the numbers
//! in events stand for.
//!
//! A test compares the list with the node's source.

use std::collections::BTreeMap;

use starling::domain::key::{Key, murmur3};

use crate::history::{KeyIndex, KeyInfo};
use crate::machine::NodeNo;
use crate::plan::Plan;

/// Every event of the node, sorted.
pub const NODE: &[&str] = &[
    "actor_retired",
    "ballot_refused",
    "collection_begun",
    "compaction_done",
    "compaction_failed",
    "copy_changed",
    "copy_kept",
    "dot_minted",
    "edit_begun",
    "epochs_reserved",
    "exchange_done",
    "exchange_failed",
    "fallback_coordinates",
    "floor_raised",
    "flush_failed",
    "folder_unverified",
    "generation_raised",
    "given_up",
    "hint_delivered",
    "hint_expired",
    "hint_kept",
    "hint_refused",
    "hint_reresolved",
    "hint_stored",
    "hints_carried",
    "http_connection_timed_out",
    "identity_renewed",
    "incomplete_manifest_dropped",
    "incomplete_segment_dropped",
    "left_data_found",
    "listing_unverified",
    "log_recovered",
    "log_released",
    "log_stalled",
    "lost_write_found",
    "manifest_created",
    "many_siblings",
    "member_down",
    "member_forgotten",
    "member_restarted",
    "member_stopped",
    "member_suspect",
    "member_unreachable",
    "member_up",
    "memtable_flushed",
    "memtable_sealed",
    "minted_under",
    "minted_unverified",
    "name_contested",
    "name_wanted",
    "object_healed",
    "object_let_go",
    "object_not_taken_back",
    "object_salvaged",
    "object_unsalvaged",
    "old_hints_dropped",
    "orphans_taken",
    "other_process_outdone",
    "own_actor_learned",
    "own_write_forgotten",
    "own_write_found",
    "partition_handed_off",
    "partition_removal",
    "partition_removed",
    "proposer_given_up",
    "proposer_passed_over",
    "proposer_slow",
    "range_unverified",
    "range_verified",
    "read_behind",
    "read_repair",
    "read_unverified",
    "receiver_asked",
    "recovery_step",
    "register_unsettled",
    "removed_from_ring",
    "replica_given",
    "replica_held",
    "replica_left",
    "replica_moved",
    "replica_outdated",
    "replica_taken",
    "reserve_lent",
    "reserve_missing",
    "reserve_restored",
    "resize_step",
    "ring_adopted",
    "ring_closed",
    "ring_decided",
    "ring_voted",
    "round_repeated",
    "rpc_connected",
    "rpc_deadline",
    "rpc_lost",
    "rpc_overloaded",
    "rpc_queue_full",
    "rpc_silent",
    "seen_writes_forgotten",
    "segment_replayed",
    "segment_rolled",
    "sent_far",
    "sibling_dropped",
    "sibling_held",
    "sibling_hinted",
    "siblings_too_large",
    "slow_read",
    "snapshot_made",
    "snapshot_restored",
    "table_lost",
    "table_written",
    "tombstone_collected",
    "too_many_siblings",
    "torn_edit_cut",
    "torn_tail_cut",
    "tree_built",
    "value_minted",
    "value_renewed",
    "vector_pruned",
    "votes_recovered",
    "write_forwarded",
    "write_minted",
    "writes_paused",
];

/// The steps of a node that only the oracle reads: no fault is tied to them, and no sweep counts
/// them. Sorted.
pub const STEPS: &[&str] = &[
    "ack_abandoned",
    "asked_in_vain",
    "batch_begun",
    "batch_hurried",
    "batch_written",
    "bucket_aborted",
    "bucket_begun",
    "bucket_created",
    "bucket_orphan_aborted",
    "collection_repeated",
    "collector_changed",
    "copy_behind",
    "copy_digested",
    "copy_kept_apart",
    "copy_met_hint",
    "creation_awaited",
    "damage_found",
    "datacenter_gone",
    "delivery_kept",
    "epochs_ahead_of_clock",
    "era_begun",
    "exchange_shallow",
    "fallback_replied",
    "filling_replica_passed_over",
    "freed_fallback_taken",
    "goodbye_to_absent",
    "helpers_counted",
    "hint_end_refused",
    "hint_grown",
    "hint_home_left",
    "hint_key",
    "hint_logged",
    "hint_met_newer_ring",
    "hint_recovered",
    "hint_sent",
    "hint_unlogged",
    "hints_opened",
    "idle_connection_dropped",
    "kept_write_dropped",
    "kept_write_refused",
    "kept_write_removed",
    "last_resize_step_waits",
    "log_cut",
    "minted_for_hint",
    "next_holder_is_fallback",
    "old_hint_kept",
    "old_suspicions_ignored",
    "older_copy_asked",
    "only_candidate_refused",
    "own_hint_found",
    "owner_saved_early",
    "partition_compared",
    "pause_noticed",
    "proposal_chosen",
    "proposal_held",
    "protected_for_long_hint",
    "protection_sent_back",
    "range_compared",
    "read_overdue",
    "reclaim_begun",
    "reconciled_object_pruned",
    "recovery_ended",
    "register_voted",
    "remote_fallback_asked",
    "removed_partition_wanted",
    "renewal_of",
    "retired_copy_stays_unverified",
    "retired_replica_passed_over",
    "ring_fetch_failed",
    "ring_fetch_hedged",
    "room_awaited_again",
    "root_given",
    "root_wanted",
    "round_begun",
    "search_passed_own_node",
    "silent_before_down",
    "stamped_by",
    "stamped_with",
    "standing_given",
    "started_in_later_era",
    "suspect_named_lost",
    "token_shortened",
    "tombstone_confirmed",
    "unverified_write_refused",
    "vote_asked",
    "vote_given",
    "voter_lost",
    "votes_counted",
    "voting_begins",
    "watched_replica_retired",
];

/// What a node notes only if it looks at its work again and finds it wrong. Sorted.
pub const SECOND_LOOKS: &[&str] = &[
    "foreign_answered",
    "hinted_collected",
    "live_value_collected",
    "minority_decided",
    "old_value_sent",
    "unhelped_suspicion",
    "unsettled_counted",
    "unsynced_hand_off_acked",
    "unsynced_voted",
    "unverified_answered",
];

/// The rare paths of the node, which a plan can switch on: each is an event too. Sorted.
pub const RARE: &[&str] = &[
    "rare_background_full",
    "rare_cache_miss",
    "rare_early_fallback",
    "rare_early_flush",
    "rare_early_forgetting",
    "rare_early_reread",
    "rare_late_collection",
    "rare_late_copy",
    "rare_late_hint_end",
    "rare_late_install",
    "rare_late_repair",
    "rare_late_vote",
    "rare_new_manifest",
    "rare_new_segment",
    "rare_rival_proposer",
    "rare_slow_exchange",
    "rare_slow_flush",
    "rare_slow_hand_over",
    "rare_small_batch",
];

/// Events of clients that do what clients seldom do.
pub const CLIENTS: &[&str] = &[
    "client_context_of_yesterday",
    "client_context_wrong",
    "client_pair_at_limit",
    "client_pair_too_large",
    "client_piles_up",
    "client_pipelined",
];

/// Events that show what only some plans have: access tokens, commands and large clusters.
pub(crate) const EXTRAS: &[&str] = &[
    "access_response",
    "client_each_with_resize",
    "client_global",
    "client_sloppy_with_resize",
    "cluster_large_datacenters",
    "cluster_many_nodes",
    "cluster_many_partitions",
    "cluster_slow_wan",
    "creation_granted",
    "creation_refused",
    "creation_undecided",
    "may_stop_no",
    "may_stop_yes",
    "ring_advice_followed",
    "ring_autojoin",
    "ring_rejoin",
    "ring_replace",
    "ring_rescue",
    "ring_weight",
    "ring_zone",
    "secret_rotation_step",
    "token_revoked",
];

/// What the oracle counts and does not accuse.
pub const ORACLE: &[&str] = &["false_sibling", "timed_answer"];

/// The nodes and keys that words in events stand for. An event names a member by the first word of
/// its name's murmur3, and a key by its token or, if it must be told from others with the same
/// token, by its own [word](Key::word).
#[derive(Debug)]
pub struct Words {
    /// The node with each word.
    pub nodes: BTreeMap<u64, NodeNo>,
    /// The first key with each token.
    pub keys: BTreeMap<u64, KeyIndex>,
    /// All keys with each token.
    pub sharing: BTreeMap<u64, Vec<KeyIndex>>,
    /// The key with each word of its own.
    pub own: BTreeMap<u64, KeyIndex>,
}

impl Words {
    /// The words of the nodes of `plan` and of `keys`.
    pub fn new(plan: &Plan, keys: &[KeyInfo]) -> Self {
        let word = |node: NodeNo| murmur3(node.to_string().as_bytes()).0;
        let nodes = plan.node_numbers().into_iter().map(|n| (word(n), n)).collect();
        let (mut tokens, mut own) = (BTreeMap::new(), BTreeMap::new());
        let mut sharing: BTreeMap<u64, Vec<KeyIndex>> = BTreeMap::new();
        for (place, info) in keys.iter().enumerate() {
            let (bucket, name) = info.name.split_once('/').unwrap_or_default();
            if let Ok(key) = Key::new(bucket, name) {
                own.insert(key.word(), KeyIndex(place as u32));
                tokens.entry(key.token().0).or_insert(KeyIndex(place as u32));
                sharing.entry(key.token().0).or_default().push(KeyIndex(place as u32));
            }
        }
        Self { nodes, keys: tokens, sharing, own }
    }

    /// The key that a number stands for, be it a token or a word.
    pub fn key(&self, number: u64) -> Option<KeyIndex> {
        self.own.get(&number).or(self.keys.get(&number)).copied()
    }
}

/// The name of the machine with this number. Numbers follow the order in which a run adds machines:
/// nodes, clients, the observer, operators. The harness is number 0.
pub fn machine_name(plan: &Plan, number: u32) -> String {
    let number = number as usize;
    let (nodes, clients) = (plan.nodes.len(), plan.clients.len());
    match number {
        0 => "harness".to_owned(),
        n if n <= nodes => format!("n{n}"),
        n if n <= nodes + clients => format!("c{}", n - nodes),
        _ => "observer".to_owned(),
    }
}

/// The folders whose code notes events and has mutants, from this crate's folder.
#[cfg(test)]
pub(crate) const NODE_SOURCES: [&str; 4] =
    ["../node/domain/src", "../node/rpc/src", "../node/storage/src", "../node/src"];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::{NODE, RARE, SECOND_LOOKS, STEPS};

    #[test]
    fn every_event_and_rare_path_of_the_node_is_listed() {
        for (calls, lists) in [
            (&["event::note("][..], &[NODE, STEPS, SECOND_LOOKS][..]),
            (&["rare::path(", "rare::pause("], &[RARE]),
        ] {
            let mut noted = BTreeSet::new();
            for source in super::NODE_SOURCES {
                collect(&Path::new(env!("CARGO_MANIFEST_DIR")).join(source), calls, &mut noted);
            }
            let listed = lists.concat();
            let names: BTreeSet<String> = listed.iter().map(|name| (*name).to_owned()).collect();
            assert_eq!(noted, names, "left: what the node names; right: sim/src/events.rs");
            assert_eq!(listed.len(), names.len(), "a name is in two lists");
            assert!(lists.iter().all(|list| list.is_sorted()));
        }
    }

    #[test]
    fn every_event_that_operators_see_described_exists() {
        for name in starling::http::debug::described() {
            assert!(NODE.contains(&name), "{name}: see node/src/http/debug/meanings.rs");
        }
        assert!(starling::http::debug::described().is_sorted());
    }

    fn collect(folder: &Path, calls: &[&str], noted: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                collect(&path, calls, noted);
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            for call in calls.iter().flat_map(|call| text.split(call).skip(1)) {
                if let Some(name) = call.trim_start().strip_prefix('"') {
                    noted.insert(name.split('"').next().unwrap_or_default().to_owned());
                }
            }
        }
    }
}
