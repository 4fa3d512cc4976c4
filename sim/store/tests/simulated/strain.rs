//! What clients and operators see of a disk that hangs or fills, a hot key, and a backlog.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::net::SocketAddr;
use std::time::Duration;

use rand_chacha::rand_core::Rng as _;
use starling::client::{Client, Request};
use starling::config::Member;
use starling::node::Node;
use starling_harness::machine::NodeNo;
use starling_sim::run::default_config;
use starling_world::fs::OpenMode;
use starling_world::process::MachineId;
use starling_world::trace::Keep;
use starling_world::{disk, link, machine, rng, task, time};

const SECOND: Duration = Duration::from_secs(1);
const PROXY: u8 = 4;

/// Runs `test` beside the storage nodes n1 to n3 and the proxy n4, whose machines it gets.
fn run<F: Future<Output = ()> + Send + 'static>(test: fn([MachineId; 4]) -> F) {
    let config = starling_world::Config {
        seed: 1,
        wall_start_ms: 1_790_000_000_000,
        keep_trace: Keep::Nothing,
    };
    starling_world::run(config, async move {
        let nodes = [1, 2, 3, PROXY].map(|node| {
            let at = machine::add(&format!("n{node}"), [10, 0, 0, node]);
            machine::start(at, move || serve(node));
            at
        });
        time::sleep(10 * SECOND).await;
        let client = machine::add("client", [10, 0, 1, 1]);
        machine::start(client, move || test(nodes));
        while !machine::exited(client) {
            assert!(starling_world::now() < 600_000_000_000, "the test got stuck");
            time::sleep(SECOND).await;
        }
    });
}

async fn serve(node: u8) {
    let member =
        |n| Member::new(&format!("n{n}"), format!("10.0.0.{n}:7001"), format!("10.0.0.{n}:8001"));
    let mut members: Vec<Member> = (1..=PROXY).map(member).collect();
    members[3].vnodes = 0;
    let mut config = default_config("strain", NodeNo(node.into()), members);
    config.data = "/data".into();
    config.ring.partitions = 16;
    config.timeouts.request_max_ms = 8_000;
    config.storage.reserve_bytes = 64 << 10;
    let _node = Node::start(config).await.unwrap();
    std::future::pending().await
}

async fn send(node: u8, request: Request) -> (u16, String) {
    let mut client = Client::new(SocketAddr::from(([10, 0, 0, node], 8001)));
    let response = client.send(request, time::now() + 20 * SECOND).await.unwrap();
    (response.status, String::from_utf8(response.body.to_vec()).unwrap())
}

async fn get(node: u8, target: &str) -> (u16, String) {
    send(node, Request::get(target)).await
}

/// Writes a value of about `bytes` that does not compress.
async fn put(node: u8, key: &str, bytes: usize) -> (u16, String) {
    let mut rng = rng::fork(key);
    let digits: String = (0..bytes / 16).map(|_| format!("{:016x}", rng.next_u64())).collect();
    send(node, Request::put(format!("/v1/kv/b/{key}"), format!("\"{digits}\""))).await
}

async fn findings() -> String {
    let (_, overview) = get(1, "/v1/cluster/overview").await;
    serde_json::from_str::<serde_json::Value>(&overview).unwrap()["findings"].to_string()
}

async fn metric(node: u8, name: &str) -> u64 {
    let (_, text) = get(node, "/metrics").await;
    let prefix = format!("starling_{name} ");
    text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
}

#[test]
fn a_hung_disk_is_named_until_it_responds_again() {
    run(|[_, _, n3, _]| async move {
        disk::stall(n3, 10 * SECOND);
        assert_eq!(put(1, "first", 16).await.0, 200);
        time::sleep(3 * SECOND).await;
        assert_eq!(get(3, "/health/ready").await.0, 503);
        assert_eq!(metric(3, "log_stalled").await, 1);
        assert!(findings().await.contains("n3 takes no writes: its disk hangs"));
        assert!(get(1, "/v1/cluster/may-stop/n2").await.1.contains("its disk hangs"));
        assert_eq!(put(1, "meanwhile", 16).await.0, 200);
        time::sleep(15 * SECOND).await;
        assert_eq!(get(3, "/health/ready").await.0, 200);
        assert_eq!(get(3, "/v1/kv/b/meanwhile?r=one").await.0, 200);
        assert_eq!(findings().await, "[]");
    });
}

#[test]
fn writes_succeed_if_all_disks_hang_for_less_than_their_timeout() {
    run(|nodes| async move {
        for node in nodes {
            disk::stall(node, 7 * SECOND);
        }
        task::spawn(put(1, "first", 16));
        time::sleep(4 * SECOND).await;
        assert_eq!(metric(2, "log_stalled").await, 1);
        assert_eq!(put(PROXY, "second?w=all", 16).await.0, 200);
    });
}

