//! `starling hot-keys`: shows the keys that clients of one node use most.

use std::time::Duration;

use starling_api::cluster::{HotKey, HotKeys};

use super::node_url::{NodeUrl, ask, failure};
use super::{Exit, Failure, block_on, print, print_bytes};
use crate::client::Request;
use crate::domain::key::Printable;

/// Time for an answer of the node.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `starling hot-keys`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// URL of the node
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// Print the node's JSON response
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let answer = block_on(ask(&args.node, Request::get("/v1/cluster/hot-keys"), TIMEOUT))?;
    let doing = format!("cannot read the hot keys of {}", args.node);
    if answer.status != 200 {
        return Err(failure(&doing, &answer));
    }
    if args.json {
        print_bytes(&answer.body)?;
        return Ok(Exit::Ok);
    }
    let unexpected = |error| Failure::unavailable(format!("{doing}: unexpected answer: {error}"));
    let HotKeys { keys, .. } = serde_json::from_slice(&answer.body).map_err(unexpected)?;
    if keys.is_empty() {
        print("no key had enough requests in the last minute to be in the sample\n")?;
    }
    print(&keys.iter().map(line).collect::<String>())?;
    Ok(Exit::Ok)
}

/// One line: `12.5 %  820 reads/s  14 writes/s  cart/7`.
fn line(hot: &HotKey) -> String {
    let share = hot.share * 100.0;
    let name = format!("{}/{}", hot.bucket, hot.key);
    let (reads, writes) = (hot.reads_per_s, hot.writes_per_s);
    format!("{share:5.1} %  {reads:6.0} reads/s  {writes:6.0} writes/s  {}\n", Printable(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_has_the_load_and_an_escaped_name() {
        let (bucket, key) = ("cart".to_owned(), "7\n".to_owned());
        let hot = HotKey { bucket, key, share: 0.125, reads_per_s: 820.4, writes_per_s: 14.0 };
        assert_eq!(line(&hot), " 12.5 %     820 reads/s      14 writes/s  cart/7\\n\n");
    }
}
