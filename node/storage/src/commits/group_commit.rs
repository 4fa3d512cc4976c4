//! Batches that wait for the disk: what goes into them, which one is next, and when.
//!
//! A write that comes alone is written at once. After a batch with many awaited records, the next
//! one waits a moment for more. It does not wait for as many as before: the slowest writer would
//! hold up the others.
//!
//! A record that no caller waits for (the end of a hint, an object from an exchange) goes with the
//! next batch that a caller waits for. It goes by itself after a tenth of a second, or once there
//! is enough for a write: as one large write it would hold up every sync behind it on the disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;

use crate::error::WriteError;
use crate::log::format::{BATCH_HEADER_BYTES, Batch};
use crate::log::record::RECORD_OVERHEAD_BYTES;
use crate::log::replay::Segment;
use crate::stats::Stats;
use crate::{Options, SyncPolicy};
use starling_domain::event;
use starling_domain::histogram::Histogram;
use starling_domain::key::Key;
use starling_domain::object::Object;
use starling_runtime::time::{self, Instant};
use starling_runtime::{mutant, rare};

/// A batch waits for more writes if the one before had at least this many awaited records.
const GROUP_RECORDS_MIN: u32 = 8;

/// A batch's buffer is used again for the next batch but one, unless it grew past this.
const SPARE_BYTES_MAX: usize = 1 << 20;

/// A record that no caller waits for is written after this time at the latest.
const BACKGROUND_DELAY: Duration = Duration::from_millis(100);

/// Records that no caller waits for are written once they have this many bytes. A write of 1 MiB
/// holds up a disk of 1 GB/s for 1 ms.
const BACKGROUND_BYTES: usize = 64 << 10;

/// Whether a caller waits for a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// A caller waits until the write is durable.
    Now,
    /// No caller waits. The write goes to the disk with the next one that a caller waits for, or by
    /// itself within a tenth of a second, so that many of them cost few syncs.
    Soon,
}

/// The next step of the log writer.
#[derive(Debug)]
pub(crate) enum Next {
    Write(Batch),
    WaitUntil(Instant),
    Wait,
    End,
}

/// The cost of a batch that was made durable.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Written {
    pub(crate) took: Duration,
    /// Number of the segment that holds the batch.
    pub(crate) segment: u64,
    /// Bytes by which the segment grew.
    pub(crate) bytes: u64,
}

/// Whether the disk has room for the [next start](crate::reserve).
#[derive(Debug, PartialEq, Eq)]
enum Reserve {
    /// The disk has the room, or none is wanted.
    Held,
    /// This start may still need the room: no tables are written.
    Starting,
    /// The disk is full, in words: nothing is written.
    Missing(Arc<str>),
}

/// The amount that waits for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backlog {
    Small,
    /// More than half of what may wait. New writers wait, and leave the other half to writers that
    /// come in one rush.
    Large,
    /// Writes are refused, so no writer should wait for room.
    Refused,
}

/// The batches that are not durable yet.
#[derive(Debug)]
pub(crate) struct Pending {
    options: Options,
    /// Takes records. Its number is the highest.
    open: Batch,
    /// Full batches, oldest first.
    full: VecDeque<Batch>,
    /// Number of records in the open batch that a caller waits for.
    awaited: u32,
    /// [`awaited`](Self::awaited) of the last batch that had any.
    awaited_before: u32,
    /// The log writer wants to know when the open batch has this many awaited records.
    awaited_target: u32,
    /// True if the open batch has puts that no caller waited for when they came.
    has_background_puts: bool,
    /// When the open batch got its first record, or its first awaited one if that came later.
    opened_at: Instant,
    /// Bytes of the open batch, the full ones, and the one that the log writer has.
    bytes: usize,
    /// Memory for the next batch.
    spare: BytesMut,
    wakes_writer: bool,
    closing: bool,
    /// Why the log cannot be written; `None`: it can.
    stalled: Option<Arc<str>>,
    /// How the disk hangs; `None`: it does not.
    pub(crate) hung: Option<Arc<str>>,
    /// Which file is gone or was replaced, in words.
    pub(crate) missing_file: Option<Arc<str>>,
    /// True while the log writer waits for the disk.
    pub(super) is_syncing: bool,
    /// A moving average of the time of a sync.
    pub(crate) smoothed_sync: Duration,
    reserve: Reserve,
    /// The node leaves the ring.
    pub(crate) is_leaving: bool,
    /// Segments of the log, oldest first.
    segments: VecDeque<Segment>,
    /// Bytes that were logged since the last [`cut`](Self::cut).
    bytes_since_cut: u64,
    batches_done: u64,
    records_done: u64,
    syncs: u64,
    last_sync: Duration,
    sync_times: Histogram,
}

