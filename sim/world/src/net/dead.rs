//! Connections whose other end is gone without a word. Reports name who waits on them, and no run
//! depends on that.

use std::net::SocketAddr;

use super::connection::{ConnId, Connection, State};
use crate::debugger;
use crate::process::MachineId;
use crate::world::World;

/// Until this time after a peer's end, its reset may still be on the way.
const UNTOLD_NS: u64 = 1_000_000_000;

/// The most dead connections of a machine that are looked at.
const CONNECTIONS_MAX: usize = 1_000;

/// Why nothing will arrive on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The peer's machine has lost its power.
    PowerLoss,
    /// A middlebox has forgotten it.
    Dropped,
    /// The peer has closed it or given up, and no packet that says so has arrived.
    Abandoned,
}

/// A connection that seems open to its program.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeadConnection {
    /// The machine at the other end.
    pub peer: MachineId,
    /// The port of the end that has accepted it.
    pub port: u16,
    /// True if this end has opened it.
    pub is_outgoing: bool,
    /// When it died.
    pub since_ns: u64,
    /// Why it did.
    pub cause: Cause,
    /// Each thread that waits on it, with its call.
    pub waiters: Vec<String>,
}

impl World {
    /// Notes that nothing will arrive at this end any more.
    pub(super) fn note_death(&mut self, end: Option<ConnId>, cause: Cause) {
        let now = self.now();
        if let Some(c) = end.and_then(|id| self.net.connections.get_mut(id)) {
            c.death.get_or_insert((now, cause));
        }
    }

    /// The dead connections on which a program of `machine` waits.
    pub(crate) fn awaited_dead_connections(&self, machine: MachineId) -> Vec<DeadConnection> {
        let seems_open = |c: &Connection| {
            c.state == State::Established && !c.incoming.fin && c.incoming.unread() == 0
        };
        let is_dead = |c: &Connection| c.death.is_some_and(|(ns, _)| ns + UNTOLD_NS <= self.now());
        let ids =
            self.net.connections.ids_where(|c| c.here == machine && seems_open(c) && is_dead(c));
        let mut all = Vec::new();
        for c in ids.into_iter().take(CONNECTIONS_MAX).filter_map(|id| self.net.connections.get(id))
        {
            let (Some(owner), Some((since_ns, cause))) = (c.owner, c.death) else { continue };
            let has_task = c.reader.is_some() || c.writer.is_some();
            let waiters = debugger::waiters(owner, [c.local, c.remote])
                .unwrap_or_else(|| Vec::from_iter(has_task.then(|| "a task waits".to_owned())));
            let passive = &self.net.hosts[machine.0 as usize].passive;
            let is_outgoing = !passive.contains_key(&(c.local.port(), c.remote));
            let port = SocketAddr::port(if is_outgoing { &c.remote } else { &c.local });
            if !waiters.is_empty() {
                all.push(DeadConnection {
                    peer: c.there,
                    port,
                    is_outgoing,
                    since_ns,
                    cause,
                    waiters,
                });
            }
        }
        all
    }
}
