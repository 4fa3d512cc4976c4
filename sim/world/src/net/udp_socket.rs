//! Datagram sockets, as programs hold them.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::Poll;

use bytes::Bytes;

use super::address::{Target, ToSocketAddrs, errno, os_error};
use super::errors::Call;
use super::udp::{Socket, SocketId};
use crate::process::when_alive;
use crate::world;

/// Largest payload of a datagram in IPv4.
const DATAGRAM_BYTES_MAX: usize = 65_507;

/// A datagram socket.
#[derive(Debug)]
pub struct UdpSocket {
    pub(crate) id: SocketId,
    local: SocketAddr,
}

impl UdpSocket {
    /// Binds to the first address that is possible.
    ///
    /// # Errors
    /// `AddrInUse`, `AddrNotAvailable`.
    pub async fn bind<A: ToSocketAddrs>(addr: A) -> io::Result<UdpSocket> {
        let mut last = io::Error::new(io::ErrorKind::InvalidInput, "no address to bind to");
        for address in addr.target().resolve().await? {
            match Self::bind_with(address, false).await {
                Ok(socket) => return Ok(socket),
                Err(e) => last = e,
            }
        }
        Err(last)
    }

    pub(crate) async fn bind_with(address: SocketAddr, is_shared: bool) -> io::Result<Self> {
        let (id, local) = when_alive(|w, owner| w.bind_socket(owner, address, is_shared)).await?;
        Ok(Self { id, local })
    }

    /// Returns the address that it is bound to.
    ///
    /// # Errors
    /// None in simulation.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.access(|socket| socket.local).unwrap_or(self.local))
    }

    /// Sends a datagram. It may be lost on the way.
    ///
    /// # Errors
    /// `EMSGSIZE` above 65,507 bytes. `InvalidInput` from a loopback address to another machine.
    pub async fn send_to<A: ToSocketAddrs>(&self, buf: &[u8], target: A) -> io::Result<usize> {
        self.try_send_to(buf, first_address(target.target()).await?)
    }

    /// Sends a datagram without a lookup. A simulated socket always has room for it.
    ///
    /// # Errors
    /// Like [`send_to`](Self::send_to).
    pub fn try_send_to(&self, buf: &[u8], target: SocketAddr) -> io::Result<usize> {
        if buf.len() > DATAGRAM_BYTES_MAX {
            return Err(os_error(errno::EMSGSIZE));
        }
        self.access(Socket::take_refusal).transpose()?;
        world::with(|w| w.try_call(Call::SendDatagram, target))?;
        world::with(|w| w.send_datagram(self.id, Bytes::copy_from_slice(buf), target))?;
        Ok(buf.len())
    }

    /// Sets the peer of [`send`](Self::send). From now on, datagrams of others are dropped.
    ///
    /// # Errors
    /// If the name does not resolve.
    pub async fn connect<A: ToSocketAddrs>(&self, addr: A) -> io::Result<()> {
        let peer = first_address(addr.target()).await?;
        world::with(|w| w.connect_socket(self.id, peer));
        Ok(())
    }

    /// Returns the address that it is connected to.
    ///
    /// # Errors
    /// `NotConnected`.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.access(|socket| socket.peer)
            .flatten()
            .ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Sends a datagram to the peer.
    ///
    /// # Errors
    /// `EDESTADDRREQ` without a peer. `ConnectionRefused` once after one has met a closed port.
    pub async fn send(&self, buf: &[u8]) -> io::Result<usize> {
        self.try_send(buf)
    }

    /// The same as [`send`](Self::send).
    ///
    /// # Errors
    /// Like that.
    pub fn try_send(&self, buf: &[u8]) -> io::Result<usize> {
        self.try_send_to(buf, self.peer_addr().map_err(|_| os_error(errno::EDESTADDRREQ))?)
    }

    /// Returns at once: a simulated socket always has room.
    ///
    /// # Errors
    /// None in simulation.
    pub async fn writable(&self) -> io::Result<()> {
        Ok(())
    }

    /// Waits until there is something to receive.
    ///
    /// # Errors
    /// None in simulation.
    pub async fn readable(&self) -> io::Result<()> {
        poll_fn(|cx| self.access(|socket| socket.poll_readable(cx)).unwrap_or(Poll::Pending)).await;
        Ok(())
    }

    /// Waits for the next datagram. Returns the number of bytes that fit into `buf` and the sender;
    /// other bytes are lost. A dropped call loses no datagram.
    ///
    /// # Errors
    /// `ConnectionRefused` once after a datagram to the peer has met a closed port.
    pub async fn recv_from(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.readable().await?;
        self.try_recv_from(buf)
    }

    /// Like [`recv_from`](Self::recv_from), but the datagram stays unread.
    ///
    /// # Errors
    /// Like that.
    pub async fn peek_from(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.readable().await?;
        self.try_peek_from(buf)
    }

    /// Like [`recv_from`](Self::recv_from), without the sender.
    ///
    /// # Errors
    /// Like that.
    pub async fn recv(&self, buf: &mut [u8]) -> io::Result<usize> {
        Ok(self.recv_from(buf).await?.0)
    }

    /// Like [`recv_from`](Self::recv_from), without a wait.
    ///
    /// # Errors
    /// Also `WouldBlock` if no datagram is there.
    pub fn try_recv_from(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let received = self.try_peek_from(buf)?;
        world::with(|w| w.try_call(Call::Receive, received.1))?;
        self.access(Socket::drop_first);
        Ok(received)
    }

    /// Like [`recv`](Self::recv), without a wait.
    ///
    /// # Errors
    /// Also `WouldBlock` if no datagram is there.
    pub fn try_recv(&self, buf: &mut [u8]) -> io::Result<usize> {
        Ok(self.try_recv_from(buf)?.0)
    }

    /// Like [`peek_from`](Self::peek_from), without a wait.
    ///
    /// # Errors
    /// Also `WouldBlock` if no datagram is there.
    pub fn try_peek_from(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.access(|socket| socket.copy_first(buf))
            .unwrap_or(Err(io::ErrorKind::WouldBlock.into()))
    }

    /// `None`: its process has ended.
    fn access<T>(&self, access: impl FnOnce(&mut Socket) -> T) -> Option<T> {
        world::try_with(|w| w.net.sockets.get_mut(self.id).map(access)).flatten()
    }
}

async fn first_address(target: Target) -> io::Result<SocketAddr> {
    let first = target.resolve().await?.into_iter().next();
    first.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "no address to send to"))
}

impl Drop for UdpSocket {
    fn drop(&mut self) {
        world::try_with(|w| w.close_socket(self.id));
    }
}
