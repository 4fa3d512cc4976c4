//! Anti-entropy repairs replicas without any client request.

use std::collections::BTreeMap;

use hyper::Method;
use serde_json::Value;
use starling::client::{Request, kv_target};

use super::cluster::{json, run, text};
use super::founded::Founded;

const KEYS: usize = 200;

/// A node that lost its disk gets all data back, has unverified partitions until then, and the same
/// trees as the others afterwards.
#[test]
fn wiped_node_gets_its_data_back_without_reads() {
    run(async {
        let mut cluster = Founded::new(&["n1", "n2", "n3"], &[], |_| {});
        cluster.start(&["n1", "n2", "n3"]).await;
        for number in 0..KEYS {
            let path = kv_target("b", &format!("k{number}"), &[("w", "all")]);
            let answer = cluster.send("n1", Request::put(path, r#"{"v":1}"#)).await;
            assert_eq!(answer.status, 200, "{}", text(&answer));
        }
        cluster.stop("n3").await;
        std::fs::remove_dir_all(cluster.data("n3")).unwrap();
        cluster.start(&["n3"]).await;
        cluster.until("n3", "/v1/cluster/repair", |repair| repair["unverified"] == 0).await;
        let healed = partitions(&cluster, "n3").await;
        let other = partitions(&cluster, "n1").await;
        let keys = |of: &BTreeMap<u64, Value>| {
            of.values().map(|p| p["keys"].as_u64().unwrap()).sum::<u64>()
        };
        assert_eq!(keys(&healed), KEYS as u64);
        for (partition, there) in &other {
            assert_eq!(healed[partition]["root"], there["root"], "partition {partition}");
        }
        cluster.stop_all().await;
    });
}

/// An operator starts an exchange and sees its end. Wrong partitions are refused.
#[test]
fn operator_starts_an_exchange() {
    run(async {
        let mut cluster = Founded::new(&["n1", "n2"], &[], |config| config.replication.n = 2);
        cluster.start(&["n1", "n2"]).await;
        let ask = |query: &str| Request::new(Method::POST, format!("/v1/admin/repair{query}"));
        assert_eq!(cluster.send("n1", ask("?partition=7")).await.status, 202);
        cluster
            .until("n1", "/v1/cluster/repair", |repair| {
                let exchange = &repair["partitions"][7]["exchanges"][0];
                repair["busy"] == false && exchange["with"] == "n2" && exchange["ago_ms"].is_u64()
            })
            .await;
        for (wrong, status) in [("?partition=64", 404), ("?partition=x", 400), ("?all=1", 400)] {
            assert_eq!(cluster.send("n1", ask(wrong)).await.status, status, "{wrong}");
        }
        let metrics = cluster.send("n1", Request::get("/metrics")).await;
        assert!(text(&metrics).contains("starling_unverified_partitions 0"), "{}", text(&metrics));
        cluster.stop_all().await;
    });
}

async fn partitions(cluster: &Founded, name: &str) -> BTreeMap<u64, Value> {
    let answer = cluster.send(name, Request::get("/v1/cluster/repair")).await;
    let list = json(&answer)["partitions"].as_array().unwrap().clone();
    list.into_iter().map(|part| (part["partition"].as_u64().unwrap(), part)).collect()
}
