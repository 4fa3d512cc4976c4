//! Frames that wait to be written, and the writer, which takes all of them at once.
//!
//! A sender encodes its frame at the end of the [`Outbox`] and wakes the writer if the outbox was
//! empty. The writer swaps the whole buffer against an empty one and writes it with one call, while
//! new frames gather in the other. So a lone frame leaves at once, many frames leave together under
//! load, and nothing is copied.

use std::io;

use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;

use starling_runtime::task;

/// An empty buffer larger than this is freed, in bytes.
const KEEP_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Complete frames, in the order in which they leave.
    pub(super) frames: Vec<u8>,
    /// Bytes that the writer is writing.
    writing: usize,
    /// Bytes that the writer has taken so far.
    taken: u64,
}

impl Outbox {
    /// Number of bytes that the operating system has not taken yet.
    pub(super) fn queued_bytes(&self) -> usize {
        self.frames.len() + self.writing
    }

    /// Position of the next frame, in bytes since this outbox was made.
    pub(super) fn position(&self) -> u64 {
        self.taken + self.frames.len() as u64
    }

    /// Position up to which the writer has taken frames. Later frames never left.
    pub(super) fn taken(&self) -> u64 {
        self.taken
    }

    /// Swaps all frames into `batch`, whose old content is written. Returns false if there are
    /// none.
    pub(super) fn take(&mut self, batch: &mut Vec<u8>) -> bool {
        batch.clear();
        if batch.capacity() > KEEP_BYTES_MAX {
            *batch = Vec::new();
        }
        std::mem::swap(&mut self.frames, batch);
        self.writing = batch.len();
        self.taken += batch.len() as u64;
        !batch.is_empty()
    }

    /// Drops all frames, since their connection has ended.
    pub(super) fn clear(&mut self) {
        self.frames = Vec::new();
        self.writing = 0;
    }
}

/// Writes the batches that `take` gives, each time that `has_frames` is notified, until the stream
/// fails.
pub(super) async fn write_batches(
    to: &mut (impl AsyncWrite + Unpin),
    has_frames: &Notify,
    mut take: impl FnMut(&mut Vec<u8>) -> bool,
) -> io::Error {
    let mut batch = Vec::new();
    loop {
        has_frames.notified().await;
        // Other tasks that are ready may add frames to this batch.
        task::yield_now().await;
        while take(&mut batch) {
            if let Err(error) = to.write_all(&batch).await {
                return error;
            }
        }
        // An encrypted stream may hold bytes back until then.
        if let Err(error) = to.flush().await {
            return error;
        }
    }
}
