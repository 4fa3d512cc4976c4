//! What the two numbers of an event stand for.

/// Meaning of a number, with the name of its field.
#[derive(Clone, Copy, Debug)]
pub(super) enum Number {
    /// None: it is not shown.
    Nothing,
    /// A count, a size or a number of something.
    Count(&'static str),
    /// A hash, such as the token of a key.
    Hash(&'static str),
    /// The hash of a member's name.
    Member(&'static str),
    /// The index of a member in the ring.
    Index(&'static str),
    /// The number of a ring.
    Ring(&'static str),
}

use Number::{Count, Hash, Index, Member, Nothing, Ring};

/// Token of a key: `GET /v1/cluster/where/{bucket}/{key}` shows that of a key by its name.
const KEY: Number = Hash("key");
const OWNER: Number = Member("owner");
const MEMBER: Number = Member("member");
const PEER: Number = Member("peer");
const PARTITION: Number = Count("partition");

/// The events whose numbers have a meaning that is worth a word, sorted.
const MEANINGS: &[(&str, Number, Number)] = &[
    ("actor_retired", Nothing, Count("losses")),
    ("ballot_refused", KEY, Count("refusals")),
    ("collection_begun", Count("goes_on"), Count("keys")),
    ("compaction_done", Count("from_level"), Count("bytes")),
    ("compaction_failed", Count("from_level"), Count("to_level")),
    ("copy_kept", KEY, Nothing),
    ("edit_begun", Count("bytes"), Count("edit")),
    ("epochs_reserved", Nothing, Count("through")),
    ("exchange_done", PARTITION, Count("objects")),
    ("exchange_failed", PARTITION, Index("with")),
    ("fallback_coordinates", KEY, Index("owner")),
    ("flush_failed", Nothing, Count("table")),
    ("folder_unverified", Nothing, Count("is_restored")),
    ("generation_raised", Nothing, Count("generation")),
    ("given_up", Ring("ring"), Nothing),
    ("hint_delivered", KEY, OWNER),
    ("hint_expired", KEY, OWNER),
    ("hint_kept", KEY, Nothing),
    ("hint_refused", KEY, OWNER),
    ("hint_reresolved", KEY, OWNER),
    ("hint_stored", KEY, OWNER),
    ("hints_carried", Nothing, Count("below")),
    ("http_connection_timed_out", Nothing, Count("phase")),
    ("incomplete_manifest_dropped", Nothing, Count("manifest")),
    ("incomplete_segment_dropped", Nothing, Count("segment")),
    ("left_data_found", Count("partitions"), Nothing),
    ("listing_unverified", KEY, Nothing),
    ("log_recovered", Nothing, Count("batch")),
    ("log_released", Count("segments"), Count("first")),
    ("log_stalled", Nothing, Count("batch")),
    ("lost_write_found", KEY, Nothing),
    ("manifest_created", Nothing, Count("manifest")),
    ("many_siblings", KEY, Count("siblings")),
    ("member_down", MEMBER, Count("incarnation")),
    ("member_restarted", MEMBER, Count("incarnation")),
    ("member_stopped", MEMBER, Count("incarnation")),
    ("member_suspect", MEMBER, Count("incarnation")),
    ("member_unreachable", MEMBER, Count("incarnation")),
    ("member_up", MEMBER, Count("incarnation")),
    ("memtable_flushed", Count("keys"), Count("bytes")),
    ("memtable_sealed", Count("keys"), Count("bytes")),
    ("minted_unverified", Nothing, Count("losses")),
    ("object_healed", KEY, Index("with")),
    ("object_let_go", KEY, Index("with")),
    ("object_not_taken_back", KEY, Nothing),
    ("object_salvaged", KEY, Count("table")),
    ("object_unsalvaged", KEY, Count("table")),
    ("old_hints_dropped", Nothing, Count("hints")),
    ("orphans_taken", Count("partitions"), Nothing),
    ("other_process_outdone", Count("other_generation"), Count("generation")),
    ("own_actor_learned", KEY, Count("epoch")),
    ("partition_handed_off", PARTITION, Nothing),
    ("partition_removal", PARTITION, Nothing),
    ("partition_removed", PARTITION, Nothing),
    ("range_unverified", Hash("first"), Hash("last")),
    ("range_verified", Hash("first"), Hash("last")),
    ("read_repair", KEY, Index("to")),
    ("read_unverified", KEY, Index("of")),
    ("receiver_asked", PARTITION, Count("outcome")),
    ("recovery_step", Count("step"), Count("other_generation")),
    ("removed_from_ring", Ring("ring"), Count("hints")),
    ("replica_given", PARTITION, Count("replica")),
    ("replica_held", PARTITION, Count("replica")),
    ("replica_left", PARTITION, Count("replica")),
    ("replica_moved", PARTITION, Index("from")),
    ("replica_outdated", PARTITION, Nothing),
    ("replica_taken", PARTITION, Hash("transfer")),
    ("reserve_missing", Nothing, Count("bytes")),
    ("reserve_restored", Nothing, Count("bytes")),
    ("resize_step", Ring("ring"), Count("slots")),
    ("ring_adopted", Ring("ring"), Hash("digest")),
    ("ring_closed", Ring("ring"), Nothing),
    ("ring_decided", Ring("ring"), Count("round")),
    ("ring_voted", Count("accepted"), Nothing),
    ("rpc_connected", PEER, Count("generation")),
    ("rpc_deadline", PEER, Count("calls")),
    ("rpc_lost", PEER, Count("calls")),
    ("rpc_overloaded", Nothing, Nothing),
    ("rpc_queue_full", PEER, Nothing),
    ("rpc_silent", PEER, Nothing),
    ("segment_replayed", Nothing, Count("records")),
    ("segment_rolled", Nothing, Count("segment")),
    ("sent_far", KEY, Index("to")),
    ("siblings_too_large", Nothing, Count("bytes")),
    ("slow_read", KEY, Nothing),
    ("snapshot_made", Count("tables"), Count("entries")),
    ("snapshot_restored", Nothing, Hash("id")),
    ("table_lost", Hash("first"), Hash("last")),
    ("table_written", Nothing, Count("keys")),
    ("tombstone_collected", KEY, Hash("digest")),
    ("too_many_siblings", Nothing, Count("siblings")),
    ("torn_edit_cut", Nothing, Count("bytes")),
    ("torn_tail_cut", Nothing, Count("bytes")),
    ("tree_built", PARTITION, Nothing),
    ("vector_pruned", KEY, Hash("actor")),
    ("votes_recovered", Count("partitions"), Count("missing")),
    ("write_forwarded", KEY, Index("to")),
    ("writes_paused", PARTITION, Nothing),
];

/// Returns what the two numbers of an event mean. Without an entry they are shown as they are.
pub(super) fn meaning(kind: &str) -> [Number; 2] {
    match MEANINGS.binary_search_by_key(&kind, |(name, _, _)| *name) {
        Ok(at) => [MEANINGS[at].1, MEANINGS[at].2],
        Err(_) => [Hash("token"), Count("detail")],
    }
}

/// The names of all events that have an entry, sorted.
pub fn described() -> impl Iterator<Item = &'static str> {
    MEANINGS.iter().map(|(name, _, _)| *name)
}
