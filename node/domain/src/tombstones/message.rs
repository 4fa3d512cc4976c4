//! Messages about keys that may be collected. Each has a bound, and one encoding.

use crate::causality::NodeId;
use crate::codec::{DecodeError, Decoder, Encode};
use crate::key::Key;

/// Most keys in one message.
pub const KEYS_MAX: usize = 512;

/// Stands for the digest of a key of which the owner is no home replica. The owner confirms such an
/// entry if it keeps no hint for the key. A version that does not know this confirms nothing.
pub const HINTS_ONLY: u64 = 0;

/// Request of the driver to an owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Asks if anything speaks against collecting some keys. Changes nothing. If it is lost, the
    /// round ends.
    Survey {
        /// Partitions that may have hints, in order.
        partitions: Vec<u32>,
        /// Keys of which the owner is a home replica, with the digests of their objects. Other
        /// keys have `HINTS_ONLY`. Of each partition, it has all keys of the round or none.
        entries: Vec<(Key, u64)>,
    },
    /// Tells a home replica to remove keys. If it is lost, exchanges bring the keys back, and a
    /// later round collects them.
    Collect {
        /// Keys with the digests of their objects. A key whose object has changed stays.
        entries: Vec<(Key, u64)>,
    },
}

/// Identity of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// Id of the node.
    pub node: NodeId,
    /// Generation of the data folder when the process began to serve.
    pub generation: u64,
}

/// Answer of an owner to [`Question::Survey`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// The process that answers.
    pub process: Process,
    /// Current generation of its data folder.
    pub generation: u64,
    /// [Running time](super::RunningTime) when it began to look, in milliseconds.
    pub began_ms: u64,
    /// Running time when it had finished, in milliseconds.
    pub ended_ms: u64,
    /// Partitions with hints, including hints that a restart might bring back. In order. An owner
    /// that was told the keys of a partition may leave those with hints out of `held` instead.
    pub hinted: Vec<u32>,
    /// Indexes of the entries whose objects are held exactly like this, collectable and on disk. In
    /// order.
    pub held: Vec<u32>,
}

/// Answer of an owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The answer to [`Question::Survey`].
    Survey(Survey),
    /// The answer to [`Question::Collect`]: the number of keys that were removed.
    Collected(u32),
}

impl Question {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        match self {
            Self::Survey { partitions, entries } => {
                out.put_u8(0);
                encode_numbers(partitions, out);
                encode_entries(entries, out);
            }
            Self::Collect { entries } => {
                out.put_u8(1);
                encode_entries(entries, out);
            }
        }
    }

    /// Reads a question from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are not a valid question.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8("tombstone question")? {
            0 => Self::Survey { partitions: decode_numbers(from)?, entries: decode_entries(from)? },
            1 => Self::Collect { entries: decode_entries(from)? },
            _ => return Err(DecodeError::Invalid("tombstone question")),
        })
    }
}

impl Answer {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        match self {
            Self::Survey(survey) => {
                out.put_u8(0);
                out.put_u64(survey.process.node.0);
                out.put_varint(survey.process.generation);
                out.put_varint(survey.generation);
                out.put_varint(survey.began_ms);
                out.put_varint(survey.ended_ms);
                encode_numbers(&survey.hinted, out);
                encode_numbers(&survey.held, out);
            }
            Self::Collected(count) => {
                out.put_u8(1);
                out.put_varint(u64::from(*count));
            }
        }
    }

    /// Reads an answer from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are not a valid answer.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8("tombstone answer")? {
            0 => Self::Survey(Survey {
                process: Process {
                    node: NodeId(from.u64("node id")?),
                    generation: from.varint("generation")?,
                },
                generation: from.varint("generation")?,
                began_ms: from.varint("running time")?,
                ended_ms: from.varint("running time")?,
                hinted: decode_numbers(from)?,
                held: decode_numbers(from)?,
            }),
            1 => Self::Collected(number(from)?),
            _ => return Err(DecodeError::Invalid("tombstone answer")),
        })
    }
}

fn encode_entries(entries: &[(Key, u64)], out: &mut impl Encode) {
    out.put_varint(entries.len() as u64);
    for (key, digest) in entries {
        key.encode(out);
        out.put_u64(*digest);
    }
}

fn decode_entries(from: &mut Decoder<'_>) -> Result<Vec<(Key, u64)>, DecodeError> {
    let count = bounded(from, 12, "keys to collect")?;
    (0..count).map(|_| Ok((Key::decode(from)?, from.u64("digest")?))).collect()
}

fn encode_numbers(numbers: &[u32], out: &mut impl Encode) {
    out.put_varint(numbers.len() as u64);
    numbers.iter().for_each(|number| out.put_varint(u64::from(*number)));
}

fn decode_numbers(from: &mut Decoder<'_>) -> Result<Vec<u32>, DecodeError> {
    let count = bounded(from, 1, "numbers")?;
    (0..count).map(|_| number(from)).collect()
}

fn bounded(from: &mut Decoder<'_>, each: usize, what: &'static str) -> Result<usize, DecodeError> {
    let count = from.count(each, what)?;
    if count > KEYS_MAX { Err(DecodeError::Invalid(what)) } else { Ok(count) }
}

fn number(from: &mut Decoder<'_>) -> Result<u32, DecodeError> {
    u32::try_from(from.varint("number")?).map_err(|_| DecodeError::Invalid("number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_and_are_bounded() {
        let entries = vec![(Key::new("b", "k").unwrap(), 0x1122)];
        let survey = Question::Survey { partitions: vec![3, 300], entries: entries.clone() };
        for question in [survey, Question::Collect { entries }] {
            let mut bytes = Vec::new();
            question.encode(&mut bytes);
            assert_eq!(Question::decode(&mut Decoder::new(&bytes)), Ok(question));
        }
        let process = Process { node: NodeId(7), generation: 2 };
        let survey = Survey {
            process,
            generation: 3,
            began_ms: 5,
            ended_ms: 900,
            hinted: vec![300],
            held: vec![0],
        };
        for answer in [Answer::Survey(survey), Answer::Collected(9)] {
            let mut bytes = Vec::new();
            answer.encode(&mut bytes);
            assert_eq!(Answer::decode(&mut Decoder::new(&bytes)), Ok(answer));
        }
        assert!(Question::decode(&mut Decoder::new(&[2])).is_err());
        assert!(Answer::decode(&mut Decoder::new(&[2])).is_err());
        // More keys than a message may hold.
        let mut bytes = vec![1];
        bytes.put_varint(KEYS_MAX as u64 + 1);
        bytes.resize(20_000, 0);
        assert!(Question::decode(&mut Decoder::new(&bytes)).is_err());
    }
}
