//! Scans a table in key order. A scan reads ahead in large pieces and does not use the cache: one
//! scan of a large table would push out everything that is read often.

use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;

use super::TableError;
use super::block::{Block, Flaw, Walk};
use super::reader::Table;
use starling_domain::key::Key;
use starling_domain::knob;

/// Largest piece that is read ahead, unless one block is larger.
const PIECE_BYTES_MAX: u64 = 256 << 10;
/// Size of the first piece, small in case the scan ends soon. Each next one is twice as large.
const PIECE_BYTES_MIN: u64 = 32 << 10;

/// An entry of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Key,
    /// The encoded object. It shares the memory of its block.
    pub object: Bytes,
}

/// A scan. It keeps one piece and one block in memory, and the table open.
#[derive(Debug)]
pub struct Cursor {
    table: Arc<Table>,
    from: Bound<Key>,
    /// Key of the last entry that was returned.
    last: Option<Key>,
    block: Option<Open>,
    /// Number of the block to open next.
    next: usize,
    /// The piece of the file that was read last.
    piece: Bytes,
    piece_at: u64,
    piece_bytes: u64,
}

#[derive(Debug)]
struct Open {
    at: usize,
    block: Block,
    walk: Walk,
}

impl Cursor {
    pub(super) fn new(table: Arc<Table>, from: Bound<Key>) -> Self {
        let next = match &from {
            Bound::Included(key) | Bound::Excluded(key) => {
                table.index().find(key.token(), key.raw()).unwrap_or(0)
            }
            Bound::Unbounded => 0,
        };
        Self {
            table,
            from,
            last: None,
            block: None,
            next,
            piece: Bytes::new(),
            piece_at: 0,
            piece_bytes: knob::FILE_PIECE.or(PIECE_BYTES_MIN as usize) as u64,
        }
    }

    /// Returns the next entry; `None` at the end. After an error the scan continues with the next
    /// block. A call whose future was dropped skips nothing.
    ///
    /// # Errors
    /// [`TableError::Damaged`], [`TableError::Unreadable`]: the scan skips entries of these tokens.
    pub async fn next(&mut self) -> Result<Option<Entry>, TableError> {
        loop {
            if let Some(mut open) = self.block.take() {
                match self.step(&mut open) {
                    Ok(None) => {}
                    Ok(Some(entry)) => {
                        self.last = Some(entry.key.clone());
                        self.block = Some(open);
                        return Ok(Some(entry));
                    }
                    Err(flaw) => return Err(self.table.block_error(open.at, flaw)),
                }
            }
            if self.next >= self.table.index().len() {
                return Ok(None);
            }
            let at = self.next;
            let read = self.stored(at).await;
            // Not before the read: a call that is dropped while it waits must not skip the block.
            self.next += 1;
            if let Err(TableError::Missing(_)) = read {
                // That error stands for all blocks.
                self.next = self.table.index().len();
            }
            let payload = self.table.unpack(at, &read?)?;
            let opened = self.open(at, payload);
            self.block = Some(opened.map_err(|flaw| self.table.block_error(at, flaw))?);
        }
    }

    /// Returns the next entry of the open block, from the start of the scan on.
    fn step(&self, open: &mut Open) -> Result<Option<Entry>, Flaw> {
        while let Some(place) = open.walk.next(&open.block)? {
            let order = |key: &Key| open.block.order(&place, key.token(), key.raw());
            let wanted = match &self.from {
                Bound::Included(from) => order(from).is_ge(),
                Bound::Excluded(from) => order(from).is_gt(),
                Bound::Unbounded => true,
            };
            // Merges of several scans rely on the order.
            if self.last.as_ref().is_some_and(|last| order(last).is_le()) {
                return Err("its keys are not in order");
            }
            if wanted {
                let key = open.block.key(&place)?;
                return Ok(Some(Entry { key, object: open.block.object(&place) }));
            }
        }
        Ok(None)
    }

    fn open(&self, at: usize, payload: Bytes) -> Result<Open, Flaw> {
        let block = Block::new(payload)?;
        let walk = match &self.from {
            Bound::Included(key) | Bound::Excluded(key) if self.last.is_none() => {
                block.seek(key.token(), key.raw())?
            }
            Bound::Included(_) | Bound::Excluded(_) | Bound::Unbounded => block.walk_all()?,
        };
        Ok(Open { at, block, walk })
    }

    async fn stored(&mut self, at: usize) -> Result<Bytes, TableError> {
        let place = self.table.index().place(at);
        if let Some(stored) = self.in_piece(&place) {
            return Ok(stored);
        }
        let mut ahead = place.clone();
        for block in at + 1..self.table.index().len() {
            let end = self.table.index().place(block).end;
            if end - place.start > self.piece_bytes {
                break;
            }
            ahead.end = end;
        }
        let read = match self.table.read(at, ahead.clone()).await {
            // Another block of the piece may be the unreadable one.
            Err(_) if ahead != place => self.table.read(at, place.clone()).await,
            read => read,
        };
        self.piece = read?;
        self.piece_at = place.start;
        self.piece_bytes = (2 * self.piece_bytes).min(PIECE_BYTES_MAX);
        let len = (place.end - place.start) as usize;
        Ok(self.piece.slice(..len))
    }

    fn in_piece(&self, place: &Range<u64>) -> Option<Bytes> {
        let start = usize::try_from(place.start.checked_sub(self.piece_at)?).ok()?;
        let end = start.checked_add((place.end - place.start) as usize)?;
        (end <= self.piece.len()).then(|| self.piece.slice(start..end))
    }
}
