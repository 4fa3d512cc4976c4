//! `starling repair`: makes a node compare its partitions with the other replicas now, and shows
//! the progress.
//!
//! `--wait` works right after the node was started: the command waits until the node has joined the
//! cluster. If the node restarts meanwhile, the command begins again.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::Method;
use starling_api::admin::{Exchange, Partition, Repair};

use super::node_url::{NodeUrl, ask, failure};
use super::{Exit, Failure, block_on, note, print, print_bytes};
use crate::client::{Request, Response};
use crate::domain::key::Printable;
use crate::runtime::time::{self, Instant};

/// Time for one answer of the node.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two questions with `--wait`.
const POLL_EVERY: Duration = Duration::from_millis(200);
/// Time between two lines about the replicas that `--wait` still waits for.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// Time that `--wait` waits for a node that does not answer. It may be starting, or not exist.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Time that `--wait` waits for an admission while nodes are away.
const ADMISSION_WITHIN: Duration = Duration::from_secs(10);

/// Arguments of `starling repair`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The node to ask
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// Compare only this partition [default: all home partitions of the node]
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    /// Wait until every partition was compared with every live replica, and none is unverified.
    /// Waits also for a node that is starting. Exits with 3 if a rebuilt copy needs a replica that
    /// is down
    #[arg(long)]
    wait: bool,
    /// Print the answer of the node, which is JSON
    #[arg(long)]
    json: bool,
}

/// The node's last response.
struct Compared {
    answer: Response,
    progress: Repair,
    /// The replicas with which a partition was not compared since the request.
    missed: BTreeSet<String>,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    block_on(repair(args))
}

async fn repair(args: &Args) -> Result<Exit, Failure> {
    let mut answered_at = time::now();
    let mut printed = String::new();
    let Compared { answer, progress, missed } = loop {
        let failure = match compare(args, &mut answered_at).await {
            Ok(done) => break done,
            Err(failure) => failure,
        };
        let silent = time::now().since(answered_at) >= SILENCE_MAX;
        if !args.wait || silent || failure.exit != Exit::Unavailable {
            return Err(failure);
        }
        // The first line is the reason. The others tell people to try again.
        let reason = failure.message.lines().next().unwrap_or_default();
        if reason != printed {
            note(&format!("waiting: {reason}"));
            reason.clone_into(&mut printed);
        }
        time::sleep(POLL_EVERY).await;
    };
    if args.json {
        print_bytes(&[answer.body.trim_ascii_end(), b"\n"].concat())?;
    } else {
        print(&page(&progress, args.partition))?;
    }
    if args.wait && !progress.awaited.is_empty() {
        let awaited = progress.awaited.join(", ");
        return Err(Failure::unavailable(format!(
            "{} has a new or old data directory, and is not admitted without {}\n  start the nodes \
             that are down, or do what `starling status` says, and run this again",
            Printable(&progress.node),
            Printable(&awaited)
        )));
    }
    if args.wait && !missed.is_empty() {
        let (node, missed) = (Printable(&progress.node), Vec::from_iter(missed).join(", "));
        let text =
            format!("{node} was not compared with {}, and may lack writes", Printable(&missed));
        if is_incomplete(&progress, args.partition) {
            let todo = "start or remove the nodes that are down, and run this again";
            return Err(Failure::unavailable(format!("{text}\n  {todo}")));
        }
        note(&format!("warning: {text}"));
    }
    Ok(Exit::Ok)
}

/// Makes the node compare its partitions, and with `--wait` waits until it is done. Sets
/// `answered_at` to the time of each answer.
async fn compare(args: &Args, answered_at: &mut Instant) -> Result<Compared, Failure> {
    let (node, began) = (&args.node, time::now());
    let query = args.partition.map(|number| format!("?partition={number}")).unwrap_or_default();
    let begin = Request::new(Method::POST, format!("/v1/admin/repair{query}"));
    let begun = ask(node, begin, TIMEOUT).await?;
    *answered_at = time::now();
    if begun.status != 202 {
        let failed = failure(&format!("cannot repair {node}"), &begun);
        let usage = matches!(begun.status, 400 | 404 | 405);
        return Err(Failure { exit: if usage { Exit::Usage } else { failed.exit }, ..failed });
    }
    let mut report_at = began + REPORT_EVERY;
    loop {
        let answer = ask(node, Request::new(Method::GET, "/v1/cluster/repair"), TIMEOUT).await?;
        *answered_at = time::now();
        let progress = read(node, &answer)?;
        let missed = missed(&progress, args.partition, time::now().since(began));
        let is_over = if progress.awaited.is_empty() {
            is_done(&progress, args.partition)
        } else {
            time::now().since(began) >= ADMISSION_WITHIN
        };
        if !args.wait || is_over {
            return Ok(Compared { answer, progress, missed });
        }
        if !missed.is_empty() && time::now() >= report_at {
            report_at = time::now() + REPORT_EVERY;
            let missed = Vec::from_iter(missed).join(", ");
            note(&format!("waiting: not compared with {} yet", Printable(&missed)));
        }
        time::sleep(POLL_EVERY).await;
    }
}

