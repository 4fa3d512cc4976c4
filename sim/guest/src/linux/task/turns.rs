//! Keeps machines that need the same addresses from taking turns at each call.
//!
//! They meet only over the network, so their order within a few microseconds finds no bug. A thread
//! that may be late anyway waits a little if another such machine is in the middle of its work.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, ready};

use starling_world::time::{self, Instant};

use super::machine::Machine;
use super::process::Process;

/// A machine is at work for so long after one of its threads has run.
const BUSY_NS: u64 = 2_000;
/// A wait ends at a tick of this length, so that the threads of a machine come back together.
const TURN_NS: u64 = 50_000;

thread_local! {
    /// The last such machine that has run, and when.
    static LAST: Cell<(Weak<Machine>, u64)> = Cell::default();
}

/// The wait of one thread.
#[derive(Default)]
pub(super) struct Turn(Option<Pin<Box<dyn Future<Output = ()>>>>);

impl Turn {
    /// Ready when a thread of `process` may run.
    pub(super) fn poll(&mut self, process: &Process, cx: &mut Context<'_>) -> Poll<()> {
        if process.program.extras.timer_slack.is_zero() || !process.memory.roams() {
            return Poll::Ready(());
        }
        let ((last, then_ns), now_ns) = (LAST.take(), starling_world::now());
        if self.0.is_none()
            && last.as_ptr() != Rc::as_ptr(&process.machine)
            && now_ns < then_ns + BUSY_NS
        {
            let end =
                Instant::from_nanos(process.machine.tick_after(time::now().as_nanos(), TURN_NS));
            self.0 = Some(Box::pin(time::sleep_until(end)));
        }
        LAST.set((last, then_ns));
        if let Some(sleep) = &mut self.0 {
            ready!(sleep.as_mut().poll(cx));
            self.0 = None;
        }
        LAST.set((Rc::downgrade(&process.machine), now_ns));
        Poll::Ready(())
    }
}
