//! Names the messages in the bytes of a connection, for simulations that show or drop them.

use starling_runtime::time::Instant;

use super::{Fetched, Received, Reply, decode_reply, decode_request};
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
            .map(|((number, _), _, request)| (number, request.name())),
        Kind::Reply => decode_reply(frame.payload)
            .ok()
            .map(|(number, reply)| (number, reply.as_ref().map_or("Refused", reply_name))),
        Kind::Hello | Kind::Welcome | Kind::Refused | Kind::Goodbye | Kind::Notice => None,
    };
    Ok(Some(Outline { len: HEADER_BYTES + frame.payload.len(), message }))
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the names of the others tell nothing")]
const fn reply_name(received: &Received) -> &'static str {
    let Received::Tagged(reply) = received else { return "Reply" };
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
