//! The commit log: every accepted write, in order, in numbered files called segments.
//!
//! # Files
//!
//! A segment is a file `log-<10 digits>.log`, numbered from 1. Integers are big-endian. It starts
//! with a header:
//!
//! | at | bytes | what |
//! |---|---|---|
//! | 0 | 8 | magic `ff` `STARLOG` |
//! | 8 | 4 | format version, 1 |
//! | 12 | 4 | CRC-32 of bytes 0 to 11 and 16 to 71 |
//! | 16 | 8 | the segment's number, as in its name |
//! | 24 | 8 | the folder's id: that of the first node in it, see [`identity`](super::identity) |
//! | 32 | 8 | nonce: a random number that all batches of this file repeat |
//! | 40 | 8 | follows: number of the segment before it; 0: none, the log starts here |
//! | 48 | 8 | offset at which that segment ends: its later bytes do not count |
//! | 56 | 8 | number of its first batch |
//! | 64 | 8 | complete through: the last batch that was written when the segment was created |
//!
//! Magic, version and checksum are at the same place in every version.
//!
//! Batches follow without gaps, numbered 1, 2, 3, … through all segments:
//!
//! | at | bytes | what |
//! |---|---|---|
//! | 0 | 4 | magic `ff ba 7c 81`, which is in no UTF-8 text |
//! | 4 | 4 | CRC-32 of all that follows in this batch |
//! | 8 | 4 | length of the records in bytes |
//! | 12 | 4 | number of records |
//! | 16 | 8 | the batch's number |
//! | 24 | 8 | durable through: the last batch known to be durable when this one was written |
//! | 32 | 8 | the segment's nonce |
//! | 40 | 4 | 1: written when its segment was created; 0: written later |
//! | 44 | … | records |
//!
//! A record is a kind and its fields. Keys and objects are encoded by `domain`. A name is its
//! length as a varint and UTF-8:
//!
//! | kind | fields | meaning |
//! |---|---|---|
//! | 1 put | key, object | the node now holds this object under the key |
//! | 2 hint | owner, key, object, since (varint, ms) | it keeps this object for the owner |
//! | 3 hint done | owner, key, digest (8 bytes) | the hint is removed if it has this digest |
//!
//! Puts and hints hold the whole object, merged with what was there before. So the later record
//! wins, and replay merges nothing. A crash may lose a "hint done" record: then the hint is
//! delivered once more, which changes nothing.
//!
//! Zeros may follow the last batch: space written ahead, so that syncs are cheap.
//!
//! # Rules
//!
//! **One batch at a time.** A batch is written and synced in one call, and the next one only after
//! that succeeded. So each batch proves that the batches before it are durable.
//!
//! **A segment is created whole.** Header and first batches are written and synced in one step,
//! then the folder is synced. The segment is *complete* once all these batches are readable; until
//! then it does not count. The log creates a segment when the last one is full, when the node
//! starts, and when a write or sync failed:
//!
//! ```text
//! segment 4   [b 7][b 8][b 9?            the sync of b 9 failed: nothing from here on counts
//! segment 5   follows 4 up to here ─┘    [b 9][b 10] …    complete through 9
//! ```
//!
//! If that fails too, the log tries again with the next number.
//!
//! **Replay.** The *tip* is the complete segment with the highest number. From it the `follows`
//! links lead back to the start of the log; segments outside this chain do not count. In all but
//! the tip, every byte must be right up to the offset that the next segment names. In the tip,
//! batches count up to the first invalid one. The bytes behind it are a torn write, which is cut,
//! or damage, and then the folder is not opened. It is damage in two cases:
//! - a later valid batch says that the missing one was durable;
//! - the header is unreadable, and a batch is there that was written after the segment was created.
//!
//! **The oldest segments are removed** once all their puts are in tables and all their hints were
//! logged again. The manifest says at which segment the log starts now, and replay needs that one.
//! It skips puts that are in tables. A batch counts as being in a table only once a later batch
//! proves it durable, so that its number is never used again.
//!
//! **Unproven batches are written again.** The last valid batch of the tip may be in the operating
//! system's cache alone, even after a failed sync. Opening therefore copies unproven batches into a
//! new segment and never appends to an old one. The new header says where the old segment ends, so
//! a torn write there cannot come back either.
//!
//! **The log must reach its last acked batch.** The file `last-batch` names that batch, so a log
//! whose end is cut off, rotten or missing is damaged. So is a log that has lost that file.
//!
//! What it cannot tell: a power loss may set that file back by some seconds. Damage to the batches
//! of that time, with no valid batch behind it, looks like a torn write and is cut. An orderly
//! close ends with an empty batch, which proves that the last one was durable.

pub(super) mod append;
pub(super) mod format;
pub(super) mod record;
pub(super) mod replay;
pub(super) mod walk;
mod window;

use std::path::{Path, PathBuf};

pub(super) fn segment_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("log-{number:010}.log"))
}

/// Number of the segment in a file called `name`; `None` if it is no segment.
pub(super) fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("log-")?.strip_suffix(".log")?;
    let plain = digits.len() >= 10 && digits.bytes().all(|b| b.is_ascii_digit());
    let number = if plain { digits.parse().ok()? } else { return None };
    (number > 0 && number < u64::MAX / 2).then_some(number)
}
