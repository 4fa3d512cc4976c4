//! Reads the log back: finds the segments that count and the end of the log, and tells damage from
//! a torn write. The rules are in the [parent](super).

use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::format::{
    BATCH_HEADER_BYTES, BATCH_MAGIC, Batch, BatchHeader, NoHeader, Place, SEGMENT_HEADER_BYTES,
    SEGMENT_VERSION, SegmentHeader, decode_records,
};
use super::record::Record;
use super::segment_path;
use super::window::Window;
use crate::error::OpenError;
use starling_domain::causality::NodeId;
use starling_domain::event;
use starling_runtime::mutant;

/// The result of a replay: where the log ends, and how to go on.
#[derive(Debug)]
pub(crate) struct Replayed {
    /// End of the proven part.
    pub(crate) end: Place,
    /// Last batch of the proven part; 0 for none.
    pub(crate) durable_through: u64,
    /// Valid batches behind the proven part. They may be in the operating system's cache alone.
    pub(crate) unproven: Vec<Batch>,
    /// Files that no longer count once a new segment was created.
    pub(crate) void: Vec<PathBuf>,
    /// Higher than the number of any file in the folder.
    pub(crate) next_segment: u64,
    /// Segments of the proven part, oldest first.
    pub(crate) segments: Vec<Segment>,
}

/// A segment of the proven part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) first_batch: u64,
    /// Length of the part that counts.
    pub(crate) bytes: u64,
}

/// Reads the segments `numbers` (sorted) of `folder`, whose id is `id`, from segment `start` on (0:
/// from the first). Gives every record that counts to `apply`, oldest first, with the number of its
/// batch. Changes nothing on disk.
///
/// Batches through `flushed_through` are in tables too, so their numbers must not be used again. An
/// unproven one among them is therefore carried over even if it is empty.
///
/// # Errors
/// [`OpenError::Damaged`], [`OpenError::Version`], [`OpenError::Disk`].
pub(crate) async fn replay(
    folder: &Path,
    id: NodeId,
    numbers: &[u64],
    (start, flushed_through): (u64, u64),
    apply: &mut impl FnMut(u64, Record),
) -> Result<Replayed, OpenError> {
    let next_segment = numbers.last().map_or(1, |last| last + 1);
    let mut replayed = Replayed {
        end: Place::START,
        durable_through: 0,
        unproven: Vec::new(),
        void: Vec::new(),
        next_segment,
        segments: Vec::new(),
    };
    let path = |number: u64| segment_path(folder, number);
    let counting = &numbers[numbers.partition_point(|number| *number < start)..];
    let Some((tip, proven)) = find_tip(folder, id, counting).await? else {
        if start > 0 || flushed_through > 0 {
            return Err(OpenError::damaged(&path(start.max(1)), 0, "the segment is missing"));
        }
        replayed.void = numbers.iter().map(|n| path(*n)).collect();
        return Ok(replayed);
    };
    let chain = chain_to(folder, id, counting, start, &tip).await?;
    for pair in chain.windows(2) {
        let (segment, successor) = (&pair[0], &pair[1]);
        let until = Until { offset: successor.follows.offset, batch: successor.first_batch - 1 };
        read_sealed(&path(segment.number), segment, until, apply).await?;
        let (number, first_batch) = (segment.number, segment.first_batch);
        replayed.segments.push(Segment { number, first_batch, bytes: until.offset });
    }
    replayed.unproven = read_tip(&path(tip.number), &tip, proven, apply).await?;
    // An empty batch only proves the batch before it, which is done.
    let is_spent = |batch: &mut Batch| batch.records == 0 && batch.number > flushed_through;
    while replayed.unproven.pop_if(is_spent).is_some() {}
    if !replayed.unproven.is_empty() && mutant("end-of-log-is-dropped") {
        replayed.unproven.clear();
    }
    replayed.durable_through = proven.batch;
    let valid_through = proven.batch + replayed.unproven.len() as u64;
    if valid_through < flushed_through {
        let what = "the log ends before what is in tables";
        return Err(OpenError::damaged(&path(tip.number), proven.offset, what));
    }
    // If the tip proves nothing, the next segment follows the same place and replaces it. The first
    // segment stays in any case: the manifest names it.
    if proven.batch < tip.first_batch && tip.number != start {
        replayed.end = tip.follows;
    } else {
        replayed.end = Place { segment: tip.number, offset: proven.offset };
        let (number, first_batch) = (tip.number, tip.first_batch);
        replayed.segments.push(Segment { number, first_batch, bytes: proven.offset });
    }
    let kept = &replayed.segments;
    let is_void = |n: &&u64| !kept.iter().any(|segment| segment.number == **n);
    replayed.void = numbers.iter().filter(is_void).map(|n| path(*n)).collect();
    Ok(replayed)
}

