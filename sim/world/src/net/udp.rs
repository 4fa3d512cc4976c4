//! Datagrams. Their link may lose, duplicate or reorder them. They are dropped if the receiver's
//! queue is full, or if they are too large for a link between machines.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use bytes::Bytes;
use starling_events::world as events;

use super::address::{conflicts, errno, free_port, os_error, receiver};
use super::kernel::{InFlight, Packet};
use crate::process::{MachineId, ProcessId};
use crate::slab::Id;
use crate::tap::Write;
use crate::world::{self, Waiters, World};

pub(crate) type SocketId = Id<Socket>;

/// A datagram socket, as the kernel of its machine keeps it.
pub(crate) struct Socket {
    pub(crate) owner: ProcessId,
    pub(super) local: SocketAddr,
    pub(crate) queue: VecDeque<(SocketAddr, Bytes)>,
    queued_bytes: usize,
    is_shared: bool,
    /// Only a connected socket learns that a port is closed.
    pub(crate) peer: Option<SocketAddr>,
    /// The program has connected it through the facade. The kernel of guests has its own rules.
    is_connected: bool,
    /// It has learnt that, and no call has returned the error yet.
    pub(crate) is_refused: bool,
    pub(crate) waiters: Waiters,
}

/// Largest payload that fits an Ethernet frame. Links between machines do not fragment.
const LINK_BYTES_MAX: usize = 1_472;
/// Default receive buffer of Linux.
const QUEUE_BYTES_MAX: usize = 212_992;
/// Bytes that Linux counts for each datagram in the buffer beside its payload.
const DATAGRAM_OVERHEAD: usize = 768;

impl Socket {
    pub(super) fn poll_readable(&mut self, cx: &Context<'_>) -> Poll<()> {
        if !self.queue.is_empty() || self.is_connected && self.is_refused {
            return Poll::Ready(());
        }
        self.waiters.add(cx);
        Poll::Pending
    }

    pub(super) fn take_refusal(&mut self) -> io::Result<()> {
        if self.is_connected && std::mem::take(&mut self.is_refused) {
            return Err(os_error(errno::ECONNREFUSED));
        }
        Ok(())
    }

    /// Returns the number of bytes that fit into `buf`, and the sender.
    pub(super) fn copy_first(&mut self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.take_refusal()?;
        let (source, data) = self.queue.front().ok_or(io::ErrorKind::WouldBlock)?;
        let len = data.len().min(buf.len());
        buf[..len].copy_from_slice(&data[..len]);
        Ok((len, *source))
    }

    pub(super) fn drop_first(&mut self) {
        if let Some((_, data)) = self.queue.pop_front() {
            self.queued_bytes -= data.len() + DATAGRAM_OVERHEAD;
        }
    }
}

impl World {
    pub(super) fn bind_socket(
        &mut self,
        owner: ProcessId,
        address: SocketAddr,
        is_shared: bool,
    ) -> io::Result<(SocketId, SocketAddr)> {
        self.check_local(owner, address.ip())?;
        let sockets = &self.net.sockets;
        let host = &mut self.net.hosts[owner.machine.0 as usize];
        let mut local = address;
        if local.port() == 0 {
            let mut last = host.last_udp_port;
            local.set_port(free_port(&mut last, |port| host.sockets.contains_key(&port))?);
            host.last_udp_port = last;
        }
        let on_port = host.sockets.entry(local.port()).or_default();
        let bound = |id: &SocketId| {
            let other = sockets
                .get(*id)
                .filter(|other| !(other.is_shared && is_shared))
                .map(|socket| socket.local.ip());
            other.is_some_and(|ip| conflicts(ip, local.ip()))
        };
        if on_port.iter().any(bound) {
            return Err(os_error(errno::EADDRINUSE));
        }
        let id = self.net.sockets.insert(Socket {
            owner,
            local,
            queue: VecDeque::new(),
            queued_bytes: 0,
            peer: None,
            is_connected: false,
            is_refused: false,
            is_shared,
            waiters: Waiters::default(),
        });
        on_port.push(id);
        Ok((id, local))
    }

    pub(super) fn connect_socket(&mut self, id: SocketId, mut peer: SocketAddr) {
        let Some(here) = self.net.sockets.get(id).map(|socket| socket.owner.machine) else {
            return;
        };
        let own_ip = self.source_ip(here, peer.ip());
        let socket = self.net.sockets.get_mut(id).expect("found just now");
        for address in [&mut socket.local, &mut peer] {
            if address.ip().is_unspecified() {
                address.set_ip(own_ip);
            }
        }
        (socket.peer, socket.is_connected) = (Some(peer), true);
    }

