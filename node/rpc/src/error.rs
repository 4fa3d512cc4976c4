//! Errors of calls. They say whether the peer may have done what it was asked.

use std::sync::Arc;

use starling_domain::refusal::Refusal;

/// Why a call has no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request never left this node: the peer has not done it.
    #[error(transparent)]
    NotSent(#[from] NotSent),
    /// The peer answered that it did not do it, or cannot say.
    #[error("peer refused: {0}")]
    Refused(#[from] Refusal),
    /// The connection was lost after the request was sent: the peer may have done it.
    #[error("connection was lost before the answer came: {0}")]
    Lost(Arc<str>),
    /// The deadline passed without an answer: the peer may have done it, or still do it.
    #[error("no answer came before the deadline")]
    Deadline,
    /// The peer sent the reply of another kind of request: it may have done anything.
    #[error("the answer belongs to another kind of request")]
    WrongReply,
}

/// Why a request never left this node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotSent {
    /// There is no connection at present: ask another peer, or try later.
    #[error("peer is not connected")]
    NotConnected,
    /// Too many calls or bytes wait for this peer: ask another peer, or refuse the client.
    #[error("too many requests wait for this peer already")]
    QueueFull,
    /// The deadline had passed before the call.
    #[error("the deadline had passed already")]
    DeadlinePassed,
    /// The request is larger than a frame may be.
    #[error("request is larger than the limit of {max} bytes")]
    TooLarge {
        /// The limit, in bytes.
        max: usize,
    },
    /// The connection was lost while the request was still queued here.
    #[error("connection was lost before the request left: {0}")]
    ConnectionLost(Arc<str>),
}
