//! Why a node did not do what a client or another node asked of it.
//!
//! There is one type all the way: a replica refuses, the coordinator asks another node or passes
//! the refusal on, it crosses the wire, and HTTP gives it a status and shows its text. So the text
//! speaks to clients.

use bytes::BufMut;

use super::causality::CausalContext;
use super::codec::{DecodeError, Decoder, Encode};
use super::object::lww::TooFarAhead;
use super::ring::RingNumber;

/// Why a request was refused. Each variant says whether something was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The node has too much to do. Nothing was begun.
    #[error("the node is over capacity: try again in {retry_after_ms} ms")]
    Overloaded {
        /// When to try again, in milliseconds.
        retry_after_ms: u32,
    },
    /// The node cannot use its disk now. A client's write was not begun; a copy that another node
    /// sent may be there or not.
    #[error("{reason}")]
    Storage {
        /// The error of the storage engine.
        reason: String,
    },
    /// The storage engine has no memory left for the object. Nothing was written. Other nodes
    /// receive it as [`Storage`](Self::Storage).
    #[error("{reason}")]
    NoRoom {
        /// The error of the storage engine.
        reason: String,
    },
    /// The node does not hold the replica: it moved, or the sender knows another ring. Nothing was
    /// begun.
    #[error("the node does not hold this part of the data now: try again")]
    NotHolder {
        /// Number of the node's ring.
        ring: RingNumber,
    },
    /// The node is starting or stopping. Nothing was begun.
    #[error("the node is starting or stopping: try again")]
    Unready,
    /// Damage took part of the node's copy, so what is left is no answer.
    #[error("the node's copy of the key is damaged and not repaired yet")]
    Unverified {
        /// The [digest](super::object::Object::digest) of what is left; `None`: nothing is.
        held: Option<u64>,
    },
    /// Too few replicas can be reached. A write lives on where it was stored.
    #[error(
        "{received} of {required} required replicas answered, and no more can be reached now: \
         try again"
    )]
    QuorumUnmet {
        /// R or W.
        required: u8,
        /// Replicas that answered.
        received: u8,
        /// Of these, fallbacks with a hint.
        hinted: u8,
    },
    /// Too few replicas answered before the deadline. A write lives on where it was stored.
    #[error(
        "{received} of {required} required replicas answered before the deadline: try again, or \
         allow more time with timeout_ms"
    )]
    DeadlineExceeded {
        /// R or W.
        required: u8,
        /// Replicas that answered.
        received: u8,
        /// Of these, fallbacks with a hint.
        hinted: u8,
    },
    /// No reachable replica knows all writes that the client has seen. Other nodes receive it as
    /// [`DeadlineExceeded`](Self::DeadlineExceeded).
    #[error(
        "no replica that can be reached has all that `after` stands for: try again, or read \
         without `after` to get what is there"
    )]
    Behind,
    /// The node that coordinated a forwarded write was lost before it answered, and no other
    /// replica knows the write. Other nodes receive it as [`QuorumUnmet`](Self::QuorumUnmet).
    #[error(
        "the node that had the write was lost before it answered, so it may have been written or \
         not: read the key, or send the same write with the same Causal-Context again, which makes \
         at most one more sibling of equal value"
    )]
    CoordinatorLost {
        /// W.
        required: u8,
    },
    /// The write would leave the key with too many siblings. Nothing was written.
    #[error(
        "the key has {limit} siblings or more: read it, merge them, and write with the context of \
         that read"
    )]
    TooManySiblings {
        /// A context that covers the siblings.
        context: CausalContext,
        /// Siblings that a key may have.
        limit: u32,
    },
    /// The write would leave the key with too many bytes. Nothing was written.
    #[error(
        "the concurrent values of the key would be over the limit of {limit} bytes together: read \
         it, merge them, and write with the context of that read"
    )]
    SiblingsTooLarge {
        /// A context that covers the siblings.
        context: CausalContext,
        /// The limit in bytes.
        limit: u64,
    },
    /// Key and value, or an answer, are too large. Nothing was written.
    #[error(
        "key and value together are over the limit of {limit} bytes: store less, or raise \
         limits.pair_bytes"
    )]
    PairTooLarge {
        /// The limit in bytes.
        limit: u64,
    },
    /// The client's context is stamped too far in the future. Nothing was written.
    #[error(transparent)]
    TooFarAhead(#[from] TooFarAhead),
}

