//! Listening sockets.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use super::address::{Reuse, ToSocketAddrs, conflicts, errno, free_port, os_error};
use super::connection::ConnId;
use super::errors::Call;
use super::stream::TcpStream;
use super::tuning::Tuning;
use crate::process::{ProcessId, when_alive};
use crate::slab::Id;
use crate::world::{self, Waiters, World};

pub(crate) type ListenerId = Id<Listener>;

/// A listening socket, as the kernel of its machine keeps it.
pub(crate) struct Listener {
    pub(crate) owner: ProcessId,
    pub(crate) local: SocketAddr,
    /// Established connections that the program has not accepted yet.
    pub(crate) queue: VecDeque<ConnId>,
    /// Number of connections that the client has not confirmed yet.
    pub(crate) half_open: usize,
    pub(crate) waiters: Waiters,
    pub(crate) tuning: Tuning,
    pub(crate) reuse: Reuse,
}

/// A socket that accepts connections. Dropping it resets connections that were not accepted.
#[derive(Debug)]
pub struct TcpListener {
    pub(crate) id: ListenerId,
    local: SocketAddr,
}

impl TcpListener {
    /// Listens on the first address that is possible.
    ///
    /// # Errors
    /// `AddrInUse`, `AddrNotAvailable`.
    pub async fn bind<A: ToSocketAddrs>(addr: A) -> io::Result<TcpListener> {
        let mut last = io::Error::new(io::ErrorKind::InvalidInput, "no address to bind to");
        for address in addr.target().resolve().await? {
            match Self::bind_with(address, Reuse::Address).await {
                Ok(listener) => return Ok(listener),
                Err(e) => last = e,
            }
        }
        Err(last)
    }

    pub(crate) async fn bind_with(address: SocketAddr, reuse: Reuse) -> io::Result<Self> {
        let (id, local) = when_alive(|w, owner| w.listen(owner, address, reuse)).await?;
        Ok(Self { id, local })
    }

    /// Returns the address that it listens on.
    ///
    /// # Errors
    /// None in simulation.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    /// Waits for the next connection. A dropped call loses no connection.
    ///
    /// # Errors
    /// Only under the fault `socket_errors`.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    /// Polls [`accept`](Self::accept).
    pub fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        world::with(|w| {
            let next = w.net.listeners.get(self.id).and_then(|listener| listener.queue.front());
            if let Some(peer) = next.and_then(|id| w.net.connections.get(*id)).map(|c| c.remote) {
                w.try_call(Call::Accept, peer)?;
            }
            let Some(listener) = w.net.listeners.get_mut(self.id) else {
                return Poll::Pending;
            };
            while let Some(id) = listener.queue.pop_front() {
                if let Some(c) = w.net.connections.get(id) {
                    let stream = TcpStream::held(id, c.local, c.remote);
                    return Poll::Ready(Ok((stream, c.remote)));
                }
            }
            listener.waiters.add(cx);
            Poll::Pending
        })
    }
}

impl Drop for TcpListener {
    fn drop(&mut self) {
        world::try_with(|w| w.close_listener(self.id));
    }
}

impl World {
    fn listen(
        &mut self,
        owner: ProcessId,
        address: SocketAddr,
        reuse: Reuse,
    ) -> io::Result<(ListenerId, SocketAddr)> {
        self.check_local(owner, address.ip())?;
        if address.port() != 0 && self.is_held(owner.machine, address, reuse) {
            return Err(os_error(errno::EADDRINUSE));
        }
        let listeners = &self.net.listeners;
        let host = &mut self.net.hosts[owner.machine.0 as usize];
        let mut local = address;
        if local.port() == 0 {
            let mut last = host.last_tcp_port;
            let taken = |port| host.active.contains(&port) || host.listeners.contains_key(&port);
            local.set_port(free_port(&mut last, taken)?);
            host.last_tcp_port = last;
        }
        let on_port = host.listeners.entry(local.port()).or_default();
        let bound = |id: &ListenerId| {
            let other = listeners
                .get(*id)
                .filter(|other| [other.reuse, reuse] != [Reuse::Port; 2])
                .map(|listener| listener.local.ip());
            other.is_some_and(|ip| conflicts(ip, local.ip()))
        };
        if on_port.iter().any(bound) {
            return Err(os_error(errno::EADDRINUSE));
        }
        let id = self.net.listeners.insert(Listener {
            owner,
            local,
            queue: VecDeque::new(),
            half_open: 0,
            waiters: Waiters::default(),
            tuning: Tuning::default(),
            reuse,
        });
        on_port.push(id);
        Ok((id, local))
    }

    pub(crate) fn close_listener(&mut self, id: ListenerId) {
        let Some(listener) = self.net.listeners.remove(id) else { return };
        let host = self.net.host(listener.owner.machine);
        if let Some(on_port) = host.listeners.get_mut(&listener.local.port()) {
            on_port.retain(|other| *other != id);
            if on_port.is_empty() {
                host.listeners.remove(&listener.local.port());
            }
        }
        for waiting in listener.queue {
            self.abort_connection(waiting);
        }
        let half_open = super::connection::State::SynReceived(id);
        for waiting in self.net.connections.ids_where(|c| c.state == half_open) {
            self.forget(waiting);
        }
    }
}
