//! `starling quarantine`: shows, exports and acknowledges what a node has set aside.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::Method;
use serde_json::json;
use starling_api::admin::Quarantine;

use super::node_url::{NodeUrl, ask, failure};
use super::status::counted;
use super::{Exit, Failure, block_on, note, print};
use crate::client::Request;
use crate::domain::key::{Key, Printable};
use crate::domain::object::{Object, Sibling};
use crate::http::date::rfc3339;
use crate::runtime::{fs, time};
use crate::storage::quarantine::{FOLDER, read_values};

/// Time for the response. An acknowledgement may move many thousand files.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `starling quarantine`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Count what a node has quarantined
    Show(Target),
    /// Stop reporting what is quarantined now. The files stay until you delete them
    Acknowledge(Target),
    /// Print the quarantined values of a bucket as lines for `starling import`
    Export {
        /// A data directory, its quarantine, or an acknowledged part of that
        directory: PathBuf,
        /// The bucket. Without it, the buckets are listed
        bucket: Option<String>,
    },
}

#[derive(Debug, clap::Args)]
struct Target {
    /// The node whose quarantine it is
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    super::private_output::prefer_private_stdout();
    let (node, request, state) = match &args.command {
        Command::Export { directory, bucket } => {
            return block_on(export(directory, bucket.as_deref()));
        }
        Command::Show(Target { node }) => {
            (node, Request::get("/v1/admin/quarantine"), "not acknowledged")
        }
        Command::Acknowledge(Target { node }) => {
            (node, Request::new(Method::POST, "/v1/admin/quarantine/acknowledge"), "acknowledged")
        }
    };
    let response = block_on(ask(node, request, TIMEOUT))?;
    let doing = format!("cannot use the quarantine of {node}");
    if response.status != 200 {
        return Err(failure(&doing, &response));
    }
    let Quarantine { folder, tables, values, overflow } = serde_json::from_slice(&response.body)
        .map_err(|error| Failure::unavailable(format!("{doing}: unexpected response: {error}")))?;
    let (tables, values) = (counted(tables, "damaged table"), counted(values, "value"));
    print(&format!("{}\n{state}: {tables}, {values}\n", Printable(&folder)))?;
    if overflow > 0 {
        print(&format!("discarded while it was full: {}\n", counted(overflow, "value")))?;
    }
    Ok(Exit::Ok)
}

async fn export(directory: &Path, bucket: Option<&str>) -> Result<Exit, Failure> {
    let inner = directory.join(FOLDER);
    let folder = if inner.is_dir() { &inner } else { directory };
    let unreadable = |error| Failure::usage(format!("cannot read {}: {error}", folder.display()));
    let mut buckets: BTreeMap<String, u64> = BTreeMap::new();
    // A key that was quarantined several times has several lines.
    let mut keys = BTreeSet::new();
    let mut exit = Exit::Ok;
    for file in fs::read_dir(folder).await.map_err(unreadable)? {
        let entries = read_values(folder, &file.name).await.unwrap_or_else(|error| {
            note(&format!("skipped: {error}"));
            exit = Exit::NEEDS_ACTION;
            Vec::new()
        });
        for (key, object) in entries {
            let Some(line) = line(&key, &object) else { continue };
            *buckets.entry(key.bucket().to_owned()).or_default() +=
                u64::from(keys.insert(key.clone()));
            if bucket == Some(key.bucket()) {
                print(&line)?;
            }
        }
    }
    match bucket {
        _ if buckets.is_empty() => note(&format!("no values in {}", folder.display())),
        Some(bucket) => {
            let count = buckets.get(bucket).copied().unwrap_or(0);
            note(&format!("exported {} of {}", counted(count, "key"), Printable(bucket)));
        }
        None => {
            for (bucket, count) in buckets {
                print(&format!("{}\t{count}\n", Printable(&bucket)))?;
            }
        }
    }
    Ok(exit)
}

/// The export line of a key; `None`: all its values have expired.
fn line(key: &Key, object: &Object) -> Option<String> {
    let sibling = |sibling: &Sibling| {
        // In JSON a line break can only be white space.
        let value = String::from_utf8_lossy(sibling.visible(time::wall_clock_ms())?);
        let value = value.replace(['\r', '\n'], " ");
        let expiry = sibling.expires_at_ms.map(|at| format!(r#","expires_at":"{}""#, rfc3339(at)));
        Some(format!(r#"{{"value":{value}{}}}"#, expiry.unwrap_or_default()))
    };
    let siblings: Vec<String> = object.siblings().iter().filter_map(sibling).collect();
    let etag = match object.is_register() {
        true => format!(r#""etag":"{}","#, object.version()),
        false => String::new(),
    };
    let (name, values) = (json!(key.name()), siblings.join(","));
    let line = format!("{{\"key\":{name},{etag}\"siblings\":[{values}]}}\n");
    (!siblings.is_empty()).then_some(line)
}
