//! The requests of nodes to each other, and their replies.
//!
//! Each request is a struct, and its [`Call`] names the reply that belongs to it. So a caller gets
//! that reply, or an error, and never an answer to something else.
//!
//! ```text
//! request   number u64 | request id u64 | remaining ms varint | tag u8 | fields | fence u32
//! reply     number u64 | tag u8 | fields
//! ```
//!
//! Several replies share the tag of a block, so only the request tells how to read one of those.
//!
//! The caller numbers its requests, and the other side sends the number back with the reply.
//! Keys, objects and contexts have the encodings of [`domain`](starling_domain). Every message has
//! exactly one encoding. Deadlines travel as the time that remains, since clocks differ.

use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut;

use super::frame::{self, FrameError, Kind};
use starling_domain::anti_entropy::message as anti_entropy;
use starling_domain::causality::{CausalContext, Dot, decode_dot, encode_dot};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::listing::Page;
use starling_domain::listing::bucket::BucketPage;
use starling_domain::listing::census::Usage;
use starling_domain::object::Object;
use starling_domain::refusal::Refusal;
use starling_domain::register::command::Outcome;
use starling_domain::ring::{NodeIndex, ReplicaId};
use starling_domain::ring::{RingRecord, vote};
use starling_domain::tombstones::message as tombstones;
use starling_runtime::time::Instant;

mod calls;
pub mod catalog;
pub mod census;
pub mod floor;
pub mod outline;
pub mod register;
pub mod report;
pub mod ring;
mod write;

pub use calls::{
    CollectTombstones, DeliverHint, Exchange, Fetch, FetchHinted, FindWrite, KeepHint, List,
    ListBucket, Ping, Replicate, Request, StoreFar, Watch,
};
pub use report::{GetReport, NodeStatus};
pub use write::{Forwarded, WriteRequest};

/// Tag of a reply that is a refusal.
const REFUSED: u8 = 6;
/// Tag of the replies whose fields are in a block.
const BLOCK: u8 = 13;

/// A request, as its sender sees it.
pub trait Call {
    /// The answer of a peer that does not refuse.
    type Reply;

    /// Appends the tag and the fields.
    fn encode(&self, out: &mut Vec<u8>);

    /// Takes a reply that has its own tag out of what came; `None`: it belongs to another request.
    fn reply(_from: Reply) -> Option<Self::Reply> {
        None
    }

    /// Reads a reply that comes in a block. A later release may have appended fields.
    ///
    /// # Errors
    /// The block is no reply to this request.
    fn decode_block(_from: &mut Decoder<'_>) -> Result<Self::Reply, DecodeError> {
        Err(DecodeError::Invalid("reply tag"))
    }

    /// The request id of the ping that stands for this request at a peer of release 0.1.2.
    fn ping_id(&self) -> Option<u64> {
        None
    }
}

/// A reply as it arrives, before its request is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Received {
    Tagged(Reply),
    Block(Vec<u8>),
}

impl Received {
    /// The reply to a request `C`; `None`: it belongs to another request.
    pub(super) fn reply_to<C: Call>(self) -> Option<C::Reply> {
        match self {
            Self::Tagged(reply) => C::reply(reply),
            Self::Block(bytes) => C::decode_block(&mut Decoder::new(&bytes)).ok(),
        }
    }
}

/// The part that all requests have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestHead {
    /// Names the client's request in the logs of every node that it touches.
    pub request_id: u64,
    /// When the answer stops being of use, by this machine's monotonic clock.
    pub deadline: Instant,
}