impl Refusal {
    /// True if the node began nothing and the reason is its own or soon over: another node, or the
    /// same one a little later, may do it.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Overloaded { .. }
            | Self::Storage { .. }
            | Self::NoRoom { .. }
            | Self::NotHolder { .. }
            | Self::Unready => true,
            Self::Unverified { .. }
            | Self::QuorumUnmet { .. }
            | Self::DeadlineExceeded { .. }
            | Self::Behind
            | Self::CoordinatorLost { .. }
            | Self::TooManySiblings { .. }
            | Self::SiblingsTooLarge { .. }
            | Self::PairTooLarge { .. }
            | Self::TooFarAhead(_) => false,
        }
    }

    /// Appends the refusal to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Overloaded { retry_after_ms } => {
                out.put_u8(0);
                out.put_varint(u64::from(*retry_after_ms));
            }
            Self::Storage { reason } | Self::NoRoom { reason } => {
                out.put_u8(1);
                out.put_block(reason.as_bytes());
            }
            Self::NotHolder { ring } => {
                out.put_u8(2);
                out.put_varint(ring.word());
            }
            Self::TooManySiblings { context, limit } => {
                out.put_u8(3);
                context.encode(out);
                out.put_varint(u64::from(*limit));
            }
            Self::QuorumUnmet { required, received, hinted } => {
                out.put_slice(&[4, *required, *received, *hinted]);
            }
            Self::CoordinatorLost { required } => out.put_slice(&[4, *required, 0, 0]),
            Self::DeadlineExceeded { required, received, hinted } => {
                out.put_slice(&[5, *required, *received, *hinted]);
            }
            Self::Behind => out.put_slice(&[5, 1, 0, 0]),
            Self::PairTooLarge { limit } => {
                out.put_u8(6);
                out.put_varint(*limit);
            }
            Self::Unready => out.put_u8(7),
            Self::Unverified { held: None } => out.put_u8(8),
            Self::Unverified { held: Some(digest) } => {
                out.put_u8(9);
                out.put_u64(*digest);
            }
            Self::TooFarAhead(TooFarAhead { ahead_ms }) => {
                out.put_u8(10);
                out.put_varint(*ahead_ms);
            }
            Self::SiblingsTooLarge { context, limit } => {
                out.put_u8(11);
                context.encode(out);
                out.put_varint(*limit);
            }
        }
    }

    /// Reads a refusal.
    ///
    /// # Errors
    /// [`DecodeError`]: no [`encode`](Self::encode) wrote this.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8("refusal tag")? {
            0 => Self::Overloaded { retry_after_ms: from.varint_u32("retry after")? },
            1 => Self::Storage { reason: from.str("reason")?.to_owned() },
            2 => Self::NotHolder { ring: RingNumber::of_word(from.varint("ring")?) },
            3 => Self::TooManySiblings {
                context: CausalContext::decode(from)?,
                limit: from.varint_u32("sibling limit")?,
            },
            4 => Self::QuorumUnmet {
                required: from.u8("required")?,
                received: from.u8("received")?,
                hinted: from.u8("hinted")?,
            },
            5 => Self::DeadlineExceeded {
                required: from.u8("required")?,
                received: from.u8("received")?,
                hinted: from.u8("hinted")?,
            },
            6 => Self::PairTooLarge { limit: from.varint("pair limit")? },
            7 => Self::Unready,
            8 => Self::Unverified { held: None },
            9 => Self::Unverified { held: Some(from.u64("digest")?) },
            10 => Self::TooFarAhead(TooFarAhead { ahead_ms: from.varint("skew")? }),
            11 => Self::SiblingsTooLarge {
                context: CausalContext::decode(from)?,
                limit: from.varint("limit of siblings")?,
            },
            _ => return Err(DecodeError::Invalid("refusal tag")),
        })
    }
}
