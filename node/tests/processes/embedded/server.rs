//! The HTTP server with fast, slow and misbehaving clients.

use std::time::Duration;

use starling::client::Request;
use starling::runtime::net::TcpStream;
use starling::runtime::{task, time};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::cluster::{Cluster, run};
use super::wait::until;

const LIMIT: Duration = Duration::from_secs(120);

pub(crate) async fn connect(cluster: &Cluster) -> TcpStream {
    TcpStream::connect(cluster.addresses[0]).await.unwrap()
}

/// Reads until the server closes the connection. An error counts as its end.
pub(crate) async fn rest(stream: &mut TcpStream) -> String {
    let mut all = Vec::new();
    let read = time::timeout(LIMIT, stream.read_to_end(&mut all)).await;
    assert!(read.is_ok(), "the server kept the connection open");
    String::from_utf8_lossy(&all).into_owned()
}

/// Sends these bytes and returns all that comes back until the node closes the connection.
pub(crate) async fn say(cluster: &Cluster, request: &str) -> String {
    let mut stream = connect(cluster).await;
    stream.write_all(request.as_bytes()).await.unwrap();
    rest(&mut stream).await
}

/// Status of a raw answer.
pub(crate) fn status(answer: &str) -> u16 {
    let code = answer.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3));
    code.and_then(|code| code.parse().ok()).unwrap_or_else(|| panic!("no answer: {answer:?}"))
}

#[test]
fn pipelined_requests_are_answered_in_order() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        let mut stream = connect(&cluster).await;
        let put = |value: u8| {
            format!(
                "PUT /v1/kv/b/k{value} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\n{value}"
            )
        };
        let get = |value: u8, more: &str| {
            format!("GET /v1/kv/b/k{value} HTTP/1.1\r\nhost: localhost\r\n{more}\r\n")
        };
        let all = [put(1), put(2), get(1, ""), get(2, "connection: close\r\n")].concat();
        stream.write_all(all.as_bytes()).await.unwrap();
        let answers = rest(&mut stream).await;
        assert_eq!(answers.matches("HTTP/1.1 200 OK").count(), 4, "{answers}");
        let bodies: Vec<&str> = answers
            .split("\r\n\r\n")
            .skip(1)
            .filter_map(|part| part.split("HTTP/1.1").next())
            .collect();
        assert_eq!(bodies[2..], ["1", "2"], "{answers}");
        cluster.stop().await;
    });
}

#[test]
fn slow_body_is_refused() {
    run(async {
        let cluster = Cluster::start(1, |config| config.timeouts.body_read_ms = 200).await;
        let mut stream = connect(&cluster).await;
        let part =
            "PUT /v1/kv/b/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100\r\n\r\n\"half";
        stream.write_all(part.as_bytes()).await.unwrap();
        let answer = rest(&mut stream).await;
        assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
        cluster.stop().await;
    });
}

#[test]
fn large_heads_and_malformed_requests_are_refused() {
    run(async {
        let cluster = Cluster::start(1, |config| config.limits.header_bytes = 8192).await;
        let mut large = connect(&cluster).await;
        let head = format!("GET /{} HTTP/1.1\r\nhost: localhost\r\n\r\n", "x".repeat(20_000));
        // The server may close the connection before it has read all of it.
        let _closed = large.write_all(head.as_bytes()).await;
        let answer = rest(&mut large).await;
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{answer}");
        let mut garbage = connect(&cluster).await;
        garbage.write_all(b"\x16\x03\x01\x02\x00\x01\r\n\r\n").await.unwrap();
        let answer = rest(&mut garbage).await;
        assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
        assert_eq!(cluster.send(0, Request::get("/health/live")).await.status, 200);
        cluster.stop().await;
    });
}

#[test]
fn stop_finishes_requests_and_closes_idle_connections() {
    run(async {
        let mut cluster = Cluster::start(1, |_| {}).await;
        let mut idle = connect(&cluster).await;
        let mut busy = connect(&cluster).await;
        let head = "PUT /v1/kv/b/k HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\n\
                    content-length: 1\r\n\r\n";
        busy.write_all(head.as_bytes()).await.unwrap();
        // The node asks for the body, so the request is under way.
        let mut asked = [0; 25];
        busy.read_exact(&mut asked).await.unwrap();
        let address = cluster.addresses[0];
        let node = cluster.nodes.remove(0);
        let stopping = task::spawn(node.stop());
        assert_eq!(rest(&mut idle).await, "");
        until("the node takes no new connection", async || {
            let taken = TcpStream::connect(address).await;
            taken.map_or(Ok(()), |_| Err("it took one".to_owned()))
        })
        .await;
        busy.write_all(b"1").await.unwrap();
        let answer = rest(&mut busy).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        stopping.await.unwrap();
    });
}
