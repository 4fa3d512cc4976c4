//! The block cache: keeps unpacked blocks of all tables of one engine, within a budget.
//!
//! It uses S3-FIFO (Yang et al., "FIFO Queues are All You Need for Cache Eviction", SOSP 2023):
//!
//! ```text
//! new block ──► small queue ──► main queue ◄─┐ read since the last round: one more round
//!                    │              └────────┘
//!                    └──► ghosts: ids of blocks that were dropped
//! ```
//!
//! - While there is room, a new block goes to the small queue. From there it moves on if it was
//!   read twice more; otherwise it is dropped and its id becomes a ghost.
//! - A block whose id is a ghost was read before: it goes to the main queue. There it gets one more
//!   round for each read in the last round, three at most.
//!
//! So blocks that are read once never push out blocks that are read often, and a hit only counts.
//!
//! One thing differs from the paper. When the cache is full, a block that is read for the first
//! time is not kept, only its id. Most of these blocks are not read again, and to keep and drop
//! them costs more than to unpack the few that are. Their memory is reused: see
//! [`take_buffer`](BlockCache::take_buffer).
//!
//! The cache is deterministic: no clock, no thread, no random hash. Blocks are spread over a few
//! shards, each with a lock and a share of the budget, so that readers seldom wait for each other.
//!
//! Invariant: neither the blocks nor the ghosts of a shard ever weigh more than its share.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use bytes::{Bytes, BytesMut};

use super::TableId;
use super::files::FileCache;
use starling_domain::event;
use starling_domain::hash::fmix64;
use starling_runtime::rare;
use starling_runtime::sync::lock;

/// Least size of a shard. With fewer than a few hundred blocks, its queues are too short to tell
/// which blocks are read often.
const SHARD_BYTES_MIN: u64 = 4 << 20;
const SHARDS_MAX: u64 = 16;
/// Memory that a block takes beside its bytes: its places in a queue and in the map.
const BLOCK_OVERHEAD_BYTES: u64 = 128;
/// Most free buffers that are kept.
const BUFFERS_MAX: usize = 4;
/// Buffers larger than this are not kept.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// Most reads in a round that count.
const READS_MAX: u8 = 3;

/// The id of a block: its table and its offset there.
pub(super) type BlockId = (TableId, u64);

/// A cache of unpacked blocks. See the top of this file.
#[derive(Debug)]
pub struct BlockCache {
    shards: Box<[Mutex<Shard>]>,
    buffers: Mutex<Vec<BytesMut>>,
    hits: AtomicU64,
    misses: AtomicU64,
    pub(crate) files: FileCache,
}

/// The result of a lookup.
#[derive(Debug)]
pub(super) enum Lookup {
    /// The block's payload.
    Hit(Bytes),
    /// Not cached. The caller reads the block and [inserts](BlockCache::insert) it.
    MissAndKeep,
    /// Not cached, and not worth it yet. The caller reads the block into a free buffer.
    Miss,
}

/// Counters and size of a cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheStats {
    /// Lookups that found their block, since the start.
    pub hits: u64,
    /// Lookups that did not.
    pub misses: u64,
    /// Memory in use, in bytes.
    pub bytes: u64,
}

impl BlockCache {
    /// Creates a cache that holds at most `budget_bytes`; 0: nothing.
    pub fn new(budget_bytes: u64) -> Self {
        Self::with_files(budget_bytes, FileCache::new(usize::MAX))
    }

    /// The same for tables whose files may be closed, and so must stay until they are dropped.
    pub(crate) fn with_files(budget_bytes: u64, files: FileCache) -> Self {
        let count = (budget_bytes / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
        let shard = || Mutex::new(Shard::new(budget_bytes / count));
        let shards = (0..count).map(|_| shard()).collect();
        Self {
            shards,
            buffers: Mutex::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
            files,
        }
    }

    /// Returns the counters and the size at this moment.
    pub fn stats(&self) -> CacheStats {
        let bytes = self.shards.iter().map(|shard| lock(shard).blocks_bytes()).sum();
        CacheStats {
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
            bytes,
        }
    }

    /// Looks a block up.
    pub(super) fn get(&self, id: BlockId) -> Lookup {
        let found = match rare::path(event::RareCacheMiss::NAME) {
            true => Lookup::Miss,
            false => self.shard(id).get(id),
        };
        let hit = matches!(found, Lookup::Hit(_));
        let counter = if hit { &self.hits } else { &self.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        found
    }

    /// Returns a buffer of at least `len` arbitrary bytes, for a block that is not kept.
    pub(super) fn take_buffer(&self, len: usize) -> BytesMut {
        let buffer = lock(&self.buffers).pop();
        let mut buffer = buffer.unwrap_or_default();
        if buffer.len() < len {
            buffer.resize(len, 0);
        }
        buffer
    }

    /// Returns the memory of a block to the free buffers, unless it is still shared.
    pub(super) fn return_buffer(&self, payload: Bytes) {
        let Ok(buffer) = payload.try_into_mut() else { return };
        let mut buffers = lock(&self.buffers);
        if buffers.len() < BUFFERS_MAX && buffer.capacity() <= BUFFER_BYTES_MAX {
            buffers.push(buffer);
        }
    }

    /// Caches a block. A block larger than half a shard is not kept.
    pub(super) fn insert(&self, id: BlockId, payload: Bytes) {
        self.shard(id).insert(id, payload);
    }

    fn shard(&self, id: BlockId) -> MutexGuard<'_, Shard> {
        let number = hash(id) % self.shards.len() as u64;
        lock(&self.shards[number as usize])
    }
}

fn hash((table, offset): BlockId) -> u64 {
    fmix64(offset ^ fmix64(table.0))
}

/// Hashes the two numbers of a [`BlockId`], with the same result in every process.
#[derive(Debug, Default)]
struct Mix(u64);

impl Hasher for Mix {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, n: u64) {
        self.0 = fmix64(self.0.rotate_left(23) ^ n);
    }
}

