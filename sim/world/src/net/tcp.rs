//! The kernel's part of TCP: handshakes, segments, acknowledgements, retransmission, closing.
//!
//! ```text
//! client                         server
//!   Syn ------------------------>  listener? backlog?   (none: Reset)
//!   established <--------- SynAck  half-open
//!   Ack ------------------------>  established, to be accepted
//!   Data(seq, bytes, fin?) ----->  in order; Ack when a quarter of a buffer is free again
//! ```
//!
//! Handshake packets are sent again after 1, 2, 4, … s. Data is sent again after 0.2, 0.4, 0.8, …
//! s, only the first lost segment until one arrives. An end that gets no answer for
//! [`give_up_after`](crate::tcp::TcpSpec::give_up_after) breaks with `TimedOut`.

use std::net::SocketAddr;

use starling_events::world as events;

use super::address::{Reuse, errno, receiver};
use super::connection::{ConnId, Connection, Ends, Fin, Outgoing, Segment, State};
use super::dead::Cause;
use super::kernel::{InFlight, NetEvent, Packet, Sent};
use super::time_wait::Hold;
use crate::process::MachineId;
use crate::world::{Scheduled, World};

/// Shortest retransmission timeout of Linux.
const RETRANSMIT_NS: u64 = 200_000_000;
/// First SYN timeout of Linux.
const HANDSHAKE_NS: u64 = 1_000_000_000;
/// Number of times that a SYN is answered again.
const SYN_ACK_RETRIES: u32 = 5;
/// Time that a closed connection waits for its peer to close: `tcp_fin_timeout` of Linux.
const ORPHAN_NS: u64 = 60_000_000_000;
/// Time that a sender waits for room before it probes.
const PROBE_NS: u64 = 5_000_000_000;
/// Longest pause between two tries.
const RETRY_MAX_NS: u64 = 10_000_000_000;

/// Sender and receiver of a packet.
type Route = (MachineId, MachineId);

