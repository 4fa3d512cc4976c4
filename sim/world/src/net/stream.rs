//! TCP connections, as programs hold them.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::address::{ToSocketAddrs, errno, free_port, os_error};
use super::connection::{ConnId, Connection, Ends, Fin, State};
use super::errors::Call;
use super::tuning::Tuning;
use crate::process::{MachineId, ProcessId, when_alive};
use crate::tap::Write;
use crate::world::{self, World};

/// A TCP connection. Dropping it ends the stream, or resets it if unread bytes are left.
#[derive(Debug)]
pub struct TcpStream {
    pub(crate) end: End,
}

/// The reading half of a [`TcpStream`]. The connection closes when both halves are dropped.
#[derive(Debug)]
pub struct OwnedReadHalf {
    pub(super) end: Arc<End>,
}

/// The writing half of a [`TcpStream`]. Dropping it ends the outgoing stream.
#[derive(Debug)]
pub struct OwnedWriteHalf {
    pub(super) end: Arc<End>,
}

/// The reading half of a borrowed [`TcpStream`].
#[derive(Debug)]
pub struct ReadHalf<'a> {
    pub(super) end: &'a End,
}

/// The writing half of a borrowed [`TcpStream`]. Dropping it leaves the stream open.
#[derive(Debug)]
pub struct WriteHalf<'a> {
    pub(super) end: &'a End,
}

impl TcpStream {
    /// Connects to the first address that answers.
    ///
    /// # Errors
    /// `ConnectionRefused` if the machine has no listener. `TimedOut` if there is no answer for
    /// [`give_up_after`](crate::tcp::TcpSpec::give_up_after).
    pub async fn connect<A: ToSocketAddrs>(addr: A) -> io::Result<TcpStream> {
        let mut last = io::Error::new(io::ErrorKind::InvalidInput, "no address to connect to");
        for address in addr.target().resolve().await? {
            // Dropping this future closes the connection.
            let open = |w: &mut World, owner| w.open(owner, address, None, Tuning::default());
            let stream = TcpStream { end: when_alive(open).await? };
            match poll_fn(|cx| stream.end.poll_connected(cx)).await {
                Ok(()) => return Ok(stream),
                Err(e) => last = e,
            }
        }
        Err(last)
    }

    pub(crate) const fn held(id: ConnId, local: SocketAddr, remote: SocketAddr) -> Self {
        Self { end: End { id, local, remote } }
    }

    /// Returns the peer's address.
    ///
    /// # Errors
    /// None in simulation.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.end.remote)
    }

    /// Returns the own address.
    ///
    /// # Errors
    /// None in simulation.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.end.local)
    }

    /// Does nothing: the simulated kernel never waits for more bytes before it sends.
    ///
    /// # Errors
    /// None in simulation.
    pub fn set_nodelay(&self, _nodelay: bool) -> io::Result<()> {
        Ok(())
    }

    /// Splits the connection into halves for one task.
    pub fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        (ReadHalf { end: &self.end }, WriteHalf { end: &self.end })
    }

    /// Splits the connection into halves for different tasks.
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        let end = Arc::new(self.end);
        (OwnedReadHalf { end: end.clone() }, OwnedWriteHalf { end })
    }
}

macro_rules! addresses {
    ($half:ty) => {
        impl $half {
            /// Returns the peer's address.
            ///
            /// # Errors
            /// None in simulation.
            pub fn peer_addr(&self) -> io::Result<SocketAddr> {
                Ok(self.end.remote)
            }

            /// Returns the own address.
            ///
            /// # Errors
            /// None in simulation.
            pub fn local_addr(&self) -> io::Result<SocketAddr> {
                Ok(self.end.local)
            }
        }
    };
}

