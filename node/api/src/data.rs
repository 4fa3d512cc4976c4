//! Keys and their values: reads, writes, listings, batches, export and import.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The most operations in a batch.
pub const OPERATIONS_MAX: usize = 1_000;

bodies! {
    /// A write that was acked.
    pub struct Written {
        /// Its causal context.
        #[schemars(schema_with = "crate::schema::context_schema")]
        pub context: String,
        /// In a linearizable bucket: the ETag of the new value, without quotes.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub etag: Option<String>,
        /// Its acks.
        pub acks: Acks,
        /// The values that the key has now.
        pub siblings: u64,
        /// Advice, if it has many.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub note: Option<String>,
    }

    /// The acks of a write.
    pub struct Acks {
        /// W.
        pub required: u64,
        /// Those that had come.
        pub received: u64,
        /// Those of them that came from fallbacks.
        pub hinted: u64,
    }

    /// One of the concurrent values of a key.
    pub struct Sibling {
        /// The value, unless it is a delete.
        #[serde(deserialize_with = "crate::present", skip_serializing_if = "Option::is_none")]
        pub value: Option<Box<RawValue>>,
        /// True for a delete.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub deleted: bool,
        /// When it was written.
        #[serde(skip_serializing_if = "crate::is_default")]
        #[schemars(extend("format" = "date-time"))]
        pub written_at: String,
        /// When it expires.
        #[serde(skip_serializing_if = "crate::is_default")]
        #[schemars(extend("format" = "date-time"))]
        pub expires_at: Option<String>,
    }

    /// The concurrent values of a key.
    pub struct Siblings {
        /// The values.
        pub siblings: Vec<Sibling>,
        /// Their causal context.
        #[schemars(schema_with = "crate::schema::context_schema")]
        pub context: String,
    }

    /// A bucket, and what the client may read of it.
    pub struct Bucket {
        /// Its name.
        #[schemars(schema_with = "crate::schema::bucket_schema")]
        pub name: String,
        /// The keys that have a value.
        pub keys: u64,
        /// The bytes of their names and values, in one replica and without compression.
        pub bytes: u64,
        /// False if there was no time to leave out expired values, or to compare all replicas.
        pub exact: bool,
    }

    /// A page of buckets.
    pub struct Buckets {
        /// The buckets, by name.
        pub buckets: Vec<Bucket>,
        /// `start` for the next page; null on the last one.
        pub next: Option<String>,
    }

    /// A key in a listing. It has a value or siblings, unless only keys are listed.
    pub struct Item {
        /// The key.
        #[schemars(schema_with = "crate::schema::key_schema")]
        pub key: String,
        /// Its value.
        #[serde(deserialize_with = "crate::present", skip_serializing_if = "Option::is_none")]
        pub value: Option<Box<RawValue>>,
        /// Its concurrent values.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub siblings: Vec<Sibling>,
        /// Their causal context.
        #[schemars(schema_with = "crate::schema::context_schema")]
        pub context: String,
        /// In a linearizable bucket: the ETag of the value, without quotes.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub etag: Option<String>,
        /// When the value expires.
        #[serde(skip_serializing_if = "crate::is_default")]
        #[schemars(extend("format" = "date-time"))]
        pub expires_at: Option<String>,
    }

    /// An error (RFC 9457). Further fields depend on its type.
    pub struct Problem {
        /// Stable: what kind of problem.
        #[serde(rename = "type")]
        pub kind: String,
        /// The name of the HTTP status.
        pub title: String,
        /// The HTTP status.
        pub status: u16,
        /// A sentence with what to do.
        pub detail: String,
    }

    /// The result of one operation. Further fields are those of a single request's response.
    pub struct Outcome {
        /// Its HTTP status.
        pub status: u16,
        /// In an import: what became of the key.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub outcome: Option<String>,
        /// What went wrong.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub detail: Option<String>,
    }

    /// A value in an export.
    pub struct Version {
        /// The value.
        #[serde(deserialize_with = "crate::present", skip_serializing_if = "Option::is_none")]
        pub value: Option<Box<RawValue>>,
        /// The value as text, if it has line breaks.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub value_text: Option<String>,
        /// True for a delete.
        #[serde(skip_serializing_if = "crate::is_default")]
        pub deleted: bool,
        /// When it was written.
        #[serde(skip_serializing_if = "crate::is_default")]
        #[schemars(extend("format" = "date-time"))]
        pub written_at: Option<String>,
        /// When it expires.
        #[serde(skip_serializing_if = "crate::is_default")]
        #[schemars(extend("format" = "date-time"))]
        pub expires_at: Option<String>,
    }

    /// A key in an export. It has the fields of one version, or siblings.
    pub struct Line {
        /// Its bucket.
        #[schemars(schema_with = "crate::schema::bucket_schema")]
        pub bucket: String,
        /// The key.
        #[schemars(schema_with = "crate::schema::key_schema")]
        pub key: String,
        /// Its concurrent values.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub siblings: Vec<Version>,
        /// Its only value.
        #[serde(flatten)]
        pub version: Version,
    }
}

/// A page of a listing. `I` may be raw JSON in place of an [`Item`].
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Page<I = Item> {
    /// The keys.
    pub items: Vec<I>,
    /// `start` for the next page; null on the last one.
    pub next: Option<String>,
}

/// The results of a batch, in the order of its operations.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Results<R = Outcome> {
    /// The results.
    pub results: Vec<R>,
}

/// Tells clusters apart, also those of one name.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClusterIdentity {
    /// Its name.
    pub name: String,
    /// The ids of its members.
    pub members: Vec<String>,
}

impl ClusterIdentity {
    /// True if both are one cluster, in which members may have joined or left.
    pub fn matches(&self, other: &Self) -> bool {
        self.name == other.name && self.members.iter().any(|id| other.members.contains(id))
    }
}

/// A page of an export.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Export<L = Line> {
    /// The cluster that it is from.
    pub cluster: ClusterIdentity,
    /// `start` for the next page; null on the last one.
    // It must be there: its absence does not end a range.
    #[serde(deserialize_with = "Option::deserialize")]
    pub next: Option<String>,
    /// The keys.
    pub items: Vec<L>,
}

/// Keys of an export that are to be written.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Import {
    /// The keys.
    pub items: Vec<Line>,
}

/// The results of an import, in the order of its keys.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Imported<R = Outcome> {
    /// The cluster that took them.
    pub cluster: ClusterIdentity,
    /// The results.
    pub results: Vec<R>,
}