impl Replayed {
    /// True if the folder has the file of any segment.
    pub(crate) const fn has_files(&self) -> bool {
        self.next_segment > 1
    }

    /// The number of the batch with which the log begins, or will begin.
    pub(crate) fn first_batch(&self) -> u64 {
        match self.segments.first() {
            Some(segment) => segment.first_batch,
            None => self.durable_through + 1,
        }
    }

    /// Checks that the log in `folder` has every batch through `last_batch`, which was acked.
    ///
    /// # Errors
    /// [`OpenError::Damaged`].
    pub(crate) fn check_reaches(&self, folder: &Path, last_batch: u64) -> Result<(), OpenError> {
        let valid_through = self.durable_through + self.unproven.len() as u64;
        if valid_through >= last_batch || mutant("lost-end-of-log-is-not-noticed") {
            return Ok(());
        }
        let what = "acked writes are missing: the log's end is cut off, or a later segment is gone";
        let path = segment_path(folder, self.end.segment.max(1));
        Err(OpenError::damaged(&path, self.end.offset, what))
    }
}

/// An end in the log: an offset in a segment, and the last batch before it.
#[derive(Clone, Copy, Debug)]
struct Until {
    offset: u64,
    batch: u64,
}

/// Finds the newest complete segment, and how far it is proven.
async fn find_tip(
    folder: &Path,
    id: NodeId,
    numbers: &[u64],
) -> Result<Option<(SegmentHeader, Until)>, OpenError> {
    for number in numbers.iter().rev() {
        let mut file = Window::open(&segment_path(folder, *number)).await?;
        if let Some(tip) = examine(&mut file, *number, id).await? {
            return Ok(Some(tip));
        }
        event::IncompleteSegmentDropped { segment: *number }.note();
    }
    Ok(None)
}

/// Reads a segment that no other follows. `None`: it is incomplete, so it does not count.
async fn examine(
    file: &mut Window,
    number: u64,
    id: NodeId,
) -> Result<Option<(SegmentHeader, Until)>, OpenError> {
    let Some(header) = read_header(file, number, id).await? else {
        let rest = survey(file, 0, None).await?;
        if rest.written_later {
            return Err(OpenError::damaged(file.path(), 0, "the segment's header is not valid"));
        }
        return Ok(None);
    };
    let start = SEGMENT_HEADER_BYTES as u64;
    let mut valid = Until { offset: start, batch: header.first_batch - 1 };
    let mut proven = valid;
    let mut ends = Vec::new();
    while let Some((batch, _)) = next_batch(file, &header, valid).await? {
        valid.offset += batch.total_bytes() as u64;
        valid.batch = batch.number;
        ends.push(valid);
        // The batch proves an earlier one, so the end of that one is in the list.
        if let Some(end) = ends.iter().rev().find(|end| end.batch == batch.durable_through) {
            proven = *end;
        }
        ends.retain(|end| end.batch >= proven.batch);
    }
    let rest = survey(file, valid.offset, Some(header.nonce)).await?;
    let what = "a batch that was durable is not valid";
    if valid.batch < header.complete_through {
        return if rest.written_later {
            Err(OpenError::damaged(file.path(), valid.offset, what))
        } else {
            Ok(None)
        };
    }
    if rest.durable_through.is_some_and(|through| through > valid.batch) {
        return Err(OpenError::damaged(file.path(), valid.offset, what));
    }
    if rest.torn_bytes > 0 {
        event::TornTailCut { bytes: rest.torn_bytes }.note();
        tracing::info!(
            file = %file.path().display(), offset = valid.offset, bytes = rest.torn_bytes,
            "cut a write that a crash had torn"
        );
    }
    Ok(Some((header, proven)))
}

