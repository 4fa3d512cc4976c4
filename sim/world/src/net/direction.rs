//! What a [tap](crate::tap) can do to one direction of one connection.

use std::net::SocketAddr;

use bytes::Bytes;
use starling_events::world as events;

use super::connection::{ConnId, Fin, State};
use crate::world::{self, World};

/// A connection, known by the end that has opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub(super) ConnId);

impl ConnectionId {
    /// False once the program that has opened it has closed it, or it is broken.
    pub fn is_open(self) -> bool {
        world::with(|w| {
            let end = w.net.connections.get(self.0);
            end.is_some_and(|end| end.owner.is_some() && end.state != State::Broken)
        })
    }
}

/// One direction of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Direction {
    client: ConnId,
    server: ConnId,
    /// The sender is the end that has accepted the connection.
    pub is_reply: bool,
    /// The address of that end.
    pub server_address: SocketAddr,
}

impl Direction {
    /// It is the same for both directions.
    pub const fn connection(self) -> ConnectionId {
        ConnectionId(self.client)
    }

    /// Resets both ends.
    pub fn reset(self) {
        world::with(|w| [self.client, self.server].map(|end| w.reset_both_ends(end)));
    }

    /// Resets only the sender's end. What it has sent so far still arrives.
    pub fn reset_sender(self) {
        world::with(|w| w.reset_arrives(if self.is_reply { self.server } else { self.client }));
    }

    /// From now on no packet of the connection arrives.
    pub fn drop_in_silence(self) {
        world::with(|w| w.drop_connection([self.client, self.server]));
    }

    /// Breaks only the server's end, as its own timeout would, if that server is a dependency.
    pub fn time_out_at_dependency(self) {
        world::with(|w| {
            let Some(end) = w.net.connections.get(self.server) else { return };
            if w.machines[end.here.0 as usize].disk.is_lossless() {
                w.reset_arrives(self.server);
            }
        });
    }

    /// Keeps its bytes until the [middlebox](super::middlebox) with this `number` is removed.
    pub fn stall(self, number: usize) {
        world::with(|w| w.stall(number, if self.is_reply { self.client } else { self.server }));
    }

    /// Sends `bytes` in place of a write that the tap does not let pass.
    pub fn send(self, bytes: Vec<u8>) {
        if !bytes.is_empty() {
            let sender = if self.is_reply { self.server } else { self.client };
            world::with(|w| w.send_bytes(sender, bytes.into()));
        }
    }

    /// Sends `response` and the end of the stream in place of the server, as a proxy does. What
    /// both programs write from now on is lost.
    pub fn respond(self, response: &[u8]) {
        world::with(|w| {
            for end in [self.client, self.server] {
                if let Some(end) = w.net.connections.get_mut(end) {
                    end.is_muted = true;
                }
            }
            // The last packet of the handshake may still be on its way.
            w.establish(self.server);
            let end = w.net.connections.get_mut(self.server);
            let Some(end) = end.filter(|end| end.out.fin == Fin::Open) else { return };
            end.out.push(Bytes::copy_from_slice(response));
            let (here, there) = (end.here, end.there);
            w.emit_of_machine(here, events::MiddleboxResponded { peer: there.0 }.pack());
            w.finish_writing(self.server);
        });
    }
}

impl World {
    /// The direction in which the end `id` writes.
    pub(super) fn direction_from(&self, id: ConnId) -> Option<Direction> {
        let end = self.net.connections.get(id)?;
        let accepted = &self.net.hosts[end.here.0 as usize].passive;
        Some(if accepted.get(&(end.local.port(), end.remote)) == Some(&id) {
            Direction { client: end.peer?, server: id, is_reply: true, server_address: end.local }
        } else {
            Direction { client: id, server: end.peer?, is_reply: false, server_address: end.remote }
        })
    }
}
