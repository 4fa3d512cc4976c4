//! Each request: when it is sent, what a lost one costs, its fields, its bytes and its reply.

use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut;

use super::catalog::{AskVote, GetRing, Survey};
use super::census::GetCensus;
use super::floor::RaiseFloor;
use super::register::{GetStanding, Propose, Vote};
use super::report::GetWatermarks;
use super::ring::RingRequest;
use super::{
    Call, Exchanged, Fetched, Forwarded, FoundWrite, GetReport, Reply, Stored, WriteReply,
    WriteRequest,
};
use crate::introduction::NAME_BYTES_MAX;
use starling_domain::anti_entropy::message::Ask;
use starling_domain::causality::CausalContext;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::Key;
use starling_domain::listing::bucket::{BucketListing, BucketPage};
use starling_domain::listing::{Listing, Page};
use starling_domain::object::Object;
use starling_domain::ring::vote::Question;
use starling_domain::ring::{ReplicaId, RingNumber};
use starling_domain::tombstones::message as tombstones;
use starling_runtime::mutant;

/// The first byte of each request.
pub(super) mod tag {
    pub(crate) const PING: u8 = 0;
    pub(crate) const REPLICATE: u8 = 1;
    pub(crate) const FETCH: u8 = 2;
    pub(crate) const FETCH_UNLESS_SAME: u8 = 3;
    pub(crate) const WRITE: u8 = 4;
    pub(crate) const KEEP_HINT: u8 = 5;
    pub(crate) const FETCH_HINTED: u8 = 6;
    pub(crate) const EXCHANGE: u8 = 7;
    pub(crate) const HAND_OVER: u8 = 8;
    pub(crate) const COLLECT_TOMBSTONES: u8 = 9;
    pub(crate) const LIST: u8 = 10;
    pub(crate) const REPLICATE_FORWARDED: u8 = 11;
    pub(crate) const FIND_WRITE: u8 = 12;
    /// A second byte follows: see [`ring`](crate::message::ring).
    pub(crate) const RING: u8 = 13;
    pub(crate) const STORE_FAR: u8 = 14;
    pub(crate) const LIST_BUCKET: u8 = 15;
    pub(crate) const WATCH: u8 = 16;
    pub(crate) const GET_REPORT: u8 = 17;
    pub(crate) const GET_WATERMARKS: u8 = 18;
    pub(crate) const GET_CENSUS: u8 = 128;
    pub(crate) const VOTE: u8 = 129;
    pub(crate) const GET_STANDING: u8 = 131;
    pub(crate) const RAISE_FLOOR: u8 = 132;
    pub(crate) const GET_RING: u8 = 136;
    pub(crate) const ASK_VOTE: u8 = 137;
    pub(crate) const SURVEY: u8 = 138;
    pub(crate) const PROPOSE: u8 = 144;
}

/// Any request, as it arrives.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the struct of its name")]
pub enum Request {
    Ping(Ping),
    Replicate(Replicate),
    StoreFar(StoreFar),
    DeliverHint(DeliverHint),
    KeepHint(KeepHint),
    Fetch(Fetch),
    FetchHinted(FetchHinted),
    FindWrite(FindWrite),
    Watch(Watch),
    Write(WriteRequest),
    List(List),
    ListBucket(ListBucket),
    Exchange(Exchange),
    CollectTombstones(CollectTombstones),
    Ring(RingRequest),
    GetReport(GetReport),
    GetWatermarks(GetWatermarks),
    GetCensus(GetCensus),
    Vote(Vote),
    Propose(Propose),
    GetStanding(GetStanding),
    RaiseFloor(RaiseFloor),
    GetRing(GetRing),
    AskVote(AskVote),
    Survey(Survey),
}

/// Asks for a sign of life. The server itself answers; no handler sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ping;

