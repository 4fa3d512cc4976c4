//! What can go wrong.

use serde_json::Value;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The key has no value.
    #[error("there is no value under {key}")]
    NotFound {
        /// The key.
        key: String,
    },
    /// The key has several values, and the caller wants one.
    #[error("{key} has {} values: merge them, or write one with their context", .values.len())]
    Conflict {
        /// The key.
        key: String,
        /// All of them.
        values: Vec<Value>,
        /// A `put` with this context replaces them.
        context: String,
    },
    /// The store does not accept the request, such as one without the right token. Nothing was
    /// written. The text is the store's own, and says what to do.
    ///
    /// The client itself refuses with status 400, and kinds such as `unreadable-value`.
    #[error("{text}")]
    Refused {
        /// What the store says.
        text: String,
        /// HTTP status.
        status: u16,
        /// What is wrong in one word, such as `no-right`.
        kind: String,
    },
    /// Too few nodes answered in time.
    #[error("{reason}")]
    Unavailable {
        /// What the last node said, or why it did not answer.
        reason: String,
        /// True if a write may have taken effect, or may still do so: read the key before you do it
        /// again. False: it never will.
        outcome_unknown: bool,
    },
    /// The key holds something that was not written with the same merge.
    #[error("this was not written with the same merge ({source}): {value}")]
    Foreign {
        /// What it holds.
        value: Value,
        /// Where it differs.
        source: serde_json::Error,
    },
    /// An argument of the caller cannot be used. Nothing was sent.
    #[error("{0}")]
    Invalid(String),
}
