//! Reads and writes, and what they do to the copies of a key.

use super::{Hash, Member, NodeIndex, Token, Word, Write, event, events};

events! {
    #![note(event::note)]
    [Trigger]
    ActorRetired { _, losses: u64 } "retires its actor: it has lost data";
    CopyChanged { key: Word, siblings: usize }
        "changes its copy of {key}; siblings now: {siblings}";
    CopyKept { key: Token, batch: u64 } "has its copy of {key} in its log, and acks it";
    DotMinted { key: Token, counter: u64 } "mints a dot for a write of {key}";
    FallbackCoordinates { key: Token, owner: NodeIndex }
        "coordinates a write of {key} as a fallback";
    ListingUnverified { key: Token } "lists keys from a range that is unverified";
    LostWriteFound { key: Token } "finds a forwarded write of {key} that was answered late";
    ManySiblings { key: Token, siblings: usize } "{key} has many siblings: {siblings}";
    MintedUnder { key: Token, actor: Hash } "uses an actor for a write of {key}";
    MintedUnverified { _, losses: u64 } "mints on an unverified copy";
    OwnActorLearned { key: Token, epoch: u64 } "finds an actor of its own in a copy of {key}";
    ReadBehind { key: Token } "finds that a read of {key} lacks writes that the client has seen";
    ReadUnverified { key: Token, of: NodeIndex }
        "does not count a reply for {key}: that copy is unverified";
    SeenWritesForgotten { key: Token } "finds no copy of {key} with the writes that the client saw";
    SentFar { key: Token, to: NodeIndex } "sends a write of {key} to a remote datacenter";
    SiblingDropped { key: Word, write: Write } "drops {write} of {key}";
    SiblingHeld { key: Word, write: Write } "holds {write} of {key}";
    SiblingsTooLarge { _, bytes: usize } "refuses a write: the siblings are too large";
    SlowRead { key: Token } "asks one more replica for {key}: the others are slow";
    TooManySiblings { _, siblings: usize } "refuses a write: there are too many siblings";
    ValueMinted { write: Write, content: Hash } "gives {write} its value";
    ValueRenewed { key: Token } "gives the value of {key} a new lifetime";
    WriteForwarded { key: Token, to: NodeIndex } "passes a write of {key} on to a home replica";
    WriteMinted { key: Word, write: Write } "takes the write {write} of {key}";

    [Step]
    AckAbandoned "stops waiting to ack a copy: it is too late";
    AskedInVain { question: u64, at: NodeIndex } "asked a node for a replica that has moved";
    ClockOverruled { key: Token, by_ms: i64 }
        "corrects its clock by {by_ms} ms for {key}, as the replicas say";
    CopyBehind { key: Token, home: Member } "finds the copy of {key} on {home} stale";
    RepairNotHeld { key: Token, home: Member }
        "cannot repair {key} on {home}, which does not hold its replica now";
    CopyDigested { digest: Hash, context: Hash } "has a new digest of a copy";
    CopyKeptApart { key: Token } "keeps a write of {key} apart from its unverified copy";
    CreationAwaited { key: Token } "waits for {key} to get a value";
    DatacenterGone { key: Token } "has no replica of {key} left in a remote datacenter";
    EpochsAheadOfClock { _, epochs: u64 } "finds its epochs ahead of its clock";
    FallbackReplied { key: Token, at: NodeIndex } "counts a fallback's response for {key}";
    FillingReplicaPassedOver { key: Token } "does not read {key} from a replica that is filling";
    FreedFallbackTaken { key: Token, at: NodeIndex } "sends {key} to a fallback that became free";
    LoneReplyTaken { key: Token, of: Member } "ends a read of {key} with the reply of {of} alone";
    NextHolderIsFallback { key: Token, at: NodeIndex }
        "takes the next holder of {key} as a fallback";
    OnlyCandidateRefused { question: u64, at: NodeIndex } "is refused by a new replica's only node";
    ReadOverdue { key: Token } "ends a read of {key} after its deadline";
    RemoteFallbackAsked { key: Token } "is no fallback for {key}: its datacenter has no replica";
    RenewalOf { key: Word, content: Hash } "renews a value of {key}";
    RetiredReplicaPassedOver { key: Token } "does not use its retired replica of {key}";
    RoomAwaitedAgain "waits again for room in its log";
    SearchPassedOwnNode { key: Token } "skips itself in the search for a moving replica of {key}";
    StampedBy { id: Hash, epoch: u64 } "stamps a write with its actor";
    StampedWith { unix_ms: u64, counter: u64 } "stamps a write with its clock";
    TimestampsRead { key: Token } "reads {key} before a write: a timestamp is in the future";
    TokenShortened { key: Token, actors: usize } "shortens the context of {key} for a client";
    WatchedReplicaRetired { key: Token } "stops watching {key} on a retired replica";
}
