//! The HTTP contract, without errors.

use hyper::Method;
use starling::client::{Request, kv_target};

use super::cluster::{Cluster, json, run, text};
use super::wait::until;

const KEY: &str = "/v1/kv/users/ada";

#[test]
fn all_nodes_return_a_value_byte_for_byte() {
    run(async {
        let cluster = Cluster::start(3, |_| {}).await;
        let body = "{ \"name\":\t\"Ada\",  \"n\": 1.50 }";
        let put = cluster.send(0, Request::put(format!("{KEY}?w=all"), body)).await;
        assert_eq!(put.status, 200, "{}", text(&put));
        let acks = json(&put)["acks"].clone();
        assert_eq!((&acks["required"], &acks["received"]), (&3.into(), &3.into()));
        for at in 0..3 {
            let got = cluster.send(at, Request::get(KEY)).await;
            assert_eq!((got.status, text(&got)), (200, body));
            assert_eq!(got.content_type.as_deref(), Some("application/json"));
            assert!(got.context.is_some());
        }
        cluster.stop().await;
    });
}

#[test]
fn write_with_a_context_replaces_only_what_its_client_has_seen() {
    run(async {
        let cluster = Cluster::start(3, |_| {}).await;
        let first = cluster.send(0, Request::put(KEY, "1")).await;
        let second = Request::put(format!("{KEY}?w=all"), "2").with_context(first.context.clone());
        let second = cluster.send(1, second).await;
        assert_eq!(json(&second)["siblings"], 1);
        assert_eq!(text(&cluster.send(2, Request::get(KEY)).await), "2");

        // A client that has seen only the first write does not replace the second.
        let late = cluster.send(2, Request::put(KEY, "3").with_context(first.context)).await;
        assert_eq!(json(&late)["siblings"], 2);
        let both = cluster.send(0, Request::get(format!("{KEY}?r=all"))).await;
        assert_eq!(both.status, 300);
        let mut values: Vec<_> = json(&both)["siblings"].as_array().unwrap().clone();
        values.sort_by_key(|sibling| sibling["value"].as_u64());
        assert_eq!((&values[0]["value"], &values[1]["value"]), (&2.into(), &3.into()));
        assert_eq!(json(&both)["context"], both.context.clone().unwrap());

        let merged = cluster.send(1, Request::put(KEY, "5").with_context(both.context)).await;
        assert_eq!(json(&merged)["siblings"], 1);
        assert_eq!(text(&cluster.send(0, Request::get(KEY)).await), "5");
        cluster.stop().await;
    });
}

#[test]
fn context_of_a_blind_write_covers_only_that_write() {
    run(async {
        let cluster = Cluster::start(3, |_| {}).await;
        let _unseen = cluster.send(0, Request::put(KEY, "\"unseen\"")).await;
        let blind = cluster.send(0, Request::put(KEY, "\"blind\"")).await;
        assert_eq!(json(&blind)["siblings"], 2);
        let next = cluster.send(0, Request::put(KEY, "\"next\"").with_context(blind.context)).await;
        assert_eq!(json(&next)["siblings"], 2, "the unseen value must stay");
        let both = cluster.send(1, Request::get(KEY)).await;
        assert!(text(&both).contains("unseen") && text(&both).contains("next"), "{}", text(&both));
        assert!(!text(&both).contains("blind"));
        cluster.stop().await;
    });
}

#[test]
fn deleted_key_has_a_context() {
    run(async {
        let cluster = Cluster::start(3, |_| {}).await;
        let put = cluster.send(0, Request::put(KEY, "1")).await;
        let delete = Request::delete(format!("{KEY}?w=all")).with_context(put.context);
        let delete = cluster.send(1, delete).await;
        assert_eq!(delete.status, 200);
        let got = cluster.send(2, Request::get(KEY)).await;
        assert_eq!(got.status, 404);
        assert!(got.context.is_some(), "a tombstone has a context");
        let never = cluster.send(2, Request::get("/v1/kv/users/nobody")).await;
        assert_eq!((never.status, never.context.is_some()), (404, true));

        // A write without a context replaces the delete.
        let again = cluster.send(0, Request::put(KEY, "2")).await;
        assert_eq!(json(&again)["siblings"], 1);
        let got = cluster.send(1, Request::get(KEY)).await;
        assert_eq!((got.status, text(&got)), (200, "2"));
        cluster.stop().await;
    });
}

