//! Delayed acknowledgements, by the rules of Linux.
//!
//! A receiver that expects to respond waits up to 40 ms, so that its ack can go with the response.
//! If it loses its power meanwhile, the sender retransmits, and gets a reset from the restarted
//! machine. Had the ack left, the sender would wait for the response forever.
//!
//! The world sends no packet for such an ack, and has no timer for it. It only remembers the
//! segment, and hands it back to the sender if the ack can no longer arrive.

use super::connection::{ConnId, Segment};
use crate::process::MachineId;
use crate::world::World;

/// `TCP_DELACK_MIN`.
const DELAY_NS: u64 = 40_000_000;
/// `TCP_MAX_QUICKACKS`: so many acks leave at once on a new connection, and after a pause.
const QUICK_ACKS: u8 = 16;
/// A pause is a silence for longer than the retransmission timeout.
const PAUSE_NS: u64 = 200_000_000;
/// The payload of a full Ethernet frame. Anything more is acknowledged at once.
const FRAME_BYTES: usize = 1_448;

/// When one end of a connection acknowledges.
#[derive(Default)]
pub(crate) struct DelayedAck {
    waiting: Option<Waiting>,
    /// It has responded within the delay. Linux calls this the pingpong mode.
    is_interactive: bool,
    quick_acks_left: u8,
    received_ns: Option<u64>,
}

/// An ack that has not left yet.
struct Waiting {
    due_ns: u64,
    bytes: usize,
    /// The first segment that it is for.
    segment: Segment,
}

impl DelayedAck {
    /// Notes the arrival of a segment. One that is early or repeated is not `in_order`.
    pub(crate) fn receive(&mut self, segment: Segment, is_in_order: bool, now: u64) {
        self.expire(now);
        if self.received_ns.is_none_or(|last_ns| now - last_ns > PAUSE_NS) {
            self.quick_acks_left = QUICK_ACKS;
        }
        self.received_ns = Some(now);
        let len = segment.data.len();
        let mut waiting =
            self.waiting.take().unwrap_or(Waiting { due_ns: now + DELAY_NS, bytes: 0, segment });
        waiting.bytes += len;
        let is_quick = self.quick_acks_left > 0 && !self.is_interactive;
        if is_quick || !is_in_order || waiting.bytes > FRAME_BYTES {
            self.quick_acks_left = self.quick_acks_left.saturating_sub(1);
        } else {
            self.waiting = Some(waiting);
        }
    }

    /// Notes that this end sends data.
    pub(crate) fn respond(&mut self, now: u64) {
        self.expire(now);
        self.is_interactive |= self.received_ns.is_some_and(|last_ns| now - last_ns < DELAY_NS);
    }

    /// Notes that an ack is on its way, alone or with data.
    pub(crate) fn sent(&mut self) {
        self.waiting = None;
    }

    /// Takes the segment that is not acknowledged yet.
    fn take_unacked(&mut self, now: u64) -> Option<Segment> {
        self.expire(now);
        self.waiting.take().map(|waiting| waiting.segment)
    }

    /// An ack that has waited in vain has left alone, and the next ones do not wait.
    fn expire(&mut self, now: u64) {
        if self.waiting.take_if(|waiting| waiting.due_ns <= now).is_some() {
            self.is_interactive = false;
        }
    }
}

impl World {
    /// Loses the ack that waits at this end, so that its peer retransmits.
    pub(crate) fn lose_delayed_ack(&mut self, id: ConnId) {
        let now = self.now();
        let Some(c) = self.net.connections.get_mut(id) else { return };
        if let (Some(segment), Some(peer)) = (c.delayed_ack.take_unacked(now), c.peer) {
            self.unconfirmed(peer, segment);
        }
    }

    /// Loses the acks that wait to go over a link that has just been cut.
    pub(crate) fn lose_delayed_acks(&mut self, from: MachineId, to: MachineId) {
        for id in self.net.connections.ids_where(|c| (c.here, c.there) == (from, to)) {
            self.lose_delayed_ack(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    /// True if the ack of a segment with so many bytes waits.
    fn waits(acks: &mut DelayedAck, bytes: usize, at_ms: u64) -> bool {
        acks.receive(Segment { seq: 0, data: vec![0; bytes].into(), fin: false }, true, at_ms * MS);
        acks.waiting.is_some()
    }

    /// An end that has responded to a request at 0 ms after each of these delays, a second apart.
    fn after_responses(delays_ms: &[u64]) -> DelayedAck {
        let mut acks = DelayedAck::default();
        for (second, delay_ms) in (0..).zip(delays_ms) {
            waits(&mut acks, 1, second * 1_000);
            acks.respond((second * 1_000 + delay_ms) * MS);
            acks.sent();
        }
        acks
    }

    // The expected values are those of Linux, where `SIOCOUTQ` shows when an ack has come.

    #[test]
    fn only_an_end_that_has_responded_quickly_delays_its_ack() {
        for (delays_ms, is_delayed) in
            [(&[][..], false), (&[5], true), (&[100], false), (&[5, 100], false), (&[100, 5], true)]
        {
            let mut acks = after_responses(delays_ms);
            assert_eq!(waits(&mut acks, 1, 5_000), is_delayed, "{delays_ms:?}");
        }
    }

    #[test]
    fn an_ack_waits_for_40_ms_and_for_one_frame() {
        for (at_ms, is_unacked) in [(1_039, true), (1_040, false)] {
            let mut acks = after_responses(&[5]);
            assert!(waits(&mut acks, FRAME_BYTES, 1_000));
            assert_eq!(acks.take_unacked(at_ms * MS).is_some(), is_unacked);
        }
        assert!(!waits(&mut after_responses(&[5]), FRAME_BYTES + 1, 1_000));
    }

    #[test]
    fn a_stream_in_one_direction_gets_16_quick_acks_after_each_pause() {
        let mut acks = DelayedAck::default();
        let first_delayed = (0..30).position(|at_ms| waits(&mut acks, 1, at_ms));
        assert_eq!(first_delayed, Some(16));
        assert!(!waits(&mut acks, 1, 500));
    }
}
