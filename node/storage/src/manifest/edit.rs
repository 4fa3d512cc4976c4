//! The state that a manifest describes, and the changes to it. The [parent](super) has the layout.

use std::collections::BTreeMap;

use bytes::{BufMut, BytesMut};

use crate::verified::ranges::{TokenRange, UnverifiedRanges};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::{Key, Token};

/// Number of levels of tables. Level 0 takes flushed memtables; the last level holds most data.
pub(crate) const LEVELS: usize = 7;

const ADD: u8 = 1;
const REMOVE: u8 = 2;
const NEXT_TABLE: u8 = 3;
const LOG: u8 = 4;
const UNVERIFIED: u8 = 5;
const VERIFIED: u8 = 6;

/// The range with which [`Change::HasLoss`] is stored. No partition is a single token.
const LOSS_RANGE: TokenRange = TokenRange { first: Token(0), last: Token(0) };

/// A table, as the manifest describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableMeta {
    pub(crate) id: u64,
    /// Level, from 0 to [`LEVELS`] − 1.
    pub(crate) level: u8,
    pub(crate) first: Key,
    pub(crate) last: Key,
    /// Size of the file.
    pub(crate) bytes: u64,
    pub(crate) entries: u64,
    /// First and last batch of the log whose records the table holds.
    pub(crate) batches: (u64, u64),
}

impl TableMeta {
    /// Range from the lowest to the highest token.
    pub(crate) fn tokens(&self) -> TokenRange {
        TokenRange::of_keys(&self.first, &self.last)
    }
}

/// A change to the state. An edit is a list of changes that a crash leaves whole or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Adds a table. The file and its name are durable.
    Add(TableMeta),
    /// Removes a table. Its file may be deleted after the edit.
    Remove(u64),
    /// Table numbers below this, which is at least 1, are never used again.
    NextTable(u64),
    /// The file `last-batch` exists. The file and its name are durable.
    HasLastBatch,
    /// A table has lost entries, and no operator has accepted that. Only a first edit has this.
    HasLoss,
    /// The log starts at segment `start` (0: at its first one). Puts of batches through
    /// `flushed_through` are in tables.
    Log { start: u64, flushed_through: u64 },
    /// The range is unverified.
    Unverified(TokenRange),
    /// The range is verified again.
    Verified(TokenRange),
}

/// The sum of all edits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) tables: BTreeMap<u64, TableMeta>,
    /// Higher than the number of any table that was ever added.
    pub(crate) next_table: u64,
    pub(crate) log_start: u64,
    pub(crate) flushed_through: u64,
    pub(crate) unverified_ranges: UnverifiedRanges,
    pub(crate) has_last_batch: bool,
    pub(crate) has_loss: bool,
}

impl State {
    /// Applies a change.
    ///
    /// # Errors
    /// [`DecodeError::Invalid`]: the change contradicts those before it. No release writes that.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), DecodeError> {
        let invalid = |what| Err(DecodeError::Invalid(what));
        match change {
            Change::Add(table) => {
                if table.first > table.last || usize::from(table.level) >= LEVELS {
                    return invalid("table");
                }
                if self.tables.contains_key(&table.id) {
                    return invalid("table that was added twice");
                }
                self.tables.insert(table.id, table.clone());
                self.next_table = self.next_table.max(table.id + 1);
            }
            Change::Remove(id) => {
                if self.tables.remove(id).is_none() {
                    return invalid("removal of an unknown table");
                }
            }
            Change::NextTable(next) => self.next_table = self.next_table.max(*next),
            Change::HasLastBatch => self.has_last_batch = true,
            Change::HasLoss => self.has_loss = true,
            Change::Log { start, flushed_through } => {
                if *start < self.log_start || *flushed_through < self.flushed_through {
                    return invalid("log that starts earlier than before");
                }
                self.log_start = *start;
                self.flushed_through = *flushed_through;
            }
            Change::Unverified(range) => self.unverified_ranges.add(*range),
            Change::Verified(range) => self.unverified_ranges.remove(*range),
        }
        Ok(())
    }

    /// Returns the tables of each level: level 0 newest first, the others by key.
    ///
    /// # Errors
    /// [`DecodeError::Invalid`] when two tables of a level other than 0 overlap.
    pub(crate) fn levels(&self) -> Result<Vec<Vec<TableMeta>>, DecodeError> {
        let mut levels = vec![Vec::new(); LEVELS];
        for table in self.tables.values() {
            levels[usize::from(table.level)].push(table.clone());
        }
        levels[0].reverse();
        for level in &mut levels[1..] {
            level.sort_by(|a, b| a.first.cmp(&b.first));
            if level.windows(2).any(|pair| pair[0].last >= pair[1].first) {
                return Err(DecodeError::Invalid("level with two tables for one key"));
            }
        }
        Ok(levels)
    }

    /// Returns the changes that turn an empty state into this one.
    pub(crate) fn changes(&self) -> Vec<Change> {
        let start = self.log_start;
        let flushed_through = self.flushed_through;
        let mut head = Vec::new();
        if self.next_table > 0 {
            head.push(Change::NextTable(self.next_table));
        }
        head.push(Change::Log { start, flushed_through });
        if self.has_last_batch {
            head.push(Change::HasLastBatch);
        }
        // Before the unverified ranges, since the last release takes it for a verified one.
        if self.has_loss {
            head.push(Change::HasLoss);
        }
        let tables = self.tables.values().cloned().map(Change::Add);
        let unverified = self.unverified_ranges.ranges().iter().copied().map(Change::Unverified);
        head.into_iter().chain(tables).chain(unverified).collect()
    }
}

