//! The machine lets a node down: nothing reads its log, or its files are removed.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use starling::client::{Client, Request};
use starling::runtime::task;

use super::linearizable::send;
use super::{Processes, soon, until};

const ALONE: &str = "replication: {n: 1}";

#[test]
fn a_node_serves_while_nothing_reads_its_log() {
    task::block_on(1, async {
        let mut processes = Processes::start_each(&[ALONE]).await;
        processes.kill(0);
        let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
        command.args(["serve", "--config"]).arg(&processes.configs[0]);
        command.env("STARLING_LOG__LEVEL", "debug").stderr(Stdio::piped());
        let log = processes.children[0].insert(command.spawn().unwrap()).stderr.take().unwrap();
        processes.ready().await;
        let mut client = Client::new(processes.http[0]);
        let target = format!("/v1/kv/b/{}", "k".repeat(1_000));
        until("lines are dropped", async || {
            for _ in 0..500 {
                assert_eq!(client.send(Request::get(&target), soon()).await.unwrap().status, 404);
            }
            let metrics = client.send(Request::get("/metrics"), soon()).await.unwrap().body;
            let has_none = String::from_utf8_lossy(&metrics).contains("lines_dropped_total 0\n");
            if has_none { Err("none so far".to_owned()) } else { Ok(()) }
        })
        .await;
        let mut lines = BufReader::new(log).lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains("dropped log lines")));
        processes.signal(0, "TERM");
        assert!(lines.any(|line| line.contains(" stopped ")), "the last lines are flushed");
    })
    .unwrap();
}

#[test]
fn a_node_takes_no_writes_while_its_files_are_gone_or_replaced() {
    task::block_on(1, async {
        let processes = Processes::start_each(&[ALONE]).await;
        let (node, folder) = (processes.http[0], processes.folder.path());
        let (data, elsewhere) = (folder.join("data0"), folder.join("elsewhere"));
        for path in [newest(&data, "log-"), newest(&data, "manifest-"), data.clone()] {
            std::fs::rename(&path, &elsewhere).unwrap();
            until_refused(node, "was removed or moved").await;
            assert!(
                Command::new("cp").arg("-a").args([&elsewhere, &path]).status().unwrap().success()
            );
            until_refused(node, "was replaced").await;
            std::fs::rename(&path, folder.join(path.file_name().unwrap()).with_extension("copy"))
                .unwrap();
            std::fs::rename(&elsewhere, &path).unwrap();
            processes.until_printed(0, "status", "All is well").await;
            assert_eq!(send(node, "PUT /v1/kv/b/k", "", "1").await.0, 200);
        }
    })
    .unwrap();
}

#[test]
fn a_node_takes_no_writes_after_its_files_were_changed_in_place() {
    task::block_on(1, async {
        for (prefix, is_emptied) in [("log-", true), ("log-", false), ("manifest-", true)] {
            let processes = Processes::start_each(&[ALONE]).await;
            let node = processes.http[0];
            let path = newest(&processes.folder.path().join("data0"), prefix);
            let older = if is_emptied { Vec::new() } else { std::fs::read(&path).unwrap() };
            assert_eq!(send(node, "PUT /v1/kv/b/before", "", "1").await.0, 200);
            std::fs::write(&path, older).unwrap();
            let after = send(node, "PUT /v1/kv/b/after?timeout_ms=300", "", "2").await;
            assert!(after.0 >= 500, "{}", after.1);
            until_refused(node, "was truncated or overwritten").await;
            assert_eq!(send(node, "GET /v1/kv/b/before", "", "").await.0, 200);
        }
    })
    .unwrap();
}

fn newest(data: &Path, prefix: &str) -> PathBuf {
    let names = data.read_dir().unwrap().map(|entry| entry.unwrap().file_name());
    data.join(names.filter(|name| name.to_string_lossy().starts_with(prefix)).max().unwrap())
}

async fn until_refused(node: SocketAddr, words: &str) {
    until("the overview names the loss", async || {
        let overview = send(node, "GET /v1/cluster/overview", "", "").await.1.to_string();
        if overview.contains(words) { Ok(()) } else { Err(overview) }
    })
    .await;
    let (status, problem, _) = send(node, "PUT /v1/kv/b/k", "", "1").await;
    assert!(status == 503 && problem.to_string().contains(words), "{problem}");
    assert_eq!(send(node, "GET /health/ready", "", "").await.0, 503);
}
