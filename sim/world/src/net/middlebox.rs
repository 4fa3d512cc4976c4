//! What proxies, NAT gateways and load balancers do to connections while both ends live.
//!
//! A middlebox stands between one machine and some of its peers. It leaves datagrams alone, and
//! connections within a machine. Several may be at work at once.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt as _;
use starling_events::world as events;

use super::connection::{ConnId, Connection, Ends, Outgoing, State};
use super::dead::Cause;
use super::kernel::{InFlight, NetEvent, Packet};
use super::tcp::nanos;
use super::time_wait::Hold;
use super::tuning::Tuning;
use crate::process::MachineId;
use crate::world::{self, Scheduled, World};

/// The time between two searches for idle connections.
const SEARCH_NS: u64 = 100_000_000;

/// What a middlebox does.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum Action {
    /// Resets all open connections at both ends. From then on, this share of the packets with data
    /// reset their connection and do not arrive.
    Reset(f64),
    /// Accepts each new connection to the machine and closes it, as a proxy without a backend does.
    AcceptAndClose,
    /// Forgets each connection that has been idle for this long. None of its packets passes again,
    /// not even after the middlebox is removed.
    DropIdle(Duration),
    /// Keeps the bytes of the next connection that sends any, in that direction. They arrive when
    /// the middlebox is removed, even if their sender has closed the connection by then.
    Stall {
        /// True: bytes to the machine. False: bytes from it.
        is_inbound: bool,
    },
}

/// Puts a middlebox between `machine` and `peers`. The caller chooses its `number`.
pub fn add(number: usize, machine: MachineId, peers: Vec<MachineId>, action: Action) {
    let middlebox = Middlebox { machine, peers, action, stalled: None, kept: Vec::new() };
    world::with(|w| {
        let open = w.net.connections.ids_where(|c| middlebox.carries(c));
        w.net.middleboxes.insert(number, middlebox);
        match action {
            Action::Reset(_) => open.into_iter().for_each(|id| w.reset_both_ends(id)),
            Action::DropIdle(_) => w.drop_idle_connections(number),
            Action::AcceptAndClose | Action::Stall { .. } => {}
        }
    });
}

/// Removes the middlebox with this number, and delivers what it has kept.
pub fn remove(number: usize) {
    world::with(|w| {
        let Some(middlebox) = w.net.middleboxes.remove(&number) else { return };
        for flight in middlebox.kept {
            w.schedule(w.now(), Scheduled::Net(NetEvent::Arrival(Box::new(flight))));
        }
    });
}

pub(crate) type Middleboxes = BTreeMap<usize, Middlebox>;

pub(crate) struct Middlebox {
    machine: MachineId,
    peers: Vec<MachineId>,
    action: Action,
    /// The end whose packets it keeps.
    stalled: Option<ConnId>,
    /// The sender's buffer bounds these.
    kept: Vec<InFlight>,
}

impl Middlebox {
    fn is_between(&self, one: MachineId, other: MachineId) -> bool {
        one == self.machine && self.peers.contains(&other)
            || other == self.machine && self.peers.contains(&one)
    }

    /// True for an end of an open connection that still passes through it.
    fn carries(&self, c: &Connection) -> bool {
        c.state == State::Established && !c.is_dropped && self.is_between(c.here, c.there)
    }

    /// True if it keeps this packet. It lets acks and keepalives pass, as a proxy answers those.
    fn keeps(&self, packet: &Packet) -> bool {
        matches!(packet, Packet::Data { to, .. } | Packet::Reset { to } if Some(*to) == self.stalled)
    }
}

impl World {
    /// Shows an arriving packet to the middleboxes. Returns it if it passes them.
    pub(super) fn pass_middleboxes(&mut self, flight: InFlight) -> Option<InFlight> {
        let numbers: Vec<usize> = self.net.middleboxes.keys().copied().collect();
        for number in numbers {
            let middlebox = &self.net.middleboxes[&number];
            if !middlebox.is_between(flight.from, flight.to) {
                continue;
            }
            let (action, is_to_machine) = (middlebox.action, flight.to == middlebox.machine);
            let payload = flight.packet.receiver().filter(|_| flight.packet.len() > 0);
            match (action, &flight.packet, payload) {
                (Action::Reset(share), _, Some(id)) if self.net.rng.random::<f64>() < share => {
                    // The packet goes on to a broken end, which tells a sender that may be left.
                    self.reset_both_ends(id);
                }
                (Action::AcceptAndClose, &Packet::Syn { source, target, client, edge }, _)
                    if is_to_machine && !self.knows_connection(&flight, source, target) =>
                {
                    let ends =
                        Ends { here: flight.to, there: flight.from, local: target, remote: source };
                    self.accept_and_close(ends, client, edge);
                    return None;
                }
                (Action::Stall { is_inbound }, _, Some(id)) if is_inbound == is_to_machine => {
                    self.stall_if_first(number, id);
                }
                _ => {}
            }
            let middlebox = self.net.middleboxes.get_mut(&number)?;
            if middlebox.keeps(&flight.packet) {
                middlebox.kept.push(flight);
                return None;
            }
        }
        Some(flight)
    }