/// Asks a home replica to merge `object` into its copy, and to answer once a client may hear of it.
/// A write's coordinator sends it, and read repair. A lost one costs an ack; repeating is harmless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replicate {
    /// The replica that is asked. Only its holder may answer.
    pub replica: ReplicaId,
    /// The key.
    pub key: Key,
    /// All that the sender holds for it.
    pub object: Arc<Object>,
    /// Names the write if another node forwarded it and waits for it.
    pub forwarded: Option<Forwarded>,
}

/// Asks a node of another datacenter to store `object` in all replicas there, and to answer who has
/// it. A write's coordinator sends it, and hand-off. Repeating is harmless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreFar {
    /// The key.
    pub key: Key,
    /// All that the sender holds for it.
    pub object: Arc<Object>,
    /// Names the write if another node forwarded it and waits for it.
    pub forwarded: Option<Forwarded>,
    /// True if acks of fallbacks count.
    pub sloppy: bool,
    /// The answer comes once this number of nodes have the object, or no more can.
    pub acks: u8,
}

/// Gives a home replica the object that was kept for it as a hint. The replica answers once the
/// object is on disk, whatever its sync policy, since the sender then removes the hint. Repeating
/// is harmless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliverHint {
    /// The key.
    pub key: Key,
    /// All that the sender kept for it.
    pub object: Arc<Object>,
}

/// Asks a fallback to keep `object` as a hint for the member `owner`, which did not take it, and to
/// answer once a client may hear of it. A lost one costs an ack; repeating is harmless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeepHint {
    /// The name of the home replica that the object is for.
    pub owner: Arc<str>,
    /// The key.
    pub key: Key,
    /// All that the sender holds for it.
    pub object: Arc<Object>,
}

/// Asks a home replica what it holds for `key`. A read's coordinator sends it. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetch {
    /// The replica that is asked. Only its holder may answer.
    pub replica: ReplicaId,
    /// The key.
    pub key: Key,
    /// The [digest](Object::digest) of what the asker holds: an equal object is not sent. Or the
    /// hash of its Merkle leaf with the key: if that is equal, the object is not even read.
    /// `None`: it holds nothing, or wants the object anyway.
    pub known: Option<u64>,
}

/// Asks a fallback for the hints under `key`. A read's coordinator sends it. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchHinted {
    /// The key.
    pub key: Key,
}

/// Asks a home replica for a write that the sender had forwarded, and whose coordinator was lost
/// before it answered. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindWrite {
    /// The key.
    pub key: Key,
    /// [`WriteRequest::id`].
    pub id: u64,
}

/// Asks a home replica to answer once it has a write of `key` that is not in `seen`. A node that
/// holds no replica sends it for a client that waits for changes. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Watch {
    /// The replica that is asked. Only its holder may answer.
    pub replica: ReplicaId,
    /// The key.
    pub key: Key,
    /// The writes that the client has seen.
    pub seen: CausalContext,
    /// The answer comes after this time, if nothing else came before.
    pub wait: Duration,
}

/// Asks a home replica for a page of its keys with a prefix. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct List {
    /// The replica that is asked. Only its holder may answer.
    pub replica: ReplicaId,
    /// The keys.
    pub listing: Listing,
}

/// Asks a home replica for a page of the keys that a bucket has in its partition. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListBucket {
    /// The replica that is asked. Only its holder may answer.
    pub replica: ReplicaId,
    /// The keys.
    pub listing: BucketListing,
}

/// Compares and repairs a partition with another home replica. The objects in it are merged. A lost
/// one costs a retry; repeating is harmless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exchange(pub Ask);

/// Asks a node of the ring whether some tombstones may be collected, or tells it to collect them.
/// The first home replica of their partitions sends it. A lost one costs a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CollectTombstones {
    /// Number of the asker's ring. Only nodes that have the same one answer: others may not know of
    /// a node that still holds something old.
    pub ring: RingNumber,
    /// The question.
    pub question: tombstones::Question,
}

impl Call for Ping {
    type Reply = ();

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::PING);
    }

    fn reply(from: Reply) -> Option<()> {
        (from == Reply::Pong).then_some(())
    }
}

impl Call for Replicate {
    type Reply = ();

