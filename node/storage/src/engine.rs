//! The engine: opens a folder, answers reads, takes writes.

use std::ops::Bound;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex as StdMutex};
use std::{fmt, io};

use tokio::sync::Mutex;

use super::checkpoint::{self, Checkpoint, CheckpointError};
use super::commits::Ticket;
use super::commits::group_commit::Urgency;
use super::commits::log_writer::LogWriter;
use super::disk_watch::presence::Guard;
use super::error::{ClaimError, OpenError, ReadError, RenewError, ReserveError, WriteError};
use super::hints::{Hint, HintStats};
use super::identity::{EpochBlock, Identity, IdentityFile, Past};
use super::local_copy::LocalCopy;
use super::log::append::{Device, Disk};
use super::opening::{self, Files, Opened};
use super::quarantine::Quarantine;
use super::recent_writes::RecentWrites;
use super::recovery::Recovery;
use super::registers::Registers;
use super::shared::{Shared, Write};
use super::snapshot::{Page, Snapshot};
use super::stats::Stats;
use super::table::BlockCache;
use super::tree::merge::Merge;
use super::tree::store::Store;
use super::tree::{MemoryLookup, MemoryPage, flush};
use super::verified::ranges::TokenRange;
use super::verified::salvage::salvage;
use super::watermarks::Watermarks;
use super::{Options, compaction, reserve};
use starling_domain::key::Key;
use starling_domain::knob;
use starling_domain::object::Object;
use starling_domain::recovery::Evidence;
use starling_runtime::fs::{self, FileLock};
use starling_runtime::sync;
use starling_runtime::{mutant, task};

/// The file that an open engine holds locked.
pub(super) const LOCK: &str = "lock";

/// Entries of the memtable that a scan copies at most while it holds the lock once.
const SCAN_STEP: usize = 256;

/// [`Engine::caught_up`] waits while more than this is pending.
const BACKGROUND_PENDING_BYTES_MAX: usize = 8 << 20;

/// An open data folder. Clones share it. When the last clone is dropped without
/// [`close`](Engine::close), what is pending is still written in the background.
#[derive(Clone)]
pub struct Engine {
    pub(super) shared: Arc<Shared>,
    pub(super) folder: Arc<Path>,
    pub(super) quarantine: Arc<Quarantine>,
    pub(super) log_writes: Arc<RecentWrites>,
    pub(super) manifest_writes: Arc<RecentWrites>,
    pub(super) watermarks: Arc<StdMutex<Watermarks>>,
    pub(super) incomplete: Arc<StdMutex<std::collections::BTreeSet<u32>>>,
    pub(super) registers: Arc<StdMutex<Registers>>,
    pub(super) recovery: Arc<Recovery>,
    pub(super) admission: Arc<StdMutex<super::admission::Stored>>,
    cache: Arc<BlockCache>,
    identity: Arc<StdMutex<Identity>>,
    /// `None` once the engine has ended: then another process may have the folder.
    pub(super) identity_file: Arc<Mutex<Option<IdentityFile>>>,
    /// Held while a checkpoint is written.
    checkpointing: Arc<Mutex<()>>,
    _closer: Arc<Closer>,
}

impl fmt::Debug for Engine {
    /// Names the node alone: the rest is too much.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine").field("identity", &self.identity()).finish_non_exhaustive()
    }
}

/// Closes the engine when its last clone is dropped.
#[derive(Debug)]
struct Closer(Arc<Shared>);

impl Drop for Closer {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Opening and closing.
impl Engine {
    /// Opens the folder `dir` for the node of `cluster` that lives in it. Makes both if there is no
    /// folder, or an empty one. Takes the folder's lock, raises the generation, reads the log back,
    /// and cuts a torn tail. All of it is durable when this returns.
    ///
    /// # Errors
    /// [`OpenError`]. Nothing that was durable in the folder has changed, except the generation.
    pub async fn open(dir: &Path, cluster: &str, options: Options) -> Result<Self, OpenError> {
        Self::open_boxed(dir, cluster, options).await
    }

