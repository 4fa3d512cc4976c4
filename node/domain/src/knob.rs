//! Knobs: limits that a simulated run may make small, as in FoundationDB.
//!
//! A run has too little data to fill a page of 256 KiB, so the code for a second page would never
//! run. `knob::PAGE_BYTES.or(PAGE_BYTES)` is small throughout a run whose plan names that knob. In
//! production it is `PAGE_BYTES`, and costs nothing.

use starling_runtime::rare::knob;

use crate::event;

/// Limits of one kind.
#[derive(Clone, Copy, Debug)]
pub struct Knob {
    /// Its name in a plan's list `rare`.
    pub name: &'static str,
    least: usize,
    most: usize,
}

impl Knob {
    const fn new(name: &'static str, least: usize, most: usize) -> Self {
        Self { name, least, most }
    }

    /// This run's small value, or else the `usual` one.
    #[inline(always)]
    pub fn or(self, usual: usize) -> usize {
        match knob(self.name) {
            Some(number) => usual.min(self.least + number as usize % (self.most - self.least + 1)),
            None => usual,
        }
    }
}

/// The bytes that a node reads from its own storage at once.
pub const PAGE_BYTES: Knob = Knob::new(event::RareSmallPages::NAME, 1, 400);
/// The entries that it takes from a memtable or from its hints at once.
pub const STEP_ENTRIES: Knob = Knob::new(event::RareSmallSteps::NAME, 1, 4);
/// The bytes of a file that it reads or writes at once.
pub const FILE_PIECE: Knob = Knob::new(event::RareSmallPieces::NAME, 512, 4_096);
/// The entries of a table in memory that only saves work.
pub const SHORTCUTS: Knob = Knob::new(event::RareSmallTables::NAME, 1, 3);
/// The locks that all keys share.
pub const KEY_LOCKS: Knob = Knob::new(event::RareFewLocks::NAME, 1, 4);
/// The keys in one round of tombstone collection.
pub const COLLECTION_KEYS: Knob = Knob::new(event::RareSmallCollections::NAME, 3, 8);
/// The deleted and expiring keys that a node remembers. It finds the others by scans.
pub const CANDIDATES: Knob = Knob::new(event::RareFewCandidates::NAME, 4, 12);
/// The bytes of the rounds that wait for their second survey.
pub(crate) const ROUNDS_BYTES: Knob = Knob::new(COLLECTION_KEYS.name, 32 << 10, 64 << 10);
/// The partitions in one message.
pub const PARTITIONS: Knob = Knob::new(event::RareFewPartitions::NAME, 2, 7);
/// The bytes in a page of a listing.
pub const LISTING_BYTES: Knob = Knob::new(event::RareSmallListings::NAME, 1, 2_000);
/// The buckets that a partition counts. Further ones must be listed.
pub(crate) const CENSUS_BUCKETS: Knob = Knob::new(LISTING_BYTES.name, 1, 3);
/// The keys in a leaf of a Merkle tree. With few, trees get deep and are rebuilt.
pub(crate) const LEAF_KEYS: Knob = Knob::new(event::RareSmallLeaves::NAME, 1, 1);
/// The keys, or ranges of keys, in one message of an exchange.
pub const EXCHANGE_KEYS: Knob = Knob::new(event::RareShortKeyLists::NAME, 1, 5);
/// The bytes of objects in one message of an exchange.
pub const EXCHANGE_BYTES: Knob = Knob::new(event::RareSmallExchanges::NAME, 1, 400);
/// The hashes in one message of an exchange. One step down a tree takes 128.
pub const EXCHANGE_HASHES: Knob = Knob::new(event::RareFewHashes::NAME, 128, 256);

/// The knobs of anti-entropy.
pub const OF_EXCHANGES: &[Knob] =
    &[PARTITIONS, SHORTCUTS, LEAF_KEYS, EXCHANGE_KEYS, EXCHANGE_BYTES, EXCHANGE_HASHES];

/// The knobs of the background work that must keep up with writes.
pub const OF_BACKLOGS: &[Knob] = &[COLLECTION_KEYS, CANDIDATES];

/// The knobs that multiply round trips. The documented times do not allow for that on slow links.
pub const OF_MESSAGES: &[Knob] = &[PARTITIONS, LISTING_BYTES, EXCHANGE_KEYS, EXCHANGE_BYTES];
