//! Bucket policies as cluster state: created while the cluster serves, or asked for by configs.

use std::net::SocketAddr;
use std::process::Command;

use hyper::Method;
use serde_json::{Value, json};
use starling::client::{Client, Request};
use starling::runtime::{task, time};

use super::{Processes, soon, until};

const SMALL: &str = "ring: {partitions: 16}\n";

/// Sends `line`, such as `GET /path`. Returns the status, the body, and whether there is an ETag.
async fn send(node: SocketAddr, line: &str, body: &str) -> (u16, Value, bool) {
    let (method, target) = line.split_once(' ').unwrap();
    let method: Method = method.parse().unwrap();
    let request = Request { body: body.to_owned().into(), ..Request::new(method, target) };
    match Client::new(node).send_with(request, hyper::HeaderMap::new(), soon()).await {
        Ok((got, etag)) => {
            (got.status, serde_json::from_slice(&got.body).unwrap_or_default(), etag.is_some())
        }
        Err(error) => (0, error.to_string().into(), false),
    }
}

/// Sends `line` until the status is not one of a node that is starting or busy.
async fn insist(node: SocketAddr, line: &str, body: &str) -> (u16, Value, bool) {
    until(line, async || match send(node, line, body).await {
        (0 | 503, problem, _) => Err(problem.to_string()),
        got => Ok(got),
    })
    .await
}

async fn create(node: SocketAddr, bucket: &str, policy: &str) -> (u16, Value) {
    let body = json!({"conflicts": policy}).to_string();
    let (status, body, _) = send(node, &format!("PUT /v1/buckets/{bucket}"), &body).await;
    (status, body)
}

/// Waits until each of `nodes` has exactly these explicit policies.
async fn all_have(nodes: &[SocketAddr], policies: &[(&str, &str)]) {
    let entry = |(name, policy): &(&str, &str)| ((*name).to_owned(), json!({"conflicts": policy}));
    let expected = json!({"buckets": Value::Object(policies.iter().map(entry).collect())});
    for node in nodes {
        until(&format!("{node} has {expected}"), async || {
            let (_, got, _) = send(*node, "GET /v1/policies", "").await;
            if got == expected { Ok(()) } else { Err(got.to_string()) }
        })
        .await;
    }
}

/// Runs a command against `node`. Returns its exit code and all output.
fn starling(node: SocketAddr, line: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    let done = command.args(line.split(' ')).args(["--node", &node.to_string()]).output().unwrap();
    (done.status.code().unwrap(), String::from_utf8([done.stdout, done.stderr].concat()).unwrap())
}

/// Restarts the node at `at` with these `buckets` in its config.
fn restart_with(processes: &mut Processes, at: usize, buckets: &str) {
    processes.kill(at);
    let config = std::fs::read_to_string(&processes.configs[at]).unwrap();
    let rest: Vec<&str> = config.lines().filter(|line| !line.starts_with("buckets:")).collect();
    let config = format!("{}\nbuckets: {{{buckets}}}\n", rest.join("\n"));
    std::fs::write(&processes.configs[at], config).unwrap();
    processes.boot(at);
}

#[test]
fn created_policy_reaches_proxies_and_survives_old_and_empty_disks() {
    task::block_on(1, async {
        let mut processes = Processes::start_with(SMALL).await;
        let (node, folder) = (processes.http[0], processes.folder.path().to_owned());
        let proxy = processes.add("vnodes: 0").await;
        assert_eq!(insist(node, "PUT /v1/kv/used/k?w=all", "1").await.0, 200);
        assert_eq!(insist(node, "PUT /v1/kv/deleted/k?w=all", "1").await.0, 200);
        assert_eq!(insist(node, "DELETE /v1/kv/deleted/k?w=all", "").await.0, 200);
        assert_eq!(starling(processes.http[1], "snapshot --name before").0, 0);
        for (line, exit, says) in [
            ("bucket create cas --conflicts linearizable", 0, "has the policy linearizable"),
            ("bucket create cas --conflicts linearizable", 0, "has the policy linearizable"),
            ("bucket create cas --conflicts lww", 2, "has the policy linearizable, and keeps it"),
            ("bucket create a%b --conflicts lww", 0, "a%b has the policy lww"),
            ("bucket create used --conflicts lww", 2, "has keys"),
            ("bucket create deleted --conflicts linearizable", 2, "has keys"),
            ("bucket create used --conflicts siblings", 0, "has the policy siblings"),
            ("bucket create a/b --conflicts lww", 64, "slash"),
            ("bucket show other", 0, "siblings"),
            ("buckets", 0, "a%b     0     0 B   lww\ncas     0     0 B   linearizable\nused    1"),
        ] {
            let (code, text) = starling(node, line);
            assert!(code == exit && text.contains(says), "{line}: {code}: {text}");
        }
        assert_eq!(starling(proxy, "put cas k 1 --if-absent").0, 0);

        for at in [1, 2] {
            processes.kill(at);
            let data = folder.join(format!("data{at}"));
            std::fs::rename(&data, folder.join(format!("gone{at}"))).unwrap();
            if at == 1 {
                std::fs::rename(folder.join("gone1/snapshots/before"), &data).unwrap();
            }
            processes.boot(at);
            processes.ready().await;
            until("it votes again", async || {
                let work = send(processes.http[at], "GET /v1/cluster/work", "").await.1.to_string();
                if work.contains("all partitions vote") { Ok(()) } else { Err(work) }
            })
            .await;
        }
        let spare = processes.add("").await;
        let (code, text) = starling(spare, "cluster commit --join n4");
        assert_eq!(code, 0, "{text}");
        let all = [("a%b", "lww"), ("cas", "linearizable"), ("used", "siblings")];
        all_have(&processes.http, &all).await;
        for node in &processes.http {
            assert_eq!(insist(*node, "GET /v1/kv/cas/k", "").await, (200, json!(1), true));
            assert_eq!(insist(*node, "PUT /v1/kv/a%25b/k", "2").await.1["siblings"], 1);
        }
    })
    .unwrap();
}

