//! The encoding of each message as a line of hex, and random changes to them.

use std::time::Duration;

use super::ring::{
    GetMoves, Moves, RingReply, RingRequest, TakeOver, Taken, TakenBy, Want, WasTaken,
};
use super::*;
use crate::frame::{FrameReader, HEADER_BYTES, PAYLOAD_BYTES_MAX};
use proptest::prelude::*;
use starling_domain::causality::{Actor, Dot, NodeId};
use starling_domain::key::{Key, Token};
use starling_domain::listing::Listing;
use starling_domain::listing::bucket::{BucketListing, Cursor};
use starling_domain::object::lww::TooFarAhead;
use starling_domain::object::{Content, Sibling};
use starling_domain::quorum::Level;
use starling_domain::ring::handover::{Outcome, Verdict};
use starling_domain::ring::{DatacenterId, RingNumber};

/// What a peer reads of `request`.
pub(super) fn arrived(request: &impl Call) -> Request {
    let mut bytes = Vec::new();
    request.encode(&mut bytes);
    let mut from = Decoder::new(&bytes);
    let request = Request::decode(&mut from).unwrap();
    from.finish().unwrap();
    request
}

/// What the sender of a request `C` reads of `reply`.
pub(super) fn replied<C: Call>(reply: Reply) -> Option<C::Reply> {
    let (_, received) = decode_reply(&reply_frame(&Ok(reply))[HEADER_BYTES..]).unwrap();
    received.unwrap().reply_to::<C>()
}

/// A reply that has the bytes of `received`. The JSON of a report is any block.
fn as_sent(received: Received) -> Reply {
    match received {
        Received::Tagged(reply) => reply,
        Received::Block(bytes) => Reply::Report(bytes),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

fn key() -> Key {
    Key::new("b", "k").unwrap()
}

fn context() -> CausalContext {
    std::iter::once(Dot { actor: Actor { node: NodeId(0xaa), epoch: 2 }, counter: 1 }).collect()
}

fn object(value: &'static [u8]) -> Arc<Object> {
    let mut object = Object::new();
    let dot = Dot { actor: Actor { node: NodeId(0xaa), epoch: 2 }, counter: 1 };
    let content = Content::Value(value.into());
    let new = Sibling { dot, content, written_at_ms: 7, expires_at_ms: None };
    object.write(&CausalContext::new(), new);
    Arc::new(object)
}

fn write() -> WriteRequest {
    WriteRequest {
        id: 0x1d,
        key: key(),
        seen: context(),
        newest_ms: 300,
        content: Content::Value(b"1".as_slice().into()),
        expires_at_ms: Some(127),
        w: Level::Count(2),
        sloppy: true,
        fallback: false,
        datacenter: None,
    }
}

fn replicate(value: &'static [u8], forwarded: Option<Forwarded>) -> Replicate {
    Replicate { replica: ReplicaId(2), key: key(), object: object(value), forwarded }
}

fn keep_hint(owner: &str) -> KeepHint {
    KeepHint { owner: owner.into(), key: key(), object: object(b"{}") }
}

fn listing(after: Option<Key>, reverse: bool) -> Listing {
    let prefix = Key::new("b", "{t}").unwrap();
    Listing { prefix, after, reverse, entries: 3, bytes: 300 }
}

fn cursor() -> Cursor {
    Cursor { token: Token(7), name: "k".to_owned() }
}

fn bucket_listing() -> BucketListing {
    let bucket = "b".to_owned();
    BucketListing { bucket, from: cursor(), last: Token(300), entries: 3, bytes: 300 }
}

/// Each kind of request is encoded by its own struct.
impl Call for Request {
    type Reply = Reply;

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Request::Ping(call) => call.encode(out),
            Request::Replicate(call) => call.encode(out),
            Request::StoreFar(call) => call.encode(out),
            Request::DeliverHint(call) => call.encode(out),
            Request::KeepHint(call) => call.encode(out),
            Request::Fetch(call) => call.encode(out),
            Request::FetchHinted(call) => call.encode(out),
            Request::FindWrite(call) => call.encode(out),
            Request::Watch(call) => call.encode(out),
            Request::Write(call) => call.encode(out),
            Request::List(call) => call.encode(out),
            Request::ListBucket(call) => call.encode(out),
            Request::Exchange(call) => call.encode(out),
            Request::CollectTombstones(call) => call.encode(out),
            Request::Ring(RingRequest::TakeOver(call)) => call.encode(out),
            Request::Ring(RingRequest::Taken(call)) => call.encode(out),
            Request::Ring(RingRequest::WasTaken(call)) => call.encode(out),
            Request::Ring(RingRequest::GetMoves(call)) => call.encode(out),
            Request::GetReport(call) => call.encode(out),
            Request::GetWatermarks(call) => call.encode(out),
            Request::GetCensus(call) => call.encode(out),
            Request::Vote(call) => call.encode(out),
            Request::Propose(call) => call.encode(out),
            Request::GetStanding(call) => call.encode(out),
            Request::RaiseFloor(call) => call.encode(out),
            Request::GetRing(call) => call.encode(out),
            Request::AskVote(call) => call.encode(out),
            Request::Survey(call) => call.encode(out),
        }
    }

    fn reply(from: Reply) -> Option<Reply> {
        Some(from)
    }
}

