//! Writes the log: one batch at a time, each durable before the next.
//!
//! [`Log::write`] appends to the open segment. It creates a new segment when the batch does not
//! fit, and after any failure. The rules are in the [parent](super).

use std::fmt;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use rand::Rng as _;

use super::format::{Batch, Place, SEGMENT_HEADER_BYTES, SegmentHeader, Stamp};
use super::segment_path;
use crate::recent_writes::{Excerpt, RecentWrites};
use starling_domain::causality::NodeId;
use starling_domain::event;
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::rng::{self, Rng};
use starling_runtime::{mutant, rare};

/// Writes segments to the disk. A trait only so that tests can fail and delay it.
pub(crate) trait Device: fmt::Debug + Send + Sync + 'static {
    /// Creates the file at `path` with `data` in it. Both are durable when this succeeds.
    fn create(&self, path: &Path, data: Bytes) -> impl Future<Output = io::Result<File>> + Send;

    /// Writes `data` at `offset`. The data is durable when this succeeds.
    fn append(
        &self,
        file: &File,
        offset: u64,
        data: Bytes,
    ) -> impl Future<Output = io::Result<()>> + Send;
}

/// The disk of this machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disk;

impl Device for Disk {
    async fn create(&self, path: &Path, data: Bytes) -> io::Result<File> {
        let file = File::open(path, OpenMode::CreateNew).await?;
        file.write_all_at_and_sync(0, data).await?;
        if !mutant("name-of-new-file-is-not-synced") {
            fs::sync_dir(path.parent().unwrap_or(Path::new("."))).await?;
        }
        Ok(file)
    }

    async fn append(&self, file: &File, offset: u64, data: Bytes) -> io::Result<()> {
        if mutant("log-is-not-synced") {
            return file.write_all_at(offset, data).await;
        }
        file.write_all_at_and_sync(offset, data).await
    }
}

/// Where and how the log goes on after replay.
#[derive(Debug)]
pub(crate) struct Start {
    pub(crate) folder: PathBuf,
    pub(crate) id: NodeId,
    pub(crate) segment_bytes: u64,
    pub(crate) prefill_bytes: usize,
    /// End of the proven part of the log.
    pub(crate) end: Place,
    /// Last batch of the proven part; 0 for none.
    pub(crate) durable_through: u64,
    /// Number of the next segment: higher than that of any file in the folder.
    pub(crate) next_segment: u64,
}

/// Appends batches to the log. Everything up to `end` is durable; later bytes are never relied on.
#[derive(Debug)]
pub(crate) struct Log<D> {
    device: D,
    start: Start,
    nonces: Rng,
    /// `None` before the first write and after a failure: the next write creates a segment.
    open: Option<OpenSegment>,
    /// Last batch that a later batch or segment on disk proves durable.
    declared: u64,
    pub(crate) recent_writes: Arc<RecentWrites>,
}

/// The segment that takes the next batch.
#[derive(Debug)]
struct OpenSegment {
    file: File,
    nonce: u64,
    /// Length of the file. Bytes between the log's end and this are zeros.
    filled: u64,
}

impl<D: Device> Log<D> {
    pub(crate) fn new(device: D, start: Start) -> Self {
        // The first segment that is created declares everything before it durable.
        let declared = start.durable_through;
        Self {
            device,
            start,
            nonces: rng::fork("log-nonce"),
            open: None,
            declared,
            recent_writes: Arc::default(),
        }
    }

    pub(crate) fn durable_through(&self) -> u64 {
        self.start.durable_through
    }

    /// True if the log holds no proof yet that its last batch is durable.
    pub(crate) fn last_is_undeclared(&self) -> bool {
        self.start.durable_through > self.declared
    }

    pub(crate) fn end(&self) -> Place {
        self.start.end
    }

    /// Path of the segment that the next batch goes to.
    pub(crate) fn path(&self) -> PathBuf {
        let open = self.open.is_some();
        let number = if open { self.start.end.segment } else { self.start.next_segment };
        segment_path(&self.start.folder, number)
    }

    /// Writes the next batch. It is durable when this succeeds.
    ///
    /// # Errors
    /// Returns the disk's error. What was durable before still is, and nothing else. Call again
    /// with the same batch: it goes to a new segment.
    pub(crate) async fn write(&mut self, batch: &mut Batch) -> io::Result<()> {
        let fits = self.start.end.offset + batch.buffer.len() as u64 <= self.start.segment_bytes;
        match self.open.take() {
            Some(segment) if fits && !rare::path(event::RareNewSegment::NAME) => {
                self.append(segment, batch).await
            }
            Some(_) | None => {
                let zeros = self.start.prefill_bytes;
                self.create_segment(std::slice::from_mut(batch), zeros).await
            }
        }
    }