impl World {
    /// Sends a SYN for the n-th time, and schedules the next one.
    pub(crate) fn send_syn(&mut self, id: ConnId, retry: u32) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let (from, to) = (c.here, c.there);
        let (_, edge) = c.incoming.announce();
        let packet = Packet::Syn { source: c.local, target: c.remote, client: id, edge };
        let deadline = c.opened_at + c.tuning.connect_ns(&self.net.tcp);
        self.transmit(InFlight { from, to, packet });
        let at_ns = (self.now() + backoff(HANDSHAKE_NS, retry)).min(deadline);
        self.schedule(at_ns, Scheduled::Net(NetEvent::HandshakeRetry(id, retry + 1)));
    }

    fn send_syn_ack(&mut self, id: ConnId, retry: u32) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let Some(client) = c.peer else { return };
        let (from, to) = (c.here, c.there);
        let (_, edge) = c.incoming.announce();
        self.transmit(InFlight { from, to, packet: Packet::SynAck { client, server: id, edge } });
        let at_ns = self.now() + backoff(HANDSHAKE_NS, retry);
        self.schedule(at_ns, Scheduled::Net(NetEvent::HandshakeRetry(id, retry + 1)));
    }

    pub(crate) fn retry_handshake(&mut self, id: ConnId, retry: u32) {
        let now = self.now();
        let Some(c) = self.net.connections.get(id) else { return };
        let give_up = c.tuning.connect_ns(&self.net.tcp);
        match c.state {
            State::SynSent if now >= c.opened_at + give_up => self.time_out(id),
            State::SynSent => self.send_syn(id, retry),
            State::SynReceived(_) if retry > SYN_ACK_RETRIES => self.forget(id),
            State::SynReceived(_) => self.send_syn_ack(id, retry),
            State::Established | State::Broken => {}
        }
    }

    pub(crate) fn syn_arrives(
        &mut self,
        (from, to): Route,
        (source, target): (SocketAddr, SocketAddr),
        client: ConnId,
        edge: u64,
    ) {
        let key = (target.port(), source);
        if let Some(known) = self.net.host(to).passive.get(&key).copied() {
            match self.net.connections.get(known) {
                Some(c) if c.peer == Some(client) => {
                    if matches!(c.state, State::SynReceived(_)) {
                        self.send_syn_ack(known, SYN_ACK_RETRIES);
                    }
                    return;
                }
                // The peer's machine was restarted and uses the address again.
                Some(_) => self.reset_arrives(known),
                None => {}
            }
        }
        let listeners = self.net.hosts[to.0 as usize].listeners.get(&target.port());
        let listening = listeners.into_iter().flatten().filter_map(|id| {
            let listener = self.net.listeners.get(*id).filter(|one| one.tuning.backlog != Some(0));
            Some((*id, listener?.local.ip()))
        });
        let listener = receiver(listening, source, target.ip());
        let listener = listener.filter(|_| self.seeming_death(to).is_none());
        let Some(listener_id) = listener else {
            self.emit_of_machine(to, events::TcpRefused { port: target.port() }.pack());
            self.transmit(InFlight { from: to, to: from, packet: Packet::Reset { to: client } });
            return;
        };
        let backlog = self.net.tcp.backlog;
        let listener = self.net.listeners.get_mut(listener_id).expect("found just now");
        let (tuning, waiting) = (listener.tuning, listener.queue.len());
        let is_full = match tuning.backlog {
            Some(own) => waiting >= own || listener.half_open >= backlog,
            None => waiting + listener.half_open >= backlog,
        };
        if is_full {
            self.emit_of_machine(to, events::TcpBacklogFull { port: target.port() }.pack());
            return;
        }
        listener.half_open += 1;
        let (owner, hold) = (listener.owner, Hold::of(listener.reuse != Reuse::Nothing));
        let ends = Ends { here: to, there: from, local: target, remote: source };
        let connection = Connection {
            owner: Some(owner),
            peer: Some(client),
            state: State::SynReceived(listener_id),
            out: Outgoing::new(edge),
            hold,
            ..Connection::new(ends, tuning, &self.net.tcp, self.now())
        };
        let id = self.net.connections.insert(connection);
        self.net.host(to).passive.insert(key, id);
        self.send_syn_ack(id, 0);
    }

    pub(crate) fn syn_ack_arrives(
        &mut self,
        (from, to): Route,
        client: ConnId,
        server: ConnId,
        edge: u64,
    ) {
        let Some(c) = self.net.connections.get_mut(client).filter(|c| c.state != State::Broken)
        else {
            self.transmit(InFlight { from: to, to: from, packet: Packet::Reset { to: server } });
            return;
        };
        if c.state == State::SynSent {
            c.state = State::Established;
            c.peer = Some(server);
            c.out.apply_ack((0, edge));
            self.wake.extend(c.writer.take());
            let port = c.remote.port();
            self.emit_of_machine(to, events::TcpConnect { to: from.0, port }.pack());
        }
        self.send_ack(client, 0);
    }

    pub(super) fn establish(&mut self, id: ConnId) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let State::SynReceived(listener_id) = c.state else { return };
        c.state = State::Established;
        let (here, there, port) = (c.here, c.there, c.local.port());
        self.emit_of_machine(here, events::TcpAccept { from: there.0, port }.pack());
        if let Some(listener) = self.net.listeners.get_mut(listener_id) {
            listener.half_open -= 1;
            listener.queue.push_back(id);
            listener.waiters.wake(&mut self.wake);
        }
    }

    /// Sends all segments that may be sent now.
    pub(crate) fn pump(&mut self, id: ConnId) {
        let limit = self.net.tcp.segment_bytes;
        loop {
            let Some(c) = self.net.connections.get_mut(id) else { return };
            if c.state != State::Established {
                return;
            }
            let Some(segment) = c.out.next_segment(limit) else { break };
            self.send_segment(id, segment);
        }
        let now = self.now();
        let Some(c) = self.net.connections.get_mut(id) else { return };
        if c.out.is_held() && !c.out.probe_armed {
            c.out.probe_armed = true;
            self.schedule(now + PROBE_NS, Scheduled::Net(NetEvent::Probe(id)));
        }
    }

    /// Sends one byte without room for it, to find out whether the peer is alive.
    pub(crate) fn probe(&mut self, id: ConnId) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        c.out.probe_armed = false;
        if c.state == State::Established && c.out.is_held() {
            // If a segment is lost already, its retransmission does the same.
            if c.out.lost.is_empty()
                && let Some(segment) = c.out.probe_segment()
            {
                self.send_segment(id, segment);
            }
            self.pump(id);
        }
    }

    fn send_segment(&mut self, id: ConnId, segment: Segment) {
        let now = self.now();
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let Some(peer) = c.peer else { return };
        let (from, to) = (c.here, c.there);
        let (ack, edge) = c.incoming.announce();
        c.delayed_ack.respond(now);
        // The copy that stays here shares the bytes.
        let packet = Packet::Data { to: peer, from: id, segment: segment.clone(), ack, edge };
        if self.transmit(InFlight { from, to, packet }) == Sent::Lost {
            self.unconfirmed(id, segment);
        } else if let Some(c) = self.net.connections.get_mut(id) {
            c.delayed_ack.sent();
        }
    }

    fn send_ack(&mut self, id: ConnId, retry: u32) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let Some(peer) = c.peer else { return };
        let (from, to) = (c.here, c.there);
        let (ack, edge) = c.incoming.announce();
        let packet = Packet::Ack { to: peer, from: id, ack, edge };
        let sent = self.transmit(InFlight { from, to, packet });
        let Some(c) = self.net.connections.get_mut(id) else { return };
        if sent == Sent::Arrives {
            c.delayed_ack.sent();
        } else if !c.incoming.retry_armed {
            c.incoming.retry_armed = true;
            let at_ns = self.now() + backoff(RETRANSMIT_NS, retry);
            self.schedule(at_ns, Scheduled::Net(NetEvent::AckRetry(id, retry + 1)));
        }
    }

    pub(crate) fn retry_ack(&mut self, id: ConnId, retry: u32) {
        if let Some(c) = self.net.connections.get_mut(id) {
            c.incoming.retry_armed = false;
            if c.state == State::Established {
                self.send_ack(id, retry);
            }
        }
    }

    /// Sends an acknowledgement if enough buffer space has become free.
    pub(crate) fn announce_if_useful(&mut self, id: ConnId) {
        let useful = |c: &Connection| {
            let peer = c.peer.and_then(|peer| self.net.connections.get(peer));
            let buffer = peer.and_then(|peer| peer.tuning.send_buffer_bytes);
            let buffer = buffer.unwrap_or(self.net.tcp.send_buffer_bytes);
            c.state == State::Established && c.incoming.should_announce(buffer)
        };
        if self.net.connections.get(id).is_some_and(useful) {
            self.send_ack(id, 0);
        }
    }

    pub(crate) fn data_arrives(
        &mut self,
        (from, to): Route,
        (sender, receiver): (ConnId, ConnId),
        segment: Segment,
        ack: (u64, u64),
    ) {
        let now = self.now();
        self.establish(receiver);
        let known = self.net.connections.get_mut(receiver);
        let Some(c) = known.filter(|c| c.state == State::Established) else {
            self.refuse((to, from), sender, segment);
            return;
        };
        if c.owner.is_none() && !segment.data.is_empty() && !c.incoming.has(&segment) {
            // The program has closed the connection and will never read this.
            self.forget(receiver);
            self.refuse((to, from), sender, segment);
            return;
        }
        let copy = Segment { seq: segment.seq, data: segment.data.clone(), fin: segment.fin };
        if from != to {
            c.delayed_ack.receive(copy.clone(), c.incoming.is_next(&segment), now);
        }
        if c.incoming.accept(segment) {
            self.wake.extend(c.reader.take());
        }
        self.apply_ack(receiver, ack);
        if self.links.is_cut(to, from) {
            self.unconfirmed(sender, copy);
        } else {
            self.confirmed(sender, &copy);
        }
        self.announce_if_useful(receiver);
        self.forget_if_done(receiver);
    }

    pub(crate) fn ack_arrives(
        &mut self,
        (from, to): Route,
        (sender, receiver): (ConnId, ConnId),
        ack: (u64, u64),
    ) {
        self.establish(receiver);
        if self.net.connections.get(receiver).is_none_or(|c| c.state == State::Broken) {
            self.transmit(InFlight { from: to, to: from, packet: Packet::Reset { to: sender } });
            return;
        }
        self.apply_ack(receiver, ack);
    }

    fn apply_ack(&mut self, id: ConnId, ack: (u64, u64)) {
        let now = self.now();
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let limit = c.tuning.send_buffer(&self.net.tcp);
        c.hear(now);
        if !c.out.apply_ack(ack) {
            return;
        }
        if c.out.room(limit) >= limit / 3 {
            self.wake.extend(c.writer.take());
        }
        self.pump(id);
    }

    /// Answers data for a connection that no longer exists.
    fn refuse(&mut self, (from, to): Route, sender: ConnId, segment: Segment) {
        if self.transmit(InFlight { from, to, packet: Packet::Reset { to: sender } }) == Sent::Lost
        {
            self.unconfirmed(sender, segment);
        }
    }

    pub(crate) fn reset_arrives(&mut self, id: ConnId) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let over = c.incoming.fin && c.out.fin == Fin::Confirmed;
        if c.owner.is_none() || matches!(c.state, State::SynReceived(_)) {
            self.forget(id);
            return;
        }
        if over || c.state == State::Broken {
            return;
        }
        // As on Linux: after the peer has ended its stream, a reset means that writes are useless.
        let error = match c.state {
            State::SynSent => errno::ECONNREFUSED,
            _ if c.incoming.fin => errno::EPIPE,
            State::SynReceived(_) | State::Established | State::Broken => errno::ECONNRESET,
        };
        c.break_with(error, &mut self.wake);
        let (here, there) = (c.here, c.there);
        self.emit_of_machine(
            here,
            events::TcpReset { peer: there.0, errno: error.unsigned_abs() }.pack(),
        );
    }

    /// Starts the retransmission timer for a segment that may not have arrived.
    pub(crate) fn unconfirmed(&mut self, sender: ConnId, segment: Segment) {
        let now = self.now();
        let Some(c) = self.net.connections.get_mut(sender) else { return };
        if c.state == State::Broken {
            return;
        }
        c.out.lost.insert(segment.seq, segment);
        c.out.stalled_since.get_or_insert(now);
        self.arm_retransmission(sender);
    }

    fn confirmed(&mut self, sender: ConnId, segment: &Segment) {
        let Some(c) = self.net.connections.get_mut(sender) else { return };
        c.out.lost.remove(&segment.seq);
        c.out.backoff = 0;
        c.out.stalled_since = None;
        if segment.fin {
            c.out.fin = Fin::Confirmed;
        }
        // The connection works again, so send the other lost segments at once.
        for segment in std::mem::take(&mut c.out.lost).into_values() {
            self.send_again(sender, segment);
        }
        self.forget_if_done(sender);
    }

    fn arm_retransmission(&mut self, id: ConnId) {
        let now = self.now();
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let give_up = c.tuning.data_ns(&self.net.tcp);
        if c.out.timer_armed || c.out.lost.is_empty() {
            return;
        }
        c.out.timer_armed = true;
        let limit = c.out.stalled_since.unwrap_or(now) + give_up;
        let at_ns = (now + backoff(RETRANSMIT_NS, c.out.backoff)).min(limit);
        self.schedule(at_ns, Scheduled::Net(NetEvent::Retransmit(id)));
    }

    pub(crate) fn retransmit(&mut self, id: ConnId) {
        let now = self.now();
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let give_up = c.tuning.data_ns(&self.net.tcp);
        c.out.timer_armed = false;
        if c.out.stalled_since.is_some_and(|since| now >= since + give_up) {
            self.time_out(id);
            return;
        }
        // Send only the first one. When it arrives, `confirmed` sends the others.
        if let Some((_, segment)) = c.out.lost.pop_first() {
            c.out.backoff += 1;
            self.send_again(id, segment);
            self.arm_retransmission(id);
        }
    }

    fn send_again(&mut self, id: ConnId, segment: Segment) {
        let Some(c) = self.net.connections.get(id) else { return };
        let (here, there) = (c.here, c.there);
        self.emit_of_machine(here, events::TcpRetransmit { to: there.0, seq: segment.seq }.pack());
        self.send_segment(id, segment);
    }

    pub(super) fn time_out(&mut self, id: ConnId) {
        let Some(c) = self.net.connections.get_mut(id) else { return };
        let (here, there) = (c.here, c.there);
        let (orphan, peer) = (c.owner.is_none(), c.peer);
        c.break_with(errno::ETIMEDOUT, &mut self.wake);
        self.note_death(peer, Cause::Abandoned);
        self.emit_of_machine(here, events::TcpTimeout { peer: there.0 }.pack());
        if orphan {
            self.forget(id);
        }
    }

    /// Ends the outgoing stream after the bytes that were written.
    pub(crate) fn finish_writing(&mut self, id: ConnId) {
        if let Some(c) = self.net.connections.get_mut(id)
            && c.out.fin == Fin::Open
            && c.state == State::Established
        {
            c.out.fin = Fin::Queued;
            self.note_closing(id);
            self.pump(id);
        }
    }

    /// Closes a connection as Linux does: with a reset if unread bytes are left, otherwise with a
    /// FIN that the kernel delivers alone.
    pub(crate) fn close_connection(&mut self, id: ConnId) {
        let now = self.now();
        let Some(c) = self.net.connections.get_mut(id) else { return };
        if c.state != State::Established {
            self.forget(id);
            return;
        }
        if c.incoming.unread() > 0 {
            self.abort_connection(id);
            return;
        }
        c.owner = None;
        c.reader = None;
        c.writer = None;
        self.finish_writing(id);
        self.schedule(now + ORPHAN_NS, Scheduled::Net(NetEvent::Expire(id)));
        self.forget_if_done(id);
    }

    /// Resets the peer and forgets the connection.
    pub(crate) fn abort_connection(&mut self, id: ConnId) {
        if let Some(c) = self.net.connections.get(id)
            && let Some(to) = c.peer
        {
            let packet = Packet::Reset { to };
            self.transmit(InFlight { from: c.here, to: c.there, packet });
        }
        self.forget(id);
    }

    fn forget_if_done(&mut self, id: ConnId) {
        let done =
            |c: &Connection| c.owner.is_none() && c.incoming.fin && c.out.fin == Fin::Confirmed;
        if self.net.connections.get(id).is_some_and(done) {
            self.forget(id);
        }
    }

    /// Removes a connection from its machine's tables.
    pub(crate) fn forget(&mut self, id: ConnId) {
        let Some(c) = self.net.connections.remove(id) else { return };
        if let State::SynReceived(listener) = c.state
            && let Some(listener) = self.net.listeners.get_mut(listener)
        {
            listener.half_open -= 1;
        }
        self.begin_time_wait(&c);
        self.note_death(c.peer, Cause::Abandoned);
        let host = self.net.host(c.here);
        let key = (c.local.port(), c.remote);
        if host.passive.get(&key) == Some(&id) {
            host.passive.remove(&key);
        } else {
            host.active.remove(&c.local.port());
        }
    }
}

/// Returns the pause before the next try, after `retries`.
fn backoff(base: u64, retries: u32) -> u64 {
    base.saturating_mul(1 << retries.min(16)).min(RETRY_MAX_NS)
}

pub(super) fn nanos(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX >> 2)
}
