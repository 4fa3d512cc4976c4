//! Bulk commands under each bucket policy: they overwrite nothing, and claim only what is true.

use std::fs;
use std::sync::atomic::AtomicBool;

use hyper::Method;
use serde_json::{Value, json};
use starling::runtime::net;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::backup::{Operator, delete, fill, nodes, put, read, send, write};
use super::*;

const POLICIES: &str = "ring: {partitions: 16}\n\
                        buckets: {last: {conflicts: lww}, cas: {conflicts: linearizable}}\n";
const ALONE: &str = "replication: {n: 1}\n";
/// An ETag of the year 2096.
const AHEAD: u64 = 4_000_000_000_000_000;

/// Starts `count` nodes, and waits until each votes.
async fn start(count: usize, settings: &str) -> Processes {
    let cluster = Processes::start_each(&vec![&*format!("{POLICIES}{settings}"); count]).await;
    for at in 0..count {
        shows(&cluster, at, "/v1/cluster/work", "all partitions vote").await;
    }
    cluster
}

/// Waits until a node's response at `path` has `text`.
async fn shows(cluster: &Processes, at: usize, path: &str, text: &str) {
    until(&format!("{path} shows {text}"), async || {
        let response = Client::new(cluster.http[at]).send(Request::get(path), soon()).await;
        let body = String::from_utf8_lossy(&response.map_err(|e| e.to_string())?.body).into_owned();
        if body.contains(text) { Ok(()) } else { Err(body) }
    })
    .await;
}

fn node(cluster: &Processes, at: usize) -> String {
    format!("--node {}", cluster.http[at])
}

fn post(path: &str, body: String) -> Request {
    Request { body: body.into(), ..Request::new(Method::POST, path) }
}

/// Writes a register, and returns its ETag.
async fn next_etag(cluster: &Processes, key: &str) -> u64 {
    let written: Value = serde_json::from_slice(&write(cluster, put(key, "0")).await.body).unwrap();
    written["etag"].as_str().unwrap().parse().unwrap()
}

/// Writes the first `count` keys of `bucket` downwards, so that it meets an import. In `cas` each
/// write creates its key or fails. Returns the keys that were acked.
async fn race(
    node: SocketAddr,
    bucket: &str,
    count: usize,
    is_over: Arc<AtomicBool>,
) -> Vec<usize> {
    let (mut client, mut acked) = (Client::new(node), Vec::new());
    let first = Request::get(format!("/v1/kv/{bucket}/0"));
    while client.send(first.clone(), soon()).await.unwrap().status == 404 {}
    let keys: Vec<usize> = (1..count).rev().collect();
    for keys in keys.chunks(10).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let op = |key: &usize| {
            let mut fields = json!({"bucket": bucket, "key": key.to_string(), "value": "client"});
            if bucket == "cas" {
                fields["if_none_match"] = "*".into();
            }
            json!({"put": fields})
        };
        let body = json!({"ops": keys.iter().map(op).collect::<Vec<_>>()}).to_string();
        let response = client.send(post("/v1/batch", body), soon()).await.unwrap();
        let body: Value = serde_json::from_slice(&response.body).unwrap();
        let results = body["results"].as_array().unwrap().iter().zip(keys);
        acked.extend(results.filter(|(result, _)| result["status"] == 200).map(|(_, key)| *key));
    }
    acked
}