fn requests() -> Vec<Request> {
    let delete = WriteRequest {
        content: Content::Tombstone,
        expires_at_ms: None,
        seen: CausalContext::new(),
        newest_ms: 0,
        sloppy: false,
        fallback: true,
        datacenter: Some(DatacenterId(1)),
        ..write()
    };
    let actor = Actor { node: NodeId(0xaa), epoch: 2 };
    let forwarded = Forwarded { id: 0x1d, dot: Dot { actor, counter: 1 } };
    let far = |forwarded, sloppy| StoreFar {
        key: key(),
        object: object(b"{}"),
        forwarded,
        sloppy,
        acks: 2,
    };
    vec![
        Request::Ping(Ping),
        Request::Replicate(replicate(b"{}", None)),
        Request::Replicate(replicate(b"{}", Some(forwarded))),
        Request::FindWrite(FindWrite { key: key(), id: 0x1d }),
        Request::Fetch(Fetch { replica: ReplicaId(2), key: key(), known: None }),
        Request::Fetch(Fetch {
            replica: ReplicaId(2),
            key: key(),
            known: Some(0x1122_3344_5566_7788),
        }),
        Request::Write(write()),
        Request::Write(delete),
        Request::KeepHint(keep_hint("n2")),
        Request::FetchHinted(FetchHinted { key: key() }),
        Request::Watch(Watch {
            replica: ReplicaId(2),
            key: key(),
            seen: context(),
            wait: Duration::from_millis(300),
        }),
        Request::List(List { replica: ReplicaId(2), listing: listing(None, true) }),
        Request::List(List { replica: ReplicaId(2), listing: listing(Some(key()), false) }),
        Request::ListBucket(ListBucket { replica: ReplicaId(2), listing: bucket_listing() }),
        Request::StoreFar(far(None, true)),
        Request::StoreFar(far(Some(forwarded), false)),
        Request::DeliverHint(DeliverHint { key: key(), object: object(b"{}") }),
        Request::Ring(RingRequest::TakeOver(TakeOver {
            ring: RingNumber::FIRST,
            folder: NodeId(0xaa),
            token: 7,
            pause_writes: true,
            wants: vec![Want { partition: 300, replica: ReplicaId(2), root: 9 }],
        })),
        Request::Ring(RingRequest::Taken(Taken { token: 7, partitions: vec![300] })),
        Request::Ring(RingRequest::WasTaken(WasTaken { token: 7, partition: 300 })),
        Request::Ring(RingRequest::GetMoves(GetMoves)),
    ]
}