/// Any reply, as its sender gives it. Senders of requests see [`Call::Reply`] instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// To [`Ping`].
    Pong,
    /// To [`Replicate`], [`DeliverHint`] and [`KeepHint`]: the object is merged and safe.
    Stored,
    /// To [`Fetch`], [`FetchHinted`] and [`Watch`].
    Fetched(Fetched),
    /// To [`FindWrite`], if the write is there. If not, the reply is [`Fetched::Absent`].
    Found(FoundWrite),
    /// To [`WriteRequest`]: the write has enough acks.
    Written(WriteReply),
    /// To [`Exchange`].
    Exchanged(Exchanged),
    /// To [`StoreFar`].
    StoredFar(Vec<Stored>),
    /// To [`CollectTombstones`].
    Tombstones(tombstones::Answer),
    /// To [`List`].
    Listed(Page),
    /// To [`ListBucket`].
    ListedBucket(BucketPage),
    /// To a request about the [ring].
    Ring(ring::RingReply),
    /// To the [`Ping`] with which a connection watches its peer.
    Status(NodeStatus),
    /// To [`GetReport`]: JSON.
    Report(Vec<u8>),
    /// To [`GetWatermarks`](report::GetWatermarks).
    Watermarks(Vec<report::PartitionMark>),
    /// To [`GetCensus`](census::GetCensus).
    Census(Option<Vec<Usage>>),
    /// To [`Vote`](register::Vote).
    Voted(register::Voted),
    /// To [`Propose`](register::Propose).
    Proposed(Outcome),
    /// To [`GetStanding`](register::GetStanding).
    Standings(register::Standings),
    /// To [`RaiseFloor`](floor::RaiseFloor).
    FloorRaised,
    /// To [`GetRing`](catalog::GetRing).
    LatestRing(Box<RingRecord>),
    /// To [`AskVote`](catalog::AskVote).
    RingVote(Box<vote::Answer>),
    /// To [`Survey`](catalog::Survey).
    Surveyed(Box<catalog::Surveyed>),
}

/// The copy that a replica holds of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fetched {
    /// This object.
    Object(Arc<Object>),
    /// The object that the asker holds too, by its digest.
    Same,
    /// Nothing.
    Absent,
}

/// A write that was looked for by its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundWrite {
    /// The name that its coordinator gave the write.
    pub dot: Dot,
    /// All that the replica holds for the key, the write included.
    pub object: Arc<Object>,
}

/// One step of an exchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exchanged {
    /// True if background work slows down the clients of the answering node: ask more slowly.
    pub clients_wait: bool,
    /// The answer.
    pub answer: anti_entropy::Answer,
}

/// A replica that has an object, in the datacenter that was asked to [store](StoreFar) it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    /// The replica.
    pub replica: ReplicaId,
    /// The node that has it.
    pub node: NodeIndex,
    /// That node keeps it as a hint.
    pub is_hint: bool,
}

/// The outcome of a write that has enough acks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteReply {
    /// For the client: what it had seen, and its own write.
    pub context: CausalContext,
    /// The highest stamp of a write in the context, in Unix milliseconds; 0 where siblings are
    /// kept.
    pub newest_ms: u64,
    /// Siblings that the key has now.
    pub siblings: u32,
    /// Acks that were asked for.
    pub required: u8,
    /// Acks that came in time.
    pub received: u8,
    /// Of these, acks of fallbacks.
    pub hinted: u8,
    /// Acks of each datacenter, by name. Empty if they all came from one.
    pub datacenters: Vec<(String, u8)>,
}

/// Appends a request frame to `out`. `fence` is that of the sender's ring.
pub(super) fn encode_request(
    number: u64,
    (request_id, fence): (u64, u32),
    remaining: Duration,
    request: &impl Call,
    payload_bytes_max: usize,
    out: &mut Vec<u8>,
) -> Result<(), FrameError> {
    // Rounded up: a peer that reads "0 ms" drops a request that it could still answer.
    let remaining_ms = remaining.as_micros().div_ceil(1000);
    frame::encode(Kind::Request, payload_bytes_max, out, |out| {
        out.put_u64(number);
        out.put_u64(request_id);
        out.put_varint(u64::try_from(remaining_ms).unwrap_or(u64::MAX));
        request.encode(out);
        // Nearly all rings have none.
        if fence > 0 {
            out.put_varint(u64::from(fence));
        }
    })
}

