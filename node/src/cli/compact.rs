//! `starling compact`: has a node free its disk space now.

use std::time::Duration;

use axum::http::Method;
use starling_api::admin::Compacted;

use super::node_url::{NodeUrl, ask, failure};
use super::status::size;
use super::{Exit, Failure, block_on, print};
use crate::client::Request;

/// Time for the response. The node rewrites all its data, and clients go first.
const TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Arguments of `starling compact`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The node that compacts
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
}

pub(super) fn run(Args { node }: &Args) -> Result<Exit, Failure> {
    let response = block_on(ask(node, Request::new(Method::POST, "/v1/admin/compact"), TIMEOUT))?;
    let doing = format!("cannot compact {node}");
    if response.status != 200 {
        return Err(failure(&doing, &response));
    }
    let Compacted { bytes_before, bytes_after } = serde_json::from_slice(&response.body)
        .map_err(|error| Failure::unavailable(format!("{doing}: unexpected response: {error}")))?;
    print(&format!("tables and log: {} → {}\n", size(bytes_before), size(bytes_after)))?;
    Ok(Exit::Ok)
}
