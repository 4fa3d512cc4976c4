//! Sockets of the simulated machines, with tokio's names.
//!
//! Programs hold a `stream`, `listener` or `udp` socket. Their machine's kernel keeps one end of
//! each TCP `connection` and runs the protocol (`tcp`). `kernel` carries packets between machines.

pub(crate) mod address;
pub(crate) mod connection;
pub mod dead;
mod delayed_ack;
pub(crate) mod direction;
pub mod divert;
pub mod errors;
pub(crate) mod kernel;
pub(crate) mod listener;
pub mod middlebox;
pub mod names;
mod readiness;
mod short;
pub(crate) mod stream;
pub(crate) mod tcp;
mod time_wait;
pub(crate) mod tuning;
pub(crate) mod udp;
mod udp_socket;

pub use address::{ToSocketAddrs, lookup_host};
pub use listener::TcpListener;
pub use stream::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, TcpStream, WriteHalf};
pub use udp_socket::UdpSocket;

/// True: these sockets exist only within the simulation's process.
pub const IS_ISOLATED: bool = true;

/// Returns the limit of open files and sockets. Simulated machines have none.
pub const fn descriptors_max() -> usize {
    usize::MAX
}

/// Does nothing: only the command line waits long enough for it, and that runs as a guest.
pub const fn keep_alive(_stream: &TcpStream) -> std::io::Result<()> {
    Ok(())
}

/// True once a machine has sent a datagram to another one.
pub fn has_carried_datagrams() -> bool {
    crate::world::with(|w| w.net.has_carried_datagrams)
}
