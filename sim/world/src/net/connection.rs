//! One end of a TCP connection, as the kernel of its machine keeps it.
//!
//! Positions in a stream start at 0. The end of the stream counts as one more byte, as in TCP. A
//! receiver announces its *edge*: the position up to which it has room. A sender never sends beyond
//! the `peer_edge`. A receiver puts segments in order: early ones wait, repeated ones are dropped.
//!
//! This is simpler than real TCP, without a difference for programs. The world knows which packets
//! arrive, so they are not acknowledged one by one. An acknowledgement is sent with data, or alone
//! when much of a buffer has become free. A segment goes to `lost` if it did not arrive, or if it
//! could not be acknowledged because the way back is cut. The sender then retransmits it with the
//! usual timer, backoff and time limit. The same happens if a [delayed](super::delayed_ack)
//! acknowledgement never leaves.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;

use super::address::errno::EPIPE;
use super::dead::Cause;
use super::delayed_ack::DelayedAck;
use super::listener::ListenerId;
use super::time_wait::Hold;
use super::tuning::{Silence, Tuning};
use crate::process::{MachineId, ProcessId};
use crate::slab::Id;
use crate::tcp::TcpSpec;

pub(crate) type ConnId = Id<Connection>;

/// Bytes of a stream. `fin` if the stream ends after them.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) seq: u64,
    pub(crate) data: Bytes,
    pub(crate) fin: bool,
}

