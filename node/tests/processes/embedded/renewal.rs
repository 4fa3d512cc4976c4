//! PATCH against other writes, and the context of a key that was never written.

use hyper::Method;
use starling::client::Request;
use starling::config::{Bucket, Conflicts};

use super::cluster::{Cluster, json, run, text};

const BUCKETS: [&str; 2] = ["siblings", "lww"];

/// Four nodes, so that one is no home replica of a given key.
async fn start() -> Cluster {
    Cluster::start(4, |config| {
        config.buckets.insert("lww".to_owned(), Bucket { conflicts: Conflicts::Lww });
    })
    .await
}

fn patch(key: &str, query: &str) -> Request {
    Request::new(Method::PATCH, format!("{key}?{query}"))
}

#[test]
fn keep_alive_never_undoes_a_write() {
    run(async {
        let cluster = start().await;
        for (round, bucket) in (0..16).flat_map(|round| BUCKETS.map(|bucket| (round, bucket))) {
            let key = format!("/v1/kv/{bucket}/{round}");
            let seen = cluster.send(0, Request::put(format!("{key}?ttl=600"), "1")).await.context;
            let keep_alive = || patch(&key, "ttl=900").with_context(seen.clone());
            for at in 0..round % 3 {
                assert_eq!(cluster.send(at, keep_alive()).await.status, 200);
            }
            let deletes = round < 8;
            let write = if deletes { Request::delete(&key) } else { Request::put(&key, "2") };
            let (kept, written) = tokio::join!(
                cluster.send(round % 4, keep_alive()),
                cluster.send((round + 1) % 4, write.with_context(seen.clone())),
            );
            assert!(matches!(kept.status, 200 | 404 | 409), "{}", text(&kept));
            assert_eq!(written.status, 200);
            let read = cluster.send(2, Request::get(format!("{key}?r=all"))).await;
            if deletes {
                assert_eq!(read.status, 404, "{key}: {}", text(&read));
            } else {
                assert_eq!((text(&read), &read.expires_at), ("2", &None), "{key}");
            }
        }
        cluster.stop().await;
    });
}

#[test]
fn shorter_lifetime_reaches_reads_with_after_and_wait() {
    run(async {
        let cluster = start().await;
        for key in BUCKETS.map(|bucket| format!("/v1/kv/{bucket}/ada")) {
            cluster.send(0, Request::put(format!("{key}?ttl=90000"), "1")).await;
            let mut before = cluster.send(0, Request::get(&key)).await;
            for (at, ttl) in [40_000, 30_000, 20_000, 10_000].into_iter().enumerate() {
                let seen = before.context.unwrap();
                let wait = Request::get(format!("{key}?after={seen}&wait=60s"));
                let shorten = patch(&key, &format!("ttl={ttl}&w=1")).with_context(Some(seen));
                let (woken, renewed) =
                    tokio::join!(cluster.send((at + 1) % 4, wait), cluster.send(at, shorten));
                let after = Request::get(format!("{key}?r=1&after={}", renewed.context.unwrap()));
                let read = cluster.send((at + 2) % 4, after).await;
                assert_eq!((text(&read), text(&woken)), ("1", "1"));
                assert_eq!(read.expires_at, woken.expires_at);
                assert!(read.expires_at.clone().unwrap() < before.expires_at.unwrap());
                before = read;
            }
        }
        cluster.stop().await;
    });
}

#[test]
fn context_of_a_missing_key_deletes_nothing_unseen() {
    run(async {
        let cluster = start().await;
        let batch = async |op: serde_json::Value| {
            let body = serde_json::json!({"ops": [op]}).to_string().into();
            let request = Request { body, ..Request::new(Method::POST, "/v1/batch") };
            json(&cluster.send(3, request).await)["results"][0].take()
        };
        for bucket in BUCKETS {
            let key = format!("/v1/kv/{bucket}/ada");
            let missing = cluster.send(0, Request::get(&key)).await;
            assert_eq!(missing.status, 404);
            let token = missing.context.unwrap();
            let seen = || Some(token.clone());
            assert_eq!(cluster.send(1, patch(&key, "ttl=9")).await.context, seen());
            let get = serde_json::json!({"get": {"bucket": bucket, "key": "ada"}});
            assert_eq!(batch(get).await["context"], token);

            let (woken, _) = tokio::join!(
                cluster.send(0, Request::get(format!("{key}?after={token}&wait=60s"))),
                cluster.send(1, Request::put(&key, "1").with_context(seen())),
            );
            assert_eq!(text(&woken), "1");

            let deleted = cluster.send(2, Request::delete(&key).with_context(seen())).await;
            assert_eq!(deleted.status, 200);
            let delete = serde_json::json!({"bucket": bucket, "key": "ada", "context": token});
            assert_eq!(batch(serde_json::json!({"delete": delete})).await["status"], 200);
            let renewed = cluster.send(2, patch(&key, "ttl=9").with_context(seen())).await;
            assert_eq!(renewed.status, 409);
            assert_eq!(text(&cluster.send(0, Request::get(format!("{key}?r=all"))).await), "1");
        }
        cluster.stop().await;
    });
}
