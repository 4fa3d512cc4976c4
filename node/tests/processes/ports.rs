//! Free addresses for nodes that start later or restart.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

/// Below the ports that systems give to clients (from 32768 on Linux, from 49152 elsewhere). So no
/// client connection can take a port before its node starts, or while the node is down.
const PORTS: std::ops::Range<u16> = 10_000..32_000;

/// The ports from 2000 on that the Fetch Standard blocks, so that no browser or JavaScript client
/// connects to them.
const BLOCKED: [u16; 16] = [
    2049, 3659, 4045, 4190, 5060, 5061, 6000, 6566, 6665, 6666, 6667, 6668, 6669, 6679, 6697, 10080,
];

/// The variable that tells a child where its ports begin, and their number.
const LENT_FROM: &str = "STARLING_TEST_PORTS";
const LENT: u32 = 32;

/// The place of the next port. Test processes that run at the same time begin at different ones.
static NEXT: LazyLock<AtomicU32> = LazyLock::new(|| match std::env::var(LENT_FROM) {
    Ok(first) => AtomicU32::new(first.parse().unwrap()),
    Err(_) => AtomicU32::new(std::process::id().wrapping_mul(101)),
});

/// Returns a loopback address that no process uses and that no other call returns.
pub(crate) fn free() -> SocketAddr {
    for _ in PORTS {
        let at = NEXT.fetch_add(1, Ordering::Relaxed) % PORTS.len() as u32;
        let port = PORTS.start + at as u16;
        if is_free(port) {
            return SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        }
    }
    panic!("every port in {PORTS:?} is in use");
}

/// True if nothing listens on `port`. This must not listen itself: a program that another test
/// starts now would keep a copy of the socket for a moment, and the node could not bind it.
/// A [`BLOCKED`] port is never free.
pub(crate) fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    !BLOCKED.contains(&port) && socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}

/// Gives a `child` that runs one test some ports which this process will not use.
pub(crate) fn lend_to(child: &mut Command) {
    child.env(LENT_FROM, NEXT.fetch_add(LENT, Ordering::Relaxed).to_string());
}