    /// An `async fn` is compiled in each crate that awaits it, with all tasks that it spawns. The
    /// box keeps that work in this crate.
    #[inline(never)]
    fn open_boxed<'a>(
        dir: &'a Path,
        cluster: &'a str,
        options: Options,
    ) -> Pin<Box<dyn Future<Output = Result<Self, OpenError>> + Send + 'a>> {
        Box::pin(Self::open_on(Disk, dir, cluster, options))
    }

    /// [`open`](Engine::open), with the log on `device`.
    pub(super) async fn open_on<D: Device + Clone>(
        device: D,
        dir: &Path,
        cluster: &str,
        options: Options,
    ) -> Result<Self, OpenError> {
        options.check()?;
        fs::create_dir_all(dir).await.map_err(OpenError::disk("create", dir))?;
        let lock = lock(dir).await?;
        reserve::release(dir).await;
        let files = Files::list(dir).await?;
        files.make_private(dir).await;
        let identity_file = IdentityFile::open(dir, cluster, files.any()).await?;
        let id = identity_file.folder_id();
        let past = identity_file.past();
        let opened = opening::open(device, dir, (id, past), options, &files).await?;
        let Opened { shared, log, last_batch, store, cache, lost } = opened;

        let recovery = Recovery::load(dir, shared.hints.now_ms()).await?;
        let admission = super::admission::load(dir).await?;
        let log_writes = log.recent_writes.clone();
        let engine = Self::start(shared, cache, &store, log_writes, recovery, identity_file);
        *starling_runtime::sync::lock(&engine.admission) = admission;
        let log_writer = LogWriter::new(log, Guard::new(&engine), last_batch);
        engine.spawn_tasks(log_writer, store, lock);
        if let Some((before, damage)) = &lost {
            salvage(&engine.shared, before, damage).await;
        }
        if past == Past::Restored {
            if options.unverified_at_birth {
                engine.note_evidence(Evidence::Snapshot);
                engine.save_directory().await.map_err(OpenError::disk("write", dir))?;
                // Programs that use the engine alone run no recovery.
                engine.retire_hints(u64::MAX).await.map_err(OpenError::disk("write", dir))?;
            }
            // Only now: until here a crash must leave a folder that is known to be restored.
            if let Some(file) = engine.identity_file.lock().await.as_mut() {
                file.forget_restored().await;
            }
        }
        Ok(engine)
    }

    fn start<D>(
        shared: Arc<Shared>,
        cache: Arc<BlockCache>,
        store: &Store<D>,
        log_writes: Arc<RecentWrites>,
        recovery: Recovery,
        identity_file: IdentityFile,
    ) -> Self {
        Self {
            folder: identity_file.folder().into(),
            quarantine: store.quarantine.clone(),
            log_writes,
            manifest_writes: store.manifest_writes.clone(),
            watermarks: Arc::default(),
            incomplete: Arc::default(),
            registers: Arc::default(),
            recovery: Arc::new(recovery),
            admission: Arc::default(),
            cache,
            identity: Arc::new(StdMutex::new(identity_file.identity())),
            identity_file: Arc::new(Mutex::new(Some(identity_file))),
            checkpointing: Arc::default(),
            _closer: Arc::new(Closer(shared.clone())),
            shared,
        }
    }

    /// Spawns the log writer and the tasks for tables. The last one to end frees the folder.
    fn spawn_tasks<D: Device>(&self, log_writer: LogWriter<D>, store: Store<D>, lock: FileLock) {
        let store = Arc::new(store);
        let flushes = task::spawn(run_flushes(store.clone()));
        let compactions = task::spawn(run_compactions(store.clone()));
        let removals = task::spawn(store.clone().run_removals());
        let shared = self.shared.clone();
        let identity_file = self.identity_file.clone();
        shared.commits.set_inline_writer(Box::new(log_writer.clone()));
        // Detached: it ends with the engine, and `close` waits for that.
        drop(task::spawn(async move {
            log_writer.run(&shared.commits).await;
            shared.commits.writer_ended();
            // They end soon after the engine was closed. An error says that the process ends.
            let _ended = flushes.await;
            let _ended = compactions.await;
            let _ended = removals.await;
            store.close().await;
            // The lock goes after the last write to the folder, and before `close` returns.
            drop(identity_file.lock().await.take());
            drop(lock);
            shared.ended();
        }));
    }

    /// Keeps [room](Options::reserve_bytes) on the disk for the next start from now on. Call it
    /// once this start has written all that it must: until then it may use the room itself, and no
    /// tables are written. While the disk is full, writes are refused and reads go on. The engine
    /// tries again by itself.
    pub async fn hold_reserve(&self) {
        if self.shared.options.reserve_bytes > 0 {
            reserve::hold(&self.shared, &self.identity_file).await;
        }
    }

    /// Frees the room of the reserve for a while, in which writes are refused. False: it has none.
    pub async fn lend_reserve(&self) -> bool {
        reserve::lend(&self.shared, &self.identity_file).await
    }

    /// Says whether the node leaves the ring. Then hints may end while the reserve is missing.
    pub fn set_leaving(&self, is_leaving: bool) {
        self.shared.commits.with(|pending| pending.is_leaving = is_leaving);
    }

    /// Refuses further calls, writes what is pending, and frees the folder: it can be opened again
    /// when this returns.
    ///
    /// # Errors
    /// [`WriteError::Stalled`]: the disk fails, and what is pending was not all written.
    pub async fn close(&self) -> Result<(), WriteError> {
        self.shared.close();
        self.shared.closed().await
    }

    /// Counters and sizes at this moment.
    pub fn stats(&self) -> Stats {
        let cache = self.cache.stats();
        Stats {
            cache_hits: cache.hits,
            cache_misses: cache.misses,
            cache_bytes: cache.bytes,
            ..self.shared.stats()
        }
    }

    /// The number of tables whose file is open, and the most that there may be.
    pub fn open_tables(&self) -> (usize, usize) {
        self.cache.files.usage()
    }

    /// Runs `change` to its end, even if the caller gives up, while no other change of a small file
    /// runs and no other process can have the folder.
    pub(super) async fn in_folder<T: Send + 'static>(
        &self,
        change: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let closed = || io::Error::other(WriteError::Closed);
        let file = self.identity_file.clone();
        let changing = task::spawn(async move {
            let open = file.lock().await;
            if open.is_some() { change.await } else { Err(closed()) }
        });
        changing.await.unwrap_or_else(|_| Err(closed()))
    }

    pub(super) fn block_bytes(&self) -> usize {
        self.shared.options.block_bytes
    }
}

