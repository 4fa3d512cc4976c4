//! Background work, as an operator sees it.

use serde_json::Value;
use starling::client::Request;

use super::cluster::{run, text};
use super::founded::Founded;

fn worker<'a>(work: &'a Value, name: &str) -> &'a Value {
    let mut workers = work["workers"].as_array().unwrap().iter();
    workers.find(|worker| worker["name"] == name).unwrap()
}

#[test]
fn tombstones_wait_for_a_member_that_is_away() {
    run(async {
        let names = ["n1", "n2", "n3"];
        let mut cluster = Founded::new(&names, &[], |_| {});
        cluster.start(&names).await;
        cluster
            .until("n1", "/v1/cluster/work", |work| {
                worker(work, "tombstones")["waits_for"].is_null()
            })
            .await;
        cluster.stop("n3").await;
        let deleted = cluster.send("n1", Request::delete("/v1/kv/b/k")).await;
        assert_eq!(deleted.status, 200, "{}", text(&deleted));
        for name in &names[..2] {
            cluster
                .until(name, "/v1/cluster/work", |work| {
                    let reason = worker(work, "tombstones")["waits_for"].as_str();
                    reason.is_some_and(|reason| reason.starts_with("n3, which is unavailable"))
                })
                .await;
        }
        cluster.stop_all().await;
    });
}