    fn encode(&self, out: &mut Vec<u8>) {
        match self.forwarded {
            None => out.put_u8(tag::REPLICATE),
            Some(forwarded) => {
                out.put_u8(tag::REPLICATE_FORWARDED);
                forwarded.encode(out);
            }
        }
        let shift = u64::from(mutant("field-changes-its-meaning"));
        out.put_varint(u64::from(self.replica.0) + shift);
        self.key.encode(out);
        self.object.encode(out);
    }

    fn reply(from: Reply) -> Option<()> {
        (from == Reply::Stored).then_some(())
    }
}

impl Call for StoreFar {
    type Reply = Vec<Stored>;

    fn encode(&self, out: &mut Vec<u8>) {
        let flags = u8::from(self.sloppy) | u8::from(self.forwarded.is_some()) << 1;
        out.put_slice(&[tag::STORE_FAR, flags, self.acks]);
        if let Some(forwarded) = self.forwarded {
            forwarded.encode(out);
        }
        self.key.encode(out);
        self.object.encode(out);
    }

    fn reply(from: Reply) -> Option<Vec<Stored>> {
        if let Reply::StoredFar(stored) = from { Some(stored) } else { None }
    }
}

impl Call for DeliverHint {
    type Reply = ();

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::HAND_OVER);
        self.key.encode(out);
        self.object.encode(out);
    }

    fn reply(from: Reply) -> Option<()> {
        (from == Reply::Stored).then_some(())
    }
}

impl Call for KeepHint {
    type Reply = ();

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::KEEP_HINT);
        out.put_block(self.owner.as_bytes());
        self.key.encode(out);
        self.object.encode(out);
    }

    fn reply(from: Reply) -> Option<()> {
        (from == Reply::Stored).then_some(())
    }
}

impl Call for Fetch {
    type Reply = Fetched;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(if self.known.is_some() { tag::FETCH_UNLESS_SAME } else { tag::FETCH });
        out.put_varint(u64::from(self.replica.0));
        self.key.encode(out);
        if let Some(digest) = self.known {
            out.put_u64(digest);
        }
    }

    fn reply(from: Reply) -> Option<Fetched> {
        if let Reply::Fetched(fetched) = from { Some(fetched) } else { None }
    }
}

impl Call for FetchHinted {
    type Reply = Option<Arc<Object>>;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::FETCH_HINTED);
        self.key.encode(out);
    }

    fn reply(from: Reply) -> Option<Option<Arc<Object>>> {
        let Reply::Fetched(fetched) = from else { return None };
        match fetched {
            Fetched::Object(object) => Some(Some(object)),
            Fetched::Absent => Some(None),
            Fetched::Same => None,
        }
    }
}

impl Call for FindWrite {
    type Reply = Option<FoundWrite>;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::FIND_WRITE);
        self.key.encode(out);
        out.put_u64(self.id);
    }

    fn reply(from: Reply) -> Option<Option<FoundWrite>> {
        if let Reply::Found(found) = from {
            return Some(Some(found));
        }
        (from == Reply::Fetched(Fetched::Absent)).then_some(None)
    }
}

impl Call for Watch {
    /// `None`: there is nothing new.
    type Reply = Option<Arc<Object>>;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::WATCH);
        out.put_varint(u64::from(self.replica.0));
        self.key.encode(out);
        self.seen.encode(out);
        out.put_varint(u64::try_from(self.wait.as_millis()).unwrap_or(u64::MAX));
    }

    fn reply(from: Reply) -> Option<Option<Arc<Object>>> {
        let Reply::Fetched(fetched) = from else { return None };
        match fetched {
            Fetched::Object(object) => Some(Some(object)),
            Fetched::Same => Some(None),
            Fetched::Absent => None,
        }
    }
}

impl Call for WriteRequest {
    type Reply = WriteReply;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::WRITE);
        self.encode_fields(out);
    }

    fn reply(from: Reply) -> Option<WriteReply> {
        if let Reply::Written(written) = from { Some(written) } else { None }
    }
}

