//! `starling buckets`: lists the buckets, with their policies and the size of their keys.

use serde_json::json;
use starling_api::data::Bucket;
use starling_api::policy::{ListedBucket, ListedBuckets};

use super::list::{TIMEOUT, unexpected};
use super::node_url::{NodeUrl, ask, failure};
use super::status::size;
use super::table::aligned;
use super::{Exit, Failure, block_on, note, print};
use crate::client::Request;
use crate::domain::key::Printable;
use crate::domain::quorum::Level;

/// Arguments of `starling buckets`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Any node of the cluster
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// Replicas that must answer: one, quorum, all, each, global or a number
    #[arg(long, value_name = "R", value_parser = level)]
    r: Option<String>,
    /// Milliseconds for the count [default: the node's timeouts.request_ms]
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=60_000))]
    timeout_ms: Option<u64>,
    /// Print one JSON object a line
    #[arg(long)]
    json: bool,
}

/// Checks a value of `--r` or `--w`.
pub(super) fn level(text: &str) -> Result<String, &'static str> {
    Level::parse(text)
        .map(|_| text.to_owned())
        .ok_or("use one, quorum, all, each, global or a number")
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let buckets = block_on(all(args))?;
    if args.json {
        print(&buckets.iter().map(|bucket| format!("{}\n", json!(bucket))).collect::<String>())?;
    } else if buckets.is_empty() {
        note("no bucket has a key that you may read");
    } else {
        print(&table(&buckets))?;
        if buckets.iter().any(|listed| !listed.bucket.exact) {
            note("~ marks an estimate. It may count expired keys, or miss linearizable ones");
            note("raise --timeout-ms, and see whether starling status finds a fault");
        }
    }
    Ok(Exit::Ok)
}

async fn all(args: &Args) -> Result<Vec<ListedBucket>, Failure> {
    let mut target = "/v1/buckets?limit=1000".to_owned();
    target.extend(args.r.iter().map(|r| format!("&r={r}")));
    target.extend(args.timeout_ms.iter().map(|ms| format!("&timeout_ms={ms}")));
    let (mut all, mut start) = (Vec::new(), String::new());
    loop {
        let response = ask(&args.node, Request::get(format!("{target}{start}")), TIMEOUT).await?;
        if response.status != 200 {
            return Err(failure("cannot list the buckets", &response));
        }
        let ListedBuckets { buckets, next } =
            serde_json::from_slice(&response.body).map_err(|e| unexpected(&args.node, &e))?;
        all.extend(buckets);
        let Some(next) = next else { return Ok(all) };
        start = format!("&start={next}");
    }
}

fn table(buckets: &[ListedBucket]) -> String {
    let mut rows = vec![["BUCKET", "KEYS", "SIZE", "CONFLICTS"].map(str::to_owned).to_vec()];
    for ListedBucket { bucket: Bucket { name, keys, bytes, exact }, conflicts } in buckets {
        let about = if *exact { "" } else { "~" };
        let (keys, bytes) = (format!("{about}{keys}"), format!("{about}{}", size(*bytes)));
        rows.push(vec![Printable(name).to_string(), keys, bytes, Printable(conflicts).to_string()]);
    }
    aligned(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_is_marked() {
        let bucket = |name: &str, exact, conflicts: &str| ListedBucket {
            bucket: Bucket { name: name.to_owned(), keys: 2, bytes: 9, exact },
            conflicts: conflicts.to_owned(),
        };
        assert_eq!(
            table(&[bucket("cart", true, "siblings"), bucket("sessions", false, "lww")]),
            "BUCKET    KEYS  SIZE  CONFLICTS\ncart      2     9 B   siblings\n\
             sessions  ~2    ~9 B  lww\n"
        );
    }
}
