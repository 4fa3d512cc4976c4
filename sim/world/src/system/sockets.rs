//! The state of sockets, as `poll` and `getsockopt` tell it.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::Context;

use bytes::Bytes;

use crate::net::address::Reuse;
use crate::net::connection::{Fin, State};
use crate::net::tuning::Tuning;
use crate::net::{TcpListener, TcpStream, UdpSocket};
use crate::process::when_alive;
use crate::world;

/// What a TCP connection can do now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamState {
    /// The handshake is under way.
    pub is_connecting: bool,
    /// The bytes that a read would get.
    pub unread: usize,
    /// The peer has ended its stream.
    pub is_ended: bool,
    /// A write would not wait.
    pub is_writable: bool,
    /// Both streams have ended, or the connection is broken.
    pub is_closed: bool,
    /// It has an error that no call has returned yet.
    pub has_error: bool,
}

/// Begins to connect, and does not wait for the answer.
///
/// # Errors
/// `AddrInUse` if no port is free.
pub async fn begin_connect(address: SocketAddr) -> io::Result<TcpStream> {
    begin_tuned(address, None, Tuning::default()).await
}

/// Like [`begin_connect`], with settings, and from `port` if there is one.
///
/// # Errors
/// `AddrInUse` if that port has a connection, or no port is free.
pub async fn begin_tuned(
    address: SocketAddr,
    port: Option<u16>,
    tuning: Tuning,
) -> io::Result<TcpStream> {
    let stream =
        TcpStream { end: when_alive(|w, owner| w.open(owner, address, port, tuning)).await? };
    tune_stream(&stream, tuning);
    Ok(stream)
}

/// Like [`TcpListener::bind`], with options.
///
/// # Errors
/// `AddrInUse`, `AddrNotAvailable`.
pub async fn bind_listener(address: SocketAddr, reuse: Reuse) -> io::Result<TcpListener> {
    TcpListener::bind_with(address, reuse).await
}

/// Like [`UdpSocket::bind`]. Each of the two options lets it share its address.
///
/// # Errors
/// `AddrInUse`, `AddrNotAvailable`.
pub async fn bind_socket(address: SocketAddr, reuse: Reuse) -> io::Result<UdpSocket> {
    UdpSocket::bind_with(address, reuse != Reuse::Nothing).await
}

/// Replaces the settings of `stream`.
pub fn tune_stream(stream: &TcpStream, tuning: Tuning) {
    world::with(|w| w.tune(stream.end.id, tuning));
}

/// Replaces the settings of `listener`. Keepalive of a connection begins with [`tune_stream`].
pub fn tune_listener(listener: &TcpListener, tuning: Tuning) {
    world::with(|w| w.net.listeners.get_mut(listener.id).map(|listener| listener.tuning = tuning));
}

/// The state of `stream`. `cx` is woken when more arrives, and when it becomes writable.
pub fn stream_state(stream: &TcpStream, cx: &Context<'_>) -> StreamState {
    world::with(|w| {
        let Some(c) = w.net.connections.get_mut(stream.end.id) else {
            return StreamState::default();
        };
        let buffer = c.tuning.send_buffer(&w.net.tcp);
        let (is_broken, is_shut) = (c.state == State::Broken, c.out.fin != Fin::Open);
        let is_connecting = !is_broken && c.state != State::Established;
        let is_writable = !is_connecting && (is_broken || is_shut || c.out.room(buffer) > 0);
        c.wait_to_read(cx);
        if !is_writable {
            c.wait_to_write(cx);
        }
        StreamState {
            is_connecting,
            unread: c.incoming.unread(),
            is_ended: is_broken || c.incoming.fin,
            is_writable,
            is_closed: is_broken || is_shut && c.incoming.fin,
            has_error: c.error.is_some(),
        }
    })
}

/// Takes the number of the error that no call has returned yet.
pub fn take_error(stream: &TcpStream) -> Option<i32> {
    world::with(|w| w.net.connections.get_mut(stream.end.id)?.error.take())
}

/// Copies up to `limit` bytes, which stay unread.
pub fn peek(stream: &TcpStream, limit: usize) -> Vec<u8> {
    world::with(|w| w.net.connections.get(stream.end.id).map(|c| c.incoming.peek(limit)))
        .unwrap_or_default()
}

/// Resets the connection. For a destructor too.
pub fn reset(stream: &TcpStream) {
    world::try_with(|w| w.abort_connection(stream.end.id));
}

/// True if a connection waits to be accepted. `cx` is woken by the next one.
pub fn has_waiting(listener: &TcpListener, cx: &Context<'_>) -> bool {
    world::with(|w| {
        let Some(listener) = w.net.listeners.get_mut(listener.id) else { return false };
        listener.waiters.add(cx);
        listener.queue.iter().any(|id| w.net.connections.get(*id).is_some())
    })
}

/// The next datagram with its sender. It stays unread. `cx` is woken by the next one that arrives.
pub fn peek_datagram(socket: &UdpSocket, cx: &Context<'_>) -> Option<(SocketAddr, Bytes)> {
    world::with(|w| {
        let socket = w.net.sockets.get_mut(socket.id)?;
        socket.waiters.add(cx);
        socket.queue.front().cloned()
    })
}

/// Tells the kernel the `peer` to which `socket` is connected.
pub fn set_peer(socket: &UdpSocket, peer: Option<SocketAddr>) {
    world::with(|w| w.net.sockets.get_mut(socket.id).map(|socket| socket.peer = peer));
}

/// Accesses the flag that is set when a datagram to the peer of `socket` has met a closed port.
pub fn refusal(socket: &UdpSocket, access: fn(&mut bool) -> bool) -> bool {
    world::with(|w| {
        w.net.sockets.get_mut(socket.id).is_some_and(|socket| access(&mut socket.is_refused))
    })
}

/// The address from which this machine reaches `ip`.
pub fn source_ip(ip: IpAddr) -> IpAddr {
    world::with(|w| w.source_ip(w.current().machine, ip))
}

/// The address of each machine, with its names in DNS.
pub fn hosts() -> Vec<(IpAddr, Vec<String>)> {
    world::with(|w| {
        let (here, mut hosts) = (w.current().machine, Vec::new());
        for (id, machine) in (0..).map(crate::process::MachineId).zip(&w.machines).skip(1) {
            let ip = if id == here { machine.ip } else { w.record(here, id) };
            hosts.push((ip, [std::slice::from_ref(&machine.name), &machine.aliases].concat()));
        }
        hosts
    })
}