/// Reads the payload of a request frame that came at `now`: the caller's number and fence, head and
/// body.
pub(super) fn decode_request(
    payload: &[u8],
    now: Instant,
) -> Result<((u64, u32), RequestHead, Request), DecodeError> {
    let mut from = Decoder::new(payload);
    let number = from.u64("number")?;
    let request_id = from.u64("request id")?;
    let remaining = Duration::from_millis(from.varint("remaining time")?);
    let mut request = Request::decode(&mut from)?;
    if let Request::Ping(_) = request {
        request = report::of_ping(request_id);
    }
    let fence = match from.remaining() {
        0 => 0,
        _ => match from.varint_u32("fence")? {
            0 => return Err(DecodeError::Invalid("fence")),
            fence => fence,
        },
    };
    from.finish()?;
    Ok(((number, fence), RequestHead { request_id, deadline: now + remaining }, request))
}

/// Appends a reply frame to `out`. A reply over the limit becomes a refusal.
pub(super) fn encode_reply(
    number: u64,
    reply: &Result<Reply, Refusal>,
    payload_bytes_max: usize,
    out: &mut Vec<u8>,
) {
    let put = |reply: &Result<Reply, Refusal>, out: &mut Vec<u8>| {
        frame::encode(Kind::Reply, payload_bytes_max, out, |out| {
            out.put_u64(number);
            match reply {
                Ok(reply) => reply.encode(out),
                Err(refusal) => {
                    out.put_u8(REFUSED);
                    refusal.encode(out);
                }
            }
        })
    };
    if put(reply, out).is_err() {
        let too_large = Refusal::PairTooLarge { limit: payload_bytes_max as u64 };
        put(&Err(too_large), out).expect("a refusal of some 20 bytes fits in any frame");
    }
}

/// Reads the payload of a reply frame: the number that the request had, and the body.
pub(super) fn decode_reply(
    payload: &[u8],
) -> Result<(u64, Result<Received, Refusal>), DecodeError> {
    let mut from = Decoder::new(payload);
    let number = from.u64("number")?;
    let reply = match from.u8("reply tag")? {
        REFUSED => Err(Refusal::decode(&mut from)?),
        BLOCK => Ok(Received::Block(from.block("reply")?.to_vec())),
        tag => Ok(Received::Tagged(Reply::decode(tag, &mut from)?)),
    };
    from.finish()?;
    Ok((number, reply))
}

