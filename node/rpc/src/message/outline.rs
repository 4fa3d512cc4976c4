//! Names the messages in the bytes of a connection, for simulations that show or drop them.

use starling_runtime::time::Instant;

use super::extension::Extension;
use super::ring::RingRequest;
use super::{Body, Fetched, Reply, Request, decode_reply, decode_request};
use crate::frame::{FrameError, FrameReader, HEADER_BYTES, Kind, PAYLOAD_BYTES_MAX};

/// What one frame is.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outline {
    /// The number of its bytes.
    pub len: usize,
    /// The number of its call, and the name of the request or reply. `None`: it is neither.
    pub message: Option<(u64, &'static str)>,
}

/// The frame with which `bytes` begin. `None`: it is not whole yet.
///
/// # Errors
/// If they are no frame.
pub fn first_frame(bytes: &[u8]) -> Result<Option<Outline>, FrameError> {
    let mut reader = FrameReader::new(PAYLOAD_BYTES_MAX);
    reader.push(bytes);
    let Some(frame) = reader.next_frame()? else { return Ok(None) };
    let message = match frame.kind {
        Kind::Request => decode_request(frame.payload, Instant::from_nanos(1))
            .ok()
            .map(|((number, _), _, body)| (number, request_name(&body))),
        Kind::Reply => decode_reply(frame.payload)
            .ok()
            .map(|(number, reply)| (number, reply.as_ref().map_or("Refused", reply_name))),
        Kind::Hello | Kind::Welcome | Kind::Refused | Kind::Goodbye => None,
    };
    Ok(Some(Outline { len: HEADER_BYTES + frame.payload.len(), message }))
}

const fn request_name(body: &Body) -> &'static str {
    match body {
        Body::Request(Request::Ping(_)) => "Ping",
        Body::Request(Request::Replicate(_)) => "Replicate",
        Body::Request(Request::StoreFar(_)) => "StoreFar",
        Body::Request(Request::DeliverHint(_)) => "DeliverHint",
        Body::Request(Request::KeepHint(_)) => "KeepHint",
        Body::Request(Request::Fetch(_)) => "Fetch",
        Body::Request(Request::FetchHinted(_)) => "FetchHinted",
        Body::Request(Request::FindWrite(_)) => "FindWrite",
        Body::Request(Request::Watch(_)) => "Watch",
        Body::Request(Request::Write(_)) => "Write",
        Body::Request(Request::List(_)) => "List",
        Body::Request(Request::ListBucket(_)) => "ListBucket",
        Body::Request(Request::Exchange(_)) => "Exchange",
        Body::Request(Request::CollectTombstones(_)) => "CollectTombstones",
        Body::Request(Request::GetReport(_)) => "GetReport",
        Body::Request(Request::Ring(RingRequest::TakeOver(_))) => "TakeOver",
        Body::Request(Request::Ring(RingRequest::Taken(_))) => "Taken",
        Body::Request(Request::Ring(RingRequest::WasTaken(_))) => "WasTaken",
        Body::Request(Request::Ring(RingRequest::GetMoves(_))) => "GetMoves",
        Body::Request(Request::Ring(RingRequest::GetRing(_)))
        | Body::Extension(Extension::GetRing(_)) => "GetRing",
        Body::Request(Request::Ring(RingRequest::AskVote(_)))
        | Body::Extension(Extension::AskVote(_)) => "AskVote",
        Body::Extension(Extension::GetCensus(_)) => "GetCensus",
        Body::Extension(Extension::Vote(_)) => "Vote",
        Body::Extension(Extension::Propose(_)) => "Propose",
        Body::Extension(Extension::GetStanding(_)) => "GetStanding",
        Body::Extension(Extension::RaiseFloor(_)) => "RaiseFloor",
        Body::Extension(Extension::Survey(_)) => "Survey",
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the names of the others tell nothing")]
const fn reply_name(reply: &Reply) -> &'static str {
    match reply {
        Reply::Stored => "Stored",
        Reply::Fetched(Fetched::Object(_)) => "Object",
        Reply::Fetched(Fetched::Same) => "Same",
        Reply::Fetched(Fetched::Absent) => "Absent",
        Reply::Found(_) => "Found",
        Reply::Written(_) => "Written",
        _ => "Reply",
    }
}
