//! `starling health`: says if a node is ready, for images without curl.
//!
//! It prints one line. Docker and Kubernetes show it as the reason why a container is unhealthy.

use std::path::PathBuf;
use std::time::Duration;

use super::node_url::{NodeUrl, ask, failure};
use super::{Exit, Failure, block_on, config, print};
use crate::client::Request;

/// Time for an answer of the node.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `starling health`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// URL of the node
    #[arg(value_name = "URL", default_value = "http://127.0.0.1:8001", conflicts_with = "config")]
    node: NodeUrl,
    /// The same as URL
    #[arg(long = "node", value_name = "URL", conflicts_with_all = ["node", "config"])]
    named: Option<NodeUrl>,
    /// Check the node of this configuration file, on this machine
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Check liveness only. A node that starts or stops is live and not ready
    #[arg(long)]
    live: bool,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    block_on(check(args)).map_err(|failure| match failure.exit {
        Exit::Usage => failure,
        Exit::Ok | Exit::NotFound | Exit::Conflict | Exit::Unavailable | Exit::NothingNew => {
            // The other lines say what a person may try.
            let reason = failure.message.lines().next().unwrap_or_default();
            Failure { exit: Exit::UNHEALTHY, message: reason.to_owned() }
        }
    })
}

async fn check(args: &Args) -> Result<Exit, Failure> {
    let node = match &args.config {
        Some(file) => NodeUrl::on_this_machine(&config::load(file, &[]).await?)?,
        None => args.named.as_ref().unwrap_or(&args.node).clone(),
    };
    let (path, state) = match args.live {
        true => ("/health/live", "live"),
        false => ("/health/ready", "ready"),
    };
    let answer = ask(&node, Request::get(path), TIMEOUT).await?;
    if answer.status != 200 {
        let refused = failure(&format!("{node} is not {state}"), &answer);
        return Err(Failure { exit: Exit::UNHEALTHY, ..refused });
    }
    print(&format!("{node} is {state}\n"))?;
    Ok(Exit::Ok)
}
