//! Free addresses for nodes that start later or restart.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

/// Below the ports that systems give to clients (from 32768 on Linux, from 49152 elsewhere). So no
/// client connection can take a port before its node starts, or while the node is down.
const PORTS: std::ops::Range<u16> = 10_000..32_000;

/// Returns a loopback address that no process uses and that no other call returns. Test processes
/// that run at the same time begin at different ports.
pub(crate) fn free() -> SocketAddr {
    static CALLS: AtomicU16 = AtomicU16::new(0);
    let first = std::process::id().wrapping_mul(101);
    for _ in PORTS {
        let step = u32::from(CALLS.fetch_add(1, Ordering::Relaxed));
        let at = first.wrapping_add(step) % PORTS.len() as u32;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, PORTS.start + at as u16));
        if TcpListener::bind(address).is_ok() {
            return address;
        }
    }
    panic!("every port in {PORTS:?} is in use");
}
