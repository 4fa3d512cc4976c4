//! Encodes segment headers and batches; the [parent](super) has the layout.

use bytes::{BufMut, Bytes, BytesMut};

use super::record::Record;
use starling_domain::causality::NodeId;
use starling_domain::codec::{DecodeError, Decoder};

pub(crate) const SEGMENT_HEADER_BYTES: usize = 72;
pub(crate) const BATCH_HEADER_BYTES: usize = 44;
pub(crate) const SEGMENT_VERSION: u32 = 1;

pub(crate) const SEGMENT_MAGIC: &[u8; 8] = b"\xffSTARLOG";
pub(crate) const BATCH_MAGIC: [u8; 4] = [0xff, 0xba, 0x7c, 0x81];

/// A position in the log: a segment and an offset in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// Number of the segment; 0: before the log starts.
    pub(crate) segment: u64,
    pub(crate) offset: u64,
}

impl Place {
    pub(crate) const START: Self = Self { segment: 0, offset: 0 };
}

/// The header of a segment; the [parent](super) explains the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) number: u64,
    /// The folder's id, the same in all its segments.
    pub(crate) folder: NodeId,
    pub(crate) nonce: u64,
    /// Where the log before this segment ends.
    pub(crate) follows: Place,
    pub(crate) first_batch: u64,
    pub(crate) complete_through: u64,
}

/// Why bytes are not a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoHeader {
    /// Torn, damaged, or another kind of file.
    Unreadable,
    /// A valid header of another version.
    Version(u32),
}

impl SegmentHeader {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        let start = out.len();
        out.put_slice(SEGMENT_MAGIC);
        out.put_u32(SEGMENT_VERSION);
        out.put_u32(0);
        out.put_u64(self.number);
        out.put_u64(self.folder.0);
        out.put_u64(self.nonce);
        out.put_u64(self.follows.segment);
        out.put_u64(self.follows.offset);
        out.put_u64(self.first_batch);
        out.put_u64(self.complete_through);
        let header = &mut out[start..];
        assert_eq!(header.len(), SEGMENT_HEADER_BYTES, "the layout in the module says otherwise");
        let crc = header_checksum(header);
        header[12..16].copy_from_slice(&crc.to_be_bytes());
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, NoHeader> {
        let Some(bytes) = bytes.get(..SEGMENT_HEADER_BYTES) else {
            return Err(NoHeader::Unreadable);
        };
        if bytes[..8] != SEGMENT_MAGIC[..] || header_checksum(bytes) != u32_at(bytes, 12) {
            return Err(NoHeader::Unreadable);
        }
        if u32_at(bytes, 8) != SEGMENT_VERSION {
            return Err(NoHeader::Version(u32_at(bytes, 8)));
        }
        let header = Self {
            number: u64_at(bytes, 16),
            folder: NodeId(u64_at(bytes, 24)),
            nonce: u64_at(bytes, 32),
            follows: Place { segment: u64_at(bytes, 40), offset: u64_at(bytes, 48) },
            first_batch: u64_at(bytes, 56),
            complete_through: u64_at(bytes, 64),
        };
        // Real numbers are far below 2^63. Refusing others keeps later sums from overflowing.
        let sane = header.first_batch > 0
            && header.complete_through < u64::MAX / 2
            && header.first_batch <= header.complete_through + 1
            && header.follows.segment < header.number;
        if sane { Ok(header) } else { Err(NoHeader::Unreadable) }
    }
}

pub(crate) fn header_checksum(header: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&header[..12]);
    crc.update(&header[16..]);
    crc.finalize()
}

/// The header of a batch; the [parent](super) explains the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchHeader {
    crc: u32,
    pub(crate) body_bytes: u32,
    pub(crate) records: u32,
    pub(crate) number: u64,
    pub(crate) durable_through: u64,
    pub(crate) nonce: u64,
    pub(crate) at_creation: bool,
}

impl BatchHeader {
    /// Reads the header at the front of `bytes`; `None` if there is none. The checksum is not
    /// checked yet: [`matches`](Self::matches) does that.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..BATCH_HEADER_BYTES)?;
        let at_creation = u32_at(bytes, 40);
        (bytes[..4] == BATCH_MAGIC && at_creation <= 1).then(|| Self {
            crc: u32_at(bytes, 4),
            body_bytes: u32_at(bytes, 8),
            records: u32_at(bytes, 12),
            number: u64_at(bytes, 16),
            durable_through: u64_at(bytes, 24),
            nonce: u64_at(bytes, 32),
            at_creation: at_creation == 1,
        })
    }

    /// Size of the batch with its header.
    pub(crate) fn total_bytes(&self) -> usize {
        BATCH_HEADER_BYTES + self.body_bytes as usize
    }

    /// True if `batch`, header and records, has the right length and checksum.
    pub(crate) fn matches(&self, batch: &[u8]) -> bool {
        batch.len() == self.total_bytes() && crc32fast::hash(&batch[8..]) == self.crc
    }
}

/// The header fields that depend on where and when a batch is written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stamp {
    pub(crate) nonce: u64,
    pub(crate) durable_through: u64,
    pub(crate) at_creation: bool,
}

/// Records that are written and synced together. The buffer starts with room for the header.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) number: u64,
    pub(crate) records: u32,
    pub(crate) buffer: BytesMut,
}

impl Batch {
    /// Starts an empty batch in the memory of `buffer`.
    pub(crate) fn new(number: u64, mut buffer: BytesMut) -> Self {
        buffer.clear();
        buffer.resize(BATCH_HEADER_BYTES, 0);
        Self { number, records: 0, buffer }
    }

    /// Appends the one record that `encode` writes.
    pub(crate) fn push(&mut self, encode: impl FnOnce(&mut BytesMut)) {
        encode(&mut self.buffer);
        self.records += 1;
    }

    /// Fills in the header. A batch can be stamped again, to write it somewhere else.
    pub(crate) fn stamp(&mut self, stamp: Stamp) {
        assert!(stamp.durable_through < self.number, "batch {}: {stamp:?}", self.number);
        let body = self.buffer.len() - BATCH_HEADER_BYTES;
        let body = u32::try_from(body).expect("a batch is bounded far below 4 GiB");
        let mut header = &mut self.buffer[..BATCH_HEADER_BYTES];
        header.put_slice(&BATCH_MAGIC);
        header.put_u32(0);
        header.put_u32(body);
        header.put_u32(self.records);
        header.put_u64(self.number);
        header.put_u64(stamp.durable_through);
        header.put_u64(stamp.nonce);
        header.put_u32(u32::from(stamp.at_creation));
        let crc = crc32fast::hash(&self.buffer[8..]);
        self.buffer[4..8].copy_from_slice(&crc.to_be_bytes());
    }
}

/// Decodes a batch and gives each record to `apply`, with the batch's number.
///
/// # Errors
/// [`DecodeError`]: the checksum is right, so another release or a bug wrote this.
pub(crate) fn decode_records(
    header: &BatchHeader,
    batch: &Bytes,
    apply: &mut impl FnMut(u64, Record),
) -> Result<(), DecodeError> {
    let mut from = Decoder::new(&batch[BATCH_HEADER_BYTES..]);
    for _ in 0..header.records {
        apply(header.number, Record::decode(&mut from)?);
    }
    from.finish()
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut field = [0; 4];
    field.copy_from_slice(&bytes[at..at + 4]);
    u32::from_be_bytes(field)
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut field = [0; 8];
    field.copy_from_slice(&bytes[at..at + 8]);
    u64::from_be_bytes(field)
}
