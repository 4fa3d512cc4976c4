//! The calls of one peer that wait for their replies.
//!
//! Calls are kept in a list of slots that are used again. A call's number holds its slot and a
//! count that no two calls share. So a reply that comes after its caller has gone is dropped, and
//! is never taken for the reply of the slot's next call. Number 0 is the connection's own ping.
//!
//! A connection has one timer for all deadlines, set to the earliest. When it fires,
//! [`expire`](Pending::expire) looks through all slots. That is rare, since most calls end long
//! before their deadline.

use std::task::{Context, Poll, Waker};

use super::error::CallError;
use super::message::Received;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Bits of a number that hold its slot.
const SLOT_BITS: u32 = 20;
/// The most slots that numbers have room for.
pub(super) const SLOTS_MAX: usize = 1 << SLOT_BITS;

/// The end of a call: a reply or an error.
pub(super) type Outcome = Result<Received, CallError>;

#[derive(Debug, Default)]
pub(super) struct Pending {
    slots: Vec<Slot>,
    free: Vec<usize>,
    /// Number of calls so far: the upper part of the next number.
    count: u64,
    waiting: usize,
}

#[derive(Debug)]
struct Slot {
    number: u64,
    state: State,
}

#[derive(Debug)]
enum State {
    Free,
    Waiting {
        waker: Option<Waker>,
        deadline: Instant,
        /// [Position](super::outbox::Outbox::position) of the request.
        position: u64,
    },
    /// Ended, but its caller has not taken the outcome yet.
    Done(Outcome),
}

impl Pending {
    /// Number of calls that hold a slot: waiting ones, and ended ones whose outcome is not taken.
    pub(super) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Number of calls without a reply.
    pub(super) fn waiting(&self) -> usize {
        self.waiting
    }

    /// Number of calls that still count, although they have ended or are past their deadlines.
    pub(super) fn overdue(&self, now: Instant) -> usize {
        let is_open =
            |slot: &&Slot| matches!(slot.state, State::Waiting { deadline, .. } if deadline > now);
        self.len().max(self.waiting) - self.slots.iter().filter(is_open).count()
    }

    /// Adds a call whose request starts at `position`, and returns its number.
    pub(super) fn insert(&mut self, deadline: Instant, position: u64) -> u64 {
        let at = self.free.pop().unwrap_or(self.slots.len());
        assert!(at < SLOTS_MAX, "more than {SLOTS_MAX} calls at once");
        self.count += 1;
        self.waiting += 1;
        let number = self.count << SLOT_BITS | at as u64;
        let slot = Slot { number, state: State::Waiting { waker: None, deadline, position } };
        match self.slots.get_mut(at) {
            Some(free) => *free = slot,
            None => self.slots.push(slot),
        }
        number
    }

    /// Ends the call with `outcome` if it still waits. Wake the returned waker after the lock is
    /// released.
    pub(super) fn complete(&mut self, number: u64, outcome: Outcome) -> Option<Waker> {
        let slot = self.slot(number)?;
        let State::Waiting { waker, .. } = &mut slot.state else { return None };
        let waker = waker.take();
        slot.state = State::Done(outcome);
        self.waiting -= 1;
        waker
    }

    /// Takes the call's outcome, or keeps the waker of its caller.
    ///
    /// # Panics
    /// If the call has no slot: its future was polled after it was done.
    pub(super) fn poll(&mut self, number: u64, cx: &mut Context<'_>) -> Poll<Outcome> {
        let slot = self.slot(number).expect("a call is not polled after it was done");
        match &mut slot.state {
            State::Waiting { waker: Some(known), .. } if known.will_wake(cx.waker()) => {
                Poll::Pending
            }
            State::Waiting { waker, .. } => {
                *waker = Some(cx.waker().clone());
                Poll::Pending
            }
            State::Done(_) | State::Free => match self.release(number) {
                Some(State::Done(outcome)) => Poll::Ready(outcome),
                Some(State::Waiting { .. } | State::Free) | None => {
                    unreachable!("the slot was seen to be done")
                }
            },
        }
    }

    /// Frees the slot of a call whose caller has gone.
    pub(super) fn forget(&mut self, number: u64) {
        if let Some(State::Waiting { .. }) = self.release(number) {
            self.waiting -= 1;
        }
    }

    /// Ends every call whose deadline has come, and adds the wakers of their callers. Returns the
    /// earliest deadline that is left.
    pub(super) fn expire(&mut self, now: Instant, wakers: &mut Vec<Waker>) -> Option<Instant> {
        let mut earliest: Option<Instant> = None;
        for slot in &mut self.slots {
            let State::Waiting { waker, deadline, .. } = &mut slot.state else { continue };
            if *deadline > now {
                earliest = Some(earliest.map_or(*deadline, |e| e.min(*deadline)));
                continue;
            }
            wakers.extend(waker.take());
            slot.state = State::Done(Err(CallError::Deadline));
            self.waiting -= 1;
        }
        earliest
    }