addresses!(OwnedReadHalf);
addresses!(OwnedWriteHalf);
addresses!(ReadHalf<'_>);
addresses!(WriteHalf<'_>);

impl Drop for OwnedWriteHalf {
    fn drop(&mut self) {
        world::try_with(|w| w.finish_writing(self.end.id));
    }
}

macro_rules! reads {
    ($stream:ty) => {
        impl AsyncRead for $stream {
            fn poll_read(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buf: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                self.end.poll_read(cx, buf)
            }
        }
    };
}

macro_rules! writes {
    ($stream:ty) => {
        impl AsyncWrite for $stream {
            fn poll_write(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buf: &[u8],
            ) -> Poll<io::Result<usize>> {
                self.end.poll_write(cx, &[io::IoSlice::new(buf)])
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bufs: &[io::IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                self.end.poll_write(cx, bufs)
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            /// Does nothing: data is sent on write.
            fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                Poll::Ready(Ok(()))
            }

            fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                world::with(|w| w.finish_writing(self.end.id));
                Poll::Ready(Ok(()))
            }
        }
    };
}

reads!(TcpStream);
reads!(OwnedReadHalf);
reads!(ReadHalf<'_>);
writes!(WriteHalf<'_>);
writes!(TcpStream);
writes!(OwnedWriteHalf);

/// One end of a connection. Dropping it closes the connection. In a dead process its id leads
/// nowhere, and all calls stay pending: the calling task will be dropped soon.
#[derive(Debug)]
pub(crate) struct End {
    pub(crate) id: ConnId,
    local: SocketAddr,
    remote: SocketAddr,
}

impl Drop for End {
    fn drop(&mut self) {
        world::try_with(|w| w.close_connection(self.id));
    }
}

impl End {
    pub(super) fn poll_connected(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        world::with(|w| {
            let Some(c) = w.net.connections.get_mut(self.id) else { return Poll::Pending };
            match (c.state, c.error.take()) {
                (_, Some(error)) => Poll::Ready(Err(os_error(error))),
                (State::Established, None) => Poll::Ready(Ok(())),
                (State::SynSent | State::SynReceived(_) | State::Broken, None) => {
                    c.wait_to_write(cx);
                    Poll::Pending
                }
            }
        })
    }

    pub(super) fn poll_read(
        &self,
        cx: &Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if buf.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        world::with(|w| {
            if w.net.connections.get(self.id).is_some_and(|c| c.incoming.unread() > 0) {
                w.try_call(Call::Receive, self.remote)?;
            }
            let limit = w.read_limit(self.id, buf.remaining(), cx);
            let Some(c) = w.net.connections.get_mut(self.id) else { return Poll::Pending };
            if c.incoming.unread() > 0 {
                c.incoming.read(limit, |bytes| buf.put_slice(bytes));
                w.announce_if_useful(self.id);
                return Poll::Ready(Ok(()));
            }
            let end = c.poll_end();
            if end.is_pending() {
                c.wait_to_read(cx);
            }
            end.map_err(os_error)
        })
    }

    pub(super) fn poll_write(
        &self,
        cx: &Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let wanted = bufs.iter().map(|buf| buf.len()).sum::<usize>();
        let mut tapped = None;
        let written = world::with(|w| {
            w.try_call(Call::Write, self.remote)?;
            let limit = w.write_limit(self.id, wanted, cx);
            let Some(c) = w.net.connections.get_mut(self.id) else { return Poll::Pending };
            if c.is_muted {
                return Poll::Ready(Ok(wanted));
            }
            let buffer = c.tuning.send_buffer(&w.net.tcp);
            if (c.incoming.fin || c.state == State::Broken)
                && w.net.hosts[c.here.0 as usize].active.contains(&c.local.port())
            {
                w.net.diversions.stale_writes += 1;
            }
            if let Err(error) = c.check_writable() {
                return Poll::Ready(Err(os_error(error)));
            }
            let room = c.out.room(buffer).min(limit);
            if wanted == 0 {
                return Poll::Ready(Ok(0));
            }
            if room == 0 {
                c.wait_to_write(cx);
                return Poll::Pending;
            }
            let data = gather(bufs, room);
            w.trace.payload(&data);
            let (here, there) = (c.here, c.there);
            if let Some(tap) = w.tap_of(here).filter(|_| here != there)
                && let Some(direction) = w.direction_from(self.id)
            {
                tapped = Some((tap, [here, there], direction, data));
            } else {
                w.send_bytes(self.id, data);
            }
            Poll::Ready(Ok(room))
        });
        if let Some((tap, [from, to], direction, data)) = tapped {
            let write = Write { from, to, direction: Some(direction), bytes: &data };
            tap.write(&write, &|| world::with(|w| w.send_bytes(self.id, data.clone())));
        }
        written
    }
}

/// Copies the first `len` bytes of all buffers together.
fn gather(bufs: &[io::IoSlice<'_>], len: usize) -> Bytes {
    let mut all = BytesMut::with_capacity(len);
    for buf in bufs {
        let take = buf.len().min(len - all.len());
        all.extend_from_slice(&buf[..take]);
    }
    all.freeze()
}

impl World {
    /// Sends `data`, unless a tap has just ended or muted the connection.
    pub(super) fn send_bytes(&mut self, id: ConnId, data: Bytes) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        if c.is_muted || c.state == State::Broken || c.out.fin != Fin::Open {
            return;
        }
        let (here, there, len) = (c.here, c.there, data.len());
        c.out.push(data);
        self.pump(id);
        self.step(here, crate::aim::Step::Sent(there, len));
    }

    /// Sends the first SYN to `remote`, from the port `bound` or a free one. Returns the new end.
    pub(crate) fn open(
        &mut self,
        owner: ProcessId,
        remote: SocketAddr,
        bound: Option<u16>,
        tuning: Tuning,
    ) -> io::Result<End> {
        self.try_call(Call::Connect, remote)?;
        let end = self.new_end(owner, remote, bound, tuning)?;
        if !self.divert(end.id, owner, tuning) {
            self.send_syn(end.id, 0);
        }
        Ok(end)
    }

    /// Like [`open`](Self::open), but it sends nothing.
    pub(super) fn new_end(
        &mut self,
        owner: ProcessId,
        remote: SocketAddr,
        bound: Option<u16>,
        tuning: Tuning,
    ) -> io::Result<End> {
        if owner == ProcessId::HARNESS {
            return Err(os_error(errno::ENETUNREACH));
        }
        let mut remote =
            self.forwarded(owner.machine, self.behind_localhost(owner.machine, remote));
        let source = self.source_ip(owner.machine, remote.ip());
        if remote.ip().is_unspecified() {
            remote.set_ip(source);
        }
        let there = self.machine_at(owner.machine, remote.ip());
        let host = &mut self.net.hosts[owner.machine.0 as usize];
        let mut port = bound.unwrap_or(host.last_tcp_port);
        if bound.is_none() {
            let taken = |port| host.active.contains(&port) || host.listeners.contains_key(&port);
            free_port(&mut port, taken)?;
            host.last_tcp_port = port;
        }
        if !host.active.insert(port) {
            return Err(os_error(errno::EADDRINUSE));
        }
        let local = SocketAddr::new(source, port);
        // The harness never answers, like an address without a machine.
        let there = there.unwrap_or(MachineId::HARNESS);
        let ends = Ends { here: owner.machine, there, local, remote };
        let new = Connection::new(ends, tuning, &self.net.tcp, self.now());
        let id = self.net.connections.insert(Connection { owner: Some(owner), ..new });
        Ok(End { id, local, remote })
    }
}