fn replies() -> Vec<Result<Reply, Refusal>> {
    let written = WriteReply {
        context: context(),
        newest_ms: 300,
        siblings: 300,
        required: 2,
        received: 3,
        hinted: 1,
        datacenters: vec![("east".to_owned(), 2), ("west".to_owned(), 1)],
    };
    let stored = |node, is_hint| Stored { replica: ReplicaId(2), node: NodeIndex(node), is_hint };
    let dot = Dot { actor: Actor { node: NodeId(0xaa), epoch: 2 }, counter: 1 };
    let replies = [
        Reply::Pong,
        Reply::Stored,
        Reply::Fetched(Fetched::Object(object(b"{}"))),
        Reply::Fetched(Fetched::Same),
        Reply::Fetched(Fetched::Absent),
        Reply::Written(written),
        Reply::StoredFar(vec![stored(300, false), stored(1, true)]),
        Reply::Found(FoundWrite { dot, object: object(b"{}") }),
        Reply::Listed(Page { entries: vec![(key(), object(b"{}"))], more: true }),
        Reply::ListedBucket(BucketPage { entries: Vec::new(), next: None }),
        Reply::ListedBucket(BucketPage {
            entries: vec![(key(), object(b"{}"))],
            next: Some(cursor()),
        }),
        Reply::Ring(RingReply::Verdicts(vec![Verdict::Given, Verdict::NotHolder])),
        Reply::Ring(RingReply::Noted),
        Reply::Ring(RingReply::Outcome(TakenBy { folder: NodeId(9), outcome: Outcome::Declined })),
        Reply::Ring(RingReply::Moves(Moves { to_receive: 3, hints: 300, ..Moves::default() })),
        Reply::Report(b"{}".to_vec()),
    ];
    let refusals = [
        Refusal::Overloaded { retry_after_ms: 100 },
        Refusal::Storage { reason: "disk full".to_owned() },
        Refusal::NotHolder { ring: RingNumber::FIRST },
        Refusal::TooManySiblings { context: context(), limit: 50 },
        Refusal::SiblingsTooLarge { context: context(), limit: 1 << 20 },
        Refusal::QuorumUnmet { required: 2, received: 1, hinted: 0 },
        Refusal::DeadlineExceeded { required: 3, received: 2, hinted: 1 },
        Refusal::PairTooLarge { limit: 10_240 },
        Refusal::Unready,
        Refusal::Unverified { held: None },
        Refusal::Unverified { held: Some(0xd16e57) },
        Refusal::TooFarAhead(TooFarAhead { ahead_ms: 300 }),
    ];
    replies.map(Ok).into_iter().chain(refusals.map(Err)).collect()
}

fn request_frame(request: &Request) -> Vec<u8> {
    let mut out = Vec::new();
    let remaining = Duration::from_micros(1500);
    encode_request(9, (0xabcd, 0), remaining, request, PAYLOAD_BYTES_MAX, &mut out).unwrap();
    out
}

fn reply_frame(reply: &Result<Reply, Refusal>) -> Vec<u8> {
    let mut out = Vec::new();
    encode_reply(9, reply, PAYLOAD_BYTES_MAX, &mut out);
    out
}

