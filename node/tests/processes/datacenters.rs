//! Two datacenters lose each other, and a third one joins them.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};
use starling::client::{Client, Request};
use starling::runtime::task;

use super::load::{Load, check};
use super::wait::until;
use super::{Processes, soon};

/// Sends a request to node `at`. Returns the status and the body.
async fn ask(processes: &Processes, at: usize, request: Request) -> (u16, Value) {
    let mut client = Client::new(processes.http[at]);
    let answer = client.send(request, soon()).await.unwrap();
    (answer.status, serde_json::from_slice(&answer.body).unwrap())
}

/// Runs `starling` with the words of `line`, and asks the first node. Returns all output.
fn starling(processes: &Processes, line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    command.args(line.split(' ')).arg("--node").arg(processes.http[0].to_string());
    let done = command.output().unwrap();
    let text = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    assert!(done.status.success(), "{line}: {text}");
    text
}

#[test]
fn datacenter_serves_alone_and_the_other_one_gets_what_it_missed() {
    const EAST: &str = "ring: {partitions: 64}\ndatacenter: east";
    const WEST: &str = "ring: {partitions: 64}\ndatacenter: west";
    task::block_on(2, async {
        let mut processes = Processes::start_each(&[EAST, EAST, WEST, WEST]).await;
        let key = "/v1/kv/b/k";
        let (status, written) = ask(&processes, 0, Request::put(key, "1")).await;
        assert_eq!((status, &written["acks"]["required"]), (200, &json!(2)), "{written}");
        until("west has the write", async || {
            let read = ask(&processes, 2, Request::get(format!("{key}?r=local"))).await;
            if read == (200, json!(1)) { Ok(()) } else { Err(format!("{read:?}")) }
        })
        .await;
        let each = || Request::put("/v1/kv/b/each?w=each&timeout_ms=20000", "1");
        let (status, written) = ask(&processes, 0, each()).await;
        let acks = &written["acks"]["datacenters"];
        assert_eq!((status, acks), (200, &json!({"east": 2, "west": 2})), "{written}");

        let load = Load::start(&processes.http[..2]);
        load.reach(300).await;
        processes.kill(2);
        processes.kill(3);
        load.reach(900).await;
        let (status, problem) = ask(&processes, 0, each()).await;
        assert_eq!((status, &problem["type"]), (503, &json!("quorum-unmet")), "{problem}");
        assert_eq!(problem["datacenters_away"], json!(["west"]), "{problem}");
        load.reach(1200).await;
        let written = load.end().await;
        assert_eq!(written.errors, Vec::<String>::new(), "east needs no other datacenter");
        let status = starling(&processes, "status");
        assert!(status.contains("2 copies in east, 2 in west"), "{status}");
        assert!(status.contains("for all of west"), "{status}");

        processes.boot(2);
        processes.boot(3);
        processes.ready().await;
        until("west has all hints", async || {
            for at in [0, 1] {
                let (_, hints) = ask(&processes, at, Request::get("/v1/cluster/hints")).await;
                if hints["owners"] != json!([]) {
                    return Err(hints.to_string());
                }
            }
            Ok(())
        })
        .await;
        check(&written, &processes.http[2..]).await;

        let north = processes.add("datacenter: north").await;
        check(&written, &[north]).await;
        let grown = starling(&processes, "cluster commit --join n4 --copies north=1");
        assert!(grown.contains("2 copies in east, 1 in north, 2 in west"), "{grown}");
        check(&written, &[north]).await;
        let (_, place) = ask(&processes, 4, Request::get("/v1/cluster/where/b/k")).await;
        let homes = place["home"].as_array().unwrap();
        let inside = homes.iter().filter(|home| home["datacenter"] == "north");
        assert_eq!((homes.len(), inside.count()), (5, 1), "{place}");
    })
    .unwrap();
}