impl Reply {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Pong => out.put_u8(0),
            Self::Stored => out.put_u8(1),
            Self::Fetched(Fetched::Object(object)) => {
                out.put_u8(2);
                object.encode(out);
            }
            Self::Fetched(Fetched::Same) => out.put_u8(3),
            Self::Fetched(Fetched::Absent) => out.put_u8(4),
            Self::Written(written) => {
                out.put_u8(5);
                written.context.encode(out);
                out.put_varint(written.newest_ms);
                out.put_varint(u64::from(written.siblings));
                out.put_slice(&[written.required, written.received, written.hinted]);
                out.put_varint(written.datacenters.len() as u64);
                for (name, acks) in &written.datacenters {
                    out.put_block(name.as_bytes());
                    out.put_u8(*acks);
                }
            }
            Self::StoredFar(stored) => {
                out.put_u8(12);
                out.put_varint(stored.len() as u64);
                for Stored { replica, node, is_hint } in stored {
                    out.put_varint(u64::from(replica.0));
                    out.put_varint(u64::from(node.0));
                    out.put_u8(u8::from(*is_hint));
                }
            }
            Self::Exchanged(Exchanged { clients_wait, answer }) => {
                out.put_slice(&[7, u8::from(*clients_wait)]);
                answer.encode(out);
            }
            Self::Tombstones(answer) => {
                out.put_u8(8);
                answer.encode(out);
            }
            Self::Listed(page) => {
                out.put_u8(9);
                page.encode(out);
            }
            Self::ListedBucket(page) => {
                out.put_u8(14);
                page.encode(out);
            }
            Self::Ring(reply) => {
                out.put_u8(11);
                reply.encode(out);
            }
            Self::Status(status) => put_in_block(out, |block| status.encode(block)),
            Self::Report(json) => put_in_block(out, |block| block.put_slice(json)),
            Self::Watermarks(marks) => {
                put_in_block(out, |block| report::encode_marks(marks, block))
            }
            Self::Census(census) => {
                put_in_block(out, |block| census::encode(census.as_deref(), block))
            }
            Self::Voted(voted) => put_in_block(out, |block| voted.encode(block)),
            Self::Proposed(outcome) => {
                put_in_block(out, |block| register::encode_outcome(outcome, block))
            }
            Self::Standings(standings) => put_in_block(out, |block| standings.encode(block)),
            Self::FloorRaised => put_in_block(out, |_| {}),
            Self::LatestRing(ring) => put_in_block(out, |block| catalog::encode_ring(ring, block)),
            Self::RingVote(vote) => put_in_block(out, |block| vote.encode(block)),
            Self::Surveyed(surveyed) => put_in_block(out, |block| surveyed.encode(block)),
            Self::Found(FoundWrite { dot, object }) => {
                out.put_u8(10);
                encode_dot(*dot, out);
                object.encode(out);
            }
        }
    }

    fn decode(tag: u8, from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match tag {
            0 => Self::Pong,
            1 => Self::Stored,
            2 => Self::Fetched(Fetched::Object(Arc::new(Object::decode(from)?))),
            3 => Self::Fetched(Fetched::Same),
            4 => Self::Fetched(Fetched::Absent),
            5 => Self::Written(WriteReply {
                context: CausalContext::decode(from)?,
                newest_ms: from.varint("newest stamp")?,
                siblings: from.varint_u32("siblings")?,
                required: from.u8("required")?,
                received: from.u8("received")?,
                hinted: from.u8("hinted")?,
                datacenters: (0..from.count(2, "datacenters")?)
                    .map(|_| Ok((from.str("datacenter")?.to_owned(), from.u8("acks")?)))
                    .collect::<Result<_, _>>()?,
            }),
            12 => {
                let count = from.count(3, "replicas")?;
                let stored = (0..count).map(|_| Stored::decode(from));
                Self::StoredFar(stored.collect::<Result<_, _>>()?)
            }
            7 => {
                let clients_wait = match from.u8("clients_wait")? {
                    0 => false,
                    1 => true,
                    _ => return Err(DecodeError::Invalid("clients_wait")),
                };
                let answer = anti_entropy::Answer::decode(from)?;
                Self::Exchanged(Exchanged { clients_wait, answer })
            }
            8 => Self::Tombstones(tombstones::Answer::decode(from)?),
            9 => Self::Listed(Page::decode(from)?),
            14 => Self::ListedBucket(BucketPage::decode(from)?),
            11 => Self::Ring(ring::RingReply::decode(from)?),
            10 => {
                let dot = decode_dot(from)?;
                Self::Found(FoundWrite { dot, object: Arc::new(Object::decode(from)?) })
            }
            _ => return Err(DecodeError::Invalid("reply tag")),
        })
    }
}

/// Appends a reply whose fields are in a block.
fn put_in_block(out: &mut Vec<u8>, encode_fields: impl FnOnce(&mut Vec<u8>)) {
    let mut block = Vec::new();
    encode_fields(&mut block);
    out.put_u8(BLOCK);
    out.put_block(&block);
}

impl Stored {
    fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let replica = calls::decode_replica(from)?;
        let node = u16::try_from(from.varint("node")?);
        let node = node.map(NodeIndex).map_err(|_| DecodeError::Invalid("node"))?;
        let is_hint = match from.u8("hint")? {
            0 => false,
            1 => true,
            _ => return Err(DecodeError::Invalid("hint")),
        };
        Ok(Self { replica, node, is_hint })
    }
}

#[cfg(test)]
mod tests;
