//! Requests about the [catalog](starling_domain::catalog) of bucket policies. Between peers of its
//! format level, the first two take the place of [`GetRing`](super::ring::GetRing) and
//! [`AskVote`](super::ring::AskVote).

use super::extension::{ASK_VOTE, GET_RING, SURVEY};
use super::{Call, Reply};
use starling_domain::catalog::Catalog;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::formats::FormatLevel;
use starling_domain::ring::vote::{Answer, Question};
use starling_domain::ring::{RingNumber, RingRecord};

/// Asks for the latest ring that a node knows, and its catalog. A lost one is repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetRingAndCatalog;

/// Asks a voter for its vote on a ring and its catalog. A lost one costs a ballot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AskVoteWithCatalog {
    /// The question about the ring.
    pub question: Question,
    /// The catalog of the record that is to be accepted.
    pub catalog: Catalog,
}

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

/// Reads all of a reply with `read`.
fn read_reply<T>(
    reply: Reply,
    read: impl FnOnce(&mut Decoder<'_>) -> Result<T, DecodeError>,
) -> Option<T> {
    let Reply::Report(bytes) = reply else { return None };
    let mut from = Decoder::new(&bytes);
    let value = read(&mut from).ok()?;
    from.finish().ok().map(|()| value)
}

impl GetRingAndCatalog {
    /// Encodes the response.
    pub fn respond(record: &RingRecord, catalog: &Catalog) -> Reply {
        let mut out = Vec::new();
        out.put_block(&record.to_bytes());
        catalog.encode(&mut out);
        Reply::Report(out)
    }
}

impl Call for GetRingAndCatalog {
    type Reply = (RingRecord, Catalog);

    fn encode(&self, out: &mut Vec<u8>) {
        out.push(GET_RING);
    }

    fn reply(from: Reply) -> Option<Self::Reply> {
        read_reply(from, |from| {
            Ok((RingRecord::from_bytes(from.block("record")?)?, Catalog::decode(from)?))
        })
    }

    fn level(&self) -> FormatLevel {
        FormatLevel::CATALOG
    }
}

impl AskVoteWithCatalog {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self { question: Question::decode(from)?, catalog: Catalog::decode(from)? })
    }

    /// Encodes the response: the answer, and the catalog of the record in it.
    pub fn respond((answer, catalog): (Answer, Catalog)) -> Reply {
        let mut out = Vec::new();
        answer.encode(&mut out);
        catalog.encode(&mut out);
        Reply::Report(out)
    }
}

impl Call for AskVoteWithCatalog {
    type Reply = (Answer, Catalog);

    fn encode(&self, out: &mut Vec<u8>) {
        out.push(ASK_VOTE);
        self.question.encode(out);
        self.catalog.encode(out);
    }

    fn reply(from: Reply) -> Option<Self::Reply> {
        read_reply(from, |from| Ok((Answer::decode(from)?, Catalog::decode(from)?)))
    }

    fn level(&self) -> FormatLevel {
        FormatLevel::CATALOG
    }
}

impl Survey {
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let ring = RingNumber::of_word(from.varint("ring")?);
        let bucket = Some(from.str("bucket")?.to_owned()).filter(|name| !name.is_empty());
        Ok(Self { ring, bucket })
    }

    /// Encodes the response.
    pub fn respond(surveyed: Surveyed) -> Reply {
        let mut out = vec![surveyed.has_keys.into(), surveyed.lacks_votes.into()];
        out.put_varint(surveyed.ring.word());
        surveyed.base.encode(&mut out);
        Reply::Report(out)
    }
}

impl Call for Survey {
    type Reply = Surveyed;

    fn encode(&self, out: &mut Vec<u8>) {
        out.push(SURVEY);
        out.put_varint(self.ring.word());
        out.put_block(self.bucket.as_deref().unwrap_or_default().as_bytes());
    }

    fn reply(from: Reply) -> Option<Surveyed> {
        read_reply(from, |from| {
            Ok(Surveyed {
                has_keys: from.flag("keys")?,
                lacks_votes: from.flag("votes")?,
                ring: RingNumber::of_word(from.varint("ring")?),
                base: Catalog::decode(from)?,
            })
        })
    }

    fn level(&self) -> FormatLevel {
        FormatLevel::CATALOG
    }
}

#[cfg(test)]
mod tests {
    use starling_domain::catalog::BucketPolicy;
    use starling_domain::ring::vote::Ballot;

    use super::super::extension::Extension;
    use super::*;

    fn arrived(request: &impl Call) -> Extension {
        let mut bytes = Vec::new();
        request.encode(&mut bytes);
        let mut from = Decoder::new(&bytes);
        let request = Extension::decode(&mut from).unwrap();
        from.finish().unwrap();
        request
    }

    #[test]
    fn requests_and_responses_cross_the_wire() {
        let (ring, base) = (RingNumber::FIRST, Catalog::default().begin(2, "b", BucketPolicy::Lww));
        for bucket in [None, Some("b".to_owned())] {
            let survey = Survey { ring, bucket };
            assert_eq!(arrived(&survey), Extension::Survey(survey));
        }
        let question = Question { after: ring, ballot: Ballot::new(1, 7, false), record: None };
        let vote = AskVoteWithCatalog { question, catalog: base.clone() };
        assert_eq!(arrived(&vote), Extension::AskVote(vote));

        let voted = (Answer::Accepted, base.clone());
        assert_eq!(
            AskVoteWithCatalog::reply(AskVoteWithCatalog::respond(voted.clone())),
            Some(voted)
        );
        let surveyed = Surveyed { ring, has_keys: true, lacks_votes: false, base };
        assert_eq!(Survey::reply(Survey::respond(surveyed.clone())), Some(surveyed));
    }
}