/// The folder's identity. Each change of it runs in a task of its own: a caller that gives up must
/// not leave half of a replaced file behind.
impl Engine {
    /// The node that lives in the folder, and its generation.
    pub fn identity(&self) -> Identity {
        *sync::lock(&self.identity)
    }

    /// Notes durably that the folder belongs to the member `name`, if it belongs to none yet.
    /// [`open`](Self::open) knows no names, so a node calls this before it mints anything.
    ///
    /// # Errors
    /// [`ClaimError`]. It is [`Foreign`](ClaimError::Foreign) if the folder is another member's.
    pub async fn claim(&self, name: &str) -> Result<(), ClaimError> {
        let file = self.identity_file.clone();
        let name = name.to_owned();
        let claiming = task::spawn(async move {
            let mut file = file.lock().await;
            file.as_mut().ok_or(ClaimError::Closed)?.claim(&name).await
        });
        claiming.await.unwrap_or(Err(ClaimError::Closed))
    }

    /// Gives the folder a new node id and the next generation, durably: for a folder that was found
    /// to be an older copy of itself, or a copy of another one. All else in the folder stays. Call
    /// it before anything is minted under the old id: its epochs may have been used before.
    ///
    /// # Errors
    /// [`RenewError`]: the identity is the old one, and nothing is ever minted under the new one.
    pub async fn renew_identity(&self) -> Result<Identity, RenewError> {
        let file = self.identity_file.clone();
        let identity = self.identity.clone();
        let renewing = task::spawn(async move {
            let mut file = file.lock().await;
            let renewed = file.as_mut().ok_or(RenewError::Closed)?.renew().await?;
            *sync::lock(&identity) = renewed;
            Ok(renewed)
        });
        renewing.await.unwrap_or(Err(RenewError::Closed))
    }

