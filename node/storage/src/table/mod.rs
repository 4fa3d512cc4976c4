//! SSTables: immutable files of objects in key order.
//!
//! ```text
//! get(key) ──► filter (memory) ──► index (memory) ──► block (cache, or one read) ──► object
//!                 └─ no: nothing is read
//! ```
//!
//! A [`TableWriter`] writes a table from entries in key order, and [`Table::open`] opens it. A
//! table never changes and is never renamed. The manifest says which tables count.
//!
//! # File
//!
//! A table is a file `table-<10 digits>.sst`, numbered from 1. A number is never used twice in a
//! folder. Integers of fixed length are big-endian; varints and length-prefixed bytes are those of
//! [`domain::codec`](starling_domain::codec). The sections follow each other without gaps:
//!
//! ```text
//! block │ block │ … │ filter │ index │ properties │ footer
//! ```
//!
//! **Block.** About [4 KiB](BLOCK_BYTES) of entries, or one larger entry:
//!
//! | at | bytes | what |
//! |---|---|---|
//! | 0 | 4 | CRC-32 of the folder's id, the table's id, the block's offset, and bytes from 4 on |
//! | 4 | 1 | 0: the payload is not compressed; 1: it is compressed with LZ4 |
//! | 5 | 4 | length of the payload in the file |
//! | 9 | 4 | length of the payload once unpacked |
//! | 13 | … | payload |
//!
//! Ids and offset take 8 bytes each. They are part of the checksum, so that the right bytes in the
//! wrong place are found too. LZ4 is used if it saves at least an eighth. A writer tries it less
//! often while it does not.
//!
//! The payload has keys and objects apart, so that a search walks over few bytes:
//!
//! | bytes | what |
//! |---|---|
//! | … | heads of the entries |
//! | … | objects of the entries, as `domain` encodes them, in the same order, without gaps |
//! | 8 each | restarts: offset of every 16th head (4) and of its object (4) in the payload |
//! | 4 | number of entries; at least 1 |
//!
//! A head is: token (8), length of the shared part of the name, length of the rest, length of the
//! object (varints), and the rest of the name. A name is the key's `bucket 0x00 name`. Its shared
//! part is the start of the name at the last restart; a restart itself shares nothing. Tokens are
//! not compressed: they are random, and a search compares little else.
//!
//! **Filter.** A Bloom filter of all keys:
//!
//! | bytes | what |
//! |---|---|
//! | 1 | bits that a key sets; 0: no filter |
//! | n | 8 n bits; bit i is bit i mod 8 of byte i / 8 |
//!
//! The key's bits are h1 + i h2 modulo the number of bits, for i = 0, 1, …. The hashes, modulo
//! 2^64, with the finaliser fmix64 of murmur3:
//!
//! ```text
//! h1 = fmix64(token ^ crc32(name) * 9e3779b97f4a7c15)
//! h2 = fmix64(h1 + 9e3779b97f4a7c15) | 1
//! ```
//!
//! **Index.** An entry for each block, in order: length of the block in the file (varint), token
//! (8), tail (length-prefixed). Token and tail are a separator: all keys of earlier blocks are
//! below it, and no key of this block or a later one is. If the block starts with the last token of
//! the block before, the tail is as much of the name as tells the two keys apart. Otherwise it is
//! empty.
//!
//! **Properties.** As varints: number of entries, number of blocks, unpacked bytes of all blocks,
//! first and last batch of the log whose writes the table holds. Then the first and the last key,
//! each as token (8) and name (length-prefixed).
//!
//! **Footer.** The last 72 bytes:
//!
//! | at | bytes | what |
//! |---|---|---|
//! | 0 | 8 | offset of the filter: where the blocks end |
//! | 8 | 8 | offset of the index |
//! | 16 | 8 | offset of the properties; they end where the footer starts |
//! | 24 | 4 | CRC-32 of the filter |
//! | 28 | 4 | CRC-32 of the index |
//! | 32 | 4 | CRC-32 of the properties |
//! | 36 | 4 | zero |
//! | 40 | 8 | the table's id, as in its name |
//! | 48 | 8 | the folder's id, see [`identity`](super::identity) |
//! | 56 | 4 | CRC-32 of bytes 0 to 55 and 60 to 71 |
//! | 60 | 4 | format version, 1 |
//! | 64 | 8 | magic `ff` `STARSST` |
//!
//! Its length and the place of magic, version and checksum are the same in every version.
//!
//! # Rules
//!
//! - A table is complete once [`TableWriter::finish`] returned and the folder was synced. Until an
//!   edit of the manifest names it, it is unlisted.
//! - A read returns what was written, or a [`TableError`] that says which tokens are unverified. It
//!   never returns another value and never panics, whatever the file holds.
//! - A damaged block makes only its own tokens unverified. After damage of index, properties or
//!   footer, the index is rebuilt from the blocks; if one of them is lost too, all tokens of the
//!   table are unverified. Damage of the filter makes none: the table is read without it.
//! - In memory an open table takes 10 to 20 bits a key for the filter and 16 bytes a block for the
//!   index: 2.5 MB each for 2,000,000 keys of 1,000 bytes. The index takes more if many keys share
//!   one `{tag}`.
//!
//! What this module does not do: decide what is written to a table, or which of two entries is
//! newer; remove files; sync folders.

