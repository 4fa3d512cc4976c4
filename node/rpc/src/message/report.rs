//! What a node tells about itself: its status with each pong, its report, and its watermarks.
//!
//! Release 0.1.2 has no tags for the last two requests. It sends and expects a ping in their place,
//! with a request id that pings do not use:
//!
//! ```text
//! report       "report 1"
//! watermarks   "mark" | first partition u16 | number of partitions u16
//! ```

use std::ops::{Range, RangeInclusive};

use bytes::BufMut;

use super::calls::tag;
use super::{Call, Ping, Request};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::Token;
use starling_domain::tombstones::watermark::Watermark;

/// The most partitions of one [`GetWatermarks`]. Its reply has less than 400 KiB.
pub const PARTITIONS_MAX: u32 = 1024;

const REPORT_PING_ID: u64 = u64::from_be_bytes(*b"report 1");
const WATERMARKS_PING_PREFIX: u64 = u32::from_be_bytes(*b"mark") as u64;

/// What a node tells in response to each ping of a connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// Its wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// The highest timestamp that it has in a last-write-wins bucket.
    pub highest_stamp_ms: u64,
    /// The highest round of a register's ballot that it refuses.
    pub floor: u64,
    /// The [state](starling_domain::slowness::DiskState::word) of its disk.
    pub disk: u64,
    /// By how much most of its links to storage nodes lag.
    pub onward_lag_us: u64,
}

/// Asks a node for its report: JSON, so that nodes of different versions understand each other. A
/// lost one is repeated when an operator looks again. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetReport;

/// Asks for the collection watermarks of some partitions. A lost one is repeated with its exchange.
/// Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetWatermarks {
    /// At most [`PARTITIONS_MAX`].
    pub partitions: Range<u32>,
}

/// What a replica says about its copy of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMark {
    /// The partition.
    pub partition: u32,
    /// What may have been collected in it.
    pub watermark: Watermark,
    /// The ranges in which the copy may lack writes.
    pub unverified: Vec<RangeInclusive<Token>>,
}

impl NodeStatus {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.wall_ms, self.highest_stamp_ms, self.floor, self.disk] {
            out.put_u64(number);
        }
        // Most nodes have no lag.
        if self.onward_lag_us > 0 {
            out.put_u64(self.onward_lag_us);
        }
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            wall_ms: from.u64("clock")?,
            highest_stamp_ms: from.u64("highest stamp")?,
            floor: from.u64("floor")?,
            disk: from.u64("disk")?,
            onward_lag_us: if from.remaining() > 0 { from.u64("lag")? } else { 0 },
        })
    }
}

impl Call for GetReport {
    type Reply = Vec<u8>;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::GET_REPORT);
    }

    fn decode_block(from: &mut Decoder<'_>) -> Result<Vec<u8>, DecodeError> {
        Ok(from.rest().to_vec())
    }

    fn ping_id(&self) -> Option<u64> {
        Some(REPORT_PING_ID)
    }
}

impl GetWatermarks {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let first = from.varint_u32("partition")?;
        let count = from.varint_u32("partitions")?;
        match first.checked_add(count) {
            Some(end) if count <= PARTITIONS_MAX => Ok(Self { partitions: first..end }),
            Some(_) | None => Err(DecodeError::Invalid("partitions")),
        }
    }
}

impl Call for GetWatermarks {
    /// One for each of the partitions that the node holds.
    type Reply = Vec<PartitionMark>;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::GET_WATERMARKS);
        out.put_varint(u64::from(self.partitions.start));
        out.put_varint(self.partitions.len() as u64);
    }

    fn decode_block(from: &mut Decoder<'_>) -> Result<Self::Reply, DecodeError> {
        let mut marks = Vec::new();
        while from.remaining() > 0 {
            let partition = from.varint_u32("partition")?;
            let watermark = Watermark::decode(from)?;
            let mut unverified = Vec::new();
            for _ in 0..from.count(16, "ranges")? {
                let first = Token(from.u64("token")?);
                let last = Token(from.u64("token")?);
                unverified.push(first..=last);
            }
            marks.push(PartitionMark { partition, watermark, unverified });
        }
        Ok(marks)
    }

    fn ping_id(&self) -> Option<u64> {
        let first = u64::from(self.partitions.start);
        Some(WATERMARKS_PING_PREFIX << 32 | first << 16 | self.partitions.len() as u64)
    }
}

pub(super) fn encode_marks(marks: &[PartitionMark], out: &mut Vec<u8>) {
    for mark in marks {
        out.put_varint(u64::from(mark.partition));
        mark.watermark.encode(out);
        out.put_varint(mark.unverified.len() as u64);
        for range in &mark.unverified {
            out.put_u64(range.start().0);
            out.put_u64(range.end().0);
        }
    }
}

/// The request for which a ping with this id stands: see [`Call::ping_id`].
pub(super) fn of_ping(request_id: u64) -> Request {
    if request_id == REPORT_PING_ID {
        return Request::GetReport(GetReport);
    }
    if request_id >> 32 == WATERMARKS_PING_PREFIX {
        let first = u32::from((request_id >> 16) as u16);
        let count = u32::from(request_id as u16).min(PARTITIONS_MAX);
        return Request::GetWatermarks(GetWatermarks { partitions: first..first + count });
    }
    Request::Ping(Ping)
}
