//! The schema of a batch. The node reads batches with types that borrow from the body.
#![expect(dead_code, reason = "only the schema is made from these types")]

use schemars::JsonSchema;
use serde_json::value::RawValue;

use crate::data::OPERATIONS_MAX;

/// Several operations in one request.
#[derive(JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Batch {
    /// Each has the limits of a single request, and is refused alone.
    #[schemars(length(max = OPERATIONS_MAX))]
    ops: Vec<Operation>,
}

/// One operation of a batch.
#[derive(JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Operation {
    /// Reads a key.
    Get {
        /// Its bucket.
        bucket: String,
        /// The key.
        key: String,
        /// A causal context that the result must cover.
        after: Option<String>,
    },
    /// Writes a key.
    Put {
        /// Its bucket.
        bucket: String,
        /// The key.
        key: String,
        /// The value.
        value: Box<RawValue>,
        /// The causal context of what it replaces. Not null in a linearizable bucket.
        context: Option<String>,
        /// In a linearizable bucket: as the header `If-Match`.
        #[serde(default)]
        if_match: String,
        /// In a linearizable bucket: as the header `If-None-Match`.
        #[serde(default)]
        if_none_match: String,
        /// The seconds until it expires. Not null in a linearizable bucket.
        ttl: Option<f64>,
    },
    /// Gives a value a new lifetime.
    Patch {
        /// Its bucket.
        bucket: String,
        /// The key.
        key: String,
        /// The seconds until it expires.
        ttl: f64,
        /// The causal context of the value that is meant.
        #[serde(default)]
        context: String,
        /// In a linearizable bucket: as the header `If-Match`.
        #[serde(default)]
        if_match: String,
        /// In a linearizable bucket: as the header `If-None-Match`.
        #[serde(default)]
        if_none_match: String,
    },
    /// Deletes a key.
    Delete {
        /// Its bucket.
        bucket: String,
        /// The key.
        key: String,
        /// The causal context of what it deletes.
        #[serde(default)]
        context: String,
        /// In a linearizable bucket: as the header `If-Match`.
        #[serde(default)]
        if_match: String,
        /// In a linearizable bucket: as the header `If-None-Match`.
        #[serde(default)]
        if_none_match: String,
    },
}
