//! Anti-entropy, read repair, pruning and the collection of tombstones.

use super::{Hash, Member, NodeIndex, Token, Word, Write, event, events};

events! {
    #![note(event::note)]
    [Trigger]
    CollectionBegun { goes_on: bool, keys: usize } "looks for keys that were deleted everywhere";
    ExchangeDone { partition: u32, objects: u64 }
        "ended an exchange of partition {partition}: {objects} objects moved";
    ExchangeFailed { partition: u32, with: NodeIndex }
        "an exchange of partition {partition} ended early";
    ObjectHealed { key: Token, with: NodeIndex } "got {key} by anti-entropy";
    ObjectLetGo { key: Token, with: NodeIndex }
        "dropped older values of {key} from an unverified copy";
    ObjectNotTakenBack { key: Token } "does not take {key} back: it was just collected";
    ObjectSalvaged { key: Token, table: u64 } "saves {key} from damage";
    ObjectUnsalvaged { key: Token, table: u64 } "has no room to save {key} from damage";
    ReadRepair { key: Token, to: NodeIndex }
        "sends the merged answer of a read of {key} to a stale replica";
    TombstoneCollected { key: Token, digest: Hash } "collects {key}: it was deleted everywhere";
    TreeBuilt { partition: u32 } "built the tree of partition {partition}";
    VectorPruned { key: Token, actor: Hash } "drops an old actor from the context of {key}";

    [Step]
    CopiesCompleted { partitions: usize }
        "has compared {partitions} rebuilt partitions with all their replicas";
    CandidatesFull { partition: u32 } "cannot remember all deleted keys of partition {partition}";
    CollectionRepeated { _, home: NodeIndex } "tells a replica again to collect tombstones";
    CollectorChanged { partition: u32 } "now drives the collection in partition {partition}";
    ExchangeShallow { partition: u32, with: Member }
        "left recent writes out of an exchange with {with}";
    OverflowScanned { partition: u32 } "scans partition {partition} for deleted keys";
    PartitionCompared { partition: u32, with: Member } "compared partition {partition} with {with}";
    ProtectionSentBack { key: Token } "sends {key} back for the protection of its actors";
    RangeCompared { first: Token, last: Token } "compared an unverified range with other replicas";
    ReconciledObjectPruned { key: Token } "prunes the context of {key} after a reconciliation";
    RetiredCopyStaysUnverified { partition: u32 }
        "leaves its retired partition {partition} unverified";
    TombstoneConfirmed { key: Token, digest: Hash } "confirms that {key} is deleted";

    [SelfCheck]
    HintedCollected { key: Token } "collects {key}, though a member keeps a hint";
    OldValueSent { key: Word, write: Write } "sends {write} of {key} from an unverified copy";
}