fn read(node: &NodeUrl, answer: &Response) -> Result<Repair, Failure> {
    if answer.status != 200 {
        return Err(failure(&format!("cannot read the progress of {node}"), answer));
    }
    serde_json::from_slice(&answer.body).map_err(|error| {
        Failure::usage(format!("unexpected answer of {node}: {error}; see it with --json"))
    })
}

/// Returns true if the requested partitions were compared and none of them is unverified.
fn is_done(progress: &Repair, asked: Option<u32>) -> bool {
    let mut asked = progress.partitions.iter().filter(|p| asked.is_none_or(|n| n == p.partition));
    !progress.busy && asked.all(|partition| !partition.unverified)
}

/// True if a requested partition was rebuilt while another replica was away.
fn is_incomplete(progress: &Repair, asked: Option<u32>) -> bool {
    progress.incomplete.iter().any(|partition| asked.is_none_or(|number| number == *partition))
}

/// The replicas with which a requested partition was not compared `within` this time.
fn missed(progress: &Repair, asked: Option<u32>, within: Duration) -> BTreeSet<String> {
    // The node's clock may run faster than this one.
    let within = within + within / 4;
    let mut missed = BTreeSet::new();
    for partition in progress.partitions.iter().filter(|p| asked.is_none_or(|n| n == p.partition)) {
        for Exchange { with, ago_ms } in &partition.exchanges {
            if ago_ms.is_none_or(|ms| Duration::from_millis(ms) > within) {
                missed.insert(with.clone());
            }
        }
    }
    missed
}

/// Describes the speed of a comparison under way, and what slows it down.
fn pace(progress: &Repair) -> String {
    if !progress.busy {
        return String::new();
    }
    let mb = |bytes: u64| bytes as f64 / 1e6;
    let now = mb(progress.bytes_per_s);
    let most = mb(progress.bytes_per_s_max);
    let held_back = match progress.clients_wait {
        true => format!(", instead of {most:.1}, since clients wait"),
        false => String::new(),
    };
    format!("; under way at up to {now:.1} MB/s{held_back}")
}

fn page(progress: &Repair, partition: Option<u32>) -> String {
    let Repair { node, unverified, partitions, .. } = progress;
    let sum = |count: fn(&Partition) -> u64| partitions.iter().map(count).sum::<u64>();
    let mut page = format!(
        "{node}: {} partitions ({unverified} unverified), {} keys; sent {}, received {}{}\n",
        partitions.len(),
        sum(|p| p.keys),
        sum(|p| p.keys_sent),
        sum(|p| p.keys_received),
        pace(progress),
    );
    for part in partitions.iter().filter(|part| partition == Some(part.partition)) {
        let root = part.root.as_deref().unwrap_or("being built");
        let unverified = if part.unverified { ", unverified" } else { "" };
        page +=
            &format!("partition {}: {} keys, root {root}{unverified}\n", part.partition, part.keys);
        for Exchange { with, ago_ms } in &part.exchanges {
            page += &match ago_ms {
                Some(ms) => format!("  compared with {with} {:.1} s ago\n", *ms as f64 / 1e3),
                None => format!("  not compared with {with} by this node\n"),
            };
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_shows_progress_and_one_partition() {
        let body = r#"{"node":"n1","busy":true,"unverified":1,"bytes_per_s":6000000,"bytes_per_s_max":48000000,"clients_wait":true,"partitions":[
            {"partition":7,"root":"00ff","keys":3,"unverified":true,"keys_sent":1,"keys_received":2,
             "exchanges":[{"with":"n2","ago_ms":1500},{"with":"n3","ago_ms":null}]},
            {"partition":8,"root":null,"keys":0}]}"#;
        let progress: Repair = serde_json::from_str(body).unwrap();
        insta::assert_snapshot!(page(&progress, Some(7)), @r"
        n1: 2 partitions (1 unverified), 3 keys; sent 1, received 2; under way at up to 6.0 MB/s, instead of 48.0, since clients wait
        partition 7: 3 keys, root 00ff, unverified
          compared with n2 1.5 s ago
          not compared with n3 by this node
        ");
        assert_eq!(page(&progress, None).lines().count(), 1);
        let missed_in = |s| Vec::from_iter(missed(&progress, None, Duration::from_secs(s)));
        assert_eq!(missed_in(2), ["n3"]);
        assert_eq!(missed_in(1), ["n2", "n3"]);
        let free = Repair { clients_wait: false, ..progress };
        assert!(page(&free, None).ends_with("; under way at up to 6.0 MB/s\n"));
        let idle = Repair { busy: false, ..free };
        assert!(page(&idle, None).ends_with("received 2\n"));
    }
}
