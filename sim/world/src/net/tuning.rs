//! Settings of one TCP socket, as socket options give them, and keepalive. The facade sets none.

use std::time::Duration;

use super::connection::{ConnId, Connection, State};
use super::kernel::{InFlight, NetEvent, Packet};
use super::tcp::nanos;
use crate::process::MachineId;
use crate::tcp::TcpSpec;
use crate::world::{Scheduled, World};

/// Settings of one socket. Where one is `None`, the [`TcpSpec`] holds. A listener passes them on to
/// its connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tuning {
    /// Time without an answer after which an attempt to connect fails.
    pub connect_limit: Option<Duration>,
    /// Time without an acknowledgement after which a connection fails.
    pub data_limit: Option<Duration>,
    /// Size of the send buffer.
    pub send_buffer_bytes: Option<usize>,
    /// Size of the receive buffer. Room that was announced is not taken back.
    pub receive_window_bytes: Option<usize>,
    /// Most connections that wait to be accepted. With 0 the port is bound, and refuses them.
    pub backlog: Option<usize>,
    /// The silence before the first probe, the time between probes, and the number of probes
    /// without an answer after which the connection fails. `None`: no probes are sent.
    pub keepalive: Option<(Duration, Duration, u32)>,
    /// An outgoing connection lets sockets with `SO_REUSEADDR` bind to its port.
    pub reuses_address: bool,
    /// An outgoing connection with a mark is [diverted](super::divert) to the harness.
    pub mark: Option<super::divert::Mark>,
}

impl Tuning {
    pub(crate) fn connect_ns(&self, spec: &TcpSpec) -> u64 {
        nanos(self.connect_limit.unwrap_or(spec.give_up_after))
    }

    pub(crate) fn data_ns(&self, spec: &TcpSpec) -> u64 {
        nanos(self.data_limit.unwrap_or(spec.give_up_after))
    }

    pub(crate) fn send_buffer(&self, spec: &TcpSpec) -> usize {
        self.send_buffer_bytes.unwrap_or(spec.send_buffer_bytes)
    }

    pub(crate) fn window(&self, spec: &TcpSpec) -> usize {
        self.receive_window_bytes.unwrap_or(spec.receive_window_bytes)
    }
}

/// How long the peer has been silent.
#[derive(Default)]
pub(crate) struct Silence {
    since_ns: u64,
    probes: u32,
    /// The time of the one scheduled check that counts.
    check_ns: u64,
}

impl Connection {
    /// When the last packet of its peer came.
    pub(crate) fn last_heard_ns(&self) -> u64 {
        self.silence.since_ns.max(self.opened_at)
    }

    pub(crate) const fn hear(&mut self, now: u64) {
        (self.silence.since_ns, self.silence.probes) = (now, 0);
    }
}

impl World {
    pub(crate) fn tune(&mut self, id: ConnId, tuning: Tuning) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let (before, peer) = (std::mem::replace(&mut c.tuning, tuning), c.peer);
        c.incoming.window = tuning.window(&self.net.tcp);
        c.wake_both(&mut self.wake);
        if let Some((idle, ..)) = tuning.keepalive.filter(|new| Some(*new) != before.keepalive) {
            self.check_silence_at(id, self.now() + nanos(idle));
        }
        // With smaller buffers, acknowledgements are due earlier.
        [id].into_iter().chain(peer).for_each(|end| self.announce_if_useful(end));
    }

    fn check_silence_at(&mut self, id: ConnId, at_ns: u64) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        c.silence.check_ns = at_ns;
        self.schedule(at_ns, Scheduled::Net(NetEvent::Keepalive(id, at_ns)));
    }

    pub(crate) fn check_silence(&mut self, id: ConnId, due_ns: u64) {
        let now = self.now();
        let is_meant =
            |c: &&mut Connection| c.silence.check_ns == due_ns && c.state != State::Broken;
        let Some(c) = self.net.connections.get_mut(id).filter(is_meant) else { return };
        let Some((idle, interval, probes)) = c.tuning.keepalive else { return };
        let first_ns = c.silence.since_ns + nanos(idle);
        if now < first_ns {
            return self.check_silence_at(id, first_ns);
        }
        // Data that is not acknowledged has a time limit of its own.
        if let Some(peer) = c.peer.filter(|_| c.out.stalled_since.is_none()) {
            let limit_ns = c.silence.since_ns + c.tuning.data_ns(&self.net.tcp);
            if c.silence.probes >= probes || c.silence.probes > 0 && now >= limit_ns {
                return self.time_out(id);
            }
            c.silence.probes += 1;
            let (from, to, packet) = (c.here, c.there, Packet::Keepalive { to: peer, from: id });
            self.transmit(InFlight { from, to, packet });
        }
        self.check_silence_at(id, now + nanos(interval).max(1));
    }

    pub(crate) fn keepalive_arrives(
        &mut self,
        (from, to): (MachineId, MachineId),
        (sender, receiver): (ConnId, ConnId),
    ) {
        let now = self.now();
        let known = self.net.connections.get_mut(receiver).filter(|c| c.state != State::Broken);
        let packet = known.map_or(Packet::Reset { to: sender }, |c| {
            c.hear(now);
            let (ack, edge) = c.incoming.announce();
            Packet::Ack { to: sender, from: receiver, ack, edge }
        });
        self.transmit(InFlight { from: to, to: from, packet });
    }
}
