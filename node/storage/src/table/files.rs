//! Bounds the descriptors of tables, as the table cache of RocksDB does.
//!
//! Index and filter of a table stay in memory. Its file is closed when another one needs the room,
//! and opened again by the next read. The CLOCK algorithm chooses it, so a hit takes no shared
//! lock. A file that is being read counts until that read has ended.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use starling_domain::event;
use starling_runtime::fs::{File, OpenMode};
use starling_runtime::sync::lock;
use starling_runtime::{net, rare, task};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Descriptors that a node needs in any case: listeners, the log, and health checks.
const RESERVED: usize = 64;
/// So many tables may be open however low the limit is.
const FILES_MIN: usize = 4;

/// The open files of the tables of one engine.
#[derive(Clone, Debug)]
pub(crate) struct FileCache {
    capacity: usize,
    room: Arc<Semaphore>,
    /// The slots with a file, in the order in which they may lose it. Locked while room is made.
    open: Arc<tokio::sync::Mutex<VecDeque<Weak<Slot>>>>,
}

/// The place for the file of one table.
#[derive(Debug, Default)]
pub(super) struct Slot {
    file: Mutex<Option<Arc<OpenFile>>>,
    /// True if it was read since the search for room last came by.
    is_used: AtomicBool,
}

#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) file: File,
    _room: OwnedSemaphorePermit,
}

impl FileCache {
    pub(crate) fn new(capacity: usize) -> Self {
        let capacity = capacity.min(Semaphore::MAX_PERMITS);
        Self { capacity, room: Semaphore::new(capacity).into(), open: Default::default() }
    }

    /// Clients may have half of the process's descriptors. Tables share the rest with peers.
    pub(crate) fn within_the_limit() -> Self {
        let descriptors =
            if rare::path(event::RareFewOpenTables::NAME) { 0 } else { net::descriptors_max() };
        Self::new(((descriptors / 2).saturating_sub(RESERVED) / 2).max(FILES_MIN))
    }

    /// The number of open files, and the most that there may be.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (self.capacity - self.room.available_permits(), self.capacity)
    }

    /// The file of `slot`, which is at `path`.
    pub(super) async fn get(&self, slot: &Arc<Slot>, path: &Path) -> io::Result<Arc<OpenFile>> {
        if let Some(file) = slot.file().clone() {
            slot.is_used.store(true, Relaxed);
            return Ok(file);
        }
        // In a task of its own, so that a reader which is not polled holds up no other.
        let (cache, slot, path) = (self.clone(), slot.clone(), path.to_path_buf());
        let opened = task::spawn(async move { cache.open(&slot, &path).await }).await;
        opened.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()))
    }

    async fn open(&self, slot: &Arc<Slot>, path: &Path) -> io::Result<Arc<OpenFile>> {
        let mut open = self.open.lock().await;
        if let Some(file) = slot.file().clone() {
            return Ok(file);
        }
        if open.len() > 2 * self.usage().0 {
            open.retain(|slot| slot.strong_count() > 0);
        }
        let mut second_chances = open.len();
        while self.room.available_permits() == 0
            && let Some(next) = open.pop_front()
        {
            let Some(other) = next.upgrade() else { continue };
            if second_chances > 0 && other.is_used.swap(false, Relaxed) {
                second_chances -= 1;
                open.push_back(next);
            } else {
                event::TableFileClosed.note();
                other.file().take();
            }
        }
        let room = self.room.clone().acquire_owned().await.map_err(io::Error::other)?;
        let file =
            Arc::new(OpenFile { file: File::open(path, OpenMode::Read).await?, _room: room });
        *slot.file() = Some(file.clone());
        open.push_back(Arc::downgrade(slot));
        Ok(file)
    }
}

impl Slot {
    pub(super) fn file(&self) -> MutexGuard<'_, Option<Arc<OpenFile>>> {
        lock(&self.file)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use std::time::Duration;

    use starling_runtime::time;

    use super::*;

    #[test]
    fn a_busy_file_stays_open_and_one_that_is_being_read_counts() {
        let file = tempfile::NamedTempFile::new().unwrap();
        task::block_on(1, async {
            let (cache, slots) = (FileCache::new(2), [(); 9].map(|()| Arc::<Slot>::default()));
            let get = async |at: usize| cache.get(&slots[at], file.path()).await.unwrap();
            let busy = Arc::downgrade(&get(0).await);
            for at in (1..9).flat_map(|at| [0, at]) {
                get(at).await;
            }
            assert_eq!((busy.strong_count(), cache.usage()), (1, (2, 2)));

            let reads = [get(1).await, get(2).await];
            assert!(time::timeout(Duration::from_millis(20), get(3)).await.is_err());
            drop(reads);
            get(3).await;
            drop(slots);
            assert_eq!(cache.usage(), (0, 2));
        })
        .unwrap();
    }
}
