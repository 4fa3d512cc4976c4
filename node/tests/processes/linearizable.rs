//! Linearizable buckets, as users meet them: over HTTP, with the commands and with the clients.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use hyper::Method;
use hyper::header::{HeaderName, HeaderValue};
use serde_json::{Value, json};
use starling::client::{Client, Request};
use starling::runtime::task;
use starling_client::{Bucket, Error, Options, Store};
use starling_tests::needs;

use super::{Processes, soon, until};

const SETTINGS: &str = "ring: {partitions: 64}\nbuckets: {cas: {conflicts: linearizable}}\n";

/// Starts three nodes, and waits until each votes.
pub(super) async fn start() -> Processes {
    let processes = Processes::start_with(SETTINGS).await;
    for node in &processes.http {
        all_vote(*node).await;
    }
    processes
}

pub(crate) async fn all_vote(node: SocketAddr) {
    until("all partitions vote", async || {
        let work = send(node, "GET /v1/cluster/work", "", "").await.1.to_string();
        if work.contains("all partitions vote") { Ok(()) } else { Err(work) }
    })
    .await;
}

/// Sends `line`, such as `GET /path`, with the lines of `header`. Returns status, body and ETag.
pub(super) async fn send(
    node: SocketAddr,
    line: &str,
    header: &str,
    body: &str,
) -> (u16, Value, String) {
    let (method, target) = line.split_once(' ').unwrap();
    let method: Method = method.parse().unwrap();
    let request = Request { body: body.to_owned().into(), ..Request::new(method, target) };
    let header = header.lines().filter_map(|line| line.split_once(": ")).map(|(name, value)| {
        (name.parse::<HeaderName>().unwrap(), value.parse::<HeaderValue>().unwrap())
    });
    let mut client = Client::new(node);
    let (got, etag) = client.send_with(request, header.collect(), soon()).await.unwrap();
    (got.status, serde_json::from_slice(&got.body).unwrap_or_default(), etag.unwrap_or_default())
}

/// Runs a command against `node`. Returns its exit code and all output.
pub(super) fn starling(node: SocketAddr, line: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    outcome(command.args(line.split(' ')).args(["--node", &node.to_string()]).output().unwrap())
}

fn outcome(done: Output) -> (i32, String) {
    (done.status.code().unwrap(), String::from_utf8([done.stdout, done.stderr].concat()).unwrap())
}

fn bucket(nodes: &[SocketAddr], name: &str) -> Bucket {
    let urls: Vec<String> = nodes.iter().map(|node| format!("http://{node}")).collect();
    let timeout = std::time::Duration::from_secs(60);
    Store::new(&urls, Options { timeout, ..Options::default() }).unwrap().bucket(name)
}