#[test]
fn equal_siblings_are_shown_once() {
    run(async {
        let cluster = Cluster::start(3, |_| {}).await;
        cluster.send(0, Request::put(KEY, "7")).await;
        let twin = cluster.send(1, Request::put(KEY, "7")).await;
        assert_eq!(json(&twin)["siblings"], 2);
        let got = cluster.send(2, Request::get(KEY)).await;
        assert_eq!((got.status, text(&got)), (200, "7"));
        cluster.stop().await;
    });
}

#[test]
fn lifetime_is_told_and_changes_without_the_value() {
    run(async {
        let cluster = Cluster::start(3, |_| {}).await;
        let patch = |query: &str, context: Option<String>| {
            Request::new(Method::PATCH, format!("{KEY}{query}")).with_context(context)
        };
        assert_eq!(cluster.send(0, patch("?ttl=9", None)).await.status, 404);
        let first = cluster.send(0, Request::put(format!("{KEY}?ttl=1000"), "1")).await;
        let read = cluster.send(1, Request::get(KEY)).await;
        let until = read.expires_at.clone().unwrap();
        let mut listed = json(&cluster.send(2, Request::get("/v1/kv/users")).await);
        while let Some(next) = listed["next"].as_str().filter(|_| listed["items"][0].is_null()) {
            let page = Request::get(format!("/v1/kv/users?start={next}"));
            listed = json(&cluster.send(2, page).await);
        }
        assert_eq!(listed["items"][0]["expires_at"], until);

        let longer = cluster.send(2, patch("?ttl=2000", read.context)).await;
        assert_eq!((longer.status, &json(&longer)["siblings"]), (200, &1.into()));
        let read = cluster.send(0, Request::new(Method::HEAD, KEY)).await;
        assert!(read.expires_at.unwrap() > until);
        assert_eq!(text(&cluster.send(1, Request::get(KEY)).await), "1");

        cluster.send(0, Request::put(KEY, "2").with_context(longer.context)).await;
        let body = Request { body: "3".into(), ..patch("?ttl=9", None) };
        for (status, kind, request) in [
            (409, "value-replaced", patch("?ttl=9", first.context)),
            (400, "bad-context", patch("?ttl=9", Some("x".to_owned()))),
            (400, "bad-parameter", patch("", None)),
            (400, "bad-parameter", patch("?ttl=0", None)),
            (400, "bad-body", body),
        ] {
            let refused = cluster.send(1, request).await;
            assert_eq!((refused.status, &json(&refused)["type"]), (status, &kind.into()));
        }
        let permanent = cluster.send(2, Request::get(KEY)).await;
        assert_eq!(text(&permanent), "2");
        assert_eq!(permanent.expires_at, None);
        cluster.send(0, Request::put(format!("{KEY}?ttl=1000"), "3")).await;
        let siblings = cluster.send(1, patch("?ttl=9", Some("*".to_owned()))).await;
        assert_eq!((siblings.status, &json(&siblings)["type"]), (409, &"has-siblings".into()));
        let both = json(&cluster.send(2, Request::get(KEY)).await);
        let expire = |at: usize| both["siblings"][at]["expires_at"].is_string();
        assert!(expire(0) != expire(1), "{both}");
        cluster.stop().await;
    });
}

#[test]
fn value_expires_after_its_ttl() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        cluster.send(0, Request::put(format!("{KEY}?ttl=1"), "1")).await;
        until("the value has expired", async || {
            let answer = cluster.send(0, Request::get(KEY)).await;
            if answer.status == 404 { Ok(()) } else { Err(answer.status.to_string()) }
        })
        .await;
        cluster.stop().await;
    });
}