    pub(super) fn send_datagram(
        &mut self,
        id: SocketId,
        data: Bytes,
        target: SocketAddr,
    ) -> io::Result<()> {
        let Some(socket) = self.net.sockets.get(id) else { return Ok(()) };
        let (here, local) = (socket.owner.machine, socket.local);
        self.trace.payload(&data);
        let mut target = self.forwarded(here, target);
        let source_ip = self.source_ip(here, target.ip());
        if target.ip().is_unspecified() {
            target.set_ip(source_ip);
        }
        let there = self.machine_at(here, target.ip());
        if self.is_localhost(local.ip()) && there != Some(here) {
            return Err(os_error(errno::EINVAL));
        }
        let ip = if local.ip().is_unspecified() { source_ip } else { local.ip() };
        let source = SocketAddr::new(ip, local.port());
        let Some(there) = there else { return Ok(()) };
        if there != here && data.len() > LINK_BYTES_MAX {
            self.emit_of_machine(
                here,
                events::DatagramTooLarge { to: there.0, bytes: data.len() }.pack(),
            );
            return Ok(());
        }
        self.net.has_carried_datagrams |= there != here && there != MachineId::HARNESS;
        let bytes = data.clone();
        let send = move |w: &mut Self| {
            // A tap may have killed the sender.
            if w.net.sockets.get(id).is_some() {
                w.step(here, crate::aim::Step::Sent(there, data.len()));
                let packet = Packet::Datagram { source, target, data: data.clone() };
                w.transmit(InFlight { from: here, to: there, packet });
            }
        };
        match self.tap_of(here).filter(|_| here != there) {
            None => send(self),
            Some(tap) => self.run_after_borrow(move || {
                let write = Write { from: here, to: there, direction: None, bytes: &bytes };
                tap.write(&write, &|| world::with(&send));
            }),
        }
        Ok(())
    }

    pub(crate) fn datagram_arrives(
        &mut self,
        (from, to): (MachineId, MachineId),
        source: SocketAddr,
        target: SocketAddr,
        data: Bytes,
    ) {
        let sockets = self.net.hosts[to.0 as usize].sockets.get(&target.port());
        let bound = |id: &SocketId| {
            let socket = self.net.sockets.get(*id)?;
            (!socket.is_connected || socket.peer == Some(source)).then(|| (*id, socket.local.ip()))
        };
        let found = receiver(sockets.into_iter().flatten().filter_map(bound), source, target.ip());
        let Some(socket) = found.and_then(|id| self.net.sockets.get_mut(id)) else {
            self.emit_of_machine(to, events::DatagramToClosedPort { port: target.port() }.pack());
            let senders = self.net.hosts[from.0 as usize].sockets.get(&source.port());
            let is_connected = |id: &&SocketId| {
                self.net.sockets.get(**id).is_some_and(|one| one.peer == Some(target))
            };
            if let Some(&id) = senders.into_iter().flatten().find(is_connected) {
                self.transmit(InFlight {
                    from: to,
                    to: from,
                    packet: Packet::Unreachable { to: id },
                });
            }
            return;
        };
        if socket.queued_bytes + data.len() + DATAGRAM_OVERHEAD > QUEUE_BYTES_MAX {
            self.emit_of_machine(to, events::DatagramQueueFull { port: target.port() }.pack());
            return;
        }
        socket.queued_bytes += data.len() + DATAGRAM_OVERHEAD;
        socket.queue.push_back((source, data));
        socket.waiters.wake(&mut self.wake);
    }

    pub(crate) fn unreachable_arrives(&mut self, id: SocketId) {
        if let Some(socket) = self.net.sockets.get_mut(id) {
            socket.is_refused = true;
            socket.waiters.wake(&mut self.wake);
        }
    }

    pub(crate) fn close_socket(&mut self, id: SocketId) {
        let Some(socket) = self.net.sockets.remove(id) else { return };
        let host = self.net.host(socket.owner.machine);
        if let Some(on_port) = host.sockets.get_mut(&socket.local.port()) {
            on_port.retain(|other| *other != id);
            if on_port.is_empty() {
                host.sockets.remove(&socket.local.port());
            }
        }
    }
}