#[test]
fn a_pause_during_a_sync_is_no_hang() {
    run(|[_, _, n3, _]| async move {
        disk::stall(n3, SECOND);
        assert_eq!(put(1, "first", 16).await.0, 200);
        time::sleep(SECOND / 2).await;
        machine::pause(n3);
        time::sleep(5 * SECOND).await;
        machine::resume(n3);
        time::sleep(SECOND).await;
        assert_eq!(starling_world::trace::count("disk_hung"), 0);
    });
}

#[test]
fn full_disks_say_so_and_deletes_make_room() {
    run(|nodes| async move {
        for node in nodes {
            disk::limit_capacity(node, Some(8 << 20));
        }
        time::sleep(2 * SECOND).await;
        let mut keys = 0;
        while !put(PROXY, &keys.to_string(), 9_000).await.1.contains("its disk is nearly full") {
            keys += 1;
        }
        assert!(keys > 300, "{keys}");
        assert!(findings().await.contains("takes no new values"));
        assert_eq!(get(1, "/health/ready").await.0, 200, "deletes must still reach it");
        for key in 0..keys {
            assert_eq!(send(PROXY, Request::delete(format!("/v1/kv/b/{key}"))).await.0, 200);
        }
        time::sleep(2 * SECOND).await;
        for key in 0..keys / 2 {
            assert_eq!(put(PROXY, &format!("new{key}"), 9_000).await.0, 200);
        }
    });
}

#[test]
fn a_hint_that_cannot_be_delivered_holds_up_no_other_key() {
    run(|[_, _, n3, _]| async move {
        for key in 0..100 {
            assert_eq!(put(1, &format!("{key}?ttl=10&w=all"), 16).await.0, 200);
        }
        // Another file leaves less than the margin, and more than collection needs.
        disk::edit(n3, |disk| {
            let file = disk.open("/ballast".as_ref(), OpenMode::CreateNew).unwrap();
            disk.write(file, 0, vec![1; 16 << 20].into()).unwrap();
        });
        disk::limit_capacity(n3, Some(disk::used(n3) + (700 << 10)));
        time::sleep(3 * SECOND).await;
        for key in 0..100 {
            assert_eq!(put(1, &format!("lasting{key}"), 16).await.0, 200);
        }
        time::sleep(40 * SECOND).await;
        assert_eq!(metric(1, r#"hints{owner="n3"}"#).await, 100);
        assert_eq!(metric(3, "tombstones_collected_total").await, 100);
    });
}

#[test]
fn a_backlog_is_named_while_a_node_is_down_and_collected_when_it_is_back() {
    run(|[_, n2, _, _]| async move {
        let write = async |key: u32| put(1, &format!("%7Bq%7D{key}?ttl=1"), 16).await.0;
        let (_, place) = get(1, "/v1/cluster/where/b/%7Bq%7D").await;
        let place: serde_json::Value = serde_json::from_str(&place).unwrap();
        assert_ne!(place["home"][0]["name"], "n2", "choose a tag that another node collects");
        machine::kill_process(n2);
        for key in 0..1_100 {
            assert_eq!(write(key).await, 200);
        }
        assert!(!findings().await.contains("backlog"));
        for key in 1_100..1_140 {
            assert_eq!(write(key).await, 200);
            time::sleep(SECOND).await;
        }
        assert!(findings().await.contains("has a growing backlog of 11"));
        machine::start(n2, || serve(2));
        time::sleep(60 * SECOND).await;
        assert_eq!(metric(2, "tombstones_collected_total").await, 1_140);
        assert_eq!(findings().await, "[]");
    });
}

#[test]
fn readers_of_a_large_key_leave_room_for_other_keys() {
    run(|[n1, n2, n3, proxy]| async move {
        for _ in 0..50 {
            assert_eq!(put(1, "hot?w=all", 10_000).await.0, 200);
        }
        assert_eq!(put(PROXY, "other", 16).await.0, 200);
        for node in [n1, n2, n3] {
            link::update(node, proxy, |link| link.bandwidth_bytes_per_s = Some(12 << 20));
        }
        // They would take each link for eight seconds.
        let readers: Vec<_> =
            (0..200).map(|_| task::spawn(get(PROXY, "/v1/kv/b/hot?timeout_ms=1500"))).collect();
        for _ in 0..4 {
            time::sleep(SECOND / 10).await;
            assert_eq!(get(PROXY, "/v1/kv/b/other?timeout_ms=800").await.0, 200);
        }
        let mut served = 0;
        for reader in readers {
            served += u32::from(reader.await.unwrap().0 == 300);
        }
        assert!(served >= 25, "{served} readers were served");
    });
}
