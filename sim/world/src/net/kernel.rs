//! Packets between machines, and what happens to the sockets of a process or machine that ends.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use starling_events::world::{self as events, Label};

use super::connection::{ConnId, Connection, Segment};
use super::dead::Cause;
use super::divert::Diversions;
use super::listener::{Listener, ListenerId};
use super::middlebox::Middleboxes;
use super::time_wait::TimeWait;
use super::udp::{Socket, SocketId};
use crate::link::{Delivery, PacketInfo};
use crate::process::{MachineId, ProcessId};
use crate::rng::{self, Rng};
use crate::slab::Slab;
use crate::system::kills::Death;
use crate::tcp::TcpSpec;
use crate::world::{Scheduled, World};

/// All sockets of all machines.
pub(crate) struct Net {
    pub(crate) tcp: TcpSpec,
    pub(crate) has_carried_datagrams: bool,
    pub(crate) by_ip: BTreeMap<IpAddr, MachineId>,
    /// The addresses that machines have left, each with the first one that had it.
    pub(crate) former_ips: BTreeMap<IpAddr, MachineId>,
    pub(crate) hosts: Vec<Host>,
    pub(crate) connections: Slab<Connection>,
    pub(crate) listeners: Slab<Listener>,
    pub(crate) sockets: Slab<Socket>,
    pub(crate) middleboxes: Middleboxes,
    pub(crate) diversions: Diversions,
    /// Random numbers that cut reads and writes short, and reset connections.
    pub(crate) rng: Rng,
}

#[derive(Default)]
pub(crate) struct Host {
    pub(crate) listeners: BTreeMap<u16, Vec<ListenerId>>,
    pub(crate) sockets: BTreeMap<u16, Vec<SocketId>>,
    /// Ports of connections that this machine opened.
    pub(crate) active: BTreeSet<u16>,
    /// Connections that this machine accepted, by own port and peer.
    pub(crate) passive: BTreeMap<(u16, SocketAddr), ConnId>,
    /// By their own ports and addresses.
    pub(crate) time_waits: BTreeMap<(u16, IpAddr), TimeWait>,
    pub(crate) last_tcp_port: u16,
    pub(crate) last_udp_port: u16,
    /// The share of its socket calls that [fail](super::errors).
    pub(crate) failing_share: f64,
}

impl Net {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            tcp: TcpSpec::default(),
            has_carried_datagrams: false,
            by_ip: BTreeMap::new(),
            former_ips: BTreeMap::new(),
            hosts: vec![Host::default()],
            connections: Slab::new(),
            listeners: Slab::new(),
            sockets: Slab::new(),
            middleboxes: Middleboxes::new(),
            diversions: Diversions::default(),
            rng: rng::stream(seed, "short-io", &[]),
        }
    }

    pub(crate) fn add_host(&mut self, id: MachineId, ip: IpAddr) {
        self.by_ip.insert(ip, id);
        self.hosts.push(Host::default());
    }

    pub(crate) fn host(&mut self, machine: MachineId) -> &mut Host {
        &mut self.hosts[machine.0 as usize]
    }
}

/// A scheduled step of the network.
pub(crate) enum NetEvent {
    /// A packet arrives.
    Arrival(Box<InFlight>),
    /// A SYN or its answer is sent again, for the n-th time.
    HandshakeRetry(ConnId, u32),
    /// A lost segment is sent again.
    Retransmit(ConnId),
    /// A sender whose peer has no room checks whether the peer is alive.
    Probe(ConnId),
    /// A lost acknowledgement is sent again, for the n-th time.
    AckRetry(ConnId, u32),
    /// A closed connection stops waiting for its peer.
    Expire(ConnId),
    /// A connection checks how long its peer has been silent. It was scheduled for this time.
    Keepalive(ConnId, u64),
    /// The middlebox with this number looks for idle connections.
    DropIdle(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct InFlight {
    pub(crate) from: MachineId,
    pub(crate) to: MachineId,
    pub(crate) packet: Packet,
}

/// A packet between machines. It names a connection's end by its id, where TCP would use addresses.
/// Ids are never reused, so a packet for a removed connection finds nothing.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    /// Asks for a connection.
    Syn { source: SocketAddr, target: SocketAddr, client: ConnId, edge: u64 },
    /// Accepts a connection.
    SynAck { client: ConnId, server: ConnId, edge: u64 },
    /// Carries bytes, the end of the stream, or both.
    Data { to: ConnId, from: ConnId, segment: Segment, ack: u64, edge: u64 },
    /// Says that bytes up to `ack` were received, and that there is room up to `edge`.
    Ack { to: ConnId, from: ConnId, ack: u64, edge: u64 },
    /// Asks for an acknowledgement.
    Keepalive { to: ConnId, from: ConnId },
    /// Says that there is no such connection.
    Reset { to: ConnId },
    /// Says that the port of a datagram is closed, as ICMP does.
    Unreachable { to: SocketId },
    /// Carries a datagram.
    Datagram { source: SocketAddr, target: SocketAddr, data: Bytes },
}

/// Whether a packet that was sent will arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// It will arrive.
    Arrives,
    /// It is lost or held back.
    Lost,
}

