//! Remembers where the log or the manifest was last written, so that a watcher can read it back.
//!
//! If another program truncates the file or copies an older version over it, the engine goes on at
//! its own offset. The file then has its usual length, and a hole that ends at the first write
//! after the change. So three writes are kept: the last one before the watcher's previous look, the
//! first one since, and the latest. A hole spares all three only if it lies between two looks.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use starling_runtime::fs::{self, FileId};
use starling_runtime::sync::lock;

/// The magic and the checksum of a batch or an edit, or the magic of a file.
pub(crate) const EXCERPT_BYTES: usize = 8;

const EXCERPTS_MAX: usize = 3;

/// The start of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Excerpt {
    pub(crate) offset: u64,
    /// Where the write ends.
    pub(crate) end: u64,
    pub(crate) bytes: [u8; EXCERPT_BYTES],
}

/// The recent writes to the newest file of a numbered series.
#[derive(Debug, Default)]
pub(crate) struct RecentWrites {
    newest: Mutex<NewestFile>,
}

#[derive(Debug, Default)]
struct NewestFile {
    number: u64,
    /// `None`: it could not be identified.
    original: Option<Original>,
    excerpts: Vec<Excerpt>,
}

/// A file as the engine has created it.
#[derive(Clone, Debug)]
pub(crate) struct Original {
    pub(crate) path: Arc<PathBuf>,
    pub(crate) id: FileId,
}

impl Excerpt {
    /// `data` is written at `offset`.
    pub(crate) fn new(offset: u64, data: &[u8]) -> Self {
        let bytes = *data.first_chunk().expect("each write begins with a header");
        Self { offset, end: offset + data.len() as u64, bytes }
    }
}

impl RecentWrites {
    /// Notes that the file `number` was created at `path`, with a first durable write.
    pub(crate) fn note_new_file(&self, number: u64, path: &Path, excerpt: Excerpt) {
        let found = fs::sample_cached(path, &[], 0).ok();
        let original = found.map(|found| Original { path: path.to_owned().into(), id: found.id });
        *self.lock() = NewestFile { number, original, excerpts: vec![excerpt] };
    }

    /// Notes a further durable write to the newest file.
    pub(crate) fn note(&self, excerpt: Excerpt) {
        let mut newest = self.lock();
        newest.excerpts.truncate(EXCERPTS_MAX - 1);
        newest.excerpts.push(excerpt);
    }

    /// The newest file, and the latest write to it.
    pub(crate) fn latest(&self) -> Option<(Original, Excerpt)> {
        let newest = self.lock();
        Some((newest.original.clone()?, *newest.excerpts.last()?))
    }

    /// The number of the newest file that this process has written, or 0.
    pub(crate) fn file_number(&self) -> u64 {
        self.lock().number
    }

    /// Returns what a look at the file `number` must find, and keeps the latest write for the next.
    pub(crate) fn begin_look(&self, number: u64) -> Vec<Excerpt> {
        let mut newest = self.lock();
        if newest.number != number {
            return Vec::new();
        }
        let excerpts = std::mem::take(&mut newest.excerpts);
        newest.excerpts.extend(excerpts.last());
        excerpts
    }

    fn lock(&self) -> MutexGuard<'_, NewestFile> {
        lock(&self.newest)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_look_gets_the_writes_on_both_sides_of_the_last_look_and_the_latest() {
        let writes = RecentWrites::default();
        let look_after = |file, offsets: &[u64]| -> Vec<u64> {
            for offset in offsets {
                let excerpt = Excerpt::new(*offset, b"a header");
                if *offset == 0 {
                    writes.note_new_file(file, Path::new("missing"), excerpt);
                } else {
                    writes.note(excerpt);
                }
            }
            writes.begin_look(file).iter().map(|excerpt| excerpt.offset).collect()
        };
        assert_eq!(look_after(1, &[0, 10]), [0, 10]);
        assert_eq!(look_after(1, &[20, 30, 40, 50]), [10, 20, 50]);
        assert_eq!(look_after(1, &[]), [50]);
        assert_eq!(look_after(2, &[0]), [0]);
        assert!(look_after(1, &[]).is_empty());
    }
}
