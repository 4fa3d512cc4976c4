//! Remembers where the log or the manifest was last written, so that a watcher can read it back.
//!
//! If another program truncates the file or copies an older version over it, the engine goes on at
//! its own offset. The file then has its usual length, and a hole that ends at the first write
//! after the change. So three writes are kept: the last one before the watcher's previous look, the
//! first one since, and the latest. A hole spares all three only if it lies between two looks.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The magic and the checksum of a batch or an edit, or the magic of a file.
pub(crate) const EXCERPT_BYTES: usize = 8;

const EXCERPTS_MAX: usize = 3;

/// The start of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Excerpt {
    pub(crate) offset: u64,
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
    excerpts: Vec<Excerpt>,
}

impl Excerpt {
    /// `data` is written at `offset`.
    pub(crate) fn new(offset: u64, data: &[u8]) -> Self {
        Self { offset, bytes: *data.first_chunk().expect("each write begins with a header") }
    }
}

impl RecentWrites {
    /// Notes a durable write to the file `number`.
    pub(crate) fn note(&self, number: u64, excerpt: Excerpt) {
        let mut newest = self.lock();
        if newest.number != number {
            *newest = NewestFile { number, excerpts: Vec::new() };
        }
        newest.excerpts.truncate(EXCERPTS_MAX - 1);
        newest.excerpts.push(excerpt);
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
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_look_gets_the_writes_on_both_sides_of_the_last_look_and_the_latest() {
        let writes = RecentWrites::default();
        let look_after = |file, offsets: &[u64]| -> Vec<u64> {
            for offset in offsets {
                writes.note(file, Excerpt::new(*offset, b"a header"));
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