    /// Gives the folder the next generation above `past` and its own, durably, and returns it.
    /// Nodes that have heard of it know a copy of the folder that was taken before.
    ///
    /// # Errors
    /// [`RenewError`]: the generation is the old one.
    pub async fn raise_generation(&self, past: u64) -> Result<u64, RenewError> {
        let file = self.identity_file.clone();
        let identity = self.identity.clone();
        let raising = task::spawn(async move {
            let mut file = file.lock().await;
            let raised = file.as_mut().ok_or(RenewError::Closed)?.raise(past).await?;
            *sync::lock(&identity) = raised;
            Ok(raised.generation)
        });
        raising.await.unwrap_or(Err(RenewError::Closed))
    }

    /// Reserves `EPOCH_BLOCK` epochs, the next ones from `at_least`
    /// on. The reservation is durable when this returns. No other call, of this process or a later
    /// one, returns any of them.
    ///
    /// # Errors
    /// [`ReserveError`]: no epoch was handed out.
    pub async fn reserve_epochs(&self, at_least: u64) -> Result<EpochBlock, ReserveError> {
        let file = self.identity_file.clone();
        let reserving = task::spawn(async move {
            match file.lock().await.as_mut() {
                Some(file) => file.reserve(at_least).await,
                None => Err(ReserveError::Closed),
            }
        });
        reserving.await.unwrap_or(Err(ReserveError::Closed))
    }
}

/// Reads.
impl Engine {
    /// The object under `key`: the last one that was written, durable or not.
    ///
    /// # Errors
    /// [`ReadError`]. It is [`ReadError::Unverified`] if acked writes of the key may be lost.
    pub async fn get(&self, key: &Key) -> Result<Option<Arc<Object>>, ReadError> {
        match self.local_copy(key).await? {
            LocalCopy::Verified(object) => Ok(object),
            LocalCopy::Unverified(_) => Err(ReadError::Unverified),
        }
    }

    /// This node's copy of `key`, and whether it counts.
    ///
    /// # Errors
    /// [`ReadError::Closed`], [`ReadError::Disk`].
    pub async fn local_copy(&self, key: &Key) -> Result<LocalCopy, ReadError> {
        let reading = self.shared.witness.begin_read();
        let copy =
            |object, is_unverified| reading.found(key, LocalCopy::new(object, is_unverified));
        let view = match self.shared.tree.look_up(key).ok_or(ReadError::Closed)? {
            MemoryLookup::Found(encoded, is_unverified) => {
                return Ok(copy(Some(decode(&encoded)?), is_unverified));
            }
            MemoryLookup::Beneath(view) => view,
        };
        let is_unverified = view.unverified_ranges.contains(key.token());
        if let Some(encoded) = view.sealed(key) {
            return Ok(copy(Some(decode(&encoded)?), is_unverified));
        }
        let found = view.tables(key).await.map_err(|error| ReadError::disk(&error))?;
        self.shared.note_damage(&found.damage);
        let is_damaged = !found.damage.is_empty() && !mutant("read-past-damage-counts");
        Ok(copy(found.object, is_unverified || is_damaged))
    }

