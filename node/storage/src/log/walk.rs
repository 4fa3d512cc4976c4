//! Finds all valid batches of a segment, also those behind damage.
//!
//! [Replay](super::replay) stops at the first damage: the log cannot be opened then. This module
//! tells people how much is damaged, and finds what is left once they accept the loss.

use std::path::Path;

use super::format::{Batch, SEGMENT_HEADER_BYTES, SegmentHeader};
use super::replay::{batch_at, next_magic, read_header};
use super::window::Window;
use crate::error::OpenError;
use starling_domain::causality::NodeId;

/// Most gaps that are listed for a segment.
const GAPS_MAX: usize = 100;

/// The contents of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Walked {
    /// `None` if it is invalid. Then nothing else was read.
    pub(crate) header: Option<SegmentHeader>,
    pub(crate) bytes: u64,
    pub(crate) batches: u64,
    /// Number of records in them.
    pub(crate) records: u64,
    /// Offsets of invalid bytes between two valid batches, at most [`GAPS_MAX`].
    pub(crate) gaps: Vec<u64>,
    /// End of the last valid batch.
    pub(crate) end: u64,
    /// Number of bytes behind `end`, up to the last one that is not zero.
    pub(crate) torn_bytes: u64,
}

/// Reads segment `number` at `path`, of the folder whose id is `id`. Changes nothing.
///
/// # Errors
/// [`OpenError`]: the file is no segment of this folder, or the disk failed.
pub(crate) async fn walk(path: &Path, number: u64, id: NodeId) -> Result<Walked, OpenError> {
    let mut file = Window::open(path).await?;
    let mut walked = Walked { bytes: file.len(), ..Walked::default() };
    let Some(header) = read_header(&mut file, number, id).await? else { return Ok(walked) };
    walked.header = Some(header);
    walked.end = SEGMENT_HEADER_BYTES as u64;
    loop {
        if let Some((batch, _)) = batch_at(&mut file, walked.end).await?
            && batch.nonce == header.nonce
        {
            walked.batches += 1;
            walked.records += u64::from(batch.records);
            walked.end += batch.total_bytes() as u64;
            continue;
        }
        match next_batch(&mut file, walked.end, header.nonce).await? {
            Next::Batch(at) => {
                if walked.gaps.len() < GAPS_MAX {
                    walked.gaps.push(walked.end);
                }
                walked.end = at;
            }
            Next::Nothing { torn_bytes } => {
                walked.torn_bytes = torn_bytes;
                return Ok(walked);
            }
        }
    }
}

/// All batches in the file at `path` whose checksums are right, even if its header is not.
pub(crate) async fn valid_batches(path: &Path) -> Result<Vec<Batch>, OpenError> {
    let mut file = Window::open(path).await?;
    let mut batches = Vec::new();
    let mut at = 0;
    while let Some(found) = next_magic(&mut file, at, &mut 0).await? {
        let Some((header, bytes)) = batch_at(&mut file, found).await? else {
            at = found + 1;
            continue;
        };
        let buffer = bytes[..].into();
        batches.push(Batch { number: header.number, records: header.records, buffer });
        at = found + header.total_bytes() as u64;
    }
    Ok(batches)
}

/// The bytes behind a valid batch.
#[derive(Clone, Copy, Debug)]
enum Next {
    /// Another valid batch starts at this offset.
    Batch(u64),
    /// No valid batch follows. `torn_bytes` of other content do.
    Nothing { torn_bytes: u64 },
}

async fn next_batch(file: &mut Window, from: u64, nonce: u64) -> Result<Next, OpenError> {
    let mut at = from;
    let mut content_end = from;
    while let Some(found) = next_magic(file, at, &mut content_end).await? {
        if batch_at(file, found).await?.is_some_and(|(batch, _)| batch.nonce == nonce) {
            return Ok(Next::Batch(found));
        }
        at = found + 1;
    }
    Ok(Next::Nothing { torn_bytes: content_end - from })
}