#[derive(Debug)]
enum Slot {
    /// A block, and how often it was read since it joined its queue.
    Cached { payload: Bytes, reads: u8 },
    /// The id of a block that was dropped, or seen once.
    Ghost,
}

#[derive(Debug)]
struct Shard {
    budget: u64,
    slots: HashMap<BlockId, Slot, BuildHasherDefault<Mix>>,
    small: Queue,
    main: Queue,
    /// Ghosts, oldest first. An id stays here when its block is cached again.
    ghosts: Queue,
}

/// Ids and weights of blocks, oldest first.
#[derive(Debug, Default)]
struct Queue {
    ids: VecDeque<(BlockId, u64)>,
    bytes: u64,
}

impl Queue {
    fn push(&mut self, id: BlockId, weight: u64) {
        self.ids.push_back((id, weight));
        self.bytes += weight;
    }

    fn pop(&mut self) -> Option<(BlockId, u64)> {
        let (id, weight) = self.ids.pop_front()?;
        self.bytes -= weight;
        Some((id, weight))
    }
}

impl Shard {
    fn new(budget: u64) -> Self {
        Self {
            budget,
            slots: HashMap::default(),
            small: Queue::default(),
            main: Queue::default(),
            ghosts: Queue::default(),
        }
    }

    fn blocks_bytes(&self) -> u64 {
        self.small.bytes + self.main.bytes
    }

    fn get(&mut self, id: BlockId) -> Lookup {
        let blocks = self.small.ids.len() + self.main.ids.len();
        let bytes = self.blocks_bytes();
        match self.slots.get_mut(&id) {
            Some(Slot::Cached { payload, reads }) => {
                *reads = (*reads + 1).min(READS_MAX);
                Lookup::Hit(payload.clone())
            }
            Some(Slot::Ghost) => Lookup::MissAndKeep,
            // There is room for another block of mean size.
            None if blocks == 0 || bytes + bytes / blocks as u64 <= self.budget => {
                Lookup::MissAndKeep
            }
            None => {
                self.slots.insert(id, Slot::Ghost);
                self.add_ghost(id, bytes / blocks as u64);
                Lookup::Miss
            }
        }
    }

    fn insert(&mut self, id: BlockId, payload: Bytes) {
        let weight = payload.len() as u64 + BLOCK_OVERHEAD_BYTES;
        if weight > self.budget / 2 {
            return;
        }
        match self.slots.insert(id, Slot::Cached { payload, reads: 0 }) {
            None => self.small.push(id, weight),
            Some(Slot::Ghost) => self.main.push(id, weight),
            // Two readers missed it at once. It is in a queue already, with the same bytes.
            Some(Slot::Cached { .. }) => {}
        }
        while self.blocks_bytes() > self.budget {
            if self.small.bytes > self.budget / 10 || self.main.ids.is_empty() {
                self.shrink_small();
            } else {
                self.shrink_main();
            }
        }
    }

    /// Moves the oldest block of the small queue to the main one, or drops it.
    fn shrink_small(&mut self) {
        let Some((id, weight)) = self.small.pop() else { return };
        match self.slots.get_mut(&id) {
            Some(Slot::Cached { reads, .. }) if *reads > 1 => {
                *reads = 0;
                self.main.push(id, weight);
            }
            Some(slot) => {
                *slot = Slot::Ghost;
                self.add_ghost(id, weight);
            }
            None => {}
        }
    }

    /// Gives the oldest block of the main queue another round, or drops it.
    fn shrink_main(&mut self) {
        let Some((id, weight)) = self.main.pop() else { return };
        match self.slots.get_mut(&id) {
            Some(Slot::Cached { reads, .. }) if *reads > 0 => {
                *reads -= 1;
                self.main.push(id, weight);
            }
            Some(_) | None => {
                self.slots.remove(&id);
            }
        }
    }

