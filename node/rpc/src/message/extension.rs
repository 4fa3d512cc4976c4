//! Requests that [`Request`](super::Request) cannot hold: it is public, so it gains no variants.
//!
//! A peer closes the connection when an unknown request comes. So each of these names the
//! [format level](Call::level) that it needs, and is not sent to a peer below it. The reply is a
//! [`Reply::Report`] with the bytes of the response.

use bytes::BufMut;

use super::calls::decode_replica;
use super::catalog::{AskVoteWithCatalog, GetRingAndCatalog, Survey};
use super::floor::RaiseFloor;
use super::register::{GetStanding, Propose, Vote};
use super::{Call, Reply};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::formats::FormatLevel;
use starling_domain::key::Token;
use starling_domain::listing::census::Usage;
use starling_domain::ring::ReplicaId;

/// The lowest first byte of these requests.
pub(super) const FIRST_TAG: u8 = 128;
const GET_CENSUS: u8 = FIRST_TAG;
pub(super) const VOTE: u8 = FIRST_TAG + 1;
pub(super) const PROPOSE: u8 = FIRST_TAG + 2;
pub(super) const GET_STANDING: u8 = FIRST_TAG + 3;
pub(super) const RAISE_FLOOR: u8 = FIRST_TAG + 4;
pub(super) const GET_RING: u8 = FIRST_TAG + 8;
pub(super) const ASK_VOTE: u8 = FIRST_TAG + 9;
pub(super) const SURVEY: u8 = FIRST_TAG + 10;
pub(super) const PROPOSE_WITH_CLOCK: u8 = FIRST_TAG + 16;

/// One of these requests, as it arrives.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the struct of its name")]
pub enum Extension {
    GetCensus(GetCensus),
    Vote(Vote),
    Propose(Propose),
    GetStanding(GetStanding),
    RaiseFloor(RaiseFloor),
    GetRing(GetRingAndCatalog),
    AskVote(AskVoteWithCatalog),
    Survey(Survey),
}

impl Extension {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8("request tag")? {
            GET_CENSUS => {
                let replica = decode_replica(from)?;
                Ok(Self::GetCensus(GetCensus { replica, token: Token(from.u64("token")?) }))
            }
            VOTE => Vote::decode(from).map(Self::Vote),
            PROPOSE => Propose::decode(from).map(Self::Propose),
            PROPOSE_WITH_CLOCK => Propose::decode_with_clock(from).map(Self::Propose),
            GET_STANDING => GetStanding::decode(from).map(Self::GetStanding),
            RAISE_FLOOR => RaiseFloor::decode(from).map(Self::RaiseFloor),
            GET_RING => Ok(Self::GetRing(GetRingAndCatalog)),
            ASK_VOTE => AskVoteWithCatalog::decode(from).map(Self::AskVote),
            SURVEY => Survey::decode(from).map(Self::Survey),
            _ => Err(DecodeError::Invalid("request tag")),
        }
    }
}

/// Asks a home replica what each bucket holds in one partition. If it is lost, another replica is
/// asked. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetCensus {
    /// The replica that is asked.
    pub replica: ReplicaId,
    /// Any token of the partition.
    pub token: Token,
}

impl GetCensus {
    /// Encodes the response.
    pub fn respond(census: Option<Vec<Usage>>) -> Reply {
        let mut out = vec![u8::from(census.is_some())];
        census.iter().flatten().for_each(|usage| usage.encode(&mut out));
        Reply::Report(out)
    }
}

impl Call for GetCensus {
    /// `None`: the replica has no census, and only a scan can tell.
    type Reply = Option<Vec<Usage>>;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(GET_CENSUS);
        out.put_varint(u64::from(self.replica.0));
        out.put_u64(self.token.0);
    }

    fn reply(from: Reply) -> Option<Self::Reply> {
        let Reply::Report(bytes) = from else { return None };
        let mut from = Decoder::new(&bytes);
        let is_known = from.flag("census").ok()?;
        let mut census = Vec::new();
        while from.remaining() > 0 {
            census.push(Usage::decode(&mut from).ok()?);
        }
        Some(is_known.then_some(census))
    }

    fn level(&self) -> FormatLevel {
        FormatLevel::EXTENSIONS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn census_crosses_the_wire() {
        let request = GetCensus { replica: ReplicaId(2), token: Token(7) };
        let mut bytes = Vec::new();
        request.encode(&mut bytes);
        assert_eq!(bytes, [128, 2, 0, 0, 0, 0, 0, 0, 0, 7]);
        assert_eq!(Extension::decode(&mut Decoder::new(&bytes)), Ok(Extension::GetCensus(request)));

        let usage =
            Usage { bucket: "b".into(), digest: 1, keys: 2, bytes: 3, expires_at_ms: Some(4) };
        for census in [None, Some(Vec::new()), Some(vec![usage, Usage::default()])] {
            assert_eq!(GetCensus::reply(GetCensus::respond(census.clone())), Some(census));
        }
    }
}