impl Packet {
    /// The end of a connection that it is for.
    pub(super) const fn receiver(&self) -> Option<ConnId> {
        match self {
            Packet::Data { to, .. }
            | Packet::Ack { to, .. }
            | Packet::Keepalive { to, .. }
            | Packet::Reset { to }
            | Packet::SynAck { client: to, .. } => Some(*to),
            Packet::Syn { .. } | Packet::Unreachable { .. } | Packet::Datagram { .. } => None,
        }
    }

    /// The end of an established connection that has sent it, if it says so.
    pub(super) const fn sender(&self) -> Option<ConnId> {
        match self {
            Packet::Data { from, .. }
            | Packet::Ack { from, .. }
            | Packet::Keepalive { from, .. } => Some(*from),
            Packet::Syn { .. }
            | Packet::SynAck { .. }
            | Packet::Reset { .. }
            | Packet::Unreachable { .. }
            | Packet::Datagram { .. } => None,
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Packet::Data { segment, .. } => segment.data.len(),
            Packet::Datagram { data, .. } => data.len(),
            Packet::Syn { .. }
            | Packet::SynAck { .. }
            | Packet::Ack { .. }
            | Packet::Keepalive { .. }
            | Packet::Unreachable { .. }
            | Packet::Reset { .. } => 0,
        }
    }

    /// Returns the packet's kind and its position in its stream, for the trace.
    fn label(&self) -> Label {
        let (sort, number) = match self {
            Packet::Syn { target, .. } => (Label::SYN, u64::from(target.port())),
            Packet::SynAck { .. } => (Label::SYN_ACK, 0),
            Packet::Data { segment, .. } => (Label::DATA, segment.seq),
            Packet::Ack { ack, .. } => (Label::ACK, *ack),
            Packet::Keepalive { .. } => (Label::ACK, 0),
            Packet::Unreachable { .. } | Packet::Reset { .. } => (Label::RESET, 0),
            Packet::Datagram { target, .. } => (Label::DATAGRAM, u64::from(target.port())),
        };
        Label { sort, number }
    }
}

impl World {
    /// Sends a packet, and returns whether it will arrive. So the sender's kernel needs no
    /// retransmission timer for packets that do.
    pub(crate) fn transmit(&mut self, flight: InFlight) -> Sent {
        let bytes = flight.packet.len();
        let (from, to) = (flight.from, flight.to);
        let is_new = matches!(flight.packet, Packet::Syn { .. } | Packet::Datagram { .. });
        if self.seeming_death(from).is_some_and(|death| death == Death::PowerLoss || is_new) {
            return Sent::Lost;
        }
        self.machines[from.0 as usize].has_contacts |= to != from && to != MachineId::HARNESS;
        self.capture(&flight, false);
        let route = (to.0, bytes as u32);
        let label = flight.packet.label();
        let datagram = matches!(flight.packet, Packet::Datagram { .. });
        let delivery = if self.is_dropped(&flight.packet) {
            Delivery::Blocked
        } else {
            self.links.deliver(from, to, PacketInfo { bytes, datagram }, self.now())
        };
        match delivery {
            Delivery::Arrives(at_ns, again) => {
                self.emit_of_machine(from, events::PacketSent { route, label }.pack());
                let transit_ns = at_ns - self.now();
                if !datagram && self.links.is_late(from, to, transit_ns) {
                    self.emit_of_machine(from, events::PacketDelayed { route, transit_ns }.pack());
                }
                if let Some(again) = again {
                    self.emit_of_machine(from, events::PacketDuplicated { route, label }.pack());
                    let copy = NetEvent::Arrival(Box::new(flight.clone()));
                    self.schedule(again, Scheduled::Net(copy));
                }
                self.schedule(at_ns, Scheduled::Net(NetEvent::Arrival(Box::new(flight))));
                return Sent::Arrives;
            }
            Delivery::Lost => {
                self.emit_of_machine(from, events::PacketLost { route, label }.pack())
            }
            Delivery::Blocked => {
                self.emit_of_machine(from, events::PacketBlocked { route, label }.pack())
            }
            Delivery::OverMtu => {
                self.emit_of_machine(from, events::PacketOverMtu { route, label }.pack())
            }
            Delivery::Held => {
                self.emit_of_machine(from, events::PacketHeld { route, label }.pack());
                self.hold(flight);
            }
        }
        Sent::Lost
    }

