//! Events in words: what a click on one of them tells.

use super::Event;
use super::names::Names;

/// The groups of events that the page can hide, in the order of its switches.
pub(super) const GROUPS: [&str; 8] = [
    "copies",
    "hints and repair",
    "members",
    "ring",
    "processes",
    "storage",
    "disk calls",
    "connections",
];

const COPIES: usize = 0;
const REPAIR: usize = 1;
const MEMBERS: usize = 2;
const RING: usize = 3;
const PROCESSES: usize = 4;
const STORAGE: usize = 5;
const DISK: usize = 6;
const CONNECTIONS: usize = 7;

/// Kinds with their groups and their words. `{key}` is the key of the first number, `{node}` and
/// `{owner}` are the members of the first and the second one, `{write}` is the write of the second
/// one, and `{a}` and `{b}` are the numbers themselves.
const KINDS: &[(&str, usize, &str)] = &[
    ("copy_changed", COPIES, "changes its copy of {key}; siblings now: {b}"),
    ("copy_kept", COPIES, "has its copy of {key} in its log, and acks it"),
    ("dot_minted", COPIES, "mints a dot for a write of {key}"),
    ("fallback_coordinates", COPIES, "coordinates a write of {key} as a fallback"),
    ("final_copy", COPIES, "a final copy is read"),
    ("lost_write_found", COPIES, "finds a forwarded write of {key} that was answered late"),
    ("value_renewed", COPIES, "gives the value of {key} a new lifetime"),
    ("many_siblings", COPIES, "{key} has many siblings: {b}"),
    ("minted_unverified", COPIES, "mints on an unverified copy"),
    ("read_unverified", COPIES, "does not count a reply for {key}: that copy is unverified"),
    ("sibling_dropped", COPIES, "drops {write} of {key}: it was replaced"),
    ("sibling_held", COPIES, "holds {write} of {key}"),
    ("slow_read", COPIES, "asks one more replica for {key}: the others are slow"),
    ("write_forwarded", COPIES, "passes a write of {key} on to a home replica"),
    ("write_minted", COPIES, "takes the write {write} of {key}"),
    ("exchange_done", REPAIR, "ended an exchange of partition {a}: {b} objects moved"),
    ("exchange_failed", REPAIR, "an exchange of partition {a} ended early"),
    ("hint_delivered", REPAIR, "drops its hint of {key} for {owner}, which has it"),
    ("hint_expired", REPAIR, "drops an old hint of {key} for {owner}"),
    ("hint_kept", REPAIR, "has a hint of {key} in its log, and acks it"),
    ("hint_refused", REPAIR, "has no room for a hint of {key} for {owner}"),
    ("hint_reresolved", REPAIR, "gave a hint of {key} for {owner} to the present home replicas"),
    ("hint_stored", REPAIR, "keeps a hint of {key} for {owner}"),
    ("object_healed", REPAIR, "got {key} by anti-entropy"),
    ("object_let_go", REPAIR, "dropped older values of {key} from an unverified copy"),
    ("object_not_taken_back", REPAIR, "does not take {key} back: it was just collected"),
    ("object_salvaged", REPAIR, "saves {key} from damage"),
    ("object_unsalvaged", REPAIR, "has no room to save {key} from damage"),
    ("old_hints_dropped", REPAIR, "drops old hints: {b}"),
    ("read_repair", REPAIR, "sends the merged answer of a read of {key} to a stale replica"),
    ("sibling_hinted", REPAIR, "puts {write} of {key} into a hint"),
    ("collection_begun", REPAIR, "looks for keys that were deleted everywhere"),
    ("tombstone_collected", REPAIR, "collects {key}: it was deleted everywhere"),
    ("tree_built", REPAIR, "built the tree of partition {a}"),
    ("vector_pruned", REPAIR, "drops an old actor from the context of {key}"),
    ("generation_raised", MEMBERS, "raises its generation to {b}"),
    ("identity_renewed", MEMBERS, "takes a new node id"),
    ("member_down", MEMBERS, "takes {node} for down"),
    ("member_restarted", MEMBERS, "heard that {node} has restarted"),
    ("member_stopped", MEMBERS, "heard that {node} has stopped"),
    ("member_suspect", MEMBERS, "suspects {node}"),
    ("member_unreachable", MEMBERS, "takes {node} for unreachable"),
    ("member_up", MEMBERS, "takes {node} for up"),
    ("rpc_connected", CONNECTIONS, "is connected to {node}"),
    ("rpc_deadline", CONNECTIONS, "calls to {node} without an answer in time: {b}"),
    ("rpc_lost", CONNECTIONS, "lost the connection to {node}; open calls: {b}"),
    ("rpc_silent", CONNECTIONS, "hears nothing on a connection to {node}"),
    ("given_up", RING, "was removed from the ring, and stops"),
    ("partition_handed_off", RING, "offered its old data of partition {a} to the present replicas"),
    ("partition_removal", RING, "begins to remove the data of partition {a}"),
    ("partition_removed", RING, "removed the data of partition {a}"),
    ("replica_given", RING, "gave a replica of partition {a} away"),
    ("replica_held", RING, "holds a replica of partition {a}"),
    ("replica_left", RING, "holds a replica of partition {a} no more"),
    ("replica_outdated", RING, "finds that its data of partition {a} is from an older ring"),
    ("replica_taken", RING, "took a replica of partition {a} over"),
    ("ring_adopted", RING, "took ring {a}"),
    ("removed_from_ring", RING, "hears that it was removed from the ring"),
    ("replica_moved", RING, "says that a replica of partition {a} has moved"),
    ("ring_closed", RING, "closed ring {a}: all data has moved"),
    ("writes_paused", RING, "pauses writes to partition {a} while it moves"),
    (
        "disk_lost_pending",
        PROCESSES,
        "its disk loses {a} changes that were not synced, and keeps {b}",
    ),
    ("fault_begins", PROCESSES, "{fault}"),
    ("fault_ends", PROCESSES, "over: {fault}"),
    ("panic", PROCESSES, "panics"),
    ("power_loss", PROCESSES, "loses its power"),
    ("process_exit", PROCESSES, "its process ends"),
    ("process_kill", PROCESSES, "its process is killed"),
    ("process_start", PROCESSES, "its process starts"),
    ("disk_sync", DISK, "syncs a file"),
    ("disk_sync_failed", DISK, "cannot sync a file"),
    ("disk_write", DISK, "writes {b} bytes to a file"),
    ("compaction_done", STORAGE, "merged tables"),
    ("compaction_failed", STORAGE, "cannot merge tables"),
    ("flush_failed", STORAGE, "cannot write a memtable to a table"),
    (
        "folder_unverified",
        STORAGE,
        "its whole folder is unverified: no copy in it counts until it was compared",
    ),
    ("log_released", STORAGE, "removes segments of its log: {a}"),
    ("log_stalled", STORAGE, "cannot write its log, and retries"),
    ("memtable_flushed", STORAGE, "wrote a memtable to a table; keys: {a}"),
    (
        "range_unverified",
        STORAGE,
        "a range of its keys is unverified: no copy there counts until it was compared",
    ),
    ("range_verified", STORAGE, "a range of its keys is verified"),
    ("recovery_step", STORAGE, "begins step {a} of the recovery of its old folder"),
    ("segment_replayed", STORAGE, "has read its log; records: {b}"),
    ("segment_rolled", STORAGE, "begins a new segment of its log"),
    ("snapshot_made", STORAGE, "made a snapshot"),
    ("snapshot_restored", STORAGE, "starts on a snapshot, with a new node id"),
    ("table_lost", STORAGE, "lost a table"),
    ("table_written", STORAGE, "wrote a table; keys: {b}"),
    ("torn_tail_cut", STORAGE, "cut {b} torn bytes off the end of its log"),
];

