//! A timer that expires once or periodically.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use starling_world::system;

use super::clocks::{Alarm, Deadline};

/// A periodic timer acts at most this often, so that it cannot stop simulated time. It still counts
/// each expiry.
const PERIOD_MIN: Duration = Duration::from_micros(100);

/// The interval and the time until the next expiry. Zero: there is none.
pub(crate) type Setting = [Duration; 2];

pub(crate) struct Timer {
    clock: i32,
    pub(crate) next: Cell<Option<Deadline>>,
    interval: Cell<Duration>,
    /// The overruns of a POSIX timer's last signal.
    pub(crate) overruns: Cell<u64>,
    /// Of the task that waits for `next`.
    pub(crate) waker: RefCell<Waker>,
}

impl Timer {
    /// A timer that is off. `act` is called whenever it is due, and may [`take`](Self::take).
    pub(crate) fn new(clock: i32, act: impl Fn(&Self) + 'static) -> Rc<Self> {
        let (next, interval, overruns) = Default::default();
        let waker = Waker::noop().clone().into();
        let timer = Rc::new(Self { clock, next, interval, overruns, waker });
        let (weak, mut alarm) = (Rc::downgrade(&timer), Alarm::default());
        system::spawn_local(poll_fn(move |cx| {
            let Some(timer) = weak.upgrade() else { return Poll::Ready(()) };
            timer.waker.borrow_mut().clone_from(cx.waker());
            let mut next = timer.next.get();
            if next.is_some_and(|next| alarm.poll(next, cx).is_ready()) {
                act(&timer);
                next = timer.next.get().filter(|later| Some(*later) != next);
                next.map(|next| {
                    alarm.poll(Deadline::after_on(clock, next.left().max(PERIOD_MIN)), cx)
                });
            }
            Poll::Pending
        }));
        timer
    }

    pub(crate) fn get(&self) -> Setting {
        let left = self.next.get().map(|next| next.left().max(Duration::from_micros(1)));
        [self.interval.get(), left.unwrap_or_default()]
    }

    /// Returns the setting from before.
    pub(crate) fn set(&self, [interval, first]: Setting, is_absolute: bool) -> Setting {
        let before = self.get();
        let next = if is_absolute {
            Deadline::at(self.clock, first)
        } else {
            Deadline::after_on(self.clock, first)
        };
        self.next.set((!first.is_zero()).then_some(next));
        self.interval.set(interval);
        self.waker.borrow().wake_by_ref();
        before
    }

    /// Takes the expiries so far, and returns their number.
    pub(crate) fn take(&self) -> u64 {
        let Some(next) = self.next.get().filter(|next| next.left().is_zero()) else { return 0 };
        let interval = self.interval.get().as_nanos() as u64;
        let count = (next.overdue().as_nanos() as u64).checked_div(interval).unwrap_or(0) + 1;
        let later = next.plus(Duration::from_nanos(count.saturating_mul(interval)));
        self.next.set((interval > 0).then_some(later));
        count
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.waker.borrow().wake_by_ref();
    }
}