#[test]
fn conditions_work_over_http() {
    task::block_on(1, async {
        let mut processes = start().await;
        let [a, b, c] = processes.http[..] else { panic!("there are three nodes") };
        let (put, get) = ("PUT /v1/kv/cas/k", "GET /v1/kv/cas/k");
        assert_eq!(send(a, put, "If-Match: *", "0").await.0, 412);
        let (status, _, first) = send(a, put, "If-None-Match: *", "1").await;
        assert_eq!(status, 200);
        let (status, problem, _) = send(b, put, "If-None-Match: *", "2").await;
        assert_eq!((status, &problem["etag"]), (412, &json!(first)));
        assert_eq!(send(c, get, "", "").await, (200, json!(1), first.clone()));
        let (if_first, unless_first) = (format!("If-Match: \"{first}\""), format!("If-None-Match: {first}"));
        assert_eq!(send(c, get, &unless_first, "").await.0, 304);

        let waits = async move { send(c, "GET /v1/kv/cas/k?wait=50s", &unless_first, "").await };
        let waiting = task::spawn(waits);
        let (status, _, second) = send(b, put, &if_first, "2").await;
        assert_eq!((status, waiting.await.unwrap()), (200, (200, json!(2), second.clone())));
        for line in [put, get, "DELETE /v1/kv/cas/k", "PATCH /v1/kv/cas/k?ttl=9"] {
            assert_eq!(send(a, line, &if_first, if line == put { "3" } else { "" }).await.0, 412);
        }
        let listed = send(a, "GET /v1/kv/cas", "", "").await.1;
        assert_eq!(listed["items"][0]["etag"], json!(second));
        let context = format!("Causal-Context: {}", listed["items"][0]["context"].as_str().unwrap());
        assert_eq!(send(c, "DELETE /v1/kv/cas/k", &context, "").await.0, 200);
        assert_eq!(send(c, put, &context, "3").await.0, 412);

        let create = json!({"put": {"bucket": "cas", "key": "k", "value": 4, "if_none_match": "*", "ttl": 1}});
        let results = send(a, "POST /v1/batch", "", &json!({"ops": [create, create]}).to_string()).await;
        let [won, lost] = [0, 1].map(|at| &results.1["results"][at]);
        assert_eq!((&won["status"], &lost["status"]), (&json!(200), &json!(412)));
        let third = won["etag"].as_str().unwrap();
        assert!([&*first, &*second, third].map(|etag| etag.parse::<u64>().unwrap()).is_sorted());
        let unless_third = format!("If-None-Match: {third}");
        assert_eq!(send(b, "GET /v1/kv/cas/k?wait=50s", &unless_third, "").await.0, 404);

        let (status, problem, _) = send(a, "PUT /v1/kv/other/k", "If-None-Match: *", "1").await;
        assert!(status == 501 && problem.to_string().contains("conflicts: linearizable"), "{problem}");
        processes.kill(1);
        assert_eq!(send(a, get, "", "").await.0, 404);
        processes.kill(2);
        assert_eq!(send(a, get, "", "").await.0, 503);
        let (status, problem, _) = send(a, put, "", "5").await;
        assert_eq!((status, &problem["outcome"]), (503, &json!("nothing-written")));
    })
    .unwrap();
}

#[test]
fn commands_compare_and_back_up() {
    task::block_on(1, async {
        let processes = start().await;
        let (node, folder) = (processes.http[0], processes.folder.path().join("backup"));
        let run = |line: &str, exit: i32| {
            let (code, text) = starling(node, line);
            assert_eq!(code, exit, "{line}: {text}");
            text.split("etag: ").nth(1).unwrap_or_default().trim().to_owned()
        };
        let first = run("put cas k 1 --if-absent", 0);
        run("put cas k 2 --if-absent", 2);
        assert_eq!(run("get cas k", 0), first);
        let second = run(&format!("put cas k 2 --if-match {first}"), 0);
        run(&format!("delete cas k --if-match {first}"), 2);
        run(&format!("prolong cas k 9999 --if-match {second}"), 0);
        run("put other k 1 --if-absent", 64);
        run("put other k 1", 0);
        run(&format!("backup {}", folder.display()), 0);
        run("delete cas --all", 0);
        run("get cas k", 1);
        run(&format!("restore {}", folder.display()), 0);
        assert!(run("get cas k", 0) > second, "an ETag never comes back");
        assert_eq!(send(node, "GET /v1/kv/cas/k", "", "").await.1, json!(2));
    })
    .unwrap();
}

#[test]
fn a_wiped_replica_does_not_outvote_the_last_copy() {
    task::block_on(1, async {
        let mut processes = start().await;
        let (node, get) = (processes.http[2], "GET /v1/kv/cas/k");
        processes.kill(2);
        assert_eq!(send(processes.http[0], "PUT /v1/kv/cas/k", "", "1").await.0, 200);
        processes.kill(0);
        processes.kill(1);
        std::fs::remove_dir_all(processes.folder.path().join("data1")).unwrap();
        processes.boot(1);
        processes.boot(2);
        processes.admit_without(2, "n0").await;
        until("the wiped node has verified its copy", async || {
            let request = Request::get("/v1/kv/other/k?r=2&sloppy=false");
            let got = Client::new(node).send(request, soon()).await.map(|got| got.status);
            if matches!(got, Ok(404)) { Ok(()) } else { Err(format!("{got:?}")) }
        })
        .await;
        assert_eq!(send(node, get, "", "").await.0, 503);
        processes.boot(0);
        all_vote(processes.http[1]).await;
        processes.kill(0);
        assert_eq!(send(node, get, "", "").await.1, json!(1));
    })
    .unwrap();
}

