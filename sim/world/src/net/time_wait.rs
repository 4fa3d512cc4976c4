//! Ports that connections keep from being bound, while they are open and in TIME_WAIT.
//!
//! As on Linux, the end that closes first holds its port for 60 s after both have closed. A reset
//! frees it at once. `SO_REUSEADDR` helps only if the old socket had it too.
//!
//! TIME_WAIT does not use up the ports for new outgoing connections.

use std::net::{IpAddr, SocketAddr};

use super::address::{Reuse, conflicts};
use super::connection::{ConnId, Connection, Fin, State};
use crate::process::MachineId;
use crate::world::World;

const TIME_WAIT_NS: u64 = 60_000_000_000;

/// How a connection holds its port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    /// Against any socket.
    Exclusive,
    /// Against a socket without `SO_REUSEADDR` or `SO_REUSEPORT`.
    Shared,
    /// Not at all: it ends at a proxy.
    Nothing,
}

impl Hold {
    pub(crate) const fn of(reuses_address: bool) -> Self {
        if reuses_address { Self::Shared } else { Self::Exclusive }
    }

    fn blocks(self, reuse: Reuse) -> bool {
        self == Self::Exclusive || self == Self::Shared && reuse == Reuse::Nothing
    }
}

/// A connection in TIME_WAIT.
pub(crate) struct TimeWait {
    pub(crate) until_ns: u64,
    hold: Hold,
}

impl Connection {
    /// True if both ends have closed in the orderly way.
    fn is_finished(&self) -> bool {
        self.incoming.fin && self.out.fin == Fin::Confirmed
    }
}

impl World {
    /// Notes that this end is about to send its FIN.
    pub(super) fn note_closing(&mut self, id: ConnId) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        c.has_closed_first = !c.incoming.fin;
    }

    /// Begins the TIME_WAIT of an end that has just been removed, if it has one.
    pub(super) fn begin_time_wait(&mut self, c: &Connection) {
        let is_orderly = c.state == State::Established && c.is_finished();
        if is_orderly && c.has_closed_first && c.hold != Hold::Nothing {
            let wait = TimeWait { until_ns: self.now() + TIME_WAIT_NS, hold: c.hold };
            self.net.host(c.here).time_waits.insert((c.local.port(), c.local.ip()), wait);
        }
    }

    /// True if a connection keeps a socket with these options from binding to `address`.
    pub(super) fn is_held(&self, machine: MachineId, address: SocketAddr, reuse: Reuse) -> bool {
        let host = &self.net.hosts[machine.0 as usize];
        let is_at = |port: u16, ip: IpAddr| port == address.port() && conflicts(ip, address.ip());
        for ((port, ip), wait) in &host.time_waits {
            if is_at(*port, *ip) && self.now() < wait.until_ns && wait.hold.blocks(reuse) {
                return true;
            }
        }
        let holds = |c: &Connection| {
            let is_gone = c.state == State::Broken || c.is_finished() && !c.has_closed_first;
            c.here == machine
                && is_at(c.local.port(), c.local.ip())
                && !is_gone
                && c.hold.blocks(reuse)
        };
        !self.net.connections.ids_where(holds).is_empty()
    }
}