    /// True if the packet belongs to a connection that a middlebox has forgotten.
    pub(super) fn is_dropped(&self, packet: &Packet) -> bool {
        let ends = [packet.receiver(), packet.sender()].into_iter().flatten();
        ends.filter_map(|id| self.net.connections.get(id)).any(|c| c.is_dropped)
    }

    /// True if this SYN repeats one that has been answered.
    fn knows_connection(&self, syn: &InFlight, source: SocketAddr, target: SocketAddr) -> bool {
        self.net.hosts[syn.to.0 as usize].passive.contains_key(&(target.port(), source))
    }

    pub(super) fn reset_both_ends(&mut self, id: ConnId) {
        let Some(c) = self.net.connections.get(id).filter(|c| c.state != State::Broken) else {
            return;
        };
        let (here, there, peer) = (c.here, c.there, c.peer);
        self.emit_of_machine(here, events::MiddleboxReset { peer: there.0 }.pack());
        let ends = [(there, here, Some(id)), (here, there, peer)];
        for (from, to, end) in ends {
            if let Some(end) = end.filter(|end| self.net.connections.get(*end).is_some()) {
                let flight = InFlight { from, to, packet: Packet::Reset { to: end } };
                self.capture(&flight, false);
                self.deliver(flight);
            }
        }
    }

    /// Answers a SYN with an end that no program owns, and closes that.
    fn accept_and_close(&mut self, ends: Ends, client: ConnId, edge: u64) {
        let mut connection = Connection {
            peer: Some(client),
            state: State::Established,
            out: Outgoing::new(edge),
            hold: Hold::Nothing,
            ..Connection::new(ends, Tuning::default(), &self.net.tcp, self.now())
        };
        let (_, edge) = connection.incoming.announce();
        let server = self.net.connections.insert(connection);
        self.net.host(ends.here).passive.insert((ends.local.port(), ends.remote), server);
        self.emit_of_machine(ends.here, events::MiddleboxClosed { peer: ends.there.0 }.pack());
        let packet = Packet::SynAck { client, server, edge };
        self.transmit(InFlight { from: ends.here, to: ends.there, packet });
        self.close_connection(server);
    }

    /// Adds a middlebox that keeps the packets to the end `id`.
    pub(super) fn stall(&mut self, number: usize, id: ConnId) {
        let Some(c) = self.net.connections.get(id) else { return };
        let (machine, peers, action) = (c.here, vec![c.there], Action::Stall { is_inbound: true });
        let middlebox = Middlebox { machine, peers, action, stalled: None, kept: Vec::new() };
        self.net.middleboxes.insert(number, middlebox);
        self.stall_if_first(number, id);
    }

    fn stall_if_first(&mut self, number: usize, id: ConnId) {
        let Some(c) = self.net.connections.get(id) else { return };
        let (here, there) = (c.here, c.there);
        let middlebox = self.net.middleboxes.get_mut(&number);
        if let Some(middlebox) = middlebox.filter(|middlebox| middlebox.stalled.is_none()) {
            middlebox.stalled = Some(id);
            self.emit_of_machine(here, events::MiddleboxStalled { peer: there.0 }.pack());
        }
    }

    /// Lets the middlebox with this number forget its idle connections, and look again later.
    pub(super) fn drop_idle_connections(&mut self, number: usize) {
        let now = self.now();
        let Some(middlebox) = self.net.middleboxes.get(&number) else { return };
        let Action::DropIdle(limit) = middlebox.action else { return };
        let is_idle = |c: &Connection| now - c.last_heard_ns() >= nanos(limit);
        let own = |c: &Connection| c.here == middlebox.machine && middlebox.carries(c);
        for id in self.net.connections.ids_where(|c| own(c) && is_idle(c)) {
            let Some(peer) = self.net.connections.get(id).and_then(|c| c.peer) else { continue };
            if self.net.connections.get(peer).is_some_and(is_idle) {
                self.drop_connection([id, peer]);
            }
        }
        self.schedule(now + SEARCH_NS, Scheduled::Net(NetEvent::DropIdle(number)));
    }

    pub(super) fn drop_connection(&mut self, ends: [ConnId; 2]) {
        for id in ends {
            let Some(c) = self.net.connections.get_mut(id) else { continue };
            c.is_dropped = true;
            let (here, there) = (c.here, c.there);
            self.emit_of_machine(here, events::MiddleboxDropped { peer: there.0 }.pack());
            self.note_death(Some(id), Cause::Dropped);
        }
    }
}
