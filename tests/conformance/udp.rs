//! Rows: datagrams.

use std::net::SocketAddr;
use std::time::Duration;

use starling::runtime::net::UdpSocket;
use starling::runtime::time;

use crate::row;
use crate::world::World;

async fn socket(world: &World) -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind(SocketAddr::new(world.ip(), 0)).await.unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

#[test]
fn datagrams_have_boundaries_and_a_sender() {
    row(&["one, from a: true", "", "three"], async |world, notes| {
        let ((a, a_address), (b, b_address)) = (socket(&world).await, socket(&world).await);
        for text in ["one", "", "three"] {
            a.send_to(text.as_bytes(), b_address).await.unwrap();
        }
        let mut buf = [0; 64];
        let (len, from) = b.recv_from(&mut buf).await.unwrap();
        let text = String::from_utf8_lossy(&buf[..len]).into_owned();
        notes.add(format!("{text}, from a: {}", from == a_address));
        for _ in 0..2 {
            let (len, _) = b.recv_from(&mut buf).await.unwrap();
            notes.add(String::from_utf8_lossy(&buf[..len]));
        }
    });
}

#[test]
fn datagram_longer_than_the_buffer_is_cut() {
    row(&["hel", "next"], async |world, notes| {
        let ((a, _), (b, b_address)) = (socket(&world).await, socket(&world).await);
        a.send_to(b"hello", b_address).await.unwrap();
        a.send_to(b"next", b_address).await.unwrap();
        for size in [3, 8] {
            let mut buf = vec![0; size];
            let (len, _) = b.recv_from(&mut buf).await.unwrap();
            notes.add(String::from_utf8_lossy(&buf[..len]));
        }
    });
}

#[test]
fn datagrams_to_a_closed_port_are_lost() {
    let expected = ["first: ok", "second: ok", "receive: deadline passed"];
    row(&expected, async |world, notes| {
        let ((a, _), (b, b_address)) = (socket(&world).await, socket(&world).await);
        drop(b);
        notes.outcome("first", &a.send_to(b"x", b_address).await);
        time::sleep(Duration::from_millis(20)).await;
        notes.outcome("second", &a.send_to(b"x", b_address).await);
        let mut buf = [0; 8];
        let answer = time::timeout(Duration::from_millis(50), a.recv_from(&mut buf)).await;
        notes.add(format!("receive: {}", answer.unwrap_err()));
    });
}

#[test]
fn too_long_datagrams_are_refused() {
    row(&["65507: ok", "65508: Uncategorized"], async |world, notes| {
        let ((a, _), (_b, b_address)) = (socket(&world).await, socket(&world).await);
        for size in [65_507, 65_508] {
            notes.outcome(&size.to_string(), &a.send_to(&vec![0; size], b_address).await);
        }
    });
}

#[test]
fn receive_is_cancel_safe() {
    row(&["timed out", "kept", "also kept"], async |world, notes| {
        let ((a, _), (b, b_address)) = (socket(&world).await, socket(&world).await);
        let mut buf = [0; 16];
        let early = time::timeout(Duration::from_millis(20), b.recv_from(&mut buf)).await;
        notes.add(if early.is_err() { "timed out" } else { "received" });
        for text in ["kept", "also kept"] {
            a.send_to(text.as_bytes(), b_address).await.unwrap();
        }
        for _ in 0..2 {
            let (len, _) = b.recv_from(&mut buf).await.unwrap();
            notes.add(String::from_utf8_lossy(&buf[..len]));
        }
    });
}

#[test]
fn full_queue_drops_the_latest_datagrams() {
    row(&["some lost: true", "first ones in order: true"], async |world, notes| {
        let ((a, _), (b, b_address)) = (socket(&world).await, socket(&world).await);
        for n in 0..2_000_u32 {
            let mut data = vec![0; 1_000];
            data[..4].copy_from_slice(&n.to_le_bytes());
            a.send_to(&data, b_address).await.unwrap();
        }
        let mut received = Vec::new();
        let mut buf = [0; 1_000];
        while time::timeout(Duration::from_millis(50), b.recv_from(&mut buf)).await.is_ok() {
            received.push(u32::from_le_bytes([buf[0], buf[1], buf[2], buf[3]]));
        }
        notes.add(format!("some lost: {}", received.len() < 2_000));
        let in_order = received.iter().copied().eq(0..u32::try_from(received.len()).unwrap());
        notes.add(format!("first ones in order: {in_order}"));
    });
}

#[test]
fn port_is_free_after_its_socket_was_dropped() {
    row(&["second: AddrInUse", "after drop: ok"], async |world, notes| {
        let (first, address) = socket(&world).await;
        notes.outcome("second", &UdpSocket::bind(address).await);
        drop(first);
        notes.outcome("after drop", &UdpSocket::bind(address).await);
    });
}

#[test]
fn connected_socket_hears_only_its_peer() {
    row(
        &["peer: NotConnected", "cannot send: true", "addresses: true", "ping", "pong"],
        async |world, notes| {
            let ((peer, peer_address), (stranger, _)) =
                (socket(&world).await, socket(&world).await);
            let (own, mut buf) = (UdpSocket::bind("0.0.0.0:0").await.unwrap(), [0; 8]);
            notes.outcome("peer", &own.peer_addr());
            notes.add(format!("cannot send: {}", own.send(b"early").await.is_err()));
            own.connect(peer_address).await.unwrap();
            own.send(b"ping").await.unwrap();
            let (len, from) = peer.recv_from(&mut buf).await.unwrap();
            let known = (own.local_addr().unwrap(), own.peer_addr().unwrap());
            notes.add(format!("addresses: {}", known == (from, peer_address)));
            notes.add(String::from_utf8_lossy(&buf[..len]));
            stranger.send_to(b"noise", from).await.unwrap();
            peer.send_to(b"pong", from).await.unwrap();
            let len = own.recv(&mut buf).await.unwrap();
            notes.add(String::from_utf8_lossy(&buf[..len]));
        },
    );
}

#[test]
fn connected_socket_learns_of_a_closed_port_once() {
    row(&["recv: ConnectionRefused", "send: ok"], async |world, notes| {
        let ((own, _), (other, address)) = (socket(&world).await, socket(&world).await);
        // This closes the port to all others, and no parallel test can take it.
        other.connect(address).await.unwrap();
        own.connect(address).await.unwrap();
        own.send(b"x").await.unwrap();
        notes.outcome("recv", &own.recv(&mut [0]).await);
        own.writable().await.unwrap();
        notes.outcome("send", &own.try_send(b"x"));
    });
}

#[test]
fn peeked_datagram_stays_whole() {
    row(
        &["empty: WouldBlock", "peeked 2", "received 5", "empty: WouldBlock"],
        async |world, notes| {
            let ((a, _), (b, b_address)) = (socket(&world).await, socket(&world).await);
            notes.outcome("empty", &b.try_recv_from(&mut [0]));
            a.writable().await.unwrap();
            a.try_send_to(b"hello", b_address).unwrap();
            b.readable().await.unwrap();
            notes.add(format!("peeked {}", b.peek_from(&mut [0; 2]).await.unwrap().0));
            notes.add(format!("received {}", b.try_recv(&mut [0; 8]).unwrap()));
            notes.outcome("empty", &b.try_peek_from(&mut [0]));
        },
    );
}