    /// A page of the entries between two keys, in order: until they weigh `limit_bytes`, and one at
    /// least. The next page starts behind (`Bound::Excluded`) the last key; an empty page is the
    /// end. Writes between two pages may or may not be seen; a [`snapshot`](Self::snapshot) sees
    /// none. What a damaged file held is left out: see
    /// [`unverified_ranges`](Self::unverified_ranges) after the scan.
    ///
    /// # Errors
    /// [`ReadError::Closed`], [`ReadError::Disk`].
    pub async fn scan(
        &self,
        mut from: Bound<Key>,
        to: Bound<Key>,
        limit_bytes: usize,
    ) -> Result<Vec<(Key, Arc<Object>)>, ReadError> {
        let mut page = Page { entries: Vec::new(), left: limit_bytes.max(1) };
        loop {
            let (reading, known) = (self.shared.witness.begin_read(), page.entries.len());
            let range = (from.as_ref(), to.as_ref());
            let memory =
                self.shared.tree.page(range, knob::STEP_ENTRIES.or(SCAN_STEP), page.left as u64);
            let MemoryPage { entries, view, more } = memory.ok_or(ReadError::Closed)?;
            // As far as the memtable was copied; what lies beneath is merged up to there.
            let last = entries.last().map(|(key, _)| key.clone()).filter(|_| more);
            let until = last.clone().map_or(to.clone(), Bound::Included);
            let mut merge = Merge::of_view(&view, entries, &from, until.clone());
            page.fill(&self.shared, &mut merge).await?;
            reading.scanned((&from, &until), &page.entries[known..], page.left == 0);
            match last {
                Some(last) if page.left > 0 => from = Bound::Excluded(last),
                Some(_) | None => return Ok(page.entries),
            }
        }
    }

    /// All keys as they are at this moment, whatever is written later.
    ///
    /// # Errors
    /// [`ReadError::Closed`].
    pub async fn snapshot(&self) -> Result<Snapshot, ReadError> {
        loop {
            if let Some(view) = self.shared.tree.seal_now() {
                return Ok(Snapshot { shared: self.shared.clone(), view });
            }
            if self.shared.commits.is_closing() {
                return Err(ReadError::Closed);
            }
            self.shared.tree.flushed().await;
        }
    }

    /// Copies all keys as they are at this moment, and the hints, to `snapshots/<name>` in the data
    /// folder. The copy is whole and durable when this returns. Opened as a data folder, it gets a
    /// new node id.
    ///
    /// # Errors
    /// [`CheckpointError`]: there is no such copy.
    pub async fn checkpoint(&self, name: &str) -> Result<Checkpoint, CheckpointError> {
        let engine = self.clone();
        let name = name.to_owned();
        // A task of its own: a caller that gives up must not leave half of a copy behind.
        let making = task::spawn(async move {
            let checkpointing = engine.checkpointing.clone();
            let _one_at_a_time = checkpointing.try_lock().map_err(|_| CheckpointError::Busy)?;
            let copied = engine.identity_file.lock().await.as_ref().map(IdentityFile::copied);
            let (folder, copied) = copied.ok_or(CheckpointError::Closed)?;
            checkpoint::make(&engine, &folder, &copied, &name).await
        });
        making.await.unwrap_or(Err(CheckpointError::Closed))
    }
}

/// Writes.
impl Engine {
    /// Waits until there is room for writes: not at all, unless the disk is slower than the
    /// writers. Await it before a [`write`](Self::write), and hold no lock meanwhile.
    pub async fn room(&self) {
        self.shared.tree.room().await;
    }

    /// Replaces or removes the object under a key. Reads see the write at once. It is durable when
    /// the ticket says so. The caller holds the key's lock and has merged what was there.
    ///
    /// # Errors
    /// [`WriteError`]: nothing changed.
    pub fn write(&self, write: Write<'_>) -> Result<Ticket, WriteError> {
        self.shared.write(write)
    }

    /// [`write`](Self::write) of an object that a caller waits for, to a verified copy.
    ///
    /// # Errors
    /// As of [`write`](Self::write).
    pub fn put(&self, key: &Key, object: &Object) -> Result<Ticket, WriteError> {
        self.write(Write::new(key, object, Urgency::Now))
    }

    /// Returns a ticket for everything that was written before: to confirm a write that is in
    /// memory already and perhaps not on disk.
    pub fn barrier(&self) -> Ticket {
        self.shared.commits.barrier()
    }

    /// Waits while much is pending. Await it between many writes that [no caller waits
    /// for](Urgency::Soon), so that they leave room for others.
    ///
    /// # Errors
    /// [`WriteError::Closed`].
    pub async fn caught_up(&self) -> Result<(), WriteError> {
        match self.shared.commits.pending_bytes() > BACKGROUND_PENDING_BYTES_MAX {
            true => self.synced().await,
            false => Ok(()),
        }
    }