#[test]
fn each_request_has_a_known_encoding() {
    let now = Instant::from_nanos(5);
    let head = RequestHead { request_id: 0xabcd, deadline: now + Duration::from_millis(2) };
    let mut lines = Vec::new();
    for request in requests() {
        let frame = request_frame(&request);
        let payload = &frame[HEADER_BYTES..];
        let (head_bytes, body) = payload.split_at(17);
        lines.push(format!("{} | {}", hex(head_bytes), hex(body)));
        assert_eq!(decode_request(payload, now), Ok(((9, 0), head, request)));
    }
    let last = Request::Write(WriteRequest { expires_at_ms: Some(u64::MAX), ..write() });
    let decoded = decode_request(&request_frame(&last)[HEADER_BYTES..], now);
    assert_eq!(decoded, Ok(((9, 0), head, last.clone())), "an expiry at the end of the range");
    let mut fenced = Vec::new();
    let remaining = Duration::from_millis(2);
    encode_request(9, (0xabcd, 300), remaining, &last, PAYLOAD_BYTES_MAX, &mut fenced).unwrap();
    assert_eq!(decode_request(&fenced[HEADER_BYTES..], now), Ok(((9, 300), head, last)));
    // number 9, request id abcd, 2 ms (1.5 rounded up) | tag, then: key "b" "k", and by tag:
    // object; nothing; digest; context, w, flags, expiry, value.
    insta::assert_snapshot!(lines.join("\n"), @"
    0000000000000009000000000000abcd02 | 00
    0000000000000009000000000000abcd02 | 01020162016b010100000000000000aa0201000100000000000000aa02010701027b7d
    0000000000000009000000000000abcd02 | 0b000000000000001d00000000000000aa0201020162016b010100000000000000aa0201000100000000000000aa02010701027b7d
    0000000000000009000000000000abcd02 | 0c0162016b000000000000001d
    0000000000000009000000000000abcd02 | 02020162016b
    0000000000000009000000000000abcd02 | 03020162016b1122334455667788
    0000000000000009000000000000abcd02 | 04000000000000001d0162016b0100000000000000aa0201000217ffac027f0131
    0000000000000009000000000000abcd02 | 04000000000000001d0162016b0000020801
    0000000000000009000000000000abcd02 | 05026e320162016b010100000000000000aa0201000100000000000000aa02010701027b7d
    0000000000000009000000000000abcd02 | 060162016b
    0000000000000009000000000000abcd02 | 10020162016b0100000000000000aa020100ac02
    0000000000000009000000000000abcd02 | 0a020162037b747d0103ac02
    0000000000000009000000000000abcd02 | 0a020162037b747d020162016b03ac02
    0000000000000009000000000000abcd02 | 0f0201620000000000000007016b000000000000012c03ac02
    0000000000000009000000000000abcd02 | 0e01020162016b010100000000000000aa0201000100000000000000aa02010701027b7d
    0000000000000009000000000000abcd02 | 0e0202000000000000001d00000000000000aa02010162016b010100000000000000aa0201000100000000000000aa02010701027b7d
    0000000000000009000000000000abcd02 | 080162016b010100000000000000aa0201000100000000000000aa02010701027b7d
    0000000000000009000000000000abcd02 | 0d0201aa01070101ac020209
    0000000000000009000000000000abcd02 | 0d030701ac02
    0000000000000009000000000000abcd02 | 0d0407ac02
    0000000000000009000000000000abcd02 | 0d05
    ");
}

#[test]
fn a_ping_stands_for_a_report_or_for_watermarks_as_in_the_last_release() {
    let of_ping = |request_id: u64| {
        let mut frame = Vec::new();
        let remaining = Duration::from_millis(2);
        encode_request(9, (request_id, 0), remaining, &Ping, PAYLOAD_BYTES_MAX, &mut frame)
            .unwrap();
        decode_request(&frame[HEADER_BYTES..], Instant::from_nanos(5)).unwrap().2
    };
    let marks = report::GetWatermarks { partitions: 0x0400..0x0403 };
    assert_eq!(marks.ping_id(), Some(u64::from_be_bytes(*b"mark\x04\x00\x00\x03")));
    assert_eq!(GetReport.ping_id(), Some(u64::from_be_bytes(*b"report 1")));
    assert_eq!(of_ping(marks.ping_id().unwrap()), arrived(&marks));
    assert_eq!(of_ping(GetReport.ping_id().unwrap()), arrived(&GetReport));
    assert_eq!(of_ping(0), Request::Ping(Ping));
}

#[test]
fn watermarks_cross_the_wire() {
    let watermark = starling_domain::tombstones::watermark::Watermark::unknown(7);
    let unverified = vec![Token(1)..=Token(2)];
    let marks = vec![report::PartitionMark { partition: 300, watermark, unverified }];
    assert_eq!(replied::<report::GetWatermarks>(Reply::Watermarks(marks.clone())), Some(marks));
    assert_eq!(replied::<report::GetWatermarks>(Reply::Pong), None);
}

#[test]
fn each_reply_has_a_known_encoding() {
    let mut lines = Vec::new();
    for reply in replies() {
        let frame = reply_frame(&reply);
        let (number, body) = frame[HEADER_BYTES..].split_at(8);
        assert_eq!(number, 9u64.to_be_bytes());
        lines.push(hex(body));
        let (number, received) = decode_reply(&frame[HEADER_BYTES..]).unwrap();
        assert_eq!((number, received.map(as_sent)), (9, reply));
    }
    // Tag, then: nothing; object; context, newest stamp, siblings, required, received, hinted;
    // refusal.
    insta::assert_snapshot!(lines.join("\n"), @"
    00
    01
    02010100000000000000aa0201000100000000000000aa02010701027b7d
    03
    04
    050100000000000000aa020100ac02ac0202030102046561737402047765737401
    0c0202ac0200020101
    0a00000000000000aa0201010100000000000000aa0201000100000000000000aa02010701027b7d
    0901010162016b010100000000000000aa0201000100000000000000aa02010701027b7d
    0e0000
    0e010000000000000007016b010162016b010100000000000000aa0201000100000000000000aa02010701027b7d
    0b02020003
    0b03
    0b040209
    0b050003000000ac020000
    0d027b7d
    060064
    0601096469736b2066756c6c
    060201
    06030100000000000000aa02010032
    060b0100000000000000aa020100808040
    0604020100
    0605030201
    06068050
    0607
    0608
    06090000000000d16e57
    060aac02
    ");
}

#[test]
fn owner_of_a_hint_has_a_valid_length() {
    for (length, valid) in [(0, false), (1, true), (255, true), (256, false)] {
        let frame = request_frame(&Request::KeepHint(keep_hint(&"n".repeat(length))));
        let decoded = decode_request(&frame[HEADER_BYTES..], Instant::from_nanos(5));
        assert_eq!(decoded.is_ok(), valid, "{length} bytes: {decoded:?}");
    }
}

#[test]
fn reply_over_the_limit_becomes_a_refusal() {
    let mut out = Vec::new();
    let large = Reply::Fetched(Fetched::Object(object(&[7; 500])));
    encode_reply(3, &Ok(large), 100, &mut out);
    let refusal = Refusal::PairTooLarge { limit: 100 };
    assert_eq!(decode_reply(&out[HEADER_BYTES..]), Ok((3, Err(refusal))));
}

#[test]
fn request_over_the_limit_leaves_no_bytes() {
    let request = replicate(&[7; 500], None);
    let mut out = b"before".to_vec();
    assert!(encode_request(1, (2, 0), Duration::ZERO, &request, 100, &mut out).is_err());
    assert_eq!(out, b"before");
}

/// Reads frames and messages up to the first invalid one, and returns their number.
fn read_all(bytes: &[u8]) -> usize {
    let mut reader = FrameReader::new(PAYLOAD_BYTES_MAX);
    reader.push(bytes);
    assert!(reader.capacity() <= bytes.len() + (16 << 10), "{} bytes", reader.capacity());
    let mut taken = 0;
    while let Ok(Some(frame)) = reader.next_frame() {
        let request = decode_request(frame.payload, Instant::from_nanos(1));
        if request.is_err() && decode_reply(frame.payload).is_err() {
            break;
        }
        taken += 1;
    }
    taken
}

fn assert_one_encoding(payload: &[u8]) {
    if let Ok(((number, fence), head, request)) = decode_request(payload, Instant::from_nanos(0)) {
        let remaining = head.deadline.since(Instant::from_nanos(0));
        let mut again = Vec::new();
        let ids = (head.request_id, fence);
        encode_request(number, ids, remaining, &request, PAYLOAD_BYTES_MAX, &mut again).unwrap();
        // Each message has one encoding. Only times beyond the range of clocks are cut.
        assert!(remaining.as_secs() > 1 << 30 || again[HEADER_BYTES..] == *payload, "{request:?}");
    }
    if let Ok((number, reply)) = decode_reply(payload) {
        let mut again = Vec::new();
        encode_reply(number, &reply.map(as_sent), PAYLOAD_BYTES_MAX, &mut again);
        assert_eq!(&again[HEADER_BYTES..], payload);
    }
}

#[test]
fn no_other_value_of_a_byte_has_the_same_meaning() {
    for frame in requests().iter().map(request_frame).chain(replies().iter().map(reply_frame)) {
        for at in HEADER_BYTES..frame.len() {
            let mut changed = frame.clone();
            for byte in 0..=u8::MAX {
                changed[at] = byte;
                assert_one_encoding(&changed[HEADER_BYTES..]);
            }
        }
    }
}

proptest! {
    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..2000)) {
        read_all(&bytes);
        let _ = decode_request(&bytes, Instant::from_nanos(1));
        let _ = decode_reply(&bytes);
    }

    /// The checksum may be right all the same: the bytes may come from another version, or an
    /// attacker.
    #[test]
    fn mutated_payloads_never_panic(
        which in any::<prop::sample::Index>(),
        edits in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut frames: Vec<Vec<u8>> = requests().iter().map(request_frame).collect();
        frames.extend(replies().iter().map(reply_frame));
        let mut payload = which.get(&frames)[HEADER_BYTES..].to_vec();
        for (at, byte) in edits {
            let at = at.index(payload.len());
            payload[at] = byte;
        }
        payload.truncate(cut.index(payload.len()) + 1);
        assert_one_encoding(&payload);
    }

    #[test]
    fn mutated_streams_never_panic(
        at in any::<prop::sample::Index>(),
        byte: u8,
    ) {
        let mut bytes: Vec<u8> = requests().iter().flat_map(request_frame).collect();
        let whole = read_all(&bytes);
        prop_assert_eq!(whole, requests().len());
        let at = at.index(bytes.len());
        let changed = bytes[at] != byte;
        bytes[at] = byte;
        prop_assert_eq!(read_all(&bytes) < whole, changed, "a changed byte was not noticed");
    }
}
