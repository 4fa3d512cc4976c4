//! The bucket policies of a cluster, as a backup holds them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::nodes::{self, Nodes};
use crate::cli::Failure;
use crate::client::Request;

/// The policy of a bucket that has no explicit one.
pub(in crate::cli) const DEFAULT: &str = "siblings";

/// A bucket with an explicit policy.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::cli) struct Policy {
    pub(in crate::cli) bucket: String,
    /// As the setting `conflicts` names it.
    pub(in crate::cli) conflicts: String,
}

#[derive(Deserialize)]
struct All {
    buckets: BTreeMap<String, One>,
}

#[derive(Deserialize)]
struct One {
    conflicts: String,
}

/// Returns the explicit policies of the buckets that the token may read, by name.
pub(in crate::cli) fn fetch(nodes: &Nodes<'_>) -> Result<Vec<Policy>, Failure> {
    let body = nodes.send(&Request::get("/v1/policies"))?;
    let All { buckets } = nodes::parse(&body)?;
    let policy = |(bucket, One { conflicts })| Policy { bucket, conflicts };
    Ok(buckets.into_iter().map(policy).collect())
}
