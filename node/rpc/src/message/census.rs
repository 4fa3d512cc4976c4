//! The request for what each bucket holds in a partition.

use bytes::BufMut;

use super::Call;
use super::calls::{decode_replica, tag};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::Token;
use starling_domain::listing::census::Usage;
use starling_domain::ring::ReplicaId;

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
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self { replica: decode_replica(from)?, token: Token(from.u64("token")?) })
    }
}

impl Call for GetCensus {
    /// `None`: the replica has no census, and only a scan can tell.
    type Reply = Option<Vec<Usage>>;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(tag::GET_CENSUS);
        out.put_varint(u64::from(self.replica.0));
        out.put_u64(self.token.0);
    }

    fn decode_block(from: &mut Decoder<'_>) -> Result<Self::Reply, DecodeError> {
        let is_known = from.flag("census")?;
        let mut census = Vec::new();
        while from.remaining() > 0 {
            census.push(Usage::decode(from)?);
        }
        Ok(is_known.then_some(census))
    }
}

/// Appends the fields of the reply.
pub(super) fn encode(census: Option<&[Usage]>, out: &mut Vec<u8>) {
    out.put_u8(u8::from(census.is_some()));
    for usage in census.unwrap_or_default() {
        usage.encode(out);
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{arrived, replied};
    use super::super::{Reply, Request};
    use super::*;

    #[test]
    fn census_crosses_the_wire() {
        let request = GetCensus { replica: ReplicaId(2), token: Token(7) };
        let mut bytes = Vec::new();
        request.encode(&mut bytes);
        assert_eq!(bytes, [128, 2, 0, 0, 0, 0, 0, 0, 0, 7]);
        assert_eq!(arrived(&request), Request::GetCensus(request));

        let usage =
            Usage { bucket: "b".into(), digest: 1, keys: 2, bytes: 3, expires_at_ms: Some(4) };
        for census in [None, Some(Vec::new()), Some(vec![usage, Usage::default()])] {
            assert_eq!(replied::<GetCensus>(Reply::Census(census.clone())), Some(census));
        }
    }
}
