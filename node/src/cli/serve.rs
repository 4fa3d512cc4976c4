//! `starling serve` and `starling proxy`: run one node.

use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};

use super::{Exit, Failure, block_on, block_on_threads, config, crash, log_queue};
use crate::config::address::HostPort;
use crate::config::{CLUSTER_ID, Config};
use crate::domain::membership::ClusterId;
use crate::node::{Invocation, Node};
use crate::runtime::{net, signal, task, time};

/// Arguments of `starling serve` and `starling proxy`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Configuration file of the node. starling init writes one
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Stop when stdin closes. `starling dev` stops its nodes like this, so that none outlives it
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Kind of node to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// A member with the share of the data that its file gives it.
    Node,
    /// A member without a share of the data.
    Proxy,
}

pub(super) fn run(args: &Args, role: Role) -> Result<Exit, Failure> {
    let over: &[(&str, &str)] = match role {
        Role::Node => &[],
        Role::Proxy => &[("STARLING_VNODES", "0")],
    };
    let config = block_on(config::load(&args.config, over))?;
    if role == Role::Proxy && config.own().vnodes > 0 {
        return Err(Failure::usage(format!(
            "{}: members lists node {} with vnodes above 0, so it holds data and cannot be a proxy",
            args.config.display(),
            config.node
        )));
    }
    crate::service::base::secrets::check_exposure(&config)
        .map_err(|error| Failure::usage(format!("{}: {error}", args.config.display())))?;
    let command = start_command(role, &args.config);
    let invocation = Invocation { cluster_id: configured_cluster_id()?, command };
    log_queue::start(&config.log).map_err(|error| Failure::unavailable(error.to_string()))?;
    crash::end_after_panics(&config);
    let threads = config.threads;
    let ended = block_on_threads(threads, serve(config, invocation, args.stop_with_stdin));
    let is_flushed = log_queue::flush();
    match ended? {
        // To print it would keep the process from ending.
        Err(failure) if !is_flushed => Ok(failure.exit),
        ended => ended,
    }
}

async fn serve(
    mut config: Config,
    invocation: Invocation,
    stop_with_stdin: bool,
) -> Result<Exit, Failure> {
    let name = config.node.clone();
    if let Some(address) = reachable_address(&config).await {
        let name = std::mem::replace(&mut config.advertise.rpc, address.to_string());
        tracing::info!(%name, %address, "this machine's name is loopback: advertising an address");
    }
    let mut stop = std::pin::pin!(stop(stop_with_stdin));
    let node = tokio::select! {
        biased;
        // A start may wait long for other nodes.
        () = &mut stop => return Ok(Exit::Ok),
        started = Node::start_with(config, invocation) => started,
    };
    let node =
        node.map_err(|error| Failure::unavailable(format!("cannot start node {name}: {error}")))?;
    node.record_gauges(|| crate::http::metrics::memory_bytes().unwrap_or(0));
    // Another signal, or the end of stdin, which was read already.
    let stop_now = self::stop(stop_with_stdin);
    let ended = node.run_until(stop, stop_now).await;
    ended.map_err(|lost| Failure::unavailable(lost.to_string()))?;
    Ok(Exit::Ok)
}

/// The shell command that starts this node from any directory. `None`: the path cannot be printed.
fn start_command(role: Role, config: &Path) -> Option<String> {
    let path = std::path::absolute(config).ok()?;
    // Advice has its commands between backticks.
    let path = path.to_str().filter(|path| !path.contains(|c: char| c == '`' || c.is_control()))?;
    let verb = if role == Role::Proxy { "proxy" } else { "serve" };
    Some(format!("starling {verb} --config {}", starling_text::shell::quote(path)))
}

/// The cluster id in the environment.
///
/// # Errors
/// The variable has a character that no id may have.
pub(super) fn configured_cluster_id() -> Result<Option<ClusterId>, Failure> {
    read_cluster_id(&std::env::var_os(CLUSTER_ID).unwrap_or_default().to_string_lossy())
}

