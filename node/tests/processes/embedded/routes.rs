//! Every route does what `/openapi.json` says about its methods and query parameters.

use std::collections::BTreeSet;

use serde_json::Value;
use starling::client::Request;

use super::cluster::{Cluster, json, run};
use super::server::{say, status};

/// One method of one path.
struct Operation {
    method: String,
    /// With `n1` for each parameter: a valid bucket, key, node and snapshot name.
    path: String,
    query: BTreeSet<String>,
}

async fn operations(cluster: &Cluster) -> Vec<Operation> {
    let document = json(&cluster.send(0, Request::get("/openapi.json")).await);
    let mut operations = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let parts = path.split('/').map(|part| if part.starts_with('{') { "n1" } else { part });
        let path = parts.collect::<Vec<_>>().join("/");
        for (method, operation) in methods.as_object().unwrap() {
            let parameters = operation["parameters"].as_array().unwrap().iter();
            let query = parameters.filter(|parameter| parameter["in"] == "query");
            let query = query.map(|parameter| parameter["name"].as_str().unwrap().to_owned());
            let (method, path) = (method.to_uppercase(), path.clone());
            operations.push(Operation { method, path, query: query.collect() });
        }
    }
    operations
}

async fn send(cluster: &Cluster, method: &str, target: &str) -> String {
    let headers = "host: localhost\r\nconnection: close\r\n";
    say(cluster, &format!("{method} {target} HTTP/1.1\r\n{headers}\r\n")).await
}

fn header<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn body(response: &str) -> &str {
    response.split_once("\r\n\r\n").unwrap().1
}

#[test]
fn every_route_of_get_takes_head() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        cluster.send(0, Request::put("/v1/kv/n1/n1", "1")).await;
        let operations = operations(&cluster).await;
        for Operation { path, .. } in operations.iter().filter(|it| it.method == "GET") {
            let (get, head) =
                (send(&cluster, "GET", path).await, send(&cluster, "HEAD", path).await);
            assert_eq!((status(&head), body(&head)), (200, ""), "{path}");
            assert_eq!(header(&head, "content-type"), header(&get, "content-type"), "{path}");
            if path.starts_with("/v1/kv/") {
                let length = body(&get).len().to_string();
                assert_eq!(header(&head, "content-length"), Some(&*length), "{path}");
            }
        }
        for Operation { path, .. } in &operations {
            let of_path = operations.iter().filter(|it| it.path == *path);
            let mut methods: BTreeSet<&str> = of_path.map(|it| &*it.method).collect();
            if methods.contains("GET") {
                methods.insert("HEAD");
            } else {
                assert_eq!(status(&send(&cluster, "HEAD", path).await), 405, "{path}");
            }
            let refused = send(&cluster, "TRACE", path).await;
            let allowed = header(&refused, "allow").unwrap_or_else(|| panic!("{refused}"));
            assert_eq!(allowed.split(',').collect::<BTreeSet<_>>(), methods, "{path}");
        }
        cluster.stop().await;
    });
}

/// A route that reads its query refuses unknown names, and lists the known ones.
#[test]
fn every_query_parameter_is_described() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        let operations = operations(&cluster).await;
        let names: BTreeSet<&String> = operations.iter().flat_map(|it| &it.query).collect();
        for Operation { method, path, query } in operations.iter().filter(|it| it.method != "HEAD")
        {
            let refusal = async |name: &str| {
                let response = send(&cluster, method, &format!("{path}?{name}=-")).await;
                let problem: Value = serde_json::from_str(body(&response)).unwrap_or_default();
                (problem["type"] == "unknown-parameter").then(|| problem["detail"].clone())
            };
            let Some(detail) = refusal("unheard_of").await else {
                assert!(query.is_empty(), "{method} {path} ignores its query");
                continue;
            };
            let listed = detail.as_str().unwrap().split_once(": use ").unwrap().1.split(", ");
            assert_eq!(
                &listed.map(str::to_owned).collect::<BTreeSet<_>>(),
                query,
                "{method} {path}"
            );
            for name in &names {
                let is_taken = refusal(name).await.is_none();
                assert_eq!(is_taken, query.contains(*name), "{method} {path}?{name}");
            }
        }
        cluster.stop().await;
    });
}
