//! Changes of the ring and of buckets, and rebalancing.

use super::{Hash, NodeIndex, ReplicaId, RingNumber, event, events};

events! {
    #![note(event::note)]
    [Trigger]
    GivenUp { ring: RingNumber } "was removed from the ring, and stops";
    LeftDataFound { partitions: usize } "finds data of partitions that it gave away: {partitions}";
    OrphansTaken { partitions: usize } "takes partitions that have no giver: {partitions}";
    PartitionHandedOff { partition: u32 }
        "offered its old data of partition {partition} to the present replicas";
    PartitionRemoval { partition: u32 } "begins to remove the data of partition {partition}";
    PartitionRemoved { partition: u32 } "removed the data of partition {partition}";
    ReceiverAsked { partition: u32, outcome: u64 }
        "asked whether partition {partition} was taken over";
    RemovedFromRing { ring: RingNumber, hints: u64 } "hears that it was removed from the ring";
    ReplicaGiven { partition: u32, replica: ReplicaId }
        "gave a replica of partition {partition} away";
    ReplicaHeld { partition: u32, replica: ReplicaId } "holds a replica of partition {partition}";
    ReplicaLeft { partition: u32, replica: ReplicaId }
        "holds a replica of partition {partition} no more";
    ReplicaMoved { partition: u32, from: NodeIndex }
        "says that a replica of partition {partition} has moved";
    ReplicaOutdated { partition: u32 }
        "finds that its data of partition {partition} is from an older ring";
    ReplicaTaken { partition: u32, transfer: Hash } "took a replica of partition {partition} over";
    ResizeStep { ring: RingNumber, slots: u64 } "takes a step to another replication factor";
    RingAdopted { ring: RingNumber, digest: Hash } "took ring {ring}";
    RingClosed { ring: RingNumber } "closed ring {ring}: all data has moved";
    RingDecided { ring: RingNumber, round: u64 } "has a majority for ring {ring}";
    RingVoted { accepted: bool } "votes on a ring";
    WritesPaused { partition: u32 } "pauses writes to partition {partition} while it moves";

    [Step]
    AdmissionAwaited "serves none of its replicas until a ring admits its data directory";
    Admitted { ring: RingNumber } "is admitted by ring {ring}";
    BucketAborted { is_final: bool } "aborts the creation of a bucket";
    BucketBegun { policy: u64 } "begins to create a bucket";
    BucketCreated "created a bucket";
    BucketOrphanAborted "aborts the creation of a bucket that nobody drives";
    EraBegun "begins a new era: most voters have new data directories";
    FirstRingBuilt "builds the first ring from its configuration";
    LastResizeStepWaits "delays the last step to another replication factor";
    OlderCopyAsked { _, at: NodeIndex } "asked an earlier holder for its copy";
    ReclaimBegun { share: u64 } "reclaims the space of removed partitions";
    RemovedPartitionWanted { partition: u32 } "is to get partition {partition} back";
    RingFetchFailed "cannot fetch a newer ring";
    RingFetchHedged "asks one more member for a newer ring";
    RingForked { ring: RingNumber } "finds that another node has a different ring {ring}";
    RootGiven { partition: u32, root: Hash } "begins to hand partition {partition} over";
    RootWanted { partition: u32, root: Hash } "asks to take partition {partition} over";
    StartedInLaterEra { ring: RingNumber } "starts with ring {ring}";
    SuspectNamedLost { _, at: NodeIndex } "is told that a suspect voter is lost";
    VoteAsked "is asked for its vote on a ring";
    VoteGiven { answer: u64, after: u64 } "responds with its vote on a ring";
    VoterLost "finds that a voter is not admitted";
    VotesCounted { after: RingNumber, voters: usize } "counts the votes of {voters} voters";
}