    pub(crate) fn net_event(&mut self, event: NetEvent) {
        match event {
            NetEvent::Arrival(flight) => self.arrive(*flight),
            NetEvent::HandshakeRetry(id, retry) => self.retry_handshake(id, retry),
            NetEvent::Retransmit(id) => self.retransmit(id),
            NetEvent::Probe(id) => self.probe(id),
            NetEvent::AckRetry(id, retry) => self.retry_ack(id, retry),
            NetEvent::Expire(id) => self.forget(id),
            NetEvent::Keepalive(id, due_ns) => self.check_silence(id, due_ns),
            NetEvent::DropIdle(number) => self.drop_idle_connections(number),
        }
    }

    fn has_power(&self, machine: MachineId) -> bool {
        self.machines[machine.0 as usize].powered
            && self.seeming_death(machine) != Some(Death::PowerLoss)
    }

    fn arrive(&mut self, flight: InFlight) {
        if self.net.middleboxes.is_empty() || !self.has_power(flight.to) {
            self.deliver(flight);
        } else if let Some(flight) = self.pass_middleboxes(flight) {
            self.deliver(flight);
        }
    }

    /// Gives a packet to the kernel of its machine.
    pub(super) fn deliver(&mut self, flight: InFlight) {
        let has_power = self.has_power(flight.to);
        if has_power {
            self.capture(&flight, true);
        }
        let InFlight { from, to, packet } = flight;
        let route = (from.0, packet.len() as u32);
        if !has_power {
            self.emit_of_machine(
                to,
                events::PacketToDeadMachine { route, label: packet.label() }.pack(),
            );
            if let Packet::Data { from, segment, .. } = packet {
                self.unconfirmed(from, segment);
            }
            return;
        }
        self.emit_of_machine(to, events::PacketDelivered { route, label: packet.label() }.pack());
        match packet {
            Packet::Syn { source, target, client, edge } => {
                self.syn_arrives((from, to), (source, target), client, edge);
            }
            Packet::SynAck { client, server, edge } => {
                self.syn_ack_arrives((from, to), client, server, edge);
            }
            Packet::Data { to: id, from: peer, segment, ack, edge } => {
                self.data_arrives((from, to), (peer, id), segment, (ack, edge));
            }
            Packet::Ack { to: id, from: peer, ack, edge } => {
                self.ack_arrives((from, to), (peer, id), (ack, edge));
            }
            Packet::Keepalive { to: id, from: peer } => {
                self.keepalive_arrives((from, to), (peer, id))
            }
            Packet::Reset { to: id } => self.reset_arrives(id),
            Packet::Unreachable { to: id } => self.unreachable_arrives(id),
            Packet::Datagram { source, target, data } => {
                self.datagram_arrives((from, to), source, target, data);
            }
        }
    }

    /// Closes the sockets of a dead process, as its machine's kernel does.
    pub(crate) fn net_process_died(&mut self, process: ProcessId) {
        for id in self.net.listeners.ids_where(|listener| listener.owner == process) {
            self.close_listener(id);
        }
        for id in self.net.connections.ids_where(|c| c.owner == Some(process)) {
            self.close_connection(id);
        }
        for id in self.net.sockets.ids_where(|socket| socket.owner == process) {
            self.close_socket(id);
        }
    }

    /// Removes all sockets of a machine without sending a packet.
    pub(crate) fn net_power_loss(&mut self, machine: MachineId) {
        for id in self.net.connections.ids_where(|c| c.here == machine) {
            self.lose_delayed_ack(id);
            let peer = self.net.connections.remove(id).and_then(|c| c.peer);
            self.note_death(peer, Cause::PowerLoss);
        }
        for id in self.net.listeners.ids_where(|l| l.owner.machine == machine) {
            self.net.listeners.remove(id);
        }
        for id in self.net.sockets.ids_where(|s| s.owner.machine == machine) {
            self.net.sockets.remove(id);
        }
        let host = self.net.host(machine);
        *host = Host {
            last_tcp_port: host.last_tcp_port,
            last_udp_port: host.last_udp_port,
            failing_share: host.failing_share,
            ..Host::default()
        };
    }
}
