//! The request for what a node tells about itself.
//!
//! Earlier versions of the node do not know this request, and close a connection on which an
//! unknown one comes. So it looks like a [`Ping`] to them: only its request id differs, which pings
//! do not use. An earlier version answers with a pong, and the sender knows that no report comes.

use bytes::BufMut;

use super::{Call, Ping, Reply, Request, RequestHead};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_runtime::time::Instant;

/// The first byte of the reply.
pub(super) const REPLY: u8 = 13;

/// The request id that tells this request from a ping: the bytes of "report 1".
const REQUEST_ID: u64 = u64::from_be_bytes(*b"report 1");

/// Asks a node for its report: JSON, so that nodes of different versions understand each other. A
/// lost one is repeated when an operator looks again. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetReport;

impl GetReport {
    /// The head that this request needs.
    pub fn head(deadline: Instant) -> RequestHead {
        RequestHead { request_id: REQUEST_ID, deadline }
    }
}

impl Call for GetReport {
    /// `None`: the node is of an earlier version, and has no report.
    type Reply = Option<Vec<u8>>;

    fn encode(&self, out: &mut Vec<u8>) {
        Ping.encode(out);
    }

    fn reply(from: Reply) -> Option<Self::Reply> {
        if let Reply::Report(report) = from {
            return Some(Some(report));
        }
        (from == Reply::Pong).then_some(None)
    }
}

/// Tells a request for a report from a ping.
pub(super) fn or_report(request: Request, request_id: u64) -> Request {
    let is_report = request_id == REQUEST_ID || super::watermarks::requested(request_id).is_some();
    if request == Request::Ping(Ping) && is_report {
        return Request::GetReport(GetReport);
    }
    request
}

pub(super) fn encode_reply(report: &[u8], out: &mut Vec<u8>) {
    out.put_u8(REPLY);
    out.put_block(report);
}

pub(super) fn decode_reply(from: &mut Decoder<'_>) -> Result<Reply, DecodeError> {
    Ok(Reply::Report(from.block("report")?.to_vec()))
}
