//! Requests about a ring together with its [catalog](starling_domain::catalog) of bucket policies.

use super::Call;
use super::calls::tag;
use starling_domain::catalog::Catalog;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::ring::vote::{Answer, Question};
use starling_domain::ring::{RingNumber, RingRecord};

/// Asks for the latest ring that a node knows, and its catalog. A lost one is repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetRing;

/// Asks a voter for its vote on a ring and its catalog. A lost one costs a ballot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AskVote(pub Question);

/// Has a node take a ring, and asks what it holds. A lost one fails a creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    /// The node responds once it has this ring or a later one.
    pub ring: RingNumber,
    /// The bucket whose keys it looks for.
    pub bucket: Option<String>,
}

/// The response to a [`Survey`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Surveyed {
    /// The node's ring after it has looked.
    pub ring: RingNumber,
    /// True if it holds a value, tombstone or hint of the bucket.
    pub has_keys: bool,
    /// True if one of its replicas has yet to recover its votes.
    pub lacks_votes: bool,
    /// Its base. Empty if its ring has a catalog.
    pub base: Catalog,
}

/// Appends the response to a [`GetRing`].
pub(super) fn encode_ring(record: &RingRecord, out: &mut Vec<u8>) {
    out.put_block(&record.to_bytes());
    record.catalog.encode(out);
}

impl Call for GetRing {
    type Reply = RingRecord;

    fn encode(&self, out: &mut Vec<u8>) {
        out.push(tag::GET_RING);
    }

    fn decode_block(from: &mut Decoder<'_>) -> Result<RingRecord, DecodeError> {
        let record = RingRecord::from_bytes(from.block("record")?)?;
        Ok(RingRecord { catalog: Catalog::decode(from)?, ..record })
    }
}

impl Call for AskVote {
    type Reply = Answer;

    fn encode(&self, out: &mut Vec<u8>) {
        out.push(tag::ASK_VOTE);
        self.0.encode(out);
    }

    fn decode_block(from: &mut Decoder<'_>) -> Result<Answer, DecodeError> {
        Answer::decode(from)
    }
}

impl Survey {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let ring = RingNumber::of_word(from.varint("ring")?);
        let bucket = Some(from.str("bucket")?.to_owned()).filter(|name| !name.is_empty());
        Ok(Self { ring, bucket })
    }
}

impl Surveyed {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.has_keys.into());
        out.push(self.lacks_votes.into());
        out.put_varint(self.ring.word());
        self.base.encode(out);
    }
}

impl Call for Survey {
    type Reply = Surveyed;

    fn encode(&self, out: &mut Vec<u8>) {
        out.push(tag::SURVEY);
        out.put_varint(self.ring.word());
        out.put_block(self.bucket.as_deref().unwrap_or_default().as_bytes());
    }

    fn decode_block(from: &mut Decoder<'_>) -> Result<Surveyed, DecodeError> {
        Ok(Surveyed {
            has_keys: from.flag("keys")?,
            lacks_votes: from.flag("votes")?,
            ring: RingNumber::of_word(from.varint("ring")?),
            base: Catalog::decode(from)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use starling_domain::catalog::BucketPolicy;
    use starling_domain::ring::vote::Ballot;
    use starling_domain::ring::{Member, Ring};

    use super::super::tests::{arrived, replied};
    use super::super::{Reply, Request};
    use super::*;

    #[test]
    fn requests_and_responses_cross_the_wire() {
        let (ring, base) = (RingNumber::FIRST, Catalog::default().begin(2, "b", BucketPolicy::Lww));
        for bucket in [None, Some("b".to_owned())] {
            let survey = Survey { ring, bucket };
            assert_eq!(arrived(&survey), Request::Survey(survey));
        }
        let member = Member {
            name: "a".to_owned(),
            zone: String::new(),
            datacenter: String::new(),
            vnodes: 1,
        };
        let plain = Ring::build(&[member], 2, 1).unwrap().record().clone();
        let record = RingRecord { catalog: base.clone(), ..plain };
        let ballot = Ballot::new(1, 7, false);
        for record in [None, Some(record.clone())] {
            let vote = AskVote(Question { after: ring, ballot, record });
            assert_eq!(arrived(&vote), Request::AskVote(vote));
        }
        for answer in [Answer::Accepted, Answer::Promised(Some((ballot, record.clone())))] {
            assert_eq!(replied::<AskVote>(Reply::RingVote(answer.clone().into())), Some(answer));
        }
        assert_eq!(replied::<GetRing>(Reply::LatestRing(record.clone().into())), Some(record));
        let surveyed = Surveyed { ring, has_keys: true, lacks_votes: false, base };
        assert_eq!(replied::<Survey>(Reply::Surveyed(surveyed.clone().into())), Some(surveyed));
    }
}
