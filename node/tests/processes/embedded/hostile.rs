//! Slow and hostile clients do not take memory or connections from others.

use std::time::Duration;

use starling::client::Request;
use starling::config::Config;
use starling::runtime::net::TcpStream;
use starling::runtime::time;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::alone::{resident_mb, run_alone};
use super::cluster::{Cluster, run, text};
use super::server::{connect, rest, say, status};
use super::wait::until;

const KEY: &str = "/v1/kv/users/ada";

#[test]
fn unfinished_batches_do_not_fill_the_memory() {
    run_alone(async {
        let cluster = Cluster::start(1, |config| config.limits.body_bytes = 16 << 20).await;
        let before_mb = resident_mb();
        let length = 4 << 20;
        let part = vec![b' '; 64 << 10];
        let mut unfinished = Vec::new();
        for _ in 0..200 {
            let mut stream = connect(&cluster).await;
            let head = format!(
                "POST /v1/batch HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n"
            );
            stream.write_all(head.as_bytes()).await.unwrap();
            // Leave the last part out.
            for _ in 1..length / part.len() {
                stream.write_all(&part).await.unwrap();
            }
            unfinished.push(stream);
        }
        let node = cluster.nodes[0].app();
        until("most batches are refused", async || match node.metrics.http_overloaded.get() {
            185.. => Ok(()),
            few => Err(format!("{few} of 200 are")),
        })
        .await;
        let grown_mb = resident_mb().saturating_sub(before_mb);
        assert!(grown_mb < 100, "200 unfinished batches hold {grown_mb} MB");
        let small = cluster.send(0, Request::put(KEY, "1")).await;
        assert_eq!(small.status, 200, "{}", text(&small));
        drop(unfinished);
        until("the body memory is free again", async || {
            match cluster.nodes[0].app().body_memory.used() {
                0 => Ok(()),
                used => Err(format!("{used} bytes are held")),
            }
        })
        .await;
        cluster.stop().await;
    });
}

#[test]
fn unread_answers_do_not_fill_the_memory() {
    run(async {
        let roomy = |config: &mut Config| {
            config.limits.pair_bytes = 1 << 20;
            config.limits.body_bytes = 16 << 20;
        };
        let cluster = Cluster::start(1, roomy).await;
        let value = format!("\"{}\"", "x".repeat(1_000_000));
        assert_eq!(cluster.send(0, Request::put(KEY, value)).await.status, 200);
        let get = r#"{"get":{"bucket":"users","key":"ada"}}"#;
        let batch = format!("{{\"ops\":[{}]}}", [get; 6].join(","));
        let mut unread = Vec::new();
        for _ in 0..30 {
            let mut stream = connect(&cluster).await;
            let request = format!(
                "POST /v1/batch HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{batch}",
                batch.len()
            );
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut first = [0; 12];
            stream.read_exact(&mut first).await.unwrap();
            assert_eq!(&first, b"HTTP/1.1 200");
            unread.push(stream);
        }
        let used = cluster.nodes[0].app().body_memory.used();
        // Reads that were under way when the memory was full may exceed it.
        assert!(used > 10 << 20 && used < 24 << 20, "{used} bytes of answers");
        let refused = cluster.send(0, Request::get(KEY)).await;
        assert_eq!((refused.status, refused.retry_after), (503, Some(1)), "{}", text(&refused));
        drop(unread);
        until("the value can be read again", async || {
            match cluster.send(0, Request::get(KEY)).await.status {
                200 => Ok(()),
                status => Err(status.to_string()),
            }
        })
        .await;
        cluster.stop().await;
    });
}

#[test]
fn silent_connections_do_not_keep_others_out() {
    run_alone(async {
        let cluster = Cluster::start(1, |config| config.limits.connections = 1_000).await;
        let mut silent = Vec::new();
        for at in 0..2_500 {
            let connected = time::timeout(Duration::from_secs(120), connect(&cluster)).await;
            silent.push(connected.unwrap_or_else(|_| panic!("the connection {at} was not taken")));
        }
        for target in ["/health/live", "/health/ready", "/metrics"] {
            assert_eq!(cluster.send(0, Request::get(target)).await.status, 200, "{target}");
        }
        until("a client is served", async || {
            let answer = cluster.send(0, Request::put(KEY, "1")).await;
            if answer.status == 200 { Ok(()) } else { Err(text(&answer).to_owned()) }
        })
        .await;
        let open = cluster.nodes[0].http_connections();
        assert!(open <= 1_000 + starling::http::server::EXTRA_CONNECTIONS, "{open} are open");
        cluster.stop().await;
    });
}

