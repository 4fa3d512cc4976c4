//! A queue that delivers each acked message at least once, in any order, and invents none.
//! The methods of [`Queue`] demand more.
//!
//! Give the clients [`Op::DRAIN`] as a [last](crate::Clients::last) operation, and [`Queue::next`]
//! to [follow](crate::Clients::follow).

mod promises;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Insertions, SHOWN_MAX, unique, violate};
use crate::dice::Die as Rng;
use crate::system::describe::check::{Call, Check, Checked, Outcome};

/// An operation on the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Op {
    /// Adds a message. Responds with [`Response::Done`].
    Enqueue(u64),
    /// Responds with [`Response::Message`].
    Dequeue,
    /// A dequeue after the faults. It is repeated until the queue stays empty.
    Drain {
        /// The one before it got nothing, and the time for redelivery has passed since.
        was_empty: bool,
    },
    /// Removes a message that the client has just got. Responds with [`Response::Done`].
    Ack {
        /// The message.
        value: u64,
        /// A drain goes on after it.
        drains: bool,
    },
}

/// The response to an [`Op`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// The message was added, or removed.
    Done,
    /// A message; `None`: the queue is empty.
    Message(Option<u64>),
    /// The ack came too late, and has removed nothing.
    Rejected,
}

impl Op {
    /// The first operation of a drain.
    pub const DRAIN: Self = Self::Drain { was_empty: false };

    /// Draws an enqueue or a dequeue. The queue tends to grow, so that faults meet messages.
    pub fn draw(rng: &mut Rng) -> Self {
        if rng.chance(60) { Self::Enqueue(unique(rng)) } else { Self::Dequeue }
    }
}

/// The check `queue`. A case is an acked message in a run that drained the queue.
///
/// By default a dequeue removes its message, so each with an unknown outcome exempts one loss.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Queue {
    has_acks: bool,
    redelivers: bool,
    is_exactly_once: bool,
    is_ordered: bool,
    lease: Option<Duration>,
    redelivery: Duration,
}

impl Queue {
    /// A message stays until its [`Op::Ack`], and is offered again within `redelivery`.
    #[must_use]
    pub const fn with_acks(mut self, redelivery: Duration) -> Self {
        (self.has_acks, self.redelivery) = (true, redelivery);
        self
    }

    /// With acks, a message counts as delivered only once a client has sent its ack. So one that a
    /// client has got and dropped must come again.
    #[must_use]
    pub const fn until_acked(mut self) -> Self {
        self.redelivers = true;
        self
    }

    /// No message is delivered twice. With acks: only one ack of it succeeds, and it is not
    /// delivered after that.
    #[must_use]
    pub const fn exactly_once(mut self) -> Self {
        self.is_exactly_once = true;
        self
    }

    /// A message is first delivered before each that was enqueued after its ack. With acks, each
    /// dequeue with an unknown outcome exempts one message, whose first delivery it may have been.
    #[must_use]
    pub const fn ordered(mut self) -> Self {
        self.is_ordered = true;
        self
    }

    /// With acks, a message has one consumer at a time. That one holds it until it sends the ack,
    /// for at most nine tenths of `lease` from its request on. Clients then wait before their acks.
    #[must_use]
    pub const fn exclusive(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// The ack of a message, or the next step of a drain.
    pub fn next(&self, op: &Op, outcome: Outcome<&Response>) -> Option<(Duration, Op)> {
        let next = match (*op, outcome) {
            (_, Outcome::Ok(Response::Message(Some(value)))) if self.has_acks => {
                let drains = *op != Op::Dequeue;
                let hold_ms = if self.lease.is_some() && !drains { 1 << (value % 10) } else { 0 };
                return Some((Duration::from_millis(hold_ms), Op::Ack { value: *value, drains }));
            }
            (Op::Drain { was_empty }, Outcome::Ok(Response::Message(None))) => {
                return (!was_empty).then_some((self.redelivery, Op::Drain { was_empty: true }));
            }
            (Op::Drain { .. } | Op::Ack { drains: true, .. }, _) => Op::DRAIN,
            (Op::Enqueue(_) | Op::Dequeue | Op::Ack { .. }, _) => return None,
        };
        Some((Duration::ZERO, next))
    }
}

impl Check<Op, Response> for Queue {
    fn may_write(&self, op: &Op) -> bool {
        matches!(op, Op::Enqueue(_) | Op::Ack { .. } | Op::Dequeue)
    }

    fn name(&self) -> &str {
        "queue"
    }

    fn check(&self, history: &[Call<Op, Response>]) -> Checked {
        let mut checked = Checked::default();
        let value_of = |op: &Op| if let Op::Enqueue(value) = op { Some(*value) } else { None };
        let enqueued = Insertions::new(history, value_of);
        let (mut delivered, mut unknown, mut drained) = (BTreeSet::new(), 0, None);
        for (place, call) in history.iter().enumerate() {
            match (call.op, &call.outcome) {
                (_, Outcome::Ok(Response::Message(Some(value)))) => {
                    enqueued.check_origin(&mut checked, *value, place);
                    delivered.extend((!self.has_acks || !self.redelivers).then_some(*value));
                }
                (_, Outcome::Ok(Response::Rejected)) => {}
                (Op::Ack { value, .. }, _) if self.redelivers => delivered.extend([value]),
                (Op::Drain { was_empty: true }, Outcome::Ok(_)) => drained = Some((place, unknown)),
                (Op::Dequeue | Op::Drain { .. }, Outcome::Unknown) if !self.has_acks => {
                    unknown += 1
                }
                _ => {}
            }
        }
        let messages = promises::Messages::new(&enqueued);
        if self.is_exactly_once {
            messages.check_once(self.has_acks, &mut checked);
        }
        if self.is_ordered {
            messages.check_order(self.has_acks, &mut checked);
        }
        self.lease.inspect(|lease| messages.check_exclusive(*lease, &mut checked));
        let Some((drained, unknown)) = drained else { return checked };
        let (kept, lost): (Vec<_>, Vec<_>) = enqueued
            .acked(history[drained].from_ns)
            .partition(|(value, _)| delivered.contains(value));
        let (acked, exempt) = (kept.len() + lost.len(), lost.len().min(unknown));
        checked.cases = (acked - exempt) as u64;
        checked.exempt.extend((exempt > 0).then_some(("unknown-dequeue", exempt as u64)));
        if lost.len() > exempt {
            let text =
                format!("the queue has lost {} of {acked} acked messages", lost.len() - exempt);
            let shown: BTreeSet<usize> = lost.iter().map(|(_, at)| *at).collect();
            violate(&mut checked, text, shown.into_iter().take(SHOWN_MAX).chain([drained]));
        }
        checked
    }
}
