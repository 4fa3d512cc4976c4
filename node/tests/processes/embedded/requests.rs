//! Headers that requests must have, and that all answers have.

use starling::client::Request;

use super::cluster::{Cluster, json, run};
use super::server::{say, status};

const KEY: &str = "/v1/kv/users/ada";

#[test]
fn other_web_pages_cannot_use_the_node() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        let here = cluster.addresses[0].to_string();
        let own = format!("origin: http://{here}\r\nsec-fetch-site: same-origin\r\n");
        let cases = [
            (200, &*here, "", "curl"),
            (200, "localhost", "", "by name"),
            (200, "[::1]:8001", "", "by another address"),
            (200, &*here, &*own, "a page of the node itself"),
            (200, &*here, "sec-fetch-site: none\r\n", "an address typed into a browser"),
            (403, &*here, "origin: http://evil.example\r\n", "a page, old browser"),
            (403, &*here, "origin: null\r\n", "a page in a sandbox"),
            (403, &*here, "sec-fetch-site: cross-site\r\n", "a page, new browser"),
            (403, &*here, "sec-fetch-site: same-site\r\n", "another port of this machine"),
            (403, "evil.example", "", "another name that resolves to loopback"),
            (403, "127.0.0.1.evil.example:8001", "", "a name that looks like an address"),
        ];
        for (expected, host, more, what) in cases {
            for (target, body) in [("/v1/batch", "{\"ops\":[]}"), ("/v1/admin/repair", "")] {
                let answer = say(
                    &cluster,
                    &format!(
                        "POST {target} HTTP/1.1\r\nhost: {host}\r\ncontent-type: text/plain\r\n\
                         {more}content-length: {}\r\nconnection: close\r\n\r\n{body}",
                        body.len()
                    ),
                )
                .await;
                let expected = if expected == 200 && body.is_empty() { 202 } else { expected };
                assert_eq!(status(&answer), expected, "{what}: {answer}");
            }
        }
        // Links on other pages are allowed: those pages cannot read the answer.
        let link = format!(
            "GET /v1/cluster HTTP/1.1\r\nhost: {here}\r\nsec-fetch-site: cross-site\r\n\
             sec-fetch-mode: navigate\r\nconnection: close\r\n\r\n"
        );
        assert_eq!(status(&say(&cluster, &link).await), 200);
        cluster.stop().await;
    });
}

#[test]
fn advertised_name_is_accepted_as_host() {
    run(async {
        let cluster = Cluster::start(1, |config| config.advertise.http = "db.example:80".into());
        let cluster = cluster.await;
        let get = |host: &str| {
            format!("GET /health/live HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n")
        };
        assert_eq!(status(&say(&cluster, &get("DB.example")).await), 200);
        assert_eq!(status(&say(&cluster, &get("db.example.evil")).await), 403);
        cluster.stop().await;
    });
}

#[test]
fn request_needs_exactly_one_host() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        let get = |version: &str, hosts: &str| {
            format!("GET {KEY} HTTP/{version}\r\n{hosts}connection: close\r\n\r\n")
        };
        let none = say(&cluster, &get("1.1", "")).await;
        assert_eq!(status(&none), 400, "{none}");
        let two = say(&cluster, &get("1.1", "host: localhost\r\nhost: 127.0.0.1\r\n")).await;
        assert_eq!(status(&two), 400, "{two}");
        let old = say(&cluster, &get("1.0", "")).await;
        assert!(old.starts_with("HTTP/1.0 404"), "{old}");
        cluster.stop().await;
    });
}

#[test]
fn control_characters_in_keys_are_escaped() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        let none = cluster.send(0, Request::get("/v1/kv/b/a%0A%1B%5B31mred%C2%9B")).await;
        let detail = json(&none)["detail"].as_str().unwrap().to_owned();
        assert_eq!(detail, r"there is no value under b/a\n\u{1b}[31mred\u{9b}");
        cluster.stop().await;
    });
}

#[test]
fn answers_forbid_caching() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        for target in [KEY, "/health/live", "/v1/cluster", "/nowhere"] {
            let get =
                format!("GET {target} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
            let answer = say(&cluster, &get).await;
            assert!(answer.contains("\r\ncache-control: no-store\r\n"), "{answer}");
        }
        cluster.stop().await;
    });
}

#[test]
fn conditional_requests_are_refused_with_an_alternative() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        for condition in ["if-none-match: *", "if-match: \"1\""] {
            let put = format!(
                "PUT {KEY} HTTP/1.1\r\nhost: localhost\r\n{condition}\r\ncontent-length: 1\r\n\
                 connection: close\r\n\r\n1"
            );
            let answer = say(&cluster, &put).await;
            assert_eq!(status(&answer), 501, "{answer}");
            assert!(answer.contains("send the Causal-Context of your read"), "{answer}");
            assert!(answer.contains("conflicts: linearizable"), "{answer}");
        }
        assert_eq!(cluster.send(0, Request::get(KEY)).await.status, 404, "nothing was written");
        cluster.stop().await;
    });
}
