//! What an engine was given, what it returned, and what a node relies on. Only the simulator gets
//! these: it compares them with a model of each engine, and with the disk.

use super::{Hash, Member, ReplicaId, Token, Word, event, events, fields};

events! {
    #![note(event::note)]
    [Step]
    /// Comes before the entries of a read. It began after so many writes of this engine.
    EngineRead { after: u64, is_verified: bool } "reads from its engine";
    /// Comes before the entry of a write.
    EngineWritten { batch: u64 } "writes to its engine";
    /// Comes before each entry.
    EntryAt { key: Token } "its engine is at {key}";
    /// The digest is 0 if the key has no object.
    EntryIs { key: Word, digest: Hash } "its engine has an entry of {key}";
    /// Comes after the entry of a write with a value that never expires.
    EntryLasts { digest: Hash } "has written a lasting value";
    /// Comes after the entries of a scan. There are no others strictly between these tokens.
    EntriesEnd { low: Token, high: Token } "has scanned a range of its keys";
    /// The world says whether it is durable.
    FileTrusted { promise: Promise, is_durable: bool } "relies on a file";
    LogTrusted { promise: Promise, batch: u64 } "relies on its log up to batch {batch}";
    TicketTaken { key: Word, batch: u64 } "will ack its copy of {key} after batch {batch}";
    /// The holdings in that file follow.
    RingFileStored "has its ring file on the disk";
    /// `of` is a replica's id and a partition. `mask` has a bit for that one and the next 63.
    HoldingsStored { of: (u32, u32), mask: u64 } "has holdings in its ring file";
    UnverifiedStored { first: Token, last: Token } "has an unverified range in its manifest";
    ReplicaResponded { key: Token, replica: ReplicaId } "responds for a replica of {key}";
    CopyServed { key: Token } "sends a copy of {key} that counts in a read";
    HandOffAcked { key: Word, digest: Hash } "acks a copy of {key} that its sender removes next";
    StateVoted { key: Word, digest: Hash } "votes with its state of {key}";
    /// `round` is the key's token XOR the request's id. `vote` is the replica's id, and 1 if its
    /// accepted proposal has the promised ballot.
    VoteSent { round: Hash, vote: (u32, u32) } "sends its vote";
    /// `ring` is the digest of the proposer's ring.
    RoundWon { round: Hash, ring: Hash } "wins a round";
    ReadWon { round: Hash, ring: Hash } "reads a register without a round of writes";
    /// `sibling` is the word of the key XOR that of the dot.
    UnverifiedValueSent { sibling: Hash, to: Member } "sends {to} a value of its unverified copy";
    /// Here and below, `object` is the word of the key XOR the digest of its object.
    ReplicateReceived { object: Hash, from: Member } "gets an object in a Replicate from {from}";
    StoreFarReceived { object: Hash, from: Member } "gets an object in a StoreFar from {from}";
    DeliverHintReceived { object: Hash, from: Member } "gets an object in a DeliverHint from {from}";
    ExchangeReceived { object: Hash, from: Member } "gets an object in an Exchange with {from}";
    /// Comes after the change of a copy that the merge has made.
    ObjectMerged { key: Word, object: Hash } "has merged an object into its copy of {key}";
}

/// A step that is right only if something is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promise(u64);

macro_rules! promises {
    ($($number:literal $name:ident $words:literal,)*) => {
        impl Promise {
            $(#[doc = $words] pub const $name: Self = Self($number);)*

            /// What the node did.
            pub const fn words(self) -> &'static str {
                match self.0 { $($number => $words,)* _ => "made a promise" }
            }
        }
    };
}

promises! {
    1 BATCH "took a batch of its log for written",
    2 TABLE "put a table into its manifest",
    3 MANIFEST "acted on an edit of its manifest",
    4 STATE "acted on a file with its state",
    5 QUARANTINE "took a table for quarantined",
    6 SNAPSHOT "acked a snapshot",
    7 TAKE_OVER "asked to take a replica over",
    8 VERIFIED "marked a copy as verified",
    9 COMPLETE "marked a copy as complete",
    10 SURVEY "confirmed tombstones",
    11 REMOVED "took a partition for removed",
    12 VOTING "began to vote with recovered votes",
}

fields! {
    Promise: Number, |promise| promise.0, |n| Promise(n);
}
