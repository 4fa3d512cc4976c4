//! `starling dev`: runs a cluster on this machine, to try things out. Each node is a process.
//!
//! ```text
//! starling dev ─┬─ starling serve --config DIR/n1.yml    stderr: DIR/n1.log   data: DIR/n1/
//!               ├─ starling serve --config DIR/n2.yml    …
//!               └─ starling serve --config DIR/n3.yml    …
//! ```
//!
//! - The nodes run as in production, with the defaults of production. They listen on loopback and
//!   have no secret, so clients need no tokens.
//! - The folder is kept. Configuration files are written once; changes by their owner stay.
//! - Each node stops when its stdin closes. So none outlives `dev`, however `dev` ends.
//! - Each node has its own process group. So Ctrl-C reaches only `dev`, which then stops the nodes.
//! - A node that dies is reported and not restarted: people try this first.
//! - `starling dev add` and `starling dev remove` [change](change) the cluster while it runs.

mod change;
mod folder;
mod messages;
mod process;

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use self::process::NodeProcess;
use super::node_file::{NewCluster, NewNode};
use super::{Exit, Failure, block_on, note, print};
use crate::config::address::HostPort;
use crate::runtime::net::TcpListener;
use crate::runtime::{signal, time};

/// Time between two checks of the processes.
const POLL_EVERY: Duration = Duration::from_millis(50);

/// Time for all nodes to become ready. Replaying a large log takes long.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Time for all nodes to stop before they are killed. It is longer than `timeouts.drain_ms`.
const STOP_WITHIN: Duration = Duration::from_secs(15);

/// Number of nodes in a new cluster without `--nodes`.
const NODES: u16 = 3;

/// Highest number of nodes.
const NODES_MAX: u16 = 32;

/// Port of the first node in a new cluster without `--port`.
const PORT: u16 = 8001;

/// Folder without `--dir`.
const DIR: &str = "./starling-dev";

/// Arguments of `starling dev`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct Args {
    #[command(subcommand)]
    change: Option<Change>,
    /// Number of nodes in a new cluster [default: 3]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u16>,
    /// Folder of data, logs and configuration files. It is kept, with your changes
    #[arg(long, value_name = "DIR", default_value = DIR)]
    dir: PathBuf,
    /// HTTP port of the first node in a new cluster. The others get the next ones [default: 8001]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1001..=64_000))]
    port: Option<u16>,
}

#[derive(Debug, clap::Subcommand)]
enum Change {
    /// Start one more node beside those that run, and give it a share of the data
    Add(change::AddArgs),
    /// Have a node give its data to the others, and stop it
    Remove(change::RemoveArgs),
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    block_on(async {
        match &args.change {
            None => dev(args).await,
            Some(Change::Add(args)) => change::add(args).await,
            Some(Change::Remove(args)) => change::remove(args).await,
        }
    })
}

async fn dev(args: &Args) -> Result<Exit, Failure> {
    let cluster = cluster(args).await?;
    let mut stop = pin!(signal::shutdown());
    let mut nodes = Vec::new();
    for node in &cluster {
        nodes.push(NodeProcess::start(node, &args.dir)?);
    }
    let ready = tokio::select! {
        biased;
        _ = &mut stop => None,
        ready = all_ready(&mut nodes) => Some(ready),
    };
    let outcome = match ready {
        None => Ok(Exit::Ok),
        Some(Err(failure)) => Err(failure),
        Some(Ok(())) => {
            // The cluster also runs if stdout is closed.
            print(&messages::started(&args.dir, &nodes)).unwrap_or_default();
            tokio::select! {
                biased;
                _ = &mut stop => Ok(Exit::Ok),
                failure = follow_folder(&args.dir, &mut nodes) => Err(failure),
            }
        }
    };
    note("\nstopping the nodes (again Ctrl-C: kill them) …");
    tokio::select! {
        biased;
        () = all_stopped(&mut nodes) => {}
        // A second signal ends the wait.
        _ = signal::shutdown() => {}
    }
    // Dropping a node kills it if it still runs.
    drop(nodes);
    note(&format!("stopped; the data stays in {}", args.dir.display()));
    outcome
}