mod block;
mod cache;
pub(crate) mod check;
mod cursor;
mod error;
pub(crate) mod files;
mod filter;
mod footer;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod index;
mod reader;
mod rebuild;
mod writer;

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use starling_domain::causality::NodeId;
use starling_domain::key::Key;

pub use cache::{BlockCache, CacheStats};
pub use cursor::{Cursor, Entry};
pub use error::{ALL_TOKENS, TableError};
pub use reader::{Table, Target};
pub use writer::TableWriter;

/// Size at which a block is closed, and so the bytes that a read of one key unpacks.
///
/// Measured beside fjall with 500,000 pairs of 1,000 bytes (`tests/engine_bench --block-bytes`).
/// Reads that miss the cache reach 0.59 times fjall's rate with 16 KiB, 0.77 with 8 KiB, 1.44 with
/// 4 KiB. The price is 7 % larger tables than with 16 KiB, and 4 MiB of index in memory for each
/// GiB of pairs.
pub const BLOCK_BYTES: usize = 4 << 10;

/// The number of a table in its folder: from 1, never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableId(pub u64);

/// The folder and the number of a table. Both are stored in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The folder's id, which never changes.
    pub folder: NodeId,
    /// The table.
    pub table: TableId,
}

/// The parameters of a new table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spec {
    /// Folder and number.
    pub origin: Origin,
    /// Upper bound of the number of entries. It sizes the filter. Twice too many costs only memory
    /// while the table is written.
    pub entries_max: u64,
    /// First and last batch of the log whose writes it holds.
    pub batches: RangeInclusive<u64>,
    /// Size at which a block is closed: [`BLOCK_BYTES`], or less in tests.
    pub block_bytes: usize,
}

/// The properties of a table, as its file has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Properties {
    /// Number of entries; at least 1.
    pub entries: u64,
    /// Number of blocks.
    pub blocks: u64,
    /// Unpacked bytes of all blocks.
    pub raw_bytes: u64,
    /// Size of the file.
    pub file_bytes: u64,
    /// First and last batch of the log whose writes it holds.
    pub batches: RangeInclusive<u64>,
    /// Lowest key.
    pub first: Key,
    /// Highest key.
    pub last: Key,
}

/// Path of a table in `folder`.
pub(crate) fn table_path(folder: &Path, id: TableId) -> PathBuf {
    folder.join(format!("table-{:010}.sst", id.0))
}

/// Number of the table in a file called `name`; `None` if it is no table.
pub(crate) fn table_number(name: &str) -> Option<TableId> {
    let digits = name.strip_prefix("table-")?.strip_suffix(".sst")?;
    let plain = digits.len() >= 10 && digits.bytes().all(|b| b.is_ascii_digit());
    let number: u64 = if plain { digits.parse().ok()? } else { return None };
    (number > 0 && number < u64::MAX / 2).then_some(TableId(number))
}
