//! Reads with `after`, and requests that wait for a write.

use std::time::Duration;

use starling::client::{Client, Request, Response};
use starling::config::{Bucket, Conflicts};
use starling::runtime::task::{self, JoinHandle};
use starling::runtime::time;

use super::cluster::{Cluster, json, run, text};

const KEY: &str = "/v1/kv/users/ada";

fn token(response: &Response) -> String {
    response.context.clone().unwrap()
}

/// Sends a request to node `at` and does not wait for the answer.
fn begin(cluster: &Cluster, at: usize, request: Request) -> JoinHandle<Response> {
    let address = cluster.addresses[at];
    task::spawn(async move {
        let deadline = time::now() + Duration::from_secs(120);
        Client::new(address).send(request, deadline).await.unwrap()
    })
}

#[test]
fn client_reads_its_own_writes_from_one_replica() {
    run(async {
        // Each key has three replicas, so one node must ask others.
        let cluster = Cluster::start(4, |_| {}).await;
        let mut seen = None;
        for round in 0..40 {
            let put = Request::put(format!("{KEY}?w=1"), round.to_string()).with_context(seen);
            let written = token(&cluster.send(round % 4, put).await);
            let get = Request::get(format!("{KEY}?r=1&after={written}"));
            let read = cluster.send((round + 1) % 4, get).await;
            assert_eq!((read.status, text(&read)), (200, &*format!("{round}")));
            seen = read.context;
        }
        let batch = format!(
            r#"{{"ops":[{{"get":{{"bucket":"users","key":"ada","after":"{}"}}}}]}}"#,
            seen.unwrap()
        );
        let all = cluster.send(0, Request { body: batch.into(), ..post("/v1/batch?r=1") }).await;
        assert_eq!(json(&all)["results"][0]["value"], 39);
        cluster.stop().await;
    });
}

fn post(target: &str) -> Request {
    Request::new(hyper::Method::POST, target)
}

async fn until_a_client_waits(cluster: &Cluster, at: usize) {
    super::wait::until("a client waits", async || match cluster.nodes[at].app().waiting() {
        0 => Err("none does".to_owned()),
        _ => Ok(()),
    })
    .await;
}

#[test]
fn write_wakes_the_clients_that_wait_at_any_node() {
    run(async {
        let mut cluster = Cluster::start(4, |_| {}).await;
        let put = |value: &'static str, seen| Request::put(KEY, value).with_context(seen);
        let first = token(&cluster.send(0, put("1", None)).await);
        let wait = |seen: &str, how_long: &str| {
            Request::get(format!("{KEY}?after={seen}&wait={how_long}"))
        };

        let nothing = cluster.send(3, wait(&first, "300ms")).await;
        assert_eq!((nothing.status, nothing.body.len()), (304, 0));
        assert_eq!(nothing.context, Some(first.clone()), "it is ready for the next request");

        let began = time::now();
        let waiting: Vec<_> = (0..4).map(|at| begin(&cluster, at, wait(&first, "60s"))).collect();
        for at in 0..4 {
            until_a_client_waits(&cluster, at).await;
        }
        let written = cluster.send(1, put("2", Some(first))).await;
        for answer in waiting {
            let answer = answer.await.unwrap();
            assert_eq!((answer.status, text(&answer)), (200, "2"));
            assert_eq!(answer.context, written.context);
        }
        assert!(time::now().since(began) < Duration::from_secs(50), "a timer woke them");

        for (query, problem) in [
            ("after=x", "bad-context"),
            ("after=x&wait=1", "bad-parameter"),
            ("after=x&wait=61s", "bad-parameter"),
        ] {
            let refused = cluster.send(0, Request::get(format!("{KEY}?{query}"))).await;
            assert_eq!(json(&refused)["type"], problem, "{query}: {}", text(&refused));
        }

        // A node that stops does not wait for those that wait.
        let left = begin(&cluster, 3, wait(&token(&written), "60s"));
        until_a_client_waits(&cluster, 3).await;
        cluster.nodes.remove(3).stop().await;
        assert_eq!(left.await.unwrap().status, 304);
        cluster.stop().await;
    });
}

#[test]
fn watch_tells_an_expiry_once_and_waits_for_a_creation() {
    run(async {
        let lww = ("last".to_owned(), Bucket { conflicts: Conflicts::Lww });
        let cluster = Cluster::start(3, |config| config.buckets.extend([lww.clone()])).await;
        for key in [KEY, "/v1/kv/last/ada"] {
            let get = |query: &str| Request::get(format!("{key}?{query}"));
            assert_eq!(cluster.send(0, get("wait=50ms")).await.status, 404);
            let seen = token(&cluster.send(0, Request::put(format!("{key}?ttl=1"), "1")).await);
            let during = cluster.send(1, get(&format!("after={seen}&wait=60s"))).await;
            let later = cluster.send(2, get(&format!("after={seen}&wait=60s"))).await;
            assert_eq!((during.status, later.status), (404, 404), "{key}");
            let again = cluster.send(0, get(&format!("after={}&wait=50ms", token(&later)))).await;
            assert_eq!(again.status, 304, "{key}: the client knows that it is gone");

            let created = begin(&cluster, 1, get("wait=60s"));
            until_a_client_waits(&cluster, 1).await;
            cluster.send(0, Request::new(hyper::Method::DELETE, key)).await;
            cluster.send(0, Request::put(key, "2")).await;
            let created = created.await.unwrap();
            assert_eq!((created.status, text(&created)), (200, "2"), "{key}");
        }
        cluster.stop().await;
    });
}