#[test]
fn keys_may_contain_slashes_and_any_letters() {
    run(async {
        let cluster = Cluster::start(3, |_| {}).await;
        let target = kv_target("bücher", "a/b c?d%/ü", &[]);
        assert_eq!(cluster.send(0, Request::put(target.clone(), "1")).await.status, 200);
        assert_eq!(cluster.send(1, Request::get(target)).await.status, 200);
        let where_is = cluster.send(2, Request::get("/v1/cluster/where/b/%C3%BC/x")).await;
        assert_eq!(json(&where_is)["key"], "ü/x");
        assert_eq!(json(&where_is)["home"].as_array().unwrap().len(), 3);
        cluster.stop().await;
    });
}

#[test]
fn every_node_serves_every_key() {
    run(async {
        // With five nodes and three replicas, two nodes forward the requests for each key.
        let cluster = Cluster::start(5, |_| {}).await;
        for key in 0..20 {
            let target = format!("/v1/kv/b/{key}");
            let put = cluster.send(key % 5, Request::put(target.clone(), key.to_string())).await;
            assert_eq!(put.status, 200, "{}", text(&put));
            for at in 0..5 {
                let got = cluster.send(at, Request::get(target.clone())).await;
                assert_eq!((got.status, text(&got)), (200, key.to_string().as_str()));
            }
        }
        cluster.stop().await;
    });
}

#[test]
fn acked_writes_survive_restarts() {
    run(async {
        let folder = tempfile::tempdir().unwrap();
        let mut context = None;
        for round in 0..4 {
            let data = folder.path().join("kept");
            let cluster = Cluster::start(1, |config| config.data.clone_from(&data)).await;
            if round > 0 {
                assert_eq!(
                    text(&cluster.send(0, Request::get(KEY)).await),
                    (round - 1).to_string()
                );
            }
            let request = Request::put(KEY, round.to_string()).with_context(context);
            let put = cluster.send(0, request).await;
            assert_eq!(json(&put)["siblings"], 1);
            context = put.context;
            cluster.stop().await;
        }
    });
}

#[test]
fn health_metrics_and_cluster_routes_answer() {
    run(async {
        let cluster = Cluster::start(3, |_| {}).await;
        cluster.send(0, Request::put(KEY, "1")).await;
        for path in ["/health/live", "/health/ready"] {
            assert_eq!(cluster.send(1, Request::get(path)).await.status, 200);
        }
        let metrics = cluster.send(0, Request::get("/metrics")).await;
        assert!(text(&metrics).contains("starling_writes_total 1\n"), "{}", text(&metrics));
        assert!(text(&metrics).ends_with("# EOF\n"));
        let contract = json(&cluster.send(0, Request::get("/openapi.json")).await);
        assert_eq!(contract["openapi"], "3.1.0");
        assert_eq!(
            contract["paths"]["/v1/kv/{bucket}/{key}"]["put"]["operationId"],
            "put_v1_kv_bucket_key"
        );
        let index = json(&cluster.send(0, Request::get("/")).await);
        assert_eq!(index["description"], "/openapi.json");
        assert_eq!(index["limits"]["pair_bytes"], 10_240);
        assert!(index["routes"]["PUT /v1/kv/{bucket}/{key}"].is_string(), "{index}");
        let view = json(&cluster.send(0, Request::get("/v1/cluster")).await);
        let up = view["members"].as_array().unwrap().iter().filter(|m| m["status"] == "up").count();
        assert_eq!((up, &view["ring"]["n"]), (3, &3.into()));
        let overview = json(&cluster.send(2, Request::get("/v1/cluster/overview")).await);
        let nodes = overview["nodes"].as_array().unwrap().iter();
        let reports = nodes.filter(|node| node["answers"] == "report").count();
        assert_eq!(reports, 3, "{overview}");
        let copies = json(&cluster.send(2, Request::get("/v1/cluster/copies/users/ada")).await);
        assert_eq!(copies["copies"].as_array().unwrap().len(), 3);
        assert_eq!(copies["answer"]["values"][0]["text"], "1");
        let ring = json(&cluster.send(2, Request::get("/v1/cluster/ring")).await);
        assert_eq!(ring["digest"], view["ring"]["digest"], "equal members must give equal rings");
        assert_eq!(ring["partitions"].as_array().unwrap().len(), 64);
        cluster.stop().await;
    });
}