/// Sum of the counter `name` over all nodes and datacenters.
async fn total(processes: &Processes, name: &str) -> f64 {
    let mut total = 0.0;
    for address in &processes.http {
        let answer = Client::new(*address).send(Request::get("/metrics"), soon()).await.unwrap();
        let text = String::from_utf8(answer.body.to_vec()).unwrap();
        let values = text.lines().filter(|line| line.starts_with(name));
        let value = |line: &str| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap();
        total += values.map(value).sum::<f64>();
    }
    total
}

#[test]
fn data_crosses_the_wide_link_once_for_a_new_datacenter() {
    const EAST: &str = "ring: {partitions: 16}\nreplication: {n: 2}\ndatacenter: east";
    const OBJECTS: usize = 400;
    const BYTES: usize = 8_000;
    task::block_on(2, async {
        let mut processes = Processes::start_each(&[EAST, EAST]).await;
        let mut client = Client::new(processes.http[0]);
        for object in 0..OBJECTS {
            let value = format!("\"{}\"", "x".repeat(BYTES));
            let put = Request::put(format!("/v1/kv/b/{object}"), value);
            assert_eq!(client.send(put, soon()).await.unwrap().status, 200);
        }
        for _ in 0..3 {
            processes.add("datacenter: north").await;
        }
        starling(&processes, "cluster commit --join n2,n3,n4 --copies north=3");
        let moved = total(&processes, "starling_datacenter_exchanged_bytes_total").await;
        let once = (OBJECTS * BYTES) as f64;
        assert!((1.0..1.3).contains(&(moved / once)), "{moved} bytes for {once}");
    })
    .unwrap();
}

/// Writes and reads new keys at `level` until `stop`. Returns their number, or the first failure.
async fn write_and_read(
    mut client: Client,
    level: &str,
    stop: Arc<AtomicBool>,
) -> Result<usize, String> {
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        let path = format!("/v1/kv/{level}/{count}?sloppy=false&timeout_ms=20000");
        for request in [
            Request::put(format!("{path}&w={level}"), "1"),
            Request::get(format!("{path}&r={level}")),
        ] {
            let response = client.send(request, soon()).await.unwrap();
            if response.status != 200 {
                return Err(format!("{path}: {}", String::from_utf8_lossy(&response.body)));
            }
        }
        count += 1;
        starling::runtime::time::sleep(super::load::PAUSE).await;
    }
    Ok(count)
}

#[test]
fn each_and_global_succeed_while_a_remote_replication_factor_changes() {
    const EAST: &str = "ring: {partitions: 16}\ndatacenter: east";
    const WEST: &str = "ring: {partitions: 16}\ndatacenter: west";
    task::block_on(2, async {
        let processes = Processes::start_each(&[EAST, EAST, EAST, WEST]).await;
        let stop = Arc::new(AtomicBool::new(false));
        let clients = ["each", "global"].map(|level| {
            task::spawn(write_and_read(Client::new(processes.http[3]), level, stop.clone()))
        });
        starling(&processes, "cluster commit --copies east=2");
        starling(&processes, "cluster commit --copies east=3");
        stop.store(true, Ordering::Relaxed);
        for client in clients {
            assert!(client.await.unwrap().unwrap() > 0);
        }
    })
    .unwrap();
}

#[test]
fn may_stop_counts_the_replicas_of_the_named_nodes_datacenter() {
    const EAST: &str = "ring: {partitions: 16}\ndatacenter: east";
    const WEST: &str = "ring: {partitions: 16}\ndatacenter: west";
    task::block_on(2, async {
        let processes = Processes::start_each(&[EAST, EAST, WEST]).await;
        // A quorum is one replica in west, and both in east.
        let (_, verdict) = ask(&processes, 2, Request::get("/v1/cluster/may-stop/n0")).await;
        assert_eq!(verdict["may_stop"], false, "{verdict}");
        assert!(verdict["reasons"].to_string().contains("the 2 replicas"), "{verdict}");
    })
    .unwrap();
}