/// Reads the headers from segment `start` (0: the one that follows none) to `tip`.
async fn chain_to(
    folder: &Path,
    id: NodeId,
    numbers: &[u64],
    start: u64,
    tip: &SegmentHeader,
) -> Result<Vec<SegmentHeader>, OpenError> {
    let mut chain = vec![*tip];
    let follows = |header: &SegmentHeader| {
        if header.number == start { 0 } else { header.follows.segment.max(start) }
    };
    let mut next = follows(tip);
    while next > 0 {
        let path = segment_path(folder, next);
        if numbers.binary_search(&next).is_err() {
            return Err(OpenError::damaged(&path, 0, "the segment is missing"));
        }
        let mut file = Window::open(&path).await?;
        let header = read_header(&mut file, next, id).await?;
        let what = "the segment's header is not valid";
        let header = header.ok_or_else(|| OpenError::damaged(&path, 0, what))?;
        // Each link leads to a lower number, which `decode` checks, so this ends.
        next = follows(&header);
        chain.push(header);
    }
    chain.reverse();
    Ok(chain)
}

/// Reads the header; `None` if it is invalid. The header of another segment is damage.
pub(super) async fn read_header(
    file: &mut Window,
    number: u64,
    id: NodeId,
) -> Result<Option<SegmentHeader>, OpenError> {
    let bytes = file.bytes(0, SEGMENT_HEADER_BYTES).await?;
    let damaged = |what| Err(OpenError::damaged(file.path(), 0, what));
    match SegmentHeader::decode(&bytes) {
        Ok(header) if header.number != number => damaged("its name and its header differ"),
        Ok(header) if header.folder != id => damaged("it belongs to another folder"),
        Ok(header) => Ok(Some(header)),
        Err(NoHeader::Unreadable) => Ok(None),
        Err(NoHeader::Version(found)) => Err(OpenError::Version {
            file: file.path().to_path_buf(),
            found,
            known: SEGMENT_VERSION,
        }),
    }
}

/// Applies a segment that another one follows. Any invalid byte is damage.
async fn read_sealed(
    path: &Path,
    header: &SegmentHeader,
    until: Until,
    apply: &mut impl FnMut(u64, Record),
) -> Result<(), OpenError> {
    let mut file = Window::open(path).await?;
    let mut at = Until { offset: SEGMENT_HEADER_BYTES as u64, batch: header.first_batch - 1 };
    let mut records = 0;
    while at.offset < until.offset {
        let next = next_batch(&mut file, header, at).await?;
        let what = "a batch that was durable is not valid";
        let (batch, bytes) = next.ok_or_else(|| OpenError::damaged(path, at.offset, what))?;
        decode(path, at.offset, &batch, &bytes, apply)?;
        records += u64::from(batch.records);
        at.offset += batch.total_bytes() as u64;
        at.batch = batch.number;
    }
    if at.offset != until.offset || at.batch != until.batch {
        return Err(OpenError::damaged(
            path,
            at.offset,
            "it does not end where the next segment says",
        ));
    }
    event::SegmentReplayed { records }.note();
    Ok(())
}

/// Applies the tip. Returns its unproven batches.
async fn read_tip(
    path: &Path,
    header: &SegmentHeader,
    proven: Until,
    apply: &mut impl FnMut(u64, Record),
) -> Result<Vec<Batch>, OpenError> {
    let mut file = Window::open(path).await?;
    let mut at = Until { offset: SEGMENT_HEADER_BYTES as u64, batch: header.first_batch - 1 };
    let mut records = 0;
    let mut unproven = Vec::new();
    while let Some((batch, bytes)) = next_batch(&mut file, header, at).await? {
        decode(path, at.offset, &batch, &bytes, apply)?;
        records += u64::from(batch.records);
        if batch.number > proven.batch {
            let buffer = bytes[..].into();
            unproven.push(Batch { number: batch.number, records: batch.records, buffer });
        }
        at.offset += batch.total_bytes() as u64;
        at.batch = batch.number;
    }
    event::SegmentReplayed { records }.note();
    Ok(unproven)
}

