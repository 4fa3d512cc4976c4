//! `starling conflicts`: lists all keys of the cluster that have more than one value.
//!
//! It asks every member that is up, page by page. Each member lists the partitions whose first live
//! home replica it is, so each key is listed once. The keys have no order.

use std::collections::BTreeSet;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use serde_json::json;
use starling_api::cluster::{Cluster, Conflicts};

use super::node_url::{NodeUrl, ask, failure};
use super::{Exit, Failure, block_on, note, print};
use crate::client::Request;
use crate::domain::key::Printable;
use crate::http::cluster::text_of;

/// Time for one answer of a node.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Arguments of `starling conflicts`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Any node of the cluster. It names the other members
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// List only this bucket
    #[arg(long, value_name = "NAME")]
    bucket: Option<String>,
    /// Print one JSON object a line
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    block_on(conflicts(args))
}

async fn conflicts(args: &Args) -> Result<Exit, Failure> {
    let answer = ask(&args.node, Request::get("/v1/cluster"), TIMEOUT).await?;
    if answer.status != 200 {
        return Err(failure(&format!("cannot list the members that {} knows", args.node), &answer));
    }
    let unexpected =
        |error| Failure::unavailable(format!("unexpected answer of {}: {error}", args.node));
    let Cluster { members, .. } = serde_json::from_slice(&answer.body).map_err(unexpected)?;
    let mut printed = BTreeSet::new();
    let mut exit = Exit::Ok;
    for member in members.iter().filter(|member| member.vnodes > 0) {
        // Other members list the partitions of a member that is down.
        let asked = match (member.status.as_str(), member.http.parse::<NodeUrl>()) {
            ("down" | "unreachable" | "stopped" | "unknown", _) => continue,
            (_, Ok(url)) => list_member(args, &url, &mut printed).await,
            (_, Err(error)) => Err(Failure::unavailable(format!("no address: {error}"))),
        };
        if let Err(failed) = asked {
            note(&format!("starling: {} is left out: {}", member.name, failed.message));
            exit = failed.exit;
        }
    }
    Ok(exit)
}

/// Prints the keys that one member lists. `printed` prevents doubles: two members may list a key
/// while they disagree on which nodes are up.
async fn list_member(
    args: &Args,
    url: &NodeUrl,
    printed: &mut BTreeSet<String>,
) -> Result<(), Failure> {
    let quoted = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let bucket = args.bucket.as_deref().map(|name| format!("&bucket={}", quoted(name)));
    let mut after = String::new();
    loop {
        let target =
            format!("/v1/cluster/conflicts?limit=1000{}{after}", bucket.as_deref().unwrap_or(""));
        let answer = ask(url, Request::get(target), TIMEOUT).await?;
        if answer.status != 200 {
            return Err(failure(&format!("cannot list conflicts of {url}"), &answer));
        }
        let unexpected =
            |error| Failure::unavailable(format!("unexpected answer of {url}: {error}"));
        let page: Conflicts = serde_json::from_slice(&answer.body).map_err(unexpected)?;
        for conflict in page.conflicts {
            let key = format!("{}/{}", conflict.bucket, conflict.key);
            let line = match args.json {
                true => text_of(&json!(conflict)),
                false => format!(
                    "{}: {} values, {} bytes, last written {}",
                    Printable(&key),
                    conflict.siblings,
                    conflict.bytes,
                    conflict.written_at
                ),
            };
            if printed.insert(key) {
                print(&format!("{line}\n"))?;
            }
        }
        match page.next {
            Some(key) => after = format!("&after={}", quoted(&key)),
            None => return Ok(()),
        }
    }
}