impl Pending {
    pub(super) fn new(options: Options, durable: u64, segments: VecDeque<Segment>) -> Self {
        Self {
            options,
            open: Batch::new(durable + 1, BytesMut::new()),
            full: VecDeque::new(),
            awaited: 0,
            awaited_before: 0,
            awaited_target: 0,
            has_background_puts: false,
            opened_at: Instant::default(),
            bytes: 0,
            spare: BytesMut::new(),
            wakes_writer: false,
            closing: false,
            stalled: None,
            hung: None,
            missing_file: None,
            is_syncing: false,
            smoothed_sync: Duration::ZERO,
            is_leaving: false,
            reserve: if options.reserve_bytes > 0 { Reserve::Starting } else { Reserve::Held },
            bytes_since_cut: segments.iter().map(|segment| segment.bytes).sum(),
            segments,
            batches_done: 0,
            records_done: 0,
            syncs: 0,
            last_sync: Duration::ZERO,
            sync_times: Histogram::default(),
        }
    }

    /// Checks that records of up to these sizes can be appended together.
    ///
    /// # Errors
    /// [`WriteError`]: why they are refused.
    pub(crate) fn admit(&self, records: &[usize]) -> Result<(), WriteError> {
        self.admit_unless(self.full_disk(), records)
    }

    /// Like [`admit`](Self::admit), for the end of a hint. A node that leaves must end all its
    /// hints, so it may use the room of the reserve.
    pub(crate) fn admit_hint_end(&self, bytes: usize) -> Result<(), WriteError> {
        self.admit_unless(self.full_disk().filter(|_| !self.is_leaving), &[bytes])
    }

    fn admit_unless(&self, full: Option<&Arc<str>>, records: &[usize]) -> Result<(), WriteError> {
        if self.closing {
            return Err(WriteError::Closed);
        }
        if let Some(reason) = self.missing_file.as_ref().or(self.stalled.as_ref()).or(full) {
            return Err(WriteError::Stalled { reason: reason.clone() });
        }
        let limit = self.options.record_bytes_max;
        if let Some(&bytes) = records.iter().find(|bytes| **bytes > limit) {
            return Err(WriteError::TooLarge { bytes, limit });
        }
        let bytes: usize = records.iter().sum();
        let limit = self.options.pending_bytes_max;
        if self.bytes + bytes > limit {
            return Err(WriteError::PendingFull { pending: self.bytes, limit });
        }
        Ok(())
    }

    /// Appends the record that `encode` writes, of up to `bytes_max`, to the open batch, or to a
    /// new one if it does not fit.
    pub(crate) fn push(
        &mut self,
        bytes_max: usize,
        urgency: Urgency,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        let is_awaited = urgency == Urgency::Now;
        let used = self.open.buffer.len();
        let has_no_room = used + bytes_max > self.options.batch_bytes_max;
        let is_full =
            self.open.records > 0 && (has_no_room || rare::path(event::RareSmallBatch::NAME));
        if is_full {
            self.end_batch();
        }
        let is_first = self.open.records == 0;
        // So far no caller waited for the batch, so the log writer gives it time.
        let hurries = is_awaited && self.awaited == 0 && !is_first;
        if event::ARE_READ && hurries {
            event::BatchHurried { batch: self.open.number }.note();
        }
        let is_timed = !is_awaited || self.options.sync != SyncPolicy::Always;
        if is_timed && (is_first || hurries) {
            self.opened_at = time::now();
        }
        let before = self.open.buffer.len();
        let was_due = self.is_background_due();
        self.open.push(encode);
        let bytes = self.open.buffer.len() - before;
        self.bytes += bytes;
        self.bytes_since_cut += bytes as u64;
        self.awaited += u32::from(is_awaited);
        // A caller that waits wakes the log writer itself, through its ticket.
        let is_due = !was_due && self.is_background_due();
        let is_at_target = is_awaited && self.awaited == self.awaited_target;
        self.wakes_writer |= is_full || is_due || hurries || is_timed && is_first || is_at_target;
    }

    /// Appends a put of an encoded object.
    pub(crate) fn push_put(
        &mut self,
        bytes_max: usize,
        urgency: Urgency,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        self.push(bytes_max, urgency, encode);
        self.has_background_puts |= urgency == Urgency::Soon;
    }

    /// Number of the batch that takes records.
    pub(crate) fn open_batch(&self) -> u64 {
        self.open.number
    }

    /// Number of the last batch that a caller may wait for: the open one, or the one before, which
    /// is full, being written, or durable.
    pub(crate) fn awaited_through(&self) -> u64 {
        self.open.number - u64::from(self.awaited == 0)
    }

    /// Number of the last batch with a record.
    pub(super) fn last_with_records(&self) -> u64 {
        self.open.number - u64::from(self.open.records == 0)
    }