impl Call for List {
    type Reply = Page;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::LIST);
        out.put_varint(u64::from(self.replica.0));
        self.listing.encode(out);
    }

    fn reply(from: Reply) -> Option<Page> {
        if let Reply::Listed(page) = from { Some(page) } else { None }
    }
}

impl Call for ListBucket {
    type Reply = BucketPage;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::LIST_BUCKET);
        out.put_varint(u64::from(self.replica.0));
        self.listing.encode(out);
    }

    fn reply(from: Reply) -> Option<BucketPage> {
        if let Reply::ListedBucket(page) = from { Some(page) } else { None }
    }
}

impl Call for Exchange {
    type Reply = Exchanged;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::EXCHANGE);
        self.0.encode(out);
    }

    fn reply(from: Reply) -> Option<Exchanged> {
        if let Reply::Exchanged(exchanged) = from { Some(exchanged) } else { None }
    }
}

impl Call for CollectTombstones {
    type Reply = tombstones::Answer;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::COLLECT_TOMBSTONES);
        out.put_varint(self.ring.word());
        self.question.encode(out);
    }

    fn reply(from: Reply) -> Option<tombstones::Answer> {
        if let Reply::Tombstones(answer) = from { Some(answer) } else { None }
    }
}

impl Request {
    /// The name of its kind, for logs and traces.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Ping(_) => "Ping",
            Self::Replicate(_) => "Replicate",
            Self::StoreFar(_) => "StoreFar",
            Self::DeliverHint(_) => "DeliverHint",
            Self::KeepHint(_) => "KeepHint",
            Self::Fetch(_) => "Fetch",
            Self::FetchHinted(_) => "FetchHinted",
            Self::FindWrite(_) => "FindWrite",
            Self::Watch(_) => "Watch",
            Self::Write(_) => "Write",
            Self::List(_) => "List",
            Self::ListBucket(_) => "ListBucket",
            Self::Exchange(_) => "Exchange",
            Self::CollectTombstones(_) => "CollectTombstones",
            Self::GetReport(_) => "GetReport",
            Self::GetWatermarks(_) => "GetWatermarks",
            Self::GetCensus(_) => "GetCensus",
            Self::Vote(_) => "Vote",
            Self::Propose(_) => "Propose",
            Self::GetStanding(_) => "GetStanding",
            Self::RaiseFloor(_) => "RaiseFloor",
            Self::GetRing(_) => "GetRing",
            Self::AskVote(_) => "AskVote",
            Self::Survey(_) => "Survey",
            Self::Ring(RingRequest::TakeOver(_)) => "TakeOver",
            Self::Ring(RingRequest::Taken(_)) => "Taken",
            Self::Ring(RingRequest::WasTaken(_)) => "WasTaken",
            Self::Ring(RingRequest::GetMoves(_)) => "GetMoves",
        }
    }

    /// True if it is answered whatever the sender's ring and policies are. Such a request reads no
    /// key, and may be what brings the sender up to date.
    pub const fn is_for_any_ring(&self) -> bool {
        matches!(
            self,
            Self::Ring(_)
                | Self::GetRing(_)
                | Self::AskVote(_)
                | Self::Survey(_)
                | Self::RaiseFloor(_)
                | Self::GetReport(_)
                | Self::GetWatermarks(_)
        )
    }

    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let tag = from.u8("request tag")?;
        Ok(match tag {
            tag::PING => Self::Ping(Ping),
            tag::REPLICATE | tag::REPLICATE_FORWARDED => {
                let is_forwarded = tag == tag::REPLICATE_FORWARDED;
                let forwarded = is_forwarded.then(|| Forwarded::decode(from)).transpose()?;
                let shift = u16::from(mutant("field-changes-its-meaning"));
                let replica = ReplicaId(decode_replica(from)?.0.wrapping_sub(shift));
                let (key, object) = decode_pair(from)?;
                Self::Replicate(Replicate { replica, key, object, forwarded })
            }
            tag::STORE_FAR => {
                let flags = from.u8("flags of a copy")?;
                if flags > 3 {
                    return Err(DecodeError::Invalid("flags of a copy"));
                }
                let acks = from.u8("acks")?;
                let forwarded = (flags & 2 != 0).then(|| Forwarded::decode(from)).transpose()?;
                let (key, object) = decode_pair(from)?;
                Self::StoreFar(StoreFar { key, object, forwarded, sloppy: flags & 1 != 0, acks })
            }
            tag::HAND_OVER => {
                let (key, object) = decode_pair(from)?;
                Self::DeliverHint(DeliverHint { key, object })
            }
            tag::KEEP_HINT => {
                let owner = from.str("owner")?;
                if owner.is_empty() || owner.len() > NAME_BYTES_MAX {
                    return Err(DecodeError::Invalid("owner"));
                }
                let (key, object) = decode_pair(from)?;
                Self::KeepHint(KeepHint { owner: owner.into(), key, object })
            }
            tag::FETCH | tag::FETCH_UNLESS_SAME => {
                let replica = decode_replica(from)?;
                let key = Key::decode(from)?;
                let has_known = tag == tag::FETCH_UNLESS_SAME;
                let known = has_known.then(|| from.u64("digest")).transpose()?;
                Self::Fetch(Fetch { replica, key, known })
            }
            tag::FETCH_HINTED => Self::FetchHinted(FetchHinted { key: Key::decode(from)? }),
            tag::FIND_WRITE => {
                let key = Key::decode(from)?;
                Self::FindWrite(FindWrite { key, id: from.u64("write id")? })
            }
            tag::WATCH => {
                let replica = decode_replica(from)?;
                let key = Key::decode(from)?;
                let seen = CausalContext::decode(from)?;
                let wait = Duration::from_millis(from.varint("wait")?);
                Self::Watch(Watch { replica, key, seen, wait })
            }
            tag::WRITE => Self::Write(WriteRequest::decode(from)?),
            tag::LIST => {
                let replica = decode_replica(from)?;
                Self::List(List { replica, listing: Listing::decode(from)? })
            }
            tag::LIST_BUCKET => {
                let replica = decode_replica(from)?;
                Self::ListBucket(ListBucket { replica, listing: BucketListing::decode(from)? })
            }
            tag::EXCHANGE => Self::Exchange(Exchange(Ask::decode(from)?)),
            tag::COLLECT_TOMBSTONES => {
                let ring = RingNumber::of_word(from.varint("ring")?);
                let question = tombstones::Question::decode(from)?;
                Self::CollectTombstones(CollectTombstones { ring, question })
            }
            tag::RING => Self::Ring(RingRequest::decode(from)?),
            tag::GET_REPORT => Self::GetReport(GetReport),
            tag::GET_WATERMARKS => Self::GetWatermarks(GetWatermarks::decode(from)?),
            tag::GET_CENSUS => Self::GetCensus(GetCensus::decode(from)?),
            tag::VOTE => Self::Vote(Vote::decode(from)?),
            tag::PROPOSE => Self::Propose(Propose::decode(from)?),
            tag::GET_STANDING => Self::GetStanding(GetStanding::decode(from)?),
            tag::RAISE_FLOOR => Self::RaiseFloor(RaiseFloor::decode(from)?),
            tag::GET_RING => Self::GetRing(GetRing),
            tag::ASK_VOTE => Self::AskVote(AskVote(Question::decode(from)?)),
            tag::SURVEY => Self::Survey(Survey::decode(from)?),
            _ => return Err(DecodeError::Invalid("request tag")),
        })
    }
}

pub(super) fn decode_replica(from: &mut Decoder<'_>) -> Result<ReplicaId, DecodeError> {
    let id = u16::try_from(from.varint("replica")?);
    id.map(ReplicaId).map_err(|_| DecodeError::Invalid("replica"))
}

fn decode_pair(from: &mut Decoder<'_>) -> Result<(Key, Arc<Object>), DecodeError> {
    let key = Key::decode(from)?;
    Ok((key, Arc::new(Object::decode(from)?)))
}