/// The nodes of the cluster in the folder. Writes their files if there is none yet.
async fn cluster(args: &Args) -> Result<Vec<NewNode>, Failure> {
    let found = folder::read_all(&args.dir).await?;
    let is_new = found.is_empty();
    let cluster = new_cluster(args);
    let nodes = match is_new {
        true => cluster.nodes.clone(),
        false => found.into_iter().map(|found| found.node).collect(),
    };
    refuse_other(args, &nodes)?;
    for node in &nodes {
        refuse_busy(&args.dir, node, &node.http).await?;
        refuse_busy(&args.dir, node, &node.rpc).await?;
    }
    if is_new {
        folder::write(&args.dir, &cluster)?;
    }
    Ok(nodes)
}

fn new_cluster(args: &Args) -> NewCluster {
    let port = args.port.unwrap_or(PORT);
    let node = |number: u16| NewNode::new(&folder::name(number), "127.0.0.1", port + (number - 1));
    NewCluster {
        name: "dev".to_owned(),
        secret: None,
        nodes: (1..=args.nodes.unwrap_or(NODES)).map(node).collect(),
        joins: Vec::new(),
    }
}

/// Refuses arguments that do not fit the cluster in the folder.
fn refuse_other(args: &Args, nodes: &[NewNode]) -> Result<(), Failure> {
    let dir = args.dir.display();
    let count = nodes.len();
    if args.nodes.is_some_and(|nodes| usize::from(nodes) != count) {
        return Err(Failure::usage(format!(
            "{dir} holds a cluster of {count} nodes: leave out --nodes, and change it with dev add \
             and dev remove; or make another with --dir"
        )));
    }
    let first = nodes.first().map(|node| node.http.port);
    if args.port.is_some() && args.port != first {
        return Err(Failure::usage(format!(
            "{dir} holds a cluster that listens from port {} on: leave out --port, or make another \
             with --dir",
            first.unwrap_or_default()
        )));
    }
    Ok(())
}

async fn refuse_busy(dir: &Path, node: &NewNode, address: &HostPort) -> Result<(), Failure> {
    let Err(error) = TcpListener::bind(address.to_string()).await else { return Ok(()) };
    let file = node.file(dir);
    let hint = match file.exists() {
        true => format!("or change it in {}", file.display()),
        false => "or try --port".to_owned(),
    };
    Err(Failure::unavailable(format!(
        "cannot listen on {address}: {error}; is another cluster running? stop it, {hint}"
    )))
}

async fn all_ready(nodes: &mut [NodeProcess]) -> Result<(), Failure> {
    let deadline = time::now() + READY_WITHIN;
    loop {
        let mut waiting = 0;
        for node in nodes.iter_mut() {
            if let Some(status) = node.ended() {
                return Err(Failure::unavailable(format!(
                    "{} did not start ({status}); the end of {}:\n{}",
                    node.name,
                    node.log.display(),
                    node.log_tail()
                )));
            }
            waiting += usize::from(!node.is_ready().await);
        }
        if waiting == 0 {
            return Ok(());
        }
        if time::now() > deadline {
            let seconds = READY_WITHIN.as_secs();
            let problem =
                format!("{waiting} nodes are not ready after {seconds} s; see their logs");
            return Err(Failure::unavailable(problem));
        }
        time::sleep(POLL_EVERY).await;
    }
}