    /// Number of the batch that covers all puts so far. A caller will wait for it.
    pub(super) fn barrier(&mut self) -> u64 {
        if !self.has_background_puts || mutant("barrier-skips-repaired-objects") {
            return self.awaited_through();
        }
        if self.awaited == 0 {
            // The log writer gives the batch time, but now a caller waits.
            self.awaited = 1;
            self.opened_at = time::now();
            self.wakes_writer = true;
        }
        self.open.number
    }

    /// Appends an empty batch if nothing follows batch `through`.
    pub(super) fn follow(&mut self, through: u64) {
        if self.open.number == through + 1 && self.open.records == 0 {
            self.end_batch();
            self.wakes_writer = true;
        }
    }

    fn end_batch(&mut self) {
        let batch = self.take_open();
        self.full.push_back(batch);
    }

    /// Takes no more into the open batch. Returns the number of the last batch with a record.
    pub(super) fn end_open_batch(&mut self) -> u64 {
        if self.open.records > 0 {
            self.end_batch();
        }
        self.open.number - 1
    }

    /// Ends the open batch for a memtable that is sealed, and counts logged bytes from here.
    /// Returns the number of the last batch whose puts the memtable may have.
    pub(crate) fn cut(&mut self) -> u64 {
        self.bytes_since_cut = 0;
        self.end_open_batch()
    }

    pub(crate) fn bytes_since_cut(&self) -> u64 {
        self.bytes_since_cut
    }

    /// Wakes the log writer when this lock is released.
    pub(crate) fn wake_writer(&mut self) {
        self.wakes_writer = true;
    }

    pub(super) fn take_wake(&mut self) -> bool {
        std::mem::take(&mut self.wakes_writer)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_busy(&self) -> bool {
        self.stalled.is_some() || self.bytes > self.options.pending_bytes_max / 4
    }

    pub(crate) fn backlog(&self) -> Backlog {
        let is_stuck = self.hung.is_some() || self.missing_file.is_some();
        if self.closing || self.full_disk().is_some() || is_stuck {
            Backlog::Refused
        } else if self.is_behind() {
            Backlog::Large
        } else {
            Backlog::Small
        }
    }

    /// True if more than half of what may wait for the log does, and the log is written.
    fn is_behind(&self) -> bool {
        self.stalled.is_none() && self.bytes > self.options.pending_bytes_max / 2
    }

    pub(super) fn close(&mut self) {
        self.closing = true;
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing
    }

    pub(super) fn add_stats(&self, stats: &mut Stats) {
        stats.log_bytes = self.segments.iter().map(|segment| segment.bytes).sum();
        stats.segments = self.segments.len() as u64;
        stats.pending_bytes = self.bytes as u64;
        stats.batches = self.batches_done;
        stats.records = self.records_done;
        stats.syncs = self.syncs;
        stats.last_sync = self.last_sync;
        stats.sync_times = self.sync_times;
        stats.stalled = self.trouble().cloned();
    }

    /// Why no write can be expected to become durable now.
    pub(crate) fn trouble(&self) -> Option<&Arc<str>> {
        let failure = self.missing_file.as_ref().or(self.stalled.as_ref());
        failure.or(self.full_disk()).or(self.hung.as_ref())
    }

    /// The number of the sync that the log writer waits for.
    pub(crate) fn sync_under_way(&self) -> Option<u64> {
        self.is_syncing.then_some(self.syncs)
    }

    /// Has an idle log write an empty batch, to learn how long a sync takes.
    pub(crate) fn probe(&mut self) {
        if !self.has_work() && self.stalled.is_none() {
            self.follow(self.open.number - 1);
        }
    }

    /// Why the log cannot be written; `None`: it can.
    pub(super) fn stalled(&self) -> Option<Arc<str>> {
        self.stalled.clone()
    }

    pub(super) fn syncs(&self) -> (Duration, u64) {
        (self.last_sync, self.batches_done)
    }
}

/// The side of the log writer.
impl Pending {
    /// Returns the next step. `gather_until` is when the present batch stops to wait for more
    /// writes.
    pub(super) fn next(&mut self, gather_until: &mut Option<Instant>) -> Next {
        if let Some(batch) = self.full.pop_front() {
            return Next::Write(batch);
        }
        if self.open.records == 0 {
            return if self.closing { Next::End } else { Next::Wait };
        }
        let before = self.awaited_before;
        // Not all of them: the slowest would hold up the others.
        let target = before - before / 4;
        let gather = self.options.gather;
        let deadline = match self.options.sync {
            _ if self.closing => None,
            _ if self.is_background_due() => None,
            _ if self.awaited == 0 => Some(self.opened_at + BACKGROUND_DELAY),
            SyncPolicy::Interval { lag } if mutant("interval-sync-is-late") => {
                Some(self.opened_at + lag * 4)
            }
            SyncPolicy::Interval { lag } => Some(self.opened_at + lag / 2),
            SyncPolicy::Always if before < GROUP_RECORDS_MIN || gather.is_zero() => None,
            SyncPolicy::Always if self.awaited >= target => None,
            SyncPolicy::Always => {
                self.awaited_target = target;
                Some(*gather_until.get_or_insert_with(|| time::now() + gather))
            }
        };
        if let Some(deadline) = deadline
            && time::now() < deadline
        {
            return Next::WaitUntil(deadline);
        }
        self.awaited_target = 0;
        Next::Write(self.take_open())
    }