    /// Closes the open segment.
    pub(crate) fn close(&mut self) {
        self.open = None;
    }

    /// Creates the first segment after a start, with the batches `carried` over from the last one.
    /// Writes no zeros ahead: the disk may be full.
    ///
    /// # Errors
    /// Like [`write`](Self::write).
    pub(crate) async fn begin(&mut self, carried: &mut [Batch]) -> io::Result<()> {
        self.create_segment(carried, 0).await
    }

    /// Creates the next segment with `carried` in it, durably, and up to `zeros` behind them.
    ///
    /// # Errors
    /// Like [`write`](Self::write).
    async fn create_segment(&mut self, carried: &mut [Batch], zeros: usize) -> io::Result<()> {
        let number = self.start.next_segment;
        self.start.next_segment += 1;
        self.open = None;
        let nonce = self.nonces.next_u64();
        let data = self.encode_segment(number, nonce, carried);
        let path = segment_path(&self.start.folder, number);
        let end = data.len() as u64;
        let excerpt = Excerpt::new(0, &data);
        let data = fill(data, zeros.min(self.room_to_fill(end)));
        let filled = data.len() as u64;
        match self.device.create(&path, data.freeze()).await {
            Ok(file) => {
                self.recent_writes.note_new_file(number, &path, excerpt);
                self.open = Some(OpenSegment { file, nonce, filled });
                self.start.end = Place { segment: number, offset: end };
                self.declared = self.start.durable_through;
                self.start.durable_through += carried.len() as u64;
                Ok(())
            }
            Err(error) => {
                // The next segment has a higher number and follows the same place, so this one
                // never counts, even if it is whole. Remove it: a full disk needs its bytes.
                if let Err(left) = fs::remove_file(&path).await
                    && left.kind() != io::ErrorKind::NotFound
                {
                    tracing::debug!(path = %path.display(), error = %left, "unused segment stays");
                }
                Err(error)
            }
        }
    }

    async fn append(&mut self, mut segment: OpenSegment, batch: &mut Batch) -> io::Result<()> {
        self.check_next(batch, self.start.durable_through + 1);
        let durable_through = self.start.durable_through;
        batch.stamp(Stamp { nonce: segment.nonce, durable_through, at_creation: false });
        let at = self.start.end.offset;
        let bytes = batch.buffer.len();
        let end = at + bytes as u64;
        let mut data = std::mem::take(&mut batch.buffer);
        if end > segment.filled {
            // After a large batch zeros do not pay: the next large batch overwrites most of them.
            let large = bytes > self.start.prefill_bytes / 4;
            let zeros = if large { 0 } else { self.room_to_fill(end) };
            data = fill(data, zeros);
            segment.filled = at + data.len() as u64;
        }
        let data = data.freeze();
        let written = self.device.append(&segment.file, at, data.clone()).await;
        // The device has released the data, so this usually takes the memory back without a copy.
        batch.buffer = data.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        batch.buffer.truncate(bytes);
        if written.is_ok() {
            self.recent_writes.note(Excerpt::new(at, &batch.buffer));
        } else if !mutant("failed-sync-is-ignored") {
            written?;
        }
        self.start.end.offset = end;
        self.start.durable_through = batch.number;
        self.declared = durable_through;
        self.open = Some(segment);
        Ok(())
    }

    fn encode_segment(&self, number: u64, nonce: u64, carried: &mut [Batch]) -> BytesMut {
        let durable_through = self.start.durable_through;
        let bytes: usize = carried.iter().map(|b| b.buffer.len()).sum();
        let mut data =
            BytesMut::with_capacity(SEGMENT_HEADER_BYTES + bytes + self.start.prefill_bytes);
        let header = SegmentHeader {
            number,
            folder: self.start.id,
            nonce,
            follows: self.start.end,
            first_batch: durable_through + 1,
            complete_through: durable_through + carried.len() as u64,
        };
        header.encode(&mut data);
        for (batch, expected) in carried.iter_mut().zip(header.first_batch..) {
            self.check_next(batch, expected);
            batch.stamp(Stamp { nonce, durable_through, at_creation: true });
            data.put_slice(&batch.buffer);
        }
        data
    }

    fn check_next(&self, batch: &Batch, expected: u64) {
        assert_eq!(batch.number, expected, "batches are written in order: {:?}", self.start);
    }

    /// Number of zeros to write behind `end`.
    fn room_to_fill(&self, end: u64) -> usize {
        let room = self.start.segment_bytes.saturating_sub(end);
        self.start.prefill_bytes.min(usize::try_from(room).unwrap_or(usize::MAX))
    }
}

fn fill(mut data: BytesMut, zeros: usize) -> BytesMut {
    data.resize(data.len() + zeros, 0);
    data
}