impl Segment {
    const fn end(&self) -> u64 {
        self.seq + self.data.len() as u64 + self.fin as u64
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The client has sent a SYN.
    SynSent,
    /// A listener has answered, and the client has not confirmed yet.
    SynReceived(ListenerId),
    /// Both ends can send.
    Established,
    /// Reset by the peer, or timed out.
    Broken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fin {
    /// The program may write more bytes.
    Open,
    /// The end will be sent after the remaining bytes.
    Queued,
    /// The end was sent.
    Sent,
    /// The peer has received the end.
    Confirmed,
}

/// One end of a connection.
pub(crate) struct Connection {
    /// The process that holds it; `None` if the program closed it and the kernel finishes alone.
    pub(crate) owner: Option<ProcessId>,
    pub(crate) here: MachineId,
    pub(crate) there: MachineId,
    pub(crate) local: SocketAddr,
    pub(crate) remote: SocketAddr,
    pub(crate) peer: Option<ConnId>,
    pub(crate) state: State,
    /// Time when it was opened, in simulated nanoseconds.
    pub(crate) opened_at: u64,
    pub(crate) error: Option<i32>,
    pub(crate) reader: Option<Waker>,
    pub(crate) writer: Option<Waker>,
    pub(crate) out: Outgoing,
    pub(crate) incoming: Incoming,
    pub(crate) tuning: Tuning,
    pub(crate) silence: Silence,
    pub(crate) delayed_ack: DelayedAck,
    pub(crate) hold: Hold,
    /// It has ended its stream before the peer did.
    pub(crate) has_closed_first: bool,
    /// A [middlebox](super::middlebox) has forgotten it, so none of its packets arrives.
    pub(crate) is_dropped: bool,
    /// A middlebox has taken it over, so what its program writes is lost.
    pub(crate) is_muted: bool,
    /// Since when and why nothing will arrive.
    pub(crate) death: Option<(u64, Cause)>,
}

/// The machines and addresses of a connection, as one end sees them.
#[derive(Clone, Copy)]
pub(crate) struct Ends {
    pub(crate) here: MachineId,
    pub(crate) there: MachineId,
    pub(crate) local: SocketAddr,
    pub(crate) remote: SocketAddr,
}

pub(crate) struct Outgoing {
    unsent: VecDeque<Bytes>,
    unsent_bytes: usize,
    next: u64,
    acked: u64,
    peer_edge: u64,
    pub(crate) fin: Fin,
    /// Segments that were sent but are not known to have arrived, by position.
    pub(crate) lost: BTreeMap<u64, Segment>,
    /// Number of retransmissions since the last success.
    pub(crate) backoff: u32,
    /// Time since which no segment has arrived.
    pub(crate) stalled_since: Option<u64>,
    pub(crate) timer_armed: bool,
    pub(crate) probe_armed: bool,
}

pub(crate) struct Incoming {
    ready: VecDeque<Bytes>,
    ready_bytes: usize,
    expected: u64,
    early: BTreeMap<u64, Segment>,
    pub(crate) fin: bool,
    pub(crate) window: usize,
    announced_ack: u64,
    announced_edge: u64,
    pub(crate) retry_armed: bool,
    /// A read gets the bytes of one segment at most.
    pub(crate) keeps_segments: bool,
}

impl Connection {
    /// An end without an owner and a peer, which has sent nothing yet.
    pub(crate) fn new(ends: Ends, tuning: Tuning, spec: &TcpSpec, now: u64) -> Self {
        let Ends { here, there, local, remote } = ends;
        Self {
            owner: None,
            here,
            there,
            local,
            remote,
            peer: None,
            state: State::SynSent,
            opened_at: now,
            error: None,
            reader: None,
            writer: None,
            out: Outgoing::new(0),
            incoming: Incoming::new(tuning.window(spec)),
            tuning: Tuning { keepalive: None, ..tuning },
            silence: Silence::default(),
            delayed_ack: DelayedAck::default(),
            hold: Hold::of(tuning.reuses_address),
            has_closed_first: false,
            is_dropped: false,
            is_muted: false,
            death: None,
        }
    }

    /// Registers the task to be woken when there is something to read.
    pub(crate) fn wait_to_read(&mut self, cx: &Context<'_>) {
        wait(&mut self.reader, cx);
    }

    /// Registers the task to be woken when there is room to write or the connection is established.
    pub(crate) fn wait_to_write(&mut self, cx: &Context<'_>) {
        wait(&mut self.writer, cx);
    }

    /// Returns what a read without bytes finds: an error (once), the end of the stream, or pending.
    pub(crate) fn poll_end(&mut self) -> Poll<Result<(), i32>> {
        if let Some(error) = self.error.take() {
            return Poll::Ready(Err(error));
        }
        if self.incoming.fin || self.state == State::Broken {
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }

    /// Returns an error if nothing can be written. A connection's own error is returned only once.
    pub(crate) fn check_writable(&mut self) -> Result<(), i32> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        if self.state == State::Broken || self.out.fin != Fin::Open {
            return Err(EPIPE);
        }
        Ok(())
    }

    pub(crate) fn break_with(&mut self, error: i32, wake: &mut Vec<Waker>) {
        self.state = State::Broken;
        self.error = Some(error);
        self.out.unsent.clear();
        self.out.unsent_bytes = 0;
        self.out.lost.clear();
        self.incoming.early.clear();
        self.wake_both(wake);
    }

    pub(crate) fn wake_both(&mut self, wake: &mut Vec<Waker>) {
        wake.extend(self.reader.take());
        wake.extend(self.writer.take());
    }
}

impl Outgoing {
    pub(crate) const fn new(peer_edge: u64) -> Self {
        Self {
            unsent: VecDeque::new(),
            unsent_bytes: 0,
            next: 0,
            acked: 0,
            peer_edge,
            fin: Fin::Open,
            lost: BTreeMap::new(),
            backoff: 0,
            stalled_since: None,
            timer_armed: false,
            probe_armed: false,
        }
    }

    /// Returns the free space of a send buffer of `limit` bytes.
    pub(crate) const fn room(&self, limit: usize) -> usize {
        let held = self.unsent_bytes as u64 + (self.next - self.acked);
        limit.saturating_sub(held as usize)
    }

    pub(crate) fn push(&mut self, data: Bytes) {
        self.unsent_bytes += data.len();
        self.unsent.push_back(data);
    }

    /// Takes the next segment that may be sent, of at most `limit` bytes.
    pub(crate) fn next_segment(&mut self, limit: usize) -> Option<Segment> {
        let window = self.peer_edge.saturating_sub(self.next);
        self.take(limit, usize::try_from(window).unwrap_or(usize::MAX))
    }

    /// True if there are bytes to send but the peer has no room.
    pub(crate) fn is_held(&self) -> bool {
        self.unsent_bytes > 0 && self.peer_edge <= self.next
    }

    /// Takes one byte to send, even if the peer has no room.
    pub(crate) fn probe_segment(&mut self) -> Option<Segment> {
        self.take(1, 1)
    }

    fn take(&mut self, limit: usize, window: usize) -> Option<Segment> {
        let seq = self.next;
        let data = match self.unsent.front_mut() {
            Some(_) if window == 0 => return None,
            Some(front) if front.len() > limit.min(window) => front.split_to(limit.min(window)),
            Some(_) => self.unsent.pop_front().unwrap_or_default(),
            None => Bytes::new(),
        };
        self.unsent_bytes -= data.len();
        let fin = self.fin == Fin::Queued && self.unsent.is_empty();
        if data.is_empty() && !fin {
            return None;
        }
        if fin {
            self.fin = Fin::Sent;
        }
        let segment = Segment { seq, data, fin };
        self.next = segment.end();
        Some(segment)
    }

    /// Applies an acknowledgement: the peer has received up to `ack` and has room up to `edge`.
    /// Returns true if that is new.
    pub(crate) fn apply_ack(&mut self, (ack, edge): (u64, u64)) -> bool {
        let news = ack > self.acked || edge > self.peer_edge;
        self.acked = self.acked.max(ack.min(self.next));
        self.peer_edge = self.peer_edge.max(edge);
        news
    }
}

impl Incoming {
    pub(crate) const fn new(window: usize) -> Self {
        Self {
            ready: VecDeque::new(),
            ready_bytes: 0,
            expected: 0,
            early: BTreeMap::new(),
            fin: false,
            window,
            announced_ack: 0,
            announced_edge: window as u64,
            retry_armed: false,
            keeps_segments: false,
        }
    }

    pub(crate) const fn unread(&self) -> usize {
        self.ready_bytes
    }

    /// True if `segment` only repeats what has arrived.
    pub(crate) const fn has(&self, segment: &Segment) -> bool {
        segment.end() <= self.expected
    }

    /// True if `segment` follows what has arrived, and fills no gap.
    pub(crate) fn is_next(&self, segment: &Segment) -> bool {
        segment.seq == self.expected && self.early.is_empty()
    }

    /// Adds a segment. Returns true if the reader has something new.
    pub(crate) fn accept(&mut self, segment: Segment) -> bool {
        if segment.seq > self.expected {
            self.early.insert(segment.seq, segment);
            return false;
        }
        if self.has(&segment) {
            return false;
        }
        assert_eq!(segment.seq, self.expected, "a retransmitted segment is unchanged");
        self.append(segment);
        while let Some(first) = self.early.first_entry() {
            if *first.key() > self.expected {
                break;
            }
            let segment = first.remove();
            if segment.seq == self.expected {
                self.append(segment);
            }
        }
        true
    }

    fn append(&mut self, segment: Segment) {
        self.expected = segment.end();
        self.fin |= segment.fin;
        self.ready_bytes += segment.data.len();
        if !segment.data.is_empty() {
            self.ready.push_back(segment.data);
        }
    }

    /// Copies up to `limit` bytes, which stay unread.
    pub(crate) fn peek(&self, limit: usize) -> Vec<u8> {
        self.ready.iter().flatten().copied().take(limit).collect()
    }

    /// Gives up to `limit` bytes to the reader.
    pub(crate) fn read(&mut self, limit: usize, mut give: impl FnMut(&[u8])) {
        let mut left = limit;
        while left > 0 {
            let Some(front) = self.ready.front_mut() else { break };
            let take = left.min(front.len());
            give(&front[..take]);
            bytes::Buf::advance(front, take);
            if front.is_empty() {
                self.ready.pop_front();
            }
            self.ready_bytes -= take;
            left = if self.keeps_segments { 0 } else { left - take };
        }
    }

    /// Returns what to announce to the peer: the end of the received bytes, and the edge.
    pub(crate) fn announce(&mut self) -> (u64, u64) {
        self.announced_ack = self.expected;
        self.announced_edge = self.announced_edge.max(self.edge());
        (self.announced_ack, self.announced_edge)
    }

    /// True if a quarter of a buffer has become free, so an acknowledgement should be sent.
    pub(crate) fn should_announce(&self, peer_buffer: usize) -> bool {
        let step = (self.window.min(peer_buffer) as u64 / 4).max(1);
        self.expected - self.announced_ack >= step
            || self.edge() - self.announced_edge.min(self.edge()) >= step
    }

    const fn edge(&self) -> u64 {
        self.expected + self.window.saturating_sub(self.ready_bytes) as u64
    }
}

fn wait(slot: &mut Option<Waker>, cx: &Context<'_>) {
    match slot {
        Some(waker) if waker.will_wake(cx.waker()) => {}
        Some(_) | None => *slot = Some(cx.waker().clone()),
    }
}
