//! What clients do.

use crate::machine::{ClientNo, NodeNo};
use serde::{Deserialize, Serialize};

/// One operation of one client. A value that it writes belongs to it alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// The number of the operation. Removing other operations does not change it.
    pub id: u32,
    /// When it begins; later if the client is still busy with the one before.
    pub at_ms: u64,
    /// The client.
    pub client: ClientNo,
    /// The node that is asked first.
    pub node: NodeNo,
    /// Bucket and key, with a slash between them.
    pub key: String,
    /// What it does.
    pub action: Action,
    /// The time to live of a value that it writes, in seconds; `None`: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u32>,
    /// R for reads, W for writes (an update uses it for both); `None`: the cluster's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
    /// True if fallbacks may answer in place of home replicas; `None`: the node's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sloppy: Option<bool>,
    /// For a GET: it sends the last context that its client received for the key, so that the
    /// answer covers it, and waits for so many milliseconds for something newer. `None`: it sends
    /// none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
}

/// What an operation does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Reads.
    Get,
    /// Writes a value.
    Put {
        /// The size of the value, about. 0 with a time to live: a PATCH, which sends no value.
        bytes: u64,
        /// The context that goes with the write.
        context: Context,
    },
    /// Writes a pair of exactly the largest size, or so many bytes larger.
    Brim {
        /// 0: it must be accepted. Else it must be refused.
        over: u64,
    },
    /// Reads, then writes a value under the context that it read, if the read succeeded.
    Update {
        /// The size of the value, about.
        bytes: u64,
    },
    /// Lists the keys of the tag in its key's name, page by page.
    List {
        /// The most items of a page.
        limit: u64,
        /// True: from the last key to the first.
        reverse: bool,
    },
    /// Lists all keys of the bucket, page by page.
    ListBucket {
        /// The most items of a page.
        limit: u64,
    },
    /// Deletes.
    Delete {
        /// The context that goes with the deletion.
        context: Context,
    },
}

/// Which context goes with a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Context {
    /// No context: the write is concurrent with all others.
    None,
    /// The last one that this client received for the key, however old; none if it never did.
    Last,
    /// `*`: the write replaces all that is there. A deletion without a context does the same.
    All,
    /// The first one that this client received for the key; none if it never did.
    First,
    /// The last one that this client received for another key; none if it never did. The write must
    /// be refused.
    OtherKey,
}

/// How many replicas have to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// One.
    One,
    /// More than half of N.
    Quorum,
    /// All N.
    All,
    /// More than half of N in each datacenter.
    Each,
    /// This number.
    Count(u32),
}

impl Operation {
    /// True for a PATCH, which gives the value that is there a new time to live.
    pub const fn is_renewal(&self) -> bool {
        matches!(self.action, Action::Put { bytes: 0, .. }) && self.ttl_s.is_some()
    }
}

impl Action {
    /// True if it reads many keys.
    pub(crate) const fn is_listing(self) -> bool {
        matches!(self, Action::List { .. } | Action::ListBucket { .. })
    }

    /// The name in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Action::Get => "get",
            Action::Put { context: Context::None, .. } => "put",
            Action::Put { context: Context::Last, .. } => "put_with_context",
            Action::Put { context: Context::All, .. } => "put_over_all",
            Action::Put { context: Context::First, .. } => "put_with_old_context",
            Action::Put { context: Context::OtherKey, .. } => "put_with_wrong_context",
            Action::Brim { over: 0 } => "put_at_the_limit",
            Action::Brim { .. } => "put_over_the_limit",
            Action::Update { .. } => "update",
            Action::List { .. } => "list",
            Action::ListBucket { .. } => "list_bucket",
            Action::Delete { .. } => "delete",
        }
    }
}

impl Level {
    /// The number of replicas that it asks for, of `replicas`.
    pub const fn count(self, replicas: u32) -> u32 {
        match self {
            Self::One => 1,
            Self::Quorum | Self::Each => replicas / 2 + 1,
            Self::All => replicas,
            Self::Count(count) => count,
        }
    }
}

impl std::fmt::Display for Level {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Level::One => f.write_str("one"),
            Level::Quorum => f.write_str("quorum"),
            Level::All => f.write_str("all"),
            Level::Each => f.write_str("each"),
            Level::Count(count) => write!(f, "{count}"),
        }
    }
}