#[test]
fn racing_write_is_linearizable_or_refused_or_fails_the_creation() {
    task::block_on(2, async {
        let mut processes = Processes::start_with(SMALL).await;
        let [a, b, c] = processes.http[..] else { panic!("there are three nodes") };
        for round in 0..12 {
            let put = format!("PUT /v1/kv/b{round}/k?w=1");
            let write = task::spawn(async move {
                time::sleep(std::time::Duration::from_millis(round * round)).await;
                send(b, &put, "1").await
            });
            let (created, problem) = create(a, &format!("b{round}"), "linearizable").await;
            let (written, _, has_etag) = write.await.unwrap();
            let policy = insist(c, &format!("GET /v1/buckets/b{round}"), "").await.1;
            let is_linearizable = policy["conflicts"] == "linearizable";
            assert!(created == 503 || (created == 200) == is_linearizable, "{problem}: {policy}");
            if written == 200 {
                assert_eq!(has_etag, is_linearizable, "round {round}");
                let read = insist(c, &format!("GET /v1/kv/b{round}/k?r=all"), "").await;
                assert_eq!(read, (200, json!(1), is_linearizable), "round {round}");
            }
        }
        processes.kill(2);
        let (status, problem) = create(a, "late", "lww").await;
        assert!(status == 503 && problem.to_string().contains("n2 did not"), "{problem}");
        assert_eq!(send(a, "PUT /v1/kv/late/k", "1").await.0, 200);
        assert_eq!(create(a, "late", "lww").await.0, 409);
    })
    .unwrap();
}

#[test]
fn changed_configs_create_empty_buckets_and_leave_the_others() {
    task::block_on(1, async {
        let first = format!("{SMALL}buckets: {{cas: {{conflicts: linearizable}}}}\n");
        let mut processes = Processes::start_with(&first).await;
        let nodes = processes.http.clone();
        for put in ["PUT /v1/kv/cas/k", "PUT /v1/kv/used/k?w=all", "PUT /v1/kv/also/k?w=all"] {
            assert_eq!(insist(nodes[0], put, "1").await.0, 200);
        }
        for at in 0..3 {
            let file = processes.folder.path().join(format!("data{at}/policies"));
            until("the policies are saved", async || file.metadata().map_err(|e| e.to_string()))
                .await;
        }
        let wrong =
            "used: {conflicts: linearizable}, also: {conflicts: lww}, cas: {conflicts: lww}";
        restart_with(&mut processes, 0, &format!("{wrong}, new: {{conflicts: linearizable}}"));
        assert!(insist(nodes[0], "PUT /v1/kv/new/k", "1").await.2, "it waits for the policy");
        restart_with(&mut processes, 1, "");
        processes.ready().await;
        all_have(&nodes, &[("cas", "linearizable"), ("new", "linearizable")]).await;
        for node in &nodes {
            assert_eq!(insist(*node, "GET /v1/kv/cas/k", "").await, (200, json!(1), true));
            assert_eq!(insist(*node, "GET /v1/kv/used/k", "").await, (200, json!(1), false));
        }
        let work = send(nodes[0], "GET /v1/cluster/work", "").await.1.to_string();
        assert!(work.contains("`conflicts: lww` is not in force"), "{work}");
    })
    .unwrap();
}

#[test]
fn founders_with_different_configs_agree() {
    task::block_on(1, async {
        let with = |buckets: &str| format!("{SMALL}buckets: {{{buckets}}}\n");
        let (a, b) = (with("a: {conflicts: lww}"), with("b: {conflicts: linearizable}"));
        let processes = Processes::start_each(&[SMALL, &a, &b]).await;
        all_have(&processes.http, &[("a", "lww"), ("b", "linearizable")]).await;
        for node in &processes.http {
            assert_eq!(insist(*node, "PUT /v1/kv/a/k?w=all", "1").await.1["siblings"], 1);
            assert!(insist(*node, "PUT /v1/kv/b/k", "1").await.2);
        }
    })
    .unwrap();
}