/// Starts a node for each new file in the folder, and stops nodes whose file is gone. Reports each
/// node that ends by itself, and returns when all have ended.
async fn follow_folder(dir: &Path, nodes: &mut Vec<NodeProcess>) -> Failure {
    // Files that cannot be used. Each is reported once.
    let mut unusable = Vec::new();
    loop {
        for number in folder::numbers(dir) {
            let file = folder::file(dir, number);
            if unusable.contains(&file) || nodes.iter().any(|node| node.config == file) {
                continue;
            }
            let found = folder::read(dir, number).await;
            match found.and_then(|found| NodeProcess::start(&found.node, dir)) {
                Ok(node) => {
                    note(&format!("\n{} starts: {}   pid {}", node.name, node.url, node.pid));
                    nodes.push(node);
                }
                Err(failure) => {
                    note(&failure.message);
                    unusable.push(file);
                }
            }
        }
        let mut at = 0;
        while let Some(node) = nodes.get_mut(at) {
            let is_removed = !node.config.exists();
            let status = node.ended();
            match status {
                None if is_removed => node.ask_to_stop(),
                Some(_) if is_removed => {
                    note(&format!("\n{} was removed, and has stopped", node.name));
                    nodes.remove(at);
                    continue;
                }
                Some(status) if !node.is_reported => {
                    node.is_reported = true;
                    note(&messages::ended(node, &status.to_string()));
                }
                None | Some(_) => {}
            }
            at += 1;
        }
        if nodes.iter().all(|node| node.is_reported) {
            return Failure::unavailable("every node has ended");
        }
        time::sleep(POLL_EVERY).await;
    }
}

/// Asks every node to stop, and waits until all have stopped or [`STOP_WITHIN`] is over.
async fn all_stopped(nodes: &mut [NodeProcess]) {
    nodes.iter_mut().for_each(NodeProcess::ask_to_stop);
    let deadline = time::now() + STOP_WITHIN;
    while nodes.iter_mut().any(|node| node.ended().is_none()) {
        if time::now() > deadline {
            note("some nodes do not stop: killing them");
            return;
        }
        time::sleep(POLL_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(dir: &Path, nodes: Option<u16>, port: Option<u16>) -> Args {
        Args { change: None, nodes, dir: dir.to_owned(), port }
    }

    fn nodes_in(dir: &Path) -> Result<Vec<NewNode>, String> {
        let found = block_on(folder::read_all(dir)).map_err(|failure| failure.message)?;
        Ok(found.into_iter().map(|found| found.node).collect())
    }

    #[test]
    fn files_say_which_nodes_run() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("a \"b\": c");
        let made = new_cluster(&args(&dir, Some(4), None));
        folder::write(&dir, &made).unwrap();
        assert_eq!(nodes_in(&dir).unwrap(), made.nodes);

        // Changes by the owner stay.
        let n1 = made.nodes[0].file(&dir);
        let text = std::fs::read_to_string(&n1).unwrap();
        let text = text.replace("127.0.0.1:8001", "127.0.0.1:9001") + "threads: 1\n";
        std::fs::write(&n1, &text).unwrap();
        folder::put_aside(&dir, &made.nodes[1]).unwrap();
        let changed = nodes_in(&dir).unwrap();
        assert_eq!(changed[0].http.port, 9001);
        assert_eq!(changed[1..], made.nodes[2..]);
    }

    #[test]
    fn folder_with_another_cluster_or_an_error_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let made = new_cluster(&args(dir, None, None));
        folder::write(dir, &made).unwrap();
        let check = |nodes, port| refuse_other(&args(dir, nodes, port), &made.nodes);
        assert!(check(Some(3), Some(8001)).is_ok());
        let message = check(Some(5), None).unwrap_err().message;
        assert!(message.contains("holds a cluster of 3 nodes: leave out --nodes"), "{message}");
        let message = check(None, Some(9000)).unwrap_err().message;
        assert!(message.contains("from port 8001 on: leave out --port"), "{message}");
        std::fs::write(dir.join("n2.yml"), "thread: 1").unwrap();
        let message = nodes_in(dir).unwrap_err();
        assert!(
            message.contains("n2.yml: ") && message.contains("did you mean threads?"),
            "{message}"
        );
    }

    #[test]
    fn busy_port_is_refused_before_writing() {
        let dir = tempfile::tempdir().unwrap();
        let args = args(&dir.path().join("new"), Some(1), None);
        let refused = block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().into();
            refuse_busy(&args.dir, &new_cluster(&args).nodes[0], &address).await
        });
        let message = refused.unwrap_err().message;
        assert!(message.ends_with("stop it, or try --port"), "{message}");
        assert!(!args.dir.exists());
    }
}
