//! The storage engine and the data directory.

use super::{Hash, Token, event, events};

events! {
    #![note(event::note)]
    [Trigger]
    CompactionDone { from_level: usize, bytes: u64 } "merged tables";
    CompactionFailed { from_level: usize, to_level: usize } "cannot merge tables";
    EditBegun { bytes: u64, edit: u64 } "begins an edit of its manifest";
    EpochsReserved { _, through: u64 } "reserves epochs for its actors";
    FlushFailed { _, table: u64 } "cannot write a memtable to a table";
    FolderUnverified { _, is_restored: bool }
        "its whole folder is unverified: no copy in it counts until it was compared";
    IncompleteManifestDropped { _, manifest: u64 } "drops an incomplete manifest";
    IncompleteSegmentDropped { _, segment: u64 } "drops an incomplete segment of its log";
    LogRecovered { _, batch: u64 } "can write its log again";
    LogReleased { segments: usize, first: u64 } "removes segments of its log: {segments}";
    LogStalled { _, batch: u64 } "cannot write its log, and retries";
    ManifestCreated { _, manifest: u64 } "begins a new manifest";
    MemtableFlushed { keys: usize, bytes: u64 } "wrote a memtable to a table; keys: {keys}";
    MemtableSealed { keys: usize, bytes: u64 } "seals a memtable; keys: {keys}";
    RangeUnverified { first: Token, last: Token }
        "a range of its keys is unverified: no copy there counts until it was compared";
    RangeVerified { first: Token, last: Token } "a range of its keys is verified";
    RecoveryStep { step: u64, other_generation: u64 }
        "begins step {step} of the recovery of its old folder";
    ReserveLent { _, bytes: u64 } "frees its reserve of disk space";
    ReserveMissing { _, bytes: u64 } "has no room for its reserve of disk space";
    ReserveRestored { _, bytes: u64 } "has its reserve of disk space again";
    SegmentReplayed { _, records: u64 } "has read its log; records: {records}";
    SegmentRolled { _, segment: u64 } "begins a new segment of its log";
    SnapshotMade { tables: u64, entries: u64 } "made a snapshot";
    SnapshotRestored { _, id: Hash } "starts on a snapshot, with a new node id";
    TableLost { first: Token, last: Token } "lost a table";
    TableWritten { _, keys: u64 } "wrote a table; keys: {keys}";
    TornEditCut { _, bytes: usize } "cut {bytes} torn bytes off the end of its manifest";
    TornTailCut { _, bytes: u64 } "cut {bytes} torn bytes off the end of its log";

    [Counted]
    LongLogReplayed { _, memtables: usize } "has read a log of {memtables} memtables";

    [Step]
    BatchBegun { _, batch: u64 } "begins to write a batch";
    BatchHurried { _, batch: u64 } "ends a batch early: a caller waits for it";
    BatchWritten { _, batch: u64 } "wrote a batch";
    DamageFound { first: Token, last: Token } "finds damage in a range of its keys";
    DiskHung "finds that its disk hangs";
    DiskLow { _, free: u64 } "takes no new values: {free} bytes of its disk are free";
    KeptWriteDropped { key: Token } "drops a write of {key} that it kept apart";
    KeptWriteRefused { key: Token } "has no room to keep a write of {key} apart";
    KeptWriteRemoved { key: Token } "drops a kept write of {key}: its partition was removed";
    LogCut { _, first_batch: u64 } "no longer needs the start of its log";
    DirectoryFoundOld "finds that its data directory is old";
    WitnessesAsked "has let its peers say whether its data directory is old";
    RecoveryEnded "ends the recovery of its old folder";
    UnverifiedWriteRefused { key: Token } "has no room for a write to its unverified copy of {key}";
    TableFileClosed "closes the file of a table, to open another";
}