/// The group of a kind.
pub(super) fn group(kind: &str) -> usize {
    if let Some((_, group, _)) = KINDS.iter().find(|(known, _, _)| *known == kind) {
        return *group;
    }
    let begins = |with: &[&str]| with.iter().any(|with| kind.starts_with(with));
    match kind {
        _ if begins(&["disk_"]) => DISK,
        _ if begins(&["tcp_", "datagram_", "rpc_"]) => CONNECTIONS,
        _ if begins(&["name_", "generation_"]) => MEMBERS,
        _ if begins(&["ring_", "replica_", "partition_", "resize_", "receiver_"]) => RING,
        _ if begins(&["process_", "clock_", "node_", "folder_", "copy_ended"]) => PROCESSES,
        _ => STORAGE,
    }
}

/// The event in words, without its time and its machine.
pub(super) fn words(names: &Names<'_>, event: &Event) -> String {
    let Some((_, _, text)) = KINDS.iter().find(|(kind, _, _)| *kind == event.kind) else {
        return event.kind.replace('_', " ");
    };
    let mut told = (*text).to_owned();
    let mut fill = |place: &str, what: &dyn Fn() -> String| {
        if told.contains(place) {
            told = told.replace(place, &what());
        }
    };
    fill("{key}", &|| match names.words.key(event.a) {
        Some(key) => names.key(key).to_owned(),
        None => "a key".to_owned(),
    });
    fill("{fault}", &|| {
        let fault = names.plan.faults.iter().find(|fault| u64::from(fault.id) == event.a);
        fault.map_or_else(|| "a fault".to_owned(), |fault| super::needed::fault(&fault.what))
    });
    fill("{node}", &|| names.node(event.a));
    fill("{owner}", &|| names.node(event.b));
    fill("{write}", &|| names.write(event.b));
    fill("{a}", &|| event.a.to_string());
    fill("{b}", &|| event.b.to_string());
    told
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_with_words_is_listed_once() {
        let mut kinds: Vec<&str> = KINDS.iter().map(|(kind, _, _)| *kind).collect();
        let count = kinds.len();
        kinds.sort_unstable();
        kinds.dedup();
        assert_eq!(kinds.len(), count);
        let others = ["disk_", "fault_", "process_", "power_", "final_", "panic"];
        for kind in kinds {
            let is_known = crate::events::NODE.contains(&kind)
                || others.iter().any(|other| kind.starts_with(other));
            assert!(is_known, "no node notes {kind}");
        }
    }
}