    /// Waits until all that was accepted before is synced, under either
    /// [policy](super::SyncPolicy).
    ///
    /// # Errors
    /// [`WriteError::Closed`].
    pub async fn synced(&self) -> Result<(), WriteError> {
        self.shared.commits.all_synced().await
    }

    /// Number of writes to the log that failed since the start. After each one it is unknown which
    /// of the pending records a crash would bring back, so the caller retires its minting actor.
    pub fn failures(&self) -> u64 {
        self.shared.commits.failures()
    }
}

/// Hints.
impl Engine {
    /// Now, by the clock by which hints age, in milliseconds. It counts the time for which the
    /// engine is open, over restarts: a wall clock that jumps makes no hint old.
    pub fn hint_now_ms(&self) -> u64 {
        self.shared.hints.now_ms()
    }

    /// Merges `object` into the hint for the member `owner` under `key`. The hint is kept, over
    /// restarts too, until [`remove_hint`](Self::remove_hint). Its age counts from `now_ms`, by the
    /// [clock of hints](Self::hint_now_ms).
    ///
    /// # Errors
    /// [`WriteError`], [`HintsFull`](WriteError::HintsFull) among them: nothing changed.
    pub fn put_hint(
        &self,
        owner: &str,
        key: &Key,
        object: Arc<Object>,
        now_ms: u64,
    ) -> Result<Ticket, WriteError> {
        self.shared.hints.put(owner, key, object, now_ms)
    }

    /// Removes the hint for `owner` under `key` if its [digest](Object::digest) is still `digest`:
    /// it may have grown since it was sent. True if it was removed. That is soon durable; a crash
    /// before brings the hint back.
    ///
    /// # Errors
    /// [`WriteError`]: the log cannot note it now, and the hint is kept.
    pub fn remove_hint(&self, owner: &str, key: &Key, digest: u64) -> Result<bool, WriteError> {
        self.shared.hints.remove(owner, key, digest)
    }

    /// A page of the hints for `owner`, in key order from behind `after` (`None`: from the start):
    /// until they weigh `limit_bytes`, and one at least. An empty page is the end.
    pub fn hints_of(&self, owner: &str, after: Option<&Key>, limit_bytes: usize) -> Vec<Hint> {
        self.shared.hints.page(owner, after, limit_bytes)
    }

    /// The hint for `owner` under `key`.
    pub fn hint(&self, owner: &str, key: &Key) -> Option<Hint> {
        self.shared.hints.get(owner, key)
    }

    /// All hints under `key`, merged.
    pub fn hinted(&self, key: &Key) -> Option<Arc<Object>> {
        self.shared.hints.merged(key)
    }

    /// The limit on the bytes of hints. Only simulations change it.
    pub fn hint_limit(&self) -> &std::sync::atomic::AtomicU64 {
        &self.shared.hints.bytes_max
    }

    /// The members for which hints are kept, by name, and how much.
    pub fn hint_owners(&self) -> Vec<HintStats> {
        self.shared.hints.owners()
    }

    /// For each range, whether it has the key of a hint. That a range has none is durable once
    /// [`synced`](Self::synced) completes after this.
    pub fn hinted_ranges(&self, ranges: &[TokenRange]) -> Vec<bool> {
        self.shared.hints.are_in(ranges)
    }

    /// Removes all hints, durably, and what was [written since](Self::written_since) the copy
    /// became unverified. Returns their number. This is for a folder that is an older copy of
    /// itself: its hints may have been handed over since, and their objects deleted and collected.
    ///
    /// # Errors
    /// [`WriteError::Stalled`], [`WriteError::Closed`]: some hints are left.
    pub async fn drop_hints(&self) -> Result<u64, WriteError> {
        /// Writes under way may add hints during a sync. Under load there are always more.
        const PASSES_MAX: usize = 3;
        let mut dropped = 0;
        for _ in 0..PASSES_MAX {
            while let Err(error) = self.shared.hints.remove_all(&mut dropped) {
                let sync_makes_room = matches!(error, WriteError::PendingFull { .. });
                if !sync_makes_room && !mutant("dropping-hints-spins") {
                    return Err(error);
                }
                self.synced().await?;
            }
            self.synced().await?;
            if self.stats().hints == 0 {
                break;
            }
        }
        Ok(dropped)
    }
}