impl Change {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Add(table) => {
                out.put_u8(ADD);
                out.put_varint(table.id);
                out.put_u8(table.level);
                table.first.encode(out);
                table.last.encode(out);
                out.put_varint(table.bytes);
                out.put_varint(table.entries);
                out.put_varint(table.batches.0);
                out.put_varint(table.batches.1);
            }
            Self::Remove(id) => {
                out.put_u8(REMOVE);
                out.put_varint(*id);
            }
            Self::NextTable(next) => {
                out.put_u8(NEXT_TABLE);
                out.put_varint(*next);
            }
            Self::HasLastBatch => Self::NextTable(0).encode(out),
            Self::HasLoss => encode_range(VERIFIED, LOSS_RANGE, out),
            Self::Log { start, flushed_through } => {
                out.put_u8(LOG);
                out.put_varint(*start);
                out.put_varint(*flushed_through);
            }
            Self::Unverified(range) => encode_range(UNVERIFIED, *range, out),
            Self::Verified(range) => encode_range(VERIFIED, *range, out),
        }
    }

    /// Decodes the change at the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if this release knows no such change.
    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8("kind of change")? {
            ADD => Self::Add(TableMeta {
                id: counter(from, "table number")?,
                level: from.u8("level")?,
                first: Key::decode(from)?,
                last: Key::decode(from)?,
                bytes: counter(from, "table bytes")?,
                entries: counter(from, "table entries")?,
                batches: (counter(from, "batch")?, counter(from, "batch")?),
            }),
            REMOVE => Self::Remove(counter(from, "table number")?),
            NEXT_TABLE => match counter(from, "table number")? {
                0 => Self::HasLastBatch,
                next => Self::NextTable(next),
            },
            LOG => Self::Log {
                start: counter(from, "segment")?,
                flushed_through: counter(from, "batch")?,
            },
            UNVERIFIED => Self::Unverified(decode_range(from)?),
            VERIFIED => match decode_range(from)? {
                LOSS_RANGE => Self::HasLoss,
                range => Self::Verified(range),
            },
            _ => return Err(DecodeError::Invalid("kind of change")),
        })
    }
}

/// Decodes a count or size. Real ones are far below 2^62; the check keeps sums from overflowing.
fn counter(from: &mut Decoder<'_>, what: &'static str) -> Result<u64, DecodeError> {
    let value = from.varint(what)?;
    if value < 1 << 62 { Ok(value) } else { Err(DecodeError::Invalid(what)) }
}

fn encode_range(kind: u8, range: TokenRange, out: &mut BytesMut) {
    out.put_u8(kind);
    out.put_u64(range.first.0);
    out.put_u64(range.last.0);
}

fn decode_range(from: &mut Decoder<'_>) -> Result<TokenRange, DecodeError> {
    let range = TokenRange { first: Token(from.u64("token")?), last: Token(from.u64("token")?) };
    if range.first <= range.last { Ok(range) } else { Err(DecodeError::Invalid("token range")) }
}