    /// Ends every waiting call with the `error` for its position, and adds the wakers of their
    /// callers.
    pub(super) fn fail_all(&mut self, error: impl Fn(u64) -> CallError, wakers: &mut Vec<Waker>) {
        for slot in &mut self.slots {
            let State::Waiting { waker, position, .. } = &mut slot.state else { continue };
            wakers.extend(waker.take());
            slot.state = State::Done(Err(error(*position)));
        }
        self.waiting = 0;
    }

    fn slot(&mut self, number: u64) -> Option<&mut Slot> {
        let at = (number % SLOTS_MAX as u64) as usize;
        self.slots
            .get_mut(at)
            .filter(|slot| slot.number == number || mutant("late-reply-ends-another-call"))
    }

    fn release(&mut self, number: u64) -> Option<State> {
        let slot = self.slot(number)?;
        let state = std::mem::replace(&mut slot.state, State::Free);
        slot.number = 0;
        self.free.push((number % SLOTS_MAX as u64) as usize);
        Some(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Reply;
    use std::sync::Arc;

    fn at(ns: u64) -> Instant {
        Instant::from_nanos(ns)
    }

    fn poll(pending: &mut Pending, number: u64) -> Poll<Outcome> {
        pending.poll(number, &mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn reply_reaches_its_call_and_frees_the_slot() {
        let mut pending = Pending::default();
        let first = pending.insert(at(10), 0);
        let second = pending.insert(at(10), 50);
        assert!(poll(&mut pending, second).is_pending());
        assert!(pending.complete(second, Ok(Received::Tagged(Reply::Stored))).is_some());
        assert!(
            pending.complete(second, Ok(Received::Tagged(Reply::Pong))).is_none(),
            "ended twice"
        );
        assert_eq!((pending.len(), pending.waiting()), (2, 1));
        assert_eq!(poll(&mut pending, second), Poll::Ready(Ok(Received::Tagged(Reply::Stored))));
        assert!(poll(&mut pending, first).is_pending());
        assert_eq!((pending.len(), pending.waiting()), (1, 1));
    }

    #[test]
    fn late_reply_is_not_given_to_the_next_call_of_its_slot() {
        let mut pending = Pending::default();
        let gone = pending.insert(at(10), 0);
        pending.forget(gone);
        let next = pending.insert(at(10), 0);
        assert_eq!(gone % SLOTS_MAX as u64, next % SLOTS_MAX as u64, "the same slot");
        assert!(pending.complete(gone, Ok(Received::Tagged(Reply::Stored))).is_none());
        assert!(poll(&mut pending, next).is_pending());
        assert!(pending.complete(u64::MAX, Ok(Received::Tagged(Reply::Stored))).is_none());
        assert!(pending.complete(0, Ok(Received::Tagged(Reply::Stored))).is_none());
    }

    #[test]
    fn expire_ends_due_calls_and_returns_the_next_deadline() {
        let mut pending = Pending::default();
        let numbers: Vec<u64> = [30, 10, 20].map(|ns| pending.insert(at(ns), 0)).into();
        let mut wakers = Vec::new();
        assert!(poll(&mut pending, numbers[2]).is_pending());
        assert_eq!(pending.expire(at(20), &mut wakers), Some(at(30)));
        assert_eq!(wakers.len(), 1, "only one call was polled");
        assert_eq!(poll(&mut pending, numbers[1]), Poll::Ready(Err(CallError::Deadline)));
        assert_eq!(poll(&mut pending, numbers[2]), Poll::Ready(Err(CallError::Deadline)));
        assert_eq!((pending.len(), pending.waiting()), (1, 1));
    }

    #[test]
    fn lost_connection_ends_all_calls() {
        let mut pending = Pending::default();
        let numbers: Vec<u64> = [0, 100].map(|position| pending.insert(at(1), position)).into();
        let lost = |position| match position {
            0 => CallError::Lost(Arc::from("gone")),
            _ => CallError::Deadline,
        };
        pending.fail_all(lost, &mut Vec::new());
        assert_eq!(pending.waiting(), 0);
        assert_eq!(poll(&mut pending, numbers[0]), Poll::Ready(Err(lost(0))));
        assert_eq!(poll(&mut pending, numbers[1]), Poll::Ready(Err(lost(100))));
        assert_eq!(pending.len(), 0);
    }
}
