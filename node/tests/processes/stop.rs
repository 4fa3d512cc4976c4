//! A node that is asked to stop, and what `starling health` says meanwhile.

use std::process::{Command, Output};

use starling::client::{Client, Request};
use starling::runtime::task;

use super::{Processes, ports, soon, until};

/// Starts a cluster of one node that lingers for so long.
async fn lingering(linger_ms: u64) -> Processes {
    let folder = tempfile::tempdir().unwrap();
    let http = ports::free();
    let rpc = ports::free();
    let config = folder.path().join("n1.yml");
    let text = format!(
        "cluster: test\nnode: n1\ndata: n1\nhttp: \"{http}\"\nrpc: \"{rpc}\"\nfounders: [n1]\n\
         seeds: [\"{rpc}\"]\nreplication: {{n: 1}}\ntimeouts: {{linger_ms: {linger_ms}}}\n"
    );
    std::fs::write(&config, text).unwrap();
    Processes::start_on(folder, vec![config], vec![http]).await
}

/// Runs `starling health` for the node's own file. Returns the exit code and all that it printed.
fn health(processes: &Processes, more: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    command.arg("health").arg("--config").arg(&processes.configs[0]).args(more);
    let Output { status, stdout, stderr } = command.output().unwrap();
    let text = String::from_utf8([stdout, stderr].concat()).unwrap();
    assert_eq!(text.lines().count(), 1, "{text}");
    (status.code(), text)
}

/// Waits until the node's process has ended well.
async fn ended(processes: &mut Processes) {
    let mut child = processes.children[0].take().unwrap();
    until("the node ends", async || match child.try_wait().unwrap() {
        Some(status) if status.success() => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

#[test]
fn node_that_lingers_serves_until_the_second_sigterm() {
    task::block_on(1, async {
        let mut processes = lingering(600_000).await;
        let url = format!("http://{}", processes.http[0]);
        assert_eq!(health(&processes, &[]), (Some(0), format!("{url} is ready\n")));

        processes.signal(0, "TERM");
        until("the node says that it is not ready", async || match health(&processes, &[]) {
            (Some(1), text) if text.contains("it is starting or stopping") => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
        assert_eq!(health(&processes, &["--live"]), (Some(0), format!("{url} is live\n")));
        // A new connection, as from a load balancer that has not heard of it yet.
        let mut client = Client::new(processes.http[0]);
        let put = client.send(Request::put("/v1/kv/b/k", "1"), soon()).await.unwrap();
        assert_eq!(put.status, 200, "{put:?}");

        processes.signal(0, "TERM");
        ended(&mut processes).await;
        let (code, text) = health(&processes, &[]);
        assert!(code == Some(1) && text.contains("cannot connect"), "{code:?} {text}");
    })
    .unwrap();
}

#[test]
fn node_that_lingers_stops_by_itself() {
    task::block_on(1, async {
        let mut processes = lingering(50).await;
        processes.signal(0, "TERM");
        ended(&mut processes).await;
    })
    .unwrap();
}

#[test]
fn commands_pass_over_an_address_that_is_down() {
    let processes = task::block_on(1, lingering(0)).unwrap();
    let (down, up) = (ports::free(), processes.http[0]);
    for (line, code, part) in [
        ("status".to_owned(), 0, "1 of 1 members up"),
        ("put b k 17".to_owned(), 0, ""),
        ("get b k".to_owned(), 0, "17"),
        (format!("status --node {down}"), 3, "cannot connect"),
        ("health".to_owned(), 1, "cannot connect"),
        (format!("health --node {up}"), 0, "is ready"),
        (format!("health {up}"), 0, "is ready"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
        command.args(line.split(' ')).env("STARLING_URL", format!("{down}, {up}"));
        let Output { status, stdout, stderr } = command.output().unwrap();
        let text = String::from_utf8([stdout, stderr].concat()).unwrap();
        assert!(status.code() == Some(code) && text.contains(part), "{line}: {status} {text}");
    }
}
