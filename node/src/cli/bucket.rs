//! `starling bucket`: creates a bucket with a conflict policy, or shows its policy.

use std::time::Duration;

use clap::builder::PossibleValuesParser;
use serde_json::json;
use starling_api::policy::{NamedPolicy, NewBucket};

use super::list::unexpected;
use super::node_url::{NodeUrl, ask, failure};
use super::{Exit, Failure, block_on, note, print};
use crate::client::{Request, bucket_target};
use crate::domain::catalog::BucketPolicy;
use crate::domain::key::{Key, Printable};

/// Time for the response. A creation takes two votes, and waits for all storage nodes.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Arguments of `starling bucket`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Give a bucket that has no keys its conflict policy, for good. All storage nodes must be up
    Create {
        #[command(flatten)]
        target: Target,
        /// Keep concurrent writes as siblings, keep the last one, or order all requests
        #[arg(
            long,
            value_name = "POLICY",
            value_parser = PossibleValuesParser::new(BucketPolicy::ALL.map(BucketPolicy::word))
        )]
        conflicts: String,
    },
    /// Print the conflict policy of a bucket
    Show(Target),
}

#[derive(Debug, clap::Args)]
struct Target {
    /// The bucket
    name: String,
    /// Any node of the cluster
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let (Command::Create { target, .. } | Command::Show(target)) = &args.command;
    let Target { name, node, json } = target;
    Key::new(name, "any").map_err(|error| Failure::usage(error.to_string()))?;
    let path = bucket_target(name, &[]).replacen("/v1/kv/", "/v1/buckets/", 1);
    let (request, verb) = match &args.command {
        Command::Create { conflicts, .. } => {
            let body = json!(NewBucket { conflicts: conflicts.clone() }).to_string();
            (Request::put(path, body), "create")
        }
        Command::Show(_) => (Request::get(path), "show"),
    };
    let response = block_on(ask(node, request, TIMEOUT))?;
    let doing = format!("cannot {verb} bucket {name}");
    if response.status == 404 {
        let message = "the node runs a release without this command: upgrade all nodes first";
        let message = format!("{}: {message}", Printable(&doing));
        return Err(Failure { exit: Exit::Unavailable, message });
    } else if response.status != 200 {
        return Err(failure(&doing, &response));
    }
    let bucket: NamedPolicy =
        serde_json::from_slice(&response.body).map_err(|error| unexpected(node, &error))?;
    let conflicts = Printable(&bucket.conflicts);
    match &args.command {
        _ if *json => print(&format!("{}\n", json!(bucket)))?,
        Command::Show(_) => print(&format!("{conflicts}\n"))?,
        Command::Create { .. } => {
            note(&format!("bucket {} has the policy {conflicts}", Printable(name)))
        }
    }
    Ok(Exit::Ok)
}