#[test]
fn sixteen_clients_count_exactly_through_a_kill_and_a_join() {
    task::block_on(2, async {
        let mut processes = start().await;
        let [acked, unknown] = [0, 0].map(|count| Arc::new(AtomicU64::new(count)));
        let is_over = Arc::new(AtomicBool::new(false));
        let count = |_| {
            let counters = bucket(&processes.http, "cas");
            let (acked, unknown, is_over) = (acked.clone(), unknown.clone(), is_over.clone());
            task::spawn(async move {
                while !is_over.load(Ordering::Relaxed) {
                    match counters.update_exactly("n", |n| Some(n.unwrap_or(0_u64) + 1)).await {
                        Ok(_) => acked.fetch_add(1, Ordering::Relaxed),
                        Err(Error::Unavailable { outcome_unknown, .. }) => {
                            unknown.fetch_add(outcome_unknown.into(), Ordering::Relaxed)
                        }
                        Err(error) => panic!("{error}"),
                    };
                }
            })
        };
        let clients: Vec<_> = (0..16).map(count).collect();
        let go_on = async || {
            let goal = acked.load(Ordering::Relaxed) + 50;
            until("the count rises", async || {
                let count = acked.load(Ordering::Relaxed);
                if count >= goal { Ok(()) } else { Err(format!("it is {count}")) }
            })
            .await;
        };
        // One of them is the proposer.
        for at in 0..3 {
            go_on().await;
            processes.kill(at);
            go_on().await;
            processes.boot(at);
            processes.ready().await;
        }
        let spare = processes.add("").await;
        let (code, text) = starling(spare, "cluster commit --join n3 --leave n0");
        assert_eq!(code, 0, "{text}");
        go_on().await;
        is_over.store(true, Ordering::Relaxed);
        for client in clients {
            client.await.unwrap();
        }
        let total = send(spare, "GET /v1/kv/cas/n", "", "").await.1.as_u64().unwrap();
        let [acked, unknown] = [acked, unknown].map(|count| count.load(Ordering::Relaxed));
        assert!((acked..=acked + unknown).contains(&total), "{total}: {acked} and {unknown}");
    })
    .unwrap();
}

#[test]
fn all_clients_compare_and_set_and_the_recipes_work() {
    task::block_on(1, async {
        let processes = start().await;
        let (keys, other) = (bucket(&processes.http, "cas"), bucket(&processes.http, "other"));
        let first = keys.create("rust", &1).await.unwrap().unwrap();
        assert_eq!(keys.create("rust", &2).await.unwrap(), None);
        let second = keys.compare_and_set("rust", &first, &2).await.unwrap();
        assert_eq!(keys.get_raw("rust").await.unwrap().etag, second);
        assert_eq!(keys.compare_and_set("rust", &first, &3).await.unwrap(), None);
        assert_eq!(keys.update_exactly("rust", |_: Option<u64>| None).await.unwrap(), None);
        assert!(!keys.compare_and_delete("rust", &first).await.unwrap());
        assert!(keys.compare_and_delete("rust", &second.unwrap()).await.unwrap());
        assert!(matches!(other.create("k", &1).await, Err(Error::Refused { status: 501, .. })));

        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let url = format!("http://{}", processes.http[0]);
        let page = std::fs::read_to_string(root.join("docs/linearizable.md")).unwrap();
        let blocks = page.split("```python\n").skip(1).filter_map(|rest| rest.split("```").next());
        let recipes = blocks.collect::<String>().replace("http://127.0.0.1:8001", &url);
        let checks = include_str!("linearizable/client.py");
        let mut python = Command::new("python3");
        python.args(["-B", "-c", &format!("{recipes}\n{checks}")]);
        python.env("PYTHONPATH", root.join("clients/python"));
        let mut node = Command::new("node");
        node.arg(root.join("tests/processes/linearizable/client.mjs"));
        for (need, mut program) in [(needs::PYTHON, python), (needs::NODE, node)] {
            if need.is_missing() {
                continue;
            }
            let (code, text) = outcome(program.arg(&url).output().unwrap());
            assert_eq!(code, 0, "{text}");
        }
    })
    .unwrap();
}