#[test]
fn health_checks_and_metrics_have_reserved_connections() {
    run(async {
        let cluster = Cluster::start(1, |config| config.limits.connections = 8).await;
        // Connections in the middle of a request are not closed as idle.
        let busy: Vec<TcpStream> = until("further clients get 503", async || {
            let mut busy = Vec::new();
            for _ in 0..8 {
                let mut stream = connect(&cluster).await;
                let part = b"GET /health/live HTTP/1.1\r\nhost: localhost\r\n";
                stream.write_all(part).await.unwrap();
                busy.push(stream);
            }
            // After a second they count as slow, and one is closed for a new client.
            let answer = cluster.send(0, Request::get(KEY)).await;
            match (answer.status, answer.retry_after) {
                (503, Some(1)) => Ok(busy),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        for target in ["/health/live", "/health/ready", "/metrics"] {
            assert_eq!(cluster.send(0, Request::get(target)).await.status, 200, "{target}");
        }
        drop(busy);
        cluster.stop().await;
    });
}

#[test]
fn slow_uploads_do_not_count_as_requests_in_flight() {
    run(async {
        let cluster = Cluster::start(1, |config| config.limits.requests_in_flight = 16).await;
        let mut slow = Vec::new();
        for _ in 0..200 {
            let mut stream = connect(&cluster).await;
            let part =
                "PUT /v1/kv/b/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 9\r\n\r\n\"ha";
            stream.write_all(part.as_bytes()).await.unwrap();
            slow.push(stream);
        }
        for value in 0..20 {
            let put = cluster.send(0, Request::put(KEY, value.to_string())).await;
            assert_eq!(put.status, 200, "{}", text(&put));
        }
        slow[7].write_all(b"lf ok\"").await.unwrap();
        let mut answer = [0; 12];
        slow[7].read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 200", "the slow upload was not answered");
        drop(slow);
        cluster.stop().await;
    });
}

#[test]
fn client_can_read_why_its_large_body_was_refused() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        let length = 24 << 20;
        for (target, more) in [
            (format!("PUT {KEY}"), format!("content-length: {length}\r\n")),
            (format!("PUT {KEY}"), "transfer-encoding: chunked\r\n".to_owned()),
            ("POST /v1/batch".to_owned(), format!("content-length: {length}\r\n")),
        ] {
            let mut stream = connect(&cluster).await;
            let head = format!("{target} HTTP/1.1\r\nhost: localhost\r\n{more}\r\n");
            stream.write_all(head.as_bytes()).await.unwrap();
            // Like many clients, send everything before reading.
            if more.starts_with("transfer") {
                stream.write_all(format!("{length:x}\r\n").as_bytes()).await.unwrap();
            }
            let part = vec![b' '; 1 << 20];
            for _ in 0..length / part.len() {
                stream.write_all(&part).await.unwrap();
            }
            let answer = rest(&mut stream).await;
            assert_eq!(status(&answer), 413, "{target}, {more}: {answer}");
            assert!(answer.contains("connection: close"), "{answer}");
        }
        cluster.stop().await;
    });
}

#[test]
fn no_100_continue_for_a_body_that_will_be_refused() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        let put = |target: &str, length: usize| {
            format!(
                "PUT {target} HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\n\
                 content-length: {length}\r\n\r\n"
            )
        };
        for (target, length, expected) in
            [(KEY, 20_000, 413), ("/v1/kv/users/ada?w=most", 10, 400), ("/v1/batch", 10, 405)]
        {
            assert_eq!(status(&say(&cluster, &put(target, length)).await), expected);
        }
        let mut wanted = connect(&cluster).await;
        wanted.write_all(put(KEY, 1).as_bytes()).await.unwrap();
        let mut asked = [0; 25];
        wanted.read_exact(&mut asked).await.unwrap();
        assert_eq!(&asked, b"HTTP/1.1 100 Continue\r\n\r\n");
        wanted.write_all(b"7").await.unwrap();
        let mut answer = [0; 12];
        wanted.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 200");
        cluster.stop().await;
    });
}

#[test]
fn refused_small_body_leaves_the_connection_open() {
    run(async {
        let cluster = Cluster::start(1, |_| {}).await;
        let both = format!(
            "PUT {KEY}?w=most HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\n1\
             GET /health/live HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n"
        );
        let answers = say(&cluster, &both).await;
        assert_eq!(status(&answers), 400);
        assert!(answers.contains("HTTP/1.1 200 OK"), "{answers}");
        cluster.stop().await;
    });
}