/// Which part of the copy counts.
impl Engine {
    /// The ranges that may lack acked writes, since a file was damaged or missing, in order of
    /// tokens.
    pub fn unverified_ranges(&self) -> Vec<TokenRange> {
        self.shared.tree.view().unverified_ranges.ranges().to_vec()
    }

    /// True if no part of `range` is unverified.
    pub fn is_verified(&self, range: TokenRange) -> bool {
        let view = self.shared.tree.view();
        let ranges = view.unverified_ranges.ranges();
        let at = ranges.partition_point(|unverified| unverified.last < range.first);
        ranges.get(at).is_none_or(|unverified| !unverified.overlaps(&range))
    }

    /// Waits until all that was written after the damage of a file is
    /// [kept apart](Self::written_since). Only then may a caller drop anything from an unverified
    /// range.
    pub async fn salvaged(&self) {
        self.shared.verification.salvaged().await;
    }

    /// Makes `range` verified, durably: it was exchanged with every other live home replica.
    /// `damages` is the number of [`damages`](Self::damages) when that began. False: there are more
    /// by now, and the range stays unverified, since what was exchanged may be lost again.
    ///
    /// # Errors
    /// [`ReadError::Closed`]: the range may be unverified again after the next start.
    pub async fn mark_verified(&self, range: TokenRange, damages: u64) -> Result<bool, ReadError> {
        let Some(verified) = self.shared.verification.mark_verified(range, damages) else {
            return Ok(false);
        };
        verified.await.map_err(|_closed| ReadError::Closed)?;
        Ok(true)
    }

    /// Makes everything unverified, durably: for a folder that is an older copy of itself.
    ///
    /// # Errors
    /// [`ReadError::Closed`].
    pub async fn unverify_all(&self) -> Result<(), ReadError> {
        self.unverify(TokenRange::ALL, true).await
    }

    /// Makes `range` unverified, durably. `is_loss`: its data may lack acked writes. False: this
    /// node does not hold it any more.
    ///
    /// # Errors
    /// [`ReadError::Closed`].
    pub async fn unverify(&self, range: TokenRange, is_loss: bool) -> Result<(), ReadError> {
        let unverified = self.shared.verification.unverify(range, is_loss);
        unverified.await.map_err(|_closed| ReadError::Closed)
    }

    /// True from the moment at which a table is found to have lost entries, until an operator
    /// [acknowledges](Self::acknowledge_quarantine) that.
    pub fn has_unacknowledged_damage(&self) -> bool {
        self.shared.loss.is_set()
    }

    /// How often damage of a table was met since the start. After each time, any dot that was
    /// minted before may be lost from [unverified](Self::unverified_ranges) keys.
    pub fn damages(&self) -> u64 {
        self.shared.verification.damages()
    }
}

/// Decodes an object of a memtable.
fn decode(encoded: &[u8]) -> Result<Arc<Object>, ReadError> {
    let object = Object::from_bytes(encoded).map(Arc::new);
    object.map_err(|error| ReadError::Disk { reason: format!("memory is damaged: {error}").into() })
}

async fn run_flushes<D: Device>(store: Arc<Store<D>>) {
    flush::run(&store).await;
}

async fn run_compactions<D: Device>(store: Arc<Store<D>>) {
    compaction::run(&store).await;
}

/// Takes the folder's lock, whose file is made if it is missing.
pub(super) async fn lock(dir: &Path) -> Result<FileLock, OpenError> {
    let path = dir.join(LOCK);
    fs::lock_exclusive(&path).await.map_err(|error| {
        if error.kind() == io::ErrorKind::WouldBlock {
            OpenError::Locked(dir.to_path_buf())
        } else {
            OpenError::disk("lock", &path)(error)
        }
    })
}
