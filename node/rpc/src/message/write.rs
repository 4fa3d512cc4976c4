//! A write on its way from the node that a client asked to the node that coordinates it.

use bytes::BufMut;

use starling_domain::causality::{CausalContext, Dot, decode_dot, encode_dot};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::Key;
use starling_domain::object::Content;
use starling_domain::quorum::Level;
use starling_domain::ring::DatacenterId;

/// Flag: a value follows. Without it the write is a tombstone.
const HAS_VALUE: u8 = 1;
/// Flag: an expiry follows.
const EXPIRES: u8 = 2;
/// Flag: acks of fallbacks count.
const SLOPPY: u8 = 4;
/// Flag: the receiver coordinates as a fallback.
const FALLBACK: u8 = 8;
/// Flag: the highest stamp in the context follows.
const STAMPED: u8 = 16;

/// Asks another node to coordinate a client's PUT or DELETE. A node that is no home replica of the
/// key sends it to one that is. If it or its answer is lost, the outcome is unknown; repeating may
/// add a sibling.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteRequest {
    /// Names the write until its coordinator has minted a dot. No two writes share one.
    pub id: u64,
    /// The key.
    pub key: Key,
    /// The context that the client sent; empty without one.
    pub seen: CausalContext,
    /// The highest stamp of a write in `seen`, in Unix milliseconds; 0: unknown.
    pub newest_ms: u64,
    /// The new value, or a tombstone.
    pub content: Content,
    /// When the value expires, in Unix milliseconds; `None`: never.
    pub expires_at_ms: Option<u64>,
    /// Acks that the client wants.
    pub w: Level,
    /// True if acks of fallbacks count.
    pub sloppy: bool,
    /// True if the receiver is to coordinate as a fallback, since the sender can reach no home
    /// replica.
    pub fallback: bool,
    /// The datacenter of the sender, whose replicas count; `None`: it never had some.
    pub datacenter: Option<DatacenterId>,
}

/// Names a forwarded write for the replicas that hold a copy of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forwarded {
    /// [`WriteRequest::id`].
    pub id: u64,
    /// The name that the coordinator gave the write.
    pub dot: Dot,
}

impl WriteRequest {
    pub(super) fn encode_fields(&self, out: &mut Vec<u8>) {
        out.put_u64(self.id);
        self.key.encode(out);
        self.seen.encode(out);
        let value = match &self.content {
            Content::Value(bytes) => Some(bytes),
            Content::Tombstone => None,
        };
        let flag = |holds: bool, bit: u8| if holds { bit } else { 0 };
        let flags = flag(self.sloppy, SLOPPY)
            | flag(self.fallback, FALLBACK)
            | flag(value.is_some(), HAS_VALUE)
            | flag(self.expires_at_ms.is_some(), EXPIRES)
            | flag(self.newest_ms > 0, STAMPED);
        let datacenter = self.datacenter.map_or(u8::MAX, |datacenter| datacenter.0);
        out.put_slice(&[self.w.to_byte(), flags, datacenter]);
        if self.newest_ms > 0 {
            out.put_varint(self.newest_ms);
        }
        if let Some(at) = self.expires_at_ms {
            out.put_varint(at);
        }
        if let Some(bytes) = value {
            out.put_block(bytes);
        }
    }

    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let id = from.u64("write id")?;
        let key = Key::decode(from)?;
        let seen = CausalContext::decode(from)?;
        let w = Level::of_byte(from.u8("w")?);
        let flags = from.u8("flags of a write")?;
        if flags & !(SLOPPY | FALLBACK | HAS_VALUE | EXPIRES | STAMPED) != 0 {
            return Err(DecodeError::Invalid("flags of a write"));
        }
        let datacenter = from.u8("datacenter")?;
        let datacenter = (datacenter < u8::MAX).then_some(DatacenterId(datacenter));
        let newest_ms = if flags & STAMPED != 0 { from.varint("newest stamp")? } else { 0 };
        if flags & STAMPED != 0 && newest_ms == 0 {
            return Err(DecodeError::Invalid("newest stamp"));
        }
        let expires_at_ms = if flags & EXPIRES != 0 { Some(from.varint("expiry")?) } else { None };
        let content = if flags & HAS_VALUE != 0 {
            Content::Value(from.owned_block("value")?)
        } else {
            Content::Tombstone
        };
        let sloppy = flags & SLOPPY != 0;
        let fallback = flags & FALLBACK != 0;
        Ok(Self {
            id,
            key,
            seen,
            newest_ms,
            content,
            expires_at_ms,
            w,
            sloppy,
            fallback,
            datacenter,
        })
    }
}

impl Forwarded {
    pub(super) fn encode(self, out: &mut Vec<u8>) {
        out.put_u64(self.id);
        encode_dot(self.dot, out);
    }

    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self { id: from.u64("write id")?, dot: decode_dot(from)? })
    }
}