/// Reads the value of the variable. Quotes or other stray characters would make another id.
fn read_cluster_id(text: &str) -> Result<Option<ClusterId>, Failure> {
    let text = text.trim();
    if !text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        return Err(Failure::usage(format!(
            "{CLUSTER_ID}: found {text:?}; allowed: letters, digits, \"-\", \"_\" or \".\""
        )));
    }
    Ok((!text.is_empty()).then(|| ClusterId::of_text(text)))
}

/// Returns an address to advertise if the name of this machine resolves to loopback. Many systems
/// have such a line in `/etc/hosts`. Gossip carries addresses, and on another machine a loopback
/// address means that machine.
async fn reachable_address(config: &Config) -> Option<HostPort> {
    let own: HostPort = config.advertise.rpc.parse().ok()?;
    // That file needs no name server, which may be slow.
    let lookup = net::lookup_host(&config.advertise.rpc);
    let addresses = time::timeout(std::time::Duration::from_secs(2), lookup).await.ok()?.ok()?;
    let is_name = own.socket_addr().is_none();
    if !is_name || !addresses.first()?.ip().is_loopback() {
        return None;
    }
    for seed in &config.seeds {
        let others = net::lookup_host(seed).await.unwrap_or_default();
        for other in others.into_iter().filter(|other| !other.ip().is_loopback()) {
            if let Ok(address) = source_address(other) {
                return Some(HostPort { host: address.to_string(), port: own.port });
            }
        }
    }
    None
}

/// Returns the address from which this machine would send to `other`. Nothing is sent.
fn source_address(other: SocketAddr) -> io::Result<IpAddr> {
    let any = if other.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any)?;
    socket.connect(other)?;
    Ok(socket.local_addr()?.ip())
}

/// Waits until the node has to stop.
async fn stop(stop_with_stdin: bool) {
    let stdin_closed = async {
        if stop_with_stdin {
            // The thread may still wait when the process ends.
            let closed =
                task::run_blocking(|| std::io::stdin().lock().read_to_end(&mut Vec::new()));
            match closed.await {
                Ok(_) | Err(task::Aborted) => {}
            }
        } else {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        asked = signal::shutdown() => if let Err(error) = asked {
            tracing::error!(%error, "cannot listen for SIGTERM and Ctrl-C; stopping");
        },
        () = stdin_closed => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advertised(own: &str, seed: &str) -> Option<HostPort> {
        let mut config = Config::new("c", "n1", Vec::new());
        own.clone_into(&mut config.advertise.rpc);
        config.seeds = vec![own.to_owned(), seed.to_owned()];
        block_on(async { Ok(reachable_address(&config).await) }).unwrap()
    }

    #[test]
    fn a_path_stays_one_word_of_the_start_command() {
        let command = |path: &str| start_command(Role::Proxy, Path::new(path));
        assert_eq!(command("/a b/$x.yml").unwrap(), "starling proxy --config '/a b/$x.yml'");
        assert_eq!(command("/a\nb"), None);
    }

    #[test]
    fn cluster_id_is_read_as_the_status_prints_it() {
        let id = ClusterId(0x1e31_875a_a00f_b768);
        assert_eq!(read_cluster_id(&format!(" {id}\r\n")).unwrap(), Some(id));
        assert_eq!(read_cluster_id("").unwrap(), None);
        assert!(read_cluster_id("staging").unwrap().is_some_and(|other| other != id));
        assert!(read_cluster_id(&format!("\"{id}\"")).is_err());
    }

    #[test]
    fn loopback_name_is_not_advertised_to_other_machines() {
        assert_eq!(advertised("localhost:7001", "127.0.0.1:7002"), None, "one machine");
        assert_eq!(advertised("127.0.0.1:7001", "192.0.2.1:7001"), None, "no name");
        // Without a network there is no address.
        if let Some(address) = advertised("localhost:7001", "192.0.2.1:7001") {
            assert_eq!(address.port, 7001);
            assert!(!address.socket_addr().unwrap().ip().is_loopback(), "{address}");
        }
    }
}
