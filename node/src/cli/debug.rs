//! `starling debug`: writes what all nodes know of the last minutes into one tar file.
//!
//! ```text
//! starling-debug/bundle.json          who was asked, and what is missing
//! starling-debug/n1/events.jsonl      the flight recorder
//! starling-debug/n1/gauges.jsonl
//! starling-debug/n1/metrics.txt …     see FILES
//! ```
//!
//! There is no value and no name of a key in it, and nothing that lets its reader use the cluster.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use serde_json::json;
use starling_api::cluster::Cluster;

use super::node_url::{NodeUrl, ask, failure};
use super::{Exit, Failure, block_on, note, print_bytes};
use crate::client::Request;
use crate::http::date::rfc3339;
use crate::runtime::time;

/// Time for one answer of a node.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Nodes that are asked at the same time. The answers of so many are in memory.
const AT_ONCE: usize = 32;
/// Folder in the tar file.
const FOLDER: &str = "starling-debug";
/// Where a node lists the members.
const MEMBERS: &str = "/v1/cluster";

/// The files of each node, and what it is asked for them.
const FILES: [(&str, &str); 10] = [
    // The first tells if the node answers at all.
    ("cluster.json", MEMBERS),
    ("events.jsonl", "/debug/events?seconds=86400"),
    ("gauges.jsonl", "/debug/gauges"),
    ("settings.json", "/debug/settings"),
    ("metrics.txt", "/metrics"),
    ("ring.json", "/v1/cluster/ring"),
    ("change.json", "/v1/cluster/change"),
    ("work.json", "/v1/cluster/work"),
    ("hints.json", "/v1/cluster/hints"),
    ("repair.json", "/v1/cluster/repair"),
];

/// Arguments of `starling debug`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Any node of the cluster. It names the other members
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
}

/// What one node has answered.
struct Answers {
    name: String,
    files: Vec<(&'static str, Vec<u8>)>,
    /// The reason for each file that is missing.
    missing: BTreeMap<&'static str, String>,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    super::private_output::prefer_private_stdout();
    if io::stdout().is_terminal() {
        return Err(Failure::usage("this prints a tar file: use starling debug > bundle.tar"));
    }
    block_on(debug(args))
}

async fn debug(args: &Args) -> Result<Exit, Failure> {
    let answer = ask(&args.node, Request::get(MEMBERS), TIMEOUT).await?;
    if answer.status != 200 {
        return Err(failure(&format!("cannot list the members that {} knows", args.node), &answer));
    }
    let unexpected =
        |error| Failure::unavailable(format!("unexpected answer of {}: {error}", args.node));
    let Cluster { node, members, .. } = serde_json::from_slice(&answer.body).map_err(unexpected)?;
    let asked = members.into_iter().map(|member| {
        // The address that the user gave works from here. Others may not.
        let url = if member.name == node { Ok(args.node.clone()) } else { member.http.parse() };
        ask_node(member.name, url)
    });
    let mut answers = stream::iter(asked).buffer_unordered(AT_ONCE);
    let mut tar = tar::Builder::new(Vec::new());
    let mut nodes = BTreeMap::new();
    while let Some(Answers { name, files, missing }) = answers.next().await {
        for (file, reason) in &missing {
            note(&format!("starling: {name} has no {file}: {reason}"));
        }
        for (file, content) in &files {
            add(&mut tar, &format!("{name}/{file}"), content)?;
        }
        print_bytes(tar.get_ref())?;
        tar.get_mut().clear();
        nodes.insert(name, json!({"missing": missing}));
    }
    let bundle = json!({
        "made_at": rfc3339(time::wall_clock_ms()),
        "made_by": format!("starling {}", env!("CARGO_PKG_VERSION")),
        "asked": node,
        "nodes": nodes,
    });
    add(&mut tar, "bundle.json", format!("{bundle:#}\n").as_bytes())?;
    print_bytes(&tar.into_inner().map_err(|error| cannot_add("the end", &error))?)?;
    Ok(Exit::Ok)
}

/// Asks a node for all files. If it does not answer the first question, it is not asked again.
async fn ask_node(name: String, url: Result<NodeUrl, String>) -> Answers {
    let mut answers = Answers { name, files: Vec::new(), missing: BTreeMap::new() };
    for (file, path) in FILES {
        let answered = match &url {
            Ok(url) => ask(url, Request::get(path), TIMEOUT).await,
            Err(error) => Err(Failure::unavailable(format!("no address: {error}"))),
        };
        let answered = answered.and_then(|answer| match answer.status {
            200 => Ok(answer.body.to_vec()),
            _ => Err(failure("refused", &answer)),
        });
        match answered {
            Ok(content) => answers.files.push((file, content)),
            Err(failed) => {
                // The other lines say what a person may try.
                let reason = failed.message.lines().next().unwrap_or_default();
                answers.missing.insert(file, reason.to_owned());
                if answers.files.is_empty() {
                    break;
                }
            }
        }
    }
    answers
}

fn add(tar: &mut tar::Builder<Vec<u8>>, name: &str, content: &[u8]) -> Result<(), Failure> {
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o644);
    header.set_mtime(time::wall_clock_ms() / 1_000);
    let added = tar.append_data(&mut header, format!("{FOLDER}/{name}"), content);
    added.map_err(|error| cannot_add(name, &error))
}

fn cannot_add(name: &str, error: &io::Error) -> Failure {
    Failure::unavailable(format!("cannot add {name} to the bundle: {error}"))
}