fn decode(
    path: &Path,
    offset: u64,
    header: &BatchHeader,
    batch: &Bytes,
    apply: &mut impl FnMut(u64, Record),
) -> Result<(), OpenError> {
    let what = "a batch holds records that this release does not know";
    decode_records(header, batch, apply).map_err(|_| OpenError::damaged(path, offset, what))
}

/// Reads the batch at `at.offset` if it is the one after `at.batch`.
async fn next_batch(
    file: &mut Window,
    segment: &SegmentHeader,
    at: Until,
) -> Result<Option<(BatchHeader, Bytes)>, OpenError> {
    let found = batch_at(file, at.offset).await?;
    Ok(found.filter(|(batch, _)| {
        batch.nonce == segment.nonce
            && batch.number == at.batch + 1
            && batch.durable_through < batch.number
            && batch.at_creation == (batch.number <= segment.complete_through)
    }))
}

/// Reads the batch of any segment at `offset`; `None` if its checksum is wrong.
pub(super) async fn batch_at(
    file: &mut Window,
    offset: u64,
) -> Result<Option<(BatchHeader, Bytes)>, OpenError> {
    let Some(header) = BatchHeader::decode(&file.bytes(offset, BATCH_HEADER_BYTES).await?) else {
        return Ok(None);
    };
    if header.total_bytes() as u64 > file.len().saturating_sub(offset) {
        return Ok(None);
    }
    let bytes = file.bytes(offset, header.total_bytes()).await?;
    Ok(header.matches(&bytes).then_some((header, bytes)))
}

/// The bytes behind the valid batches.
#[derive(Debug, Default)]
struct Rest {
    /// Number of bytes up to the last one that is not zero.
    torn_bytes: u64,
    /// Highest batch that a valid batch here proves durable.
    durable_through: Option<u64>,
    /// True if a valid batch here was written after its segment was created.
    written_later: bool,
}

/// Searches the file from `from` on for valid batches with this `nonce` (`None`: with any).
async fn survey(file: &mut Window, from: u64, nonce: Option<u64>) -> Result<Rest, OpenError> {
    let mut rest = Rest::default();
    let mut at = from;
    let mut content_end = from;
    while let Some(found) = next_magic(file, at, &mut content_end).await? {
        at = found + 1;
        let batch = batch_at(file, found).await?.map(|(header, _)| header);
        let Some(batch) = batch.filter(|batch| nonce.is_none_or(|nonce| batch.nonce == nonce))
        else {
            continue;
        };
        rest.durable_through = rest.durable_through.max(Some(batch.durable_through));
        rest.written_later |= !batch.at_creation;
        // All bytes of the batch count as torn, also zeros at its end.
        at = found + batch.total_bytes() as u64;
        content_end = at;
    }
    rest.torn_bytes = content_end - from;
    Ok(rest)
}

/// Finds the next offset, from `from` on, at which a batch may begin. Raises `content_end` to
/// behind the last byte on the way that is not zero.
pub(super) async fn next_magic(
    file: &mut Window,
    from: u64,
    content_end: &mut u64,
) -> Result<Option<u64>, OpenError> {
    let mut at = from;
    while at < file.len() {
        let piece = file.piece(at).await?;
        if piece.is_empty() {
            break;
        }
        if let Some(last) = piece.iter().rposition(|byte| *byte != 0) {
            *content_end = at + last as u64 + 1;
        }
        let magic = piece.windows(BATCH_MAGIC.len()).position(|bytes| bytes == BATCH_MAGIC);
        if let Some(found) = magic {
            return Ok(Some(at + found as u64));
        }
        // The next piece overlaps this one, in case a magic crosses the border.
        let last = at + piece.len() as u64 == file.len();
        let overlap = if last { 0 } else { BATCH_MAGIC.len() - 1 };
        at += (piece.len() - overlap.min(piece.len() - 1)) as u64;
    }
    Ok(None)
}
