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

/// Returns the explicit policies of the buckets that the token may read, by name. `None`: the nodes
/// run a release that does not list them.
pub(in crate::cli) fn fetch(nodes: &Nodes<'_>) -> Result<Option<Vec<Policy>>, Failure> {
    let Some(body) = nodes.send_if_known(&Request::get("/v1/policies"))? else { return Ok(None) };
    let All { buckets } = nodes::parse(&body)?;
    let policy = |(bucket, One { conflicts })| Policy { bucket, conflicts };
    Ok(Some(buckets.into_iter().map(policy).collect()))
}
