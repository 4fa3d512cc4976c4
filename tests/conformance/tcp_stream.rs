//! Rows: reading and writing an open connection.

use std::net::SocketAddr;
use std::time::Duration;

use starling::runtime::net::{TcpListener, TcpStream};
use starling::runtime::{task, time};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::row;
use crate::world::{World, read_text};

/// Both ends of a new connection: client and server.
pub(crate) async fn pair(world: &World) -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind(SocketAddr::new(world.ip(), 0)).await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (server, _) = listener.accept().await.unwrap();
    (client, server)
}

#[test]
fn half_closed_connection_works_in_the_other_direction() {
    row(&["server: ask, end", "client: answer, end"], async |world, notes| {
        let (mut client, mut server) = pair(&world).await;
        client.write_all(b"ask").await.unwrap();
        client.shutdown().await.unwrap();
        let mut text = String::new();
        server.read_to_string(&mut text).await.unwrap();
        notes.add(format!("server: {text}, end"));
        time::sleep(Duration::from_millis(20)).await;
        server.write_all(b"answer").await.unwrap();
        drop(server);
        let mut text = String::new();
        client.read_to_string(&mut text).await.unwrap();
        notes.add(format!("client: {text}, end"));
    });
}

#[test]
fn end_comes_after_all_bytes() {
    row(&["100000 bytes in order", "end", "end"], async |world, notes| {
        let (mut client, mut server) = pair(&world).await;
        let sent = (0..100_000_u32).map(|n| (n % 251) as u8).collect::<Vec<_>>();
        let copy = sent.clone();
        let writer = task::spawn(async move { client.write_all(&copy).await });
        let mut received = vec![0; sent.len()];
        server.read_exact(&mut received).await.unwrap();
        writer.await.unwrap().unwrap();
        notes.add(format!(
            "{} bytes {}",
            received.len(),
            if received == sent { "in order" } else { "mixed up" }
        ));
        for _ in 0..2 {
            if server.read(&mut [0; 8]).await.unwrap() == 0 {
                notes.add("end");
            }
        }
    });
}

#[test]
fn reads_return_no_more_than_the_buffer_holds() {
    row(&["abc", "def", "ghi", "j"], async |world, notes| {
        let (mut client, mut server) = pair(&world).await;
        client.write_all(b"abcdefghij").await.unwrap();
        time::sleep(Duration::from_millis(20)).await;
        for _ in 0..4 {
            let mut buf = [0; 3];
            let len = server.read(&mut buf).await.unwrap();
            notes.add(String::from_utf8_lossy(&buf[..len]));
        }
    });
}

#[test]
fn writer_waits_for_the_reader_when_buffers_are_full() {
    let expected = ["writer blocked, more than 64 KiB on the way: true", "all bytes arrived: true"];
    row(&expected, async |world, notes| {
        let (mut client, mut server) = pair(&world).await;
        let chunk = vec![7; 16 * 1024];
        let mut written = 0;
        while let Ok(len) = time::timeout(Duration::from_millis(200), client.write(&chunk)).await {
            written += len.unwrap();
            assert!(written < 1 << 30, "the writer never waits");
        }
        let more = written > 64 * 1024;
        notes.add(format!("writer blocked, more than 64 KiB on the way: {more}"));
        let reader = task::spawn(async move {
            let mut all = 0;
            let mut buf = vec![0; 100_000];
            loop {
                match server.read(&mut buf).await.unwrap() {
                    0 => return all,
                    len => all += len,
                }
            }
        });
        client.write_all(&chunk).await.unwrap();
        client.shutdown().await.unwrap();
        let all = reader.await.unwrap();
        notes.add(format!("all bytes arrived: {}", all == written + chunk.len()));
    });
}

#[test]
fn halves_work_in_two_tasks() {
    row(&["echoed: 50000", "read after own end: late"], async |world, notes| {
        let (client, mut server) = pair(&world).await;
        let (mut read, mut write) = client.into_split();
        let echo = task::spawn(async move {
            let mut all = Vec::new();
            server.read_to_end(&mut all).await.unwrap();
            time::sleep(Duration::from_millis(20)).await;
            server.write_all(b"late").await.unwrap();
            all.len()
        });
        let writer = task::spawn(async move { write.write_all(&[1; 50_000]).await });
        writer.await.unwrap().unwrap();
        notes.add(format!("echoed: {}", echo.await.unwrap()));
        let mut text = String::new();
        read.read_to_string(&mut text).await.unwrap();
        notes.add(format!("read after own end: {text}"));
    });
}

#[test]
fn writing_works_after_the_reading_half_was_dropped() {
    row(&["after drop: ok", "peer reads: hello"], async |world, notes| {
        let (client, mut server) = pair(&world).await;
        let (read, mut write) = client.into_split();
        drop(read);
        server.write_all(b"unread").await.unwrap();
        time::sleep(Duration::from_millis(20)).await;
        notes.outcome("after drop", &write.write_all(b"hello").await);
        notes.add(format!("peer reads: {}", read_text(&mut server, 5).await));
    });
}