#[test]
fn import_replaces_no_concurrent_write_and_drops_no_sibling() {
    const KEYS: usize = 500;
    task::block_on(2, async {
        let (cluster, operator) = (start(1, ALONE).await, Operator::new());
        let lines: String =
            (0..KEYS).map(|key| format!("{{\"key\":\"{key}\",\"value\":1}}\n")).collect();
        fs::write(operator.path("many"), lines).unwrap();
        fs::write(operator.path("two"), r#"{"key":"two","siblings":[{"value":1},{"value":2}]}"#)
            .unwrap();
        for bucket in ["plain", "last", "cas"] {
            let is_over = Arc::new(AtomicBool::new(false));
            let racing = task::spawn(race(cluster.http[0], bucket, KEYS, is_over.clone()));
            let mut import = Command::new(env!("CARGO_BIN_EXE_starling"));
            import.args(["import", bucket]).arg(operator.path("many"));
            let done = import.args(node(&cluster, 0).split(' ')).output().unwrap();
            assert!(matches!(done.status.code(), Some(0 | 2)), "{done:?}");
            is_over.store(true, Ordering::Relaxed);
            for key in racing.await.unwrap() {
                assert!(
                    read(&cluster, &format!("{bucket}/{key}")).await.contains("client"),
                    "{bucket}/{key}"
                );
            }

            let import = format!("import {bucket} two {}", node(&cluster, 0));
            if bucket == "plain" {
                operator.run(&import, 0, "1 keys written");
                assert!(read(&cluster, "plain/two").await.contains(r#"{"value":2,"#));
            } else {
                operator.run(&import, 64, "/two, line 1: it has 2 siblings");
                assert_eq!(read(&cluster, &format!("{bucket}/two")).await, "absent");
            }
        }
        // The low stamp of an imported value still beats a delete.
        write(&cluster, delete("last/0")).await;
        fs::write(operator.path("one"), r#"{"key":"0","value":1}"#).unwrap();
        operator.run(&format!("import last one {}", node(&cluster, 0)), 0, "1 keys written");
        assert_eq!(read(&cluster, "last/0").await, "1");
    })
    .unwrap();
}

#[test]
fn small_parts_of_a_large_import_are_refused_before_they_are_built() {
    task::block_on(1, async {
        let cluster = Processes::start_each(&[ALONE]).await;
        let many = |part: &str| format!("[{}{part}]", format!("{part},").repeat(1_000_000));
        let item =
            |field: &str, part| format!(r#"[{{"bucket":"b","key":"k","{field}":{}}}]"#, many(part));
        for (items, refusal) in [
            (item("siblings", "{}"), "1000001 siblings"),
            (item("written_at", r#"{"":0}"#), "needs a value"),
            (many("0"), "at most 1000 items"),
        ] {
            let response =
                send(&cluster, post("/v1/admin/import", format!(r#"{{"items":{items}}}"#))).await;
            assert!(String::from_utf8_lossy(&response.body).contains(refusal), "{response:?}");
        }
        let status = format!("/proc/{}/status", cluster.children[0].as_ref().unwrap().id());
        // Only Linux tells the peak of a process's memory.
        for line in fs::read_to_string(status).unwrap_or_default().lines() {
            let peak = line.strip_prefix("VmHWM:").map(|kb| kb.trim_end_matches("kB").trim());
            assert!(peak.is_none_or(|kb| kb.parse::<u64>().unwrap() < 150_000), "{line}");
        }

        // Items of one key do not add up to more siblings than its limit.
        let items: Vec<Value> =
            (0..200).map(|at| json!({"bucket": "b", "key": "k", "value": at})).collect();
        write(&cluster, post("/v1/import", json!({"items": items}).to_string())).await;
        assert_eq!(read(&cluster, "b/k").await, "0");
    })
    .unwrap();
}

#[test]
fn nothing_is_called_complete_while_registers_lack_their_majority() {
    task::block_on(1, async {
        let mut cluster = start(3, "replication: {r: one, w: one}\n").await;
        let (operator, last) = (Operator::new(), node(&cluster, 2));
        cluster.kill(2);
        fill(&cluster, (0..20).map(|at| format!("cas/{at}")), "v").await;
        // The default quorums could spare a second node.
        let may_stop = format!("cluster may-stop n1 {}", node(&cluster, 0));
        operator.run(&may_stop, 1, "");

        cluster.kill(0);
        cluster.kill(1);
        fs::remove_dir_all(cluster.folder.path().join("data1")).unwrap();
        cluster.boot(1);
        cluster.boot(2);
        cluster.admit_without(2, "n0").await;
        shows(&cluster, 2, "/v1/kv/other/k?r=2&sloppy=false", "no-such-key").await;
        shows(&cluster, 1, "/v1/cluster/repair", r#""unverified":0"#).await;
        operator.run(&format!("backup b --retry-for 0 {last}"), 3, "incomplete");
        operator.run(&format!("backup c --r one {last}"), 0, "from one replica");
        let counts = operator.run(&format!("buckets --json --timeout-ms 2000 {last}"), 0, "");
        let counted: Value = serde_json::from_str(counts.lines().next().unwrap()).unwrap();
        assert_eq!((&counted["name"], &counted["exact"]), (&json!("cas"), &json!(false)));
        shows(&cluster, 2, "/v1/cluster/overview", "n0 does not answer and n1 does not vote").await;

        cluster.boot(0);
        operator.run(&format!("backup b {last}"), 0, "complete: 20 keys");
        shows(&cluster, 2, "/v1/buckets", r#""keys":20"#).await;
    })
    .unwrap();
}

#[test]
fn etags_keep_rising_in_a_new_cluster() {
    task::block_on(1, async {
        let (old, operator) = (start(1, ALONE).await, Operator::new());
        fs::write(
            operator.path("ahead"),
            format!(r#"{{"key":"kept","etag":"{AHEAD}","value":1}}"#),
        )
        .unwrap();
        operator.run(&format!("import cas ahead {}", node(&old, 0)), 0, "1 keys written");
        let kept = next_etag(&old, "cas/kept").await;
        next_etag(&old, "cas/deleted").await;
        let deleted = next_etag(&old, "cas/deleted").await;
        assert!(AHEAD < kept && AHEAD < deleted, "{kept} {deleted}");
        write(&old, delete("cas/deleted")).await;
        let lines = operator.run(&format!("export cas {}", node(&old, 0)), 0, "1 keys");
        fs::write(operator.path("lines"), lines).unwrap();
        // This backup has no key at all.
        write(&old, delete("cas/kept")).await;
        operator.run(&format!("backup b {}", nodes(&old)), 0, "0 keys");
        let later = next_etag(&old, "cas/deleted").await;

        for (command, count, settings) in [("restore b", 3, ""), ("import cas lines", 1, ALONE)] {
            let mut new = start(count, settings).await;
            // The first node misses the floor, and proposes afterwards.
            if count > 1 {
                new.kill(0);
            }
            operator.run(&format!("{command} {}", node(&new, count - 1)), 0, "written");
            new.kill(count - 1);
            new.boot(0);
            shows(&new, 0, "/v1/kv/cas/new", "no-such-key").await;
            for key in ["cas/kept", "cas/deleted", "cas/new"] {
                assert!(next_etag(&new, key).await > later, "{command}: {key}");
            }
        }
    })
    .unwrap();
}

#[test]
fn restore_creates_policies_first_and_refuses_other_ones() {
    task::block_on(1, async {
        let (old, operator) = (start(1, ALONE).await, Operator::new());
        // This bucket is in no config.
        write(&old, Request::put("/v1/buckets/locks", r#"{"conflicts":"linearizable"}"#)).await;
        fill(&old, ["plain/a", "last/a", "locks/a"].map(String::from).into_iter(), "v").await;
        operator.run(&format!("backup b {}", nodes(&old)), 0, "3 keys");

        let settings = format!("{ALONE}buckets: {{plain: {{conflicts: lww}}}}\n");
        let other = Processes::start_each(&[&settings]).await;
        write(&other, put("locks/b", "1")).await;
        let restore = format!("restore b {}", nodes(&other));
        operator.run(&restore, 64, "plain has the policy siblings in the backup, and lww in");
        operator.run(
            &restore,
            64,
            "linearizable in the backup, and siblings in the cluster, where",
        );
        assert_eq!(read(&other, "last/a").await, "absent");
        operator.run(
            &format!("{restore} --bucket last"),
            0,
            "created bucket last with the policy lww",
        );
        operator.run(&format!("{restore} --ignore-policies"), 0, "2 keys written");

        let new = Processes::start_each(&[ALONE]).await;
        let restore = format!("restore b {}", nodes(&new));
        let plan = operator.run(&format!("{restore} --dry-run"), 0, "3 keys to write");
        assert!(plan.starts_with("create\tcas\tlinearizable\ncreate\tlast\tlww\n"), "{plan}");
        operator.run(&format!("{restore} --verify"), 1, "buckets that lack their policy: 3");
        operator.run(&restore, 0, "3 keys written");
        operator.run(&format!("{restore} --verify"), 0, "3 unchanged");
        let policies = async |cluster| send(cluster, Request::get("/v1/policies")).await.body;
        assert_eq!(policies(&new).await, policies(&old).await);
        assert!(next_etag(&new, "locks/a").await > 0);
    })
    .unwrap();
}

#[test]
fn deletion_counts_no_key_that_was_written_after_its_listing() {
    task::block_on(2, async {
        let (cluster, operator) = (start(1, ALONE).await, Operator::new());
        for bucket in ["plain", "cas"] {
            fill(&cluster, (0..3).map(|at| format!("{bucket}/{at}")), "old").await;
            let newer = put(&format!("{bucket}/1"), "2").with_context(Some("*".to_owned()));
            let (address, proxy) = proxy(cluster.http[0], vec![newer]).await;
            let summary =
                operator.run(&format!("delete {bucket} --all --json --node {address}"), 0, "");
            proxy.abort();
            let summary: Value = serde_json::from_str(&summary).unwrap();
            assert_eq!(summary, json!({"keys": 2, "kept": 1, "dry_run": false}), "{bucket}");
            assert!(read(&cluster, &format!("{bucket}/1")).await.contains('2'));
        }
    })
    .unwrap();
}

#[test]
fn deletion_counts_newer_values_that_fill_several_responses() {
    task::block_on(2, async {
        let settings = format!("{ALONE}limits: {{pair_bytes: 1048576}}\n");
        let (cluster, operator) = (start(1, &settings).await, Operator::new());
        fill(&cluster, (0..120).map(|at| format!("plain/{at}")), "old").await;
        let large = json!("v".repeat(200_000)).to_string();
        let newer = (0..110).map(|at| put(&format!("plain/{at}"), &large)).collect();
        let (address, proxy) = proxy(cluster.http[0], newer).await;
        operator.run(&format!("delete plain --all --node {address}"), 0, "kept 110 keys");
        proxy.abort();
    })
    .unwrap();
}

/// Passes connections on to `node`. Before the first POST, it sends `requests` itself.
async fn proxy(node: SocketAddr, mut requests: Vec<Request>) -> (SocketAddr, task::JoinHandle<()>) {
    let listener = net::TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.unwrap();
    let address = listener.local_addr().unwrap();

    let running = task::spawn(async move {
        loop {
            let (mut from, mut first) = (listener.accept().await.unwrap().0, [0; 2]);
            from.read_exact(&mut first).await.unwrap();
            while let Some(request) = requests.pop_if(|_| first == *b"PO") {
                assert_eq!(Client::new(node).send(request, soon()).await.unwrap().status, 200);
            }
            let mut to = net::TcpStream::connect(node).await.unwrap();
            to.write_all(&first).await.unwrap();
            task::spawn(async move { tokio::io::copy_bidirectional(&mut from, &mut to).await });
        }
    });
    (address, running)
}