    /// True if no caller waits for the open batch, and it is worth a write.
    fn is_background_due(&self) -> bool {
        self.awaited == 0 && self.open.buffer.len() >= BACKGROUND_BYTES
    }

    fn take_open(&mut self) -> Batch {
        let next = Batch::new(self.open.number + 1, std::mem::take(&mut self.spare));
        if self.awaited > 0 {
            self.awaited_before = std::mem::take(&mut self.awaited);
        }
        self.has_background_puts = false;
        std::mem::replace(&mut self.open, next)
    }

    pub(super) fn take_alone(&mut self, batch: u64) -> Option<Batch> {
        let is_next = self.open.number == batch && self.open.records > 0 && self.full.is_empty();
        let is_alone = self.awaited_before < GROUP_RECORDS_MIN && self.stalled.is_none();
        (is_next && is_alone && !self.closing).then(|| self.take_open())
    }

    pub(super) fn give_back(&mut self, batch: Batch) {
        self.full.push_front(batch);
    }

    pub(super) fn has_work(&self) -> bool {
        !self.full.is_empty() || self.open.records > 0 || self.closing
    }

    /// Notes that `batch` is durable. True if the log caught up, so that writers may go on.
    pub(super) fn batch_durable(&mut self, batch: Batch, written: &Written) -> bool {
        let body = batch.buffer.len() - BATCH_HEADER_BYTES;
        assert!(self.bytes >= body, "batch {} was not pending", batch.number);
        let was_behind = self.is_behind();
        self.bytes -= body;
        self.stalled = None;
        self.batches_done += 1;
        self.syncs += 1;
        self.records_done += u64::from(batch.records);
        self.is_syncing = false;
        self.last_sync = written.took;
        self.smoothed_sync = (self.smoothed_sync * 7 + written.took) / 8;
        self.sync_times.record(written.took);
        match self.segments.back_mut() {
            Some(segment) if segment.number == written.segment => segment.bytes += written.bytes,
            Some(_) | None => self.segments.push_back(Segment {
                number: written.segment,
                first_batch: batch.number,
                bytes: written.bytes,
            }),
        }
        if batch.buffer.capacity() <= SPARE_BYTES_MAX {
            self.spare = batch.buffer;
        }
        was_behind && !self.is_behind()
    }

    pub(super) fn stall(&mut self, reason: String) -> bool {
        self.syncs += 1;
        self.is_syncing = false;
        self.stalled.replace(reason.into()).is_none()
    }
}

/// Segments, and the disk's room.
impl Pending {
    pub(super) fn releasable(&self, through: u64) -> Option<(Vec<Segment>, Segment)> {
        // A segment's batches are below the first one of the next segment.
        let at = self.segments.iter().rposition(|segment| segment.first_batch <= through + 1)?;
        let before = self.segments.range(..at).copied().collect();
        Some((before, self.segments[at]))
    }

    /// The segments that a restart needs, oldest first.
    pub(crate) const fn segments(&self) -> &VecDeque<Segment> {
        &self.segments
    }

    pub(super) fn released(&mut self, number: u64) {
        self.segments.retain(|segment| segment.number >= number);
    }

    /// Why nothing is written though the log could be; `None`: the disk has room.
    fn full_disk(&self) -> Option<&Arc<str>> {
        match &self.reserve {
            Reserve::Missing(reason) => Some(reason),
            Reserve::Held | Reserve::Starting => None,
        }
    }

    pub(super) fn reserve_held(&mut self) -> bool {
        let before = std::mem::replace(&mut self.reserve, Reserve::Held);
        matches!(before, Reserve::Missing(_))
    }

    pub(super) fn reserve_missing(&mut self, reason: &str) -> bool {
        let before = std::mem::replace(&mut self.reserve, Reserve::Missing(reason.into()));
        !matches!(before, Reserve::Missing(_))
    }

    pub(super) fn holds_reserve(&self) -> bool {
        self.reserve == Reserve::Held
    }
}

/// Bytes that the record of an object takes at most.
pub(crate) fn record_bytes_max(key: &Key, object: &Object) -> usize {
    RECORD_OVERHEAD_BYTES + key.size_bytes() + object.size_bytes()
}