    fn add_ghost(&mut self, id: BlockId, weight: u64) {
        self.ghosts.push(id, weight);
        while self.ghosts.bytes > self.budget {
            let Some((id, _)) = self.ghosts.pop() else { return };
            if matches!(self.slots.get(&id), Some(Slot::Ghost)) {
                self.slots.remove(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: usize = 1000;

    fn id(n: u64) -> BlockId {
        (TableId(1), n)
    }

    /// Looks a block up as a table does, and caches it if it should. Returns true on a hit.
    fn read(cache: &BlockCache, n: u64) -> bool {
        match cache.get(id(n)) {
            Lookup::Hit(payload) => {
                assert_eq!(*payload, vec![n as u8; BLOCK], "the payload of another block");
                return true;
            }
            Lookup::MissAndKeep => cache.insert(id(n), vec![n as u8; BLOCK].into()),
            Lookup::Miss => {}
        }
        false
    }

    fn is_cached(cache: &BlockCache, n: u64) -> bool {
        matches!(cache.get(id(n)), Lookup::Hit(_))
    }

    fn read_once(cache: &BlockCache, n: u64) {
        read(cache, n);
    }

    #[test]
    fn cache_stays_within_its_budget() {
        for budget in [0, 500, 3000, 100_000, 40 << 20] {
            let cache = BlockCache::new(budget);
            let mut random = 1u64;
            for _ in 0..20_000 {
                random = fmix64(random.wrapping_add(1));
                read(&cache, random % 300 + (random >> 60) * 1000);
                assert!(cache.stats().bytes <= budget);
            }
            let (blocks, ghosts) =
                cache.shards.iter().map(lock).fold((0, 0), |(blocks, ghosts), s| {
                    assert!(s.ghosts.bytes <= s.budget);
                    let ids = s.small.ids.len() + s.main.ids.len();
                    assert!(s.slots.len() <= ids + s.ghosts.ids.len(), "a slot is in no queue");
                    (blocks + ids, ghosts + s.ghosts.ids.len())
                });
            let most = budget as usize / BLOCK;
            assert!(blocks <= most && ghosts <= most, "{blocks} blocks, {ghosts} ghosts of {most}");
        }
    }

    #[test]
    fn blocks_read_often_survive_a_scan() {
        let cache = BlockCache::new(100 * (BLOCK as u64 + BLOCK_OVERHEAD_BYTES));
        for _ in 0..4 {
            (0..50).for_each(|n| read_once(&cache, n));
        }
        for n in 1000..2000 {
            read(&cache, n);
            // Other reads of the popular blocks continue during the scan.
            if n % 20 == 0 {
                (0..50).for_each(|n| read_once(&cache, n));
            }
        }
        let kept = (0..50).filter(|n| is_cached(&cache, *n)).count();
        assert!(kept >= 45, "{kept} of 50 are left");
        let scanned = (1000..2000).filter(|n| is_cached(&cache, *n)).count();
        assert!(scanned < 60, "{scanned} of the scan are left");
    }

    #[test]
    fn block_that_is_read_again_soon_is_kept() {
        let cache = BlockCache::new(100 * (BLOCK as u64 + BLOCK_OVERHEAD_BYTES));
        (0..150).for_each(|n| read_once(&cache, n));
        assert!(is_cached(&cache, 5), "there was room");
        assert!(!read(&cache, 120) && !read(&cache, 130), "there was no room");
        (1000..1080).for_each(|n| read_once(&cache, n));
        assert!(read(&cache, 120) && read(&cache, 130), "they were read twice");
        assert!(!read(&cache, 105), "its ghost is gone");
        assert!(!read(&cache, 105), "its ghost is back");
        assert!(read(&cache, 105));
    }

    #[test]
    fn free_buffers_are_reused_unless_shared() {
        let cache = BlockCache::new(0);
        let first = cache.take_buffer(1000);
        assert!(first.len() >= 1000);
        let memory = first.as_ptr();
        let payload = first.freeze();
        let held = payload.slice(3..5);
        cache.return_buffer(payload.clone());
        assert_ne!(cache.take_buffer(10).as_ptr(), memory, "it is shared");
        drop(held);
        cache.return_buffer(payload);
        assert_eq!(cache.take_buffer(10).as_ptr(), memory);
        cache.return_buffer(vec![0; BUFFER_BYTES_MAX + 1].into());
        assert!(lock(&cache.buffers).is_empty(), "too large to keep");
    }

    #[test]
    fn hits_and_misses_are_counted() {
        let cache = BlockCache::new(1 << 20);
        assert!(!read(&cache, 1) && read(&cache, 1) && !read(&cache, 2));
        let stats = cache.stats();
        assert_eq!((stats.hits, stats.misses), (1, 2));
        assert_eq!(stats.bytes, 2 * (BLOCK as u64 + BLOCK_OVERHEAD_BYTES));
        assert!(!matches!(cache.get((TableId(2), 1)), Lookup::Hit(_)), "another table");
    }
}