#[test]
fn write_after_shutdown_fails() {
    row(&["write: BrokenPipe", "shutdown again: ok", "read: late"], async |world, notes| {
        let (mut client, mut server) = pair(&world).await;
        client.shutdown().await.unwrap();
        notes.outcome("write", &client.write(b"x").await);
        notes.outcome("shutdown again", &client.shutdown().await);
        server.write_all(b"late").await.unwrap();
        notes.add(format!("read: {}", read_text(&mut client, 4).await));
    });
}

#[test]
fn empty_write_does_not_end_the_stream() {
    row(&["write: 0", "read: x"], async |world, notes| {
        let (mut client, mut server) = pair(&world).await;
        notes.add(format!("write: {}", client.write(b"").await.unwrap()));
        client.write_all(b"x").await.unwrap();
        notes.add(format!("read: {}", read_text(&mut server, 1).await));
    });
}

#[test]
fn read_is_cancel_safe() {
    row(&["timed out", "read: kept"], async |world, notes| {
        let (mut client, mut server) = pair(&world).await;
        let early = time::timeout(Duration::from_millis(20), server.read(&mut [0; 8])).await;
        notes.add(if early.is_err() { "timed out" } else { "read" });
        client.write_all(b"kept").await.unwrap();
        notes.add(format!("read: {}", read_text(&mut server, 4).await));
    });
}

#[test]
fn borrowed_halves_leave_the_connection_open() {
    row(&["echo, same peer: true", "more"], async |world, notes| {
        let (mut client, mut server) = pair(&world).await;
        client.write_all(b"echo").await.unwrap();
        client.shutdown().await.unwrap();
        let (mut reader, mut writer) = server.split();
        tokio::io::copy(&mut reader, &mut writer).await.unwrap();
        let is_same = reader.peer_addr().unwrap() == writer.peer_addr().unwrap();
        notes.add(format!("{}, same peer: {is_same}", read_text(&mut client, 4).await));
        server.write_all(b"more").await.unwrap();
        notes.add(read_text(&mut client, 4).await);
    });
}

#[test]
fn peek_waits_for_bytes_and_leaves_them() {
    row(&["waits: true", "2 ab", "2 ab", "abc", "end: 0"], async |world, notes| {
        let ((mut client, mut server), mut buf) = (pair(&world).await, [0; 2]);
        let early = time::timeout(Duration::from_millis(20), server.peek(&mut buf)).await;
        notes.add(format!("waits: {}", early.is_err()));
        client.write_all(b"abc").await.unwrap();
        let len = server.peek(&mut buf).await.unwrap();
        notes.add(format!("{len} {}", buf.escape_ascii()));
        let len = server.split().0.peek(&mut buf).await.unwrap();
        notes.add(format!("{len} {}", buf.escape_ascii()));
        notes.add(read_text(&mut server, 3).await);
        drop(client);
        notes.add(format!("end: {}", server.into_split().0.peek(&mut buf).await.unwrap()));
    });
}

#[test]
fn peek_reports_a_reset() {
    row(&["peek: ConnectionReset"], async |world, notes| {
        let (mut client, server) = pair(&world).await;
        client.write_all(b"unread").await.unwrap();
        server.peek(&mut [0]).await.unwrap();
        drop(server);
        notes.outcome("peek", &client.peek(&mut [0]).await);
    });
}

#[test]
fn attempts_never_wait_and_readiness_does() {
    row(&["empty: WouldBlock", "full: WouldBlock", "all arrived: true"], async |world, notes| {
        let ((client, server), mut buf) = (pair(&world).await, vec![0; 1 << 16]);
        notes.outcome("empty", &server.try_read(&mut buf));
        client.writable().await.unwrap();
        let (mut sent, mut received) = (0, 0);
        let full = loop {
            match client.try_write(&buf) {
                Ok(len) => sent += len,
                error => break error,
            }
        };
        notes.outcome("full", &full);
        task::spawn(async move { client.writable().await.unwrap() });
        loop {
            server.readable().await.unwrap();
            match server.try_read(&mut buf) {
                Ok(0) => break,
                Ok(len) => received += len,
                Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock),
            }
        }
        notes.add(format!("all arrived: {}", sent > 0 && received == sent));
    });
}

#[test]
fn a_listener_can_be_polled() {
    row(&["same address: true"], async |world, notes| {
        let listener = TcpListener::bind((world.ip().to_string(), 0)).await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (_, from) = std::future::poll_fn(|cx| listener.poll_accept(cx)).await.unwrap();
        notes.add(format!("same address: {}", from == client.local_addr().unwrap()));
    });
}
