//! A guest thread: one task of the world, which runs it from call to call.
//!
//! Another thread runs when it waits, wakes a futex, yields, has made many calls without waiting,
//! spins, or is preempted. The seed decides which.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::{self, Poll, Waker};
use std::time::Duration;

use starling_world::pulse;
use starling_world::{system, time};

use super::process::Process;
use super::stopwatch::Stopwatch;
use super::{backtrace, budget, schedule, signals};
use crate::linux::cpu::{CodeSearch, Context, Fault, Pace, Stop};
use crate::linux::fs::bell::Bell;
use crate::linux::ipc::futex;
use crate::linux::memory::PAGE;
use crate::linux::time::clocks::{Alarm, Deadline};
use crate::linux::{Result, errno};

/// The processor time that each call counts as. Computing takes no time of the world.
const CALL_COST: Duration = Duration::from_micros(1);

thread_local! {
    static CURRENT: RefCell<Weak<Thread>> = const { RefCell::new(Weak::new()) };
}

pub(crate) struct Thread {
    pub(crate) process: Rc<Process>,
    pub(crate) id: i32,
    pub(crate) context: RefCell<Box<Context>>,
    pub(crate) name: Cell<[u8; 16]>,
    pub(crate) signals: signals::OfThread,
    pub(crate) schedule: schedule::OfThread,
    pub(super) stopwatch: Stopwatch,
    /// Its clock of processor time.
    pub(crate) computed: Cell<Duration>,
    pub(crate) futex: Cell<Option<futex::Wait>>,
    /// The word that is cleared and woken when it ends.
    pub(crate) id_address: Cell<u64>,
    pub(crate) has_ended: Cell<bool>,
    waker: RefCell<Waker>,
    /// The calls since its task last let others run.
    pub(crate) calls: Cell<u32>,
    /// The pauses since it last waited for something.
    pauses: Cell<u32>,
    /// It waits for an event or a time, and not for the disk or its turn.
    pub(crate) is_idle: Cell<bool>,
    pub(crate) is_in_call: Cell<bool>,
}

impl Thread {
    pub(crate) fn spawn(process: &Rc<Process>, id: i32, context: Box<Context>) -> Rc<Self> {
        let thread = Rc::new(Self {
            process: Rc::clone(process),
            id,
            context: RefCell::new(context),
            name: Cell::default(),
            signals: signals::OfThread::default(),
            schedule: process.machine.scheduler.admit(),
            computed: Cell::default(),
            stopwatch: Stopwatch::default(),
            futex: Cell::new(None),
            id_address: Cell::new(0),
            has_ended: Cell::new(false),
            waker: RefCell::new(Waker::noop().clone()),
            calls: Cell::new(0),
            pauses: Cell::new(0),
            is_idle: Cell::new(false),
            is_in_call: Cell::new(false),
        });
        process.threads.borrow_mut().insert(thread.id, Rc::downgrade(&thread));
        let own = Rc::clone(&thread);
        system::spawn_local(async move {
            let mut running = (own.process.machine.run)(&own);
            let mut turn = super::turns::Turn::default();
            let mut shown = (own.name.get(), own.label());
            poll_fn(|cx| {
                CURRENT.set(Rc::downgrade(&own));
                if own.process.has_ended() {
                    return Poll::Ready(());
                }

                std::task::ready!(turn.poll(&own.process, cx));
                own.calls.set(0);
                own.is_idle.set(false);
                if shown.0 != own.name.get() {
                    shown = (own.name.get(), own.label());
                }
                pulse::show(&shown.1);
                own.waker.borrow_mut().clone_from(cx.waker());
                running.as_mut().poll(cx)
            })
            .await;
            drop(running);
            own.process.forget_thread(own.id);
        });
        thread
    }

    /// The thread whose call is being answered.
    pub(crate) fn current() -> Option<Rc<Self>> {
        CURRENT.with_borrow(Weak::upgrade)
    }

    /// Runs guest code. No other function does.
    pub(crate) fn enter(&self, pace: Pace) -> Stop {
        let memory = &self.process.memory;
        let mut search = CodeSearch::new(memory);
        loop {
            memory.enter();
            let from = self.context.borrow().pointers()[0];
            let stop = search.run(&mut self.context.borrow_mut(), pace);
            match stop {
                Stop::Fault(Fault { signal: libc::SIGSEGV, address, .. })
                    if memory.resolve(address)
                        || search.resolve(&self.context.borrow(), address) =>
                {
                    if memory.has_grown.get() {
                        budget::check(self);
                    }
                }
                // The real kernel does not know a reservation.
                Stop::Fault(fault @ Fault { signal: libc::SIGSEGV, address, .. })
                    if memory.mapped_end(address & !(PAGE - 1), 1).is_ok() =>
                {
                    return Stop::Fault(Fault {
                        code: linux_raw_sys::general::SEGV_ACCERR as i32,
                        ..fault
                    });
                }
                Stop::Step if self.context.borrow().pointers()[0] == from => {
                    self.context.borrow_mut().finish_repetition(memory);
                    return Stop::Step;
                }
                stop @ (Stop::Call(_) | Stop::Fault(_) | Stop::Step | Stop::Tick) => return stop,
            }
        }
    }

    /// True if it has stopped in the dynamic linker.
    pub(crate) fn is_in_linker(&self) -> bool {
        let (start, end) = self.process.state.linker.get();
        (start..end).contains(&self.context.borrow().pointers()[0])
    }

    /// False if it has ended, or its process is stopped.
    pub(super) fn may_run(&self) -> bool {
        let process = &self.process;
        !self.has_ended.get() && !process.has_ended() && signals::stopped_by(process).is_none()
    }

    /// Advances the clocks of processor time by one call.
    pub(crate) fn charge(&self) {
        self.add_computed(CALL_COST);
    }

    pub(super) fn add_computed(&self, time: Duration) {
        for computed in [&self.computed, &self.process.state.computed] {
            computed.set(computed.get() + time);
        }
    }

    /// Lets others run meanwhile. That is no wait: a thread that polls still comes to its pause.
    pub(crate) async fn stand_aside(&self, waiting: impl Future<Output = ()>) {
        let calls = self.calls.get();
        waiting.await;
        self.calls.set(calls);
    }

    /// Lets a microsecond pass, and up to a millisecond if the thread never waits for anything.
    pub(crate) async fn pause(&self) {
        self.pauses.set(self.pauses.get() + 1);
        time::sleep(Duration::from_micros(1 << (self.pauses.get() / 8).min(10))).await;
    }

    /// Waits until `ready` has a value. `None`: `limit` has passed. A signal ends it with EINTR.
    pub(crate) async fn wait<T>(
        &self,
        limit: Option<Duration>,
        ready: impl FnMut(&Waker) -> Option<T>,
    ) -> Result<Option<T>> {
        let end =
            |limit: Duration| if limit.is_zero() { Deadline::PAST } else { Deadline::after(limit) };
        self.wait_until(limit.map(end), ready).await
    }

    /// Like [`wait`](Self::wait), until a clock has some reading.
    pub(crate) async fn wait_until<T>(
        &self,
        end: Option<Deadline>,
        mut ready: impl FnMut(&Waker) -> Option<T>,
    ) -> Result<Option<T>> {
        let slack_ns = self.process.program.extras.timer_slack.as_nanos() as u64;
        let end = end.map(|end| match slack_ns {
            0 => end,
            _ => end.put_off(|ns| self.process.machine.tick_after(ns, slack_ns)),
        });
        let mut alarm = Alarm::default();
        poll_fn(|cx: &mut task::Context<'_>| {
            if let Some(value) = ready(cx.waker()) {
                return Poll::Ready(Ok(Some(value)));
            }
            if signals::is_pending(self) {
                return Poll::Ready(errno(libc::EINTR));
            }
            if end.is_some_and(|end| alarm.poll(end, cx).is_ready()) {
                return Poll::Ready(Ok(None));
            }
            self.pauses.set(0);
            self.is_idle.set(true);
            self.stopwatch.last.set(None);
            Poll::Pending
        })
        .await
    }

    /// Makes its [`wait`](Self::wait) look again.
    pub(crate) fn wake(&self) {
        self.waker.borrow().wake_by_ref();
    }

    /// True if the next ring of `bell` wakes it.
    pub(crate) fn listens_to(&self, bell: &Bell) -> bool {
        bell.wakes(&self.waker.borrow())
    }

    /// What a sweep calls it if the run is slow. Threads of one kind have the same label.
    fn label(&self) -> pulse::Label {
        let name = self.name.get();
        let name =
            String::from_utf8_lossy(name.split(|byte| *byte == 0).next().unwrap_or_default());
        let of = if name.is_empty() { "" } else { " of " };
        pulse::Label::new(&format!("{name}{of}{} on {}", self.process.command(), self.process.name))
    }

    /// Its id and its name.
    pub(crate) fn title(&self) -> String {
        let name = self.name.get();
        let name =
            String::from_utf8_lossy(name.split(|byte| *byte == 0).next().unwrap_or_default());
        format!("thread {} {}", self.id, name.escape_debug()).trim_end().to_owned()
    }

    /// Its title and its backtrace, for a failure of the run. gdb stops here.
    pub(crate) fn place(&self) -> String {
        let text = format!(
            "{}:\n{}",
            self.title(),
            backtrace::backtrace(&self.process, &self.context.borrow())
        );
        let images = self.process.images.borrow();
        let real = images.iter().filter(|image| {
            image.real.is_absolute()
                && super::loader::headers(&self.process.memory, image.addresses.start).is_ok()
        });
        let paths = Vec::from_iter(real.map(|image| {
            ([image.real.as_os_str().as_encoded_bytes(), b"\0"].concat(), image.shift())
        }));
        let words = Vec::from_iter(
            paths.iter().flat_map(|(path, shift)| [path.as_ptr() as u64, *shift]).chain([0]),
        );
        let title = format!("{}\0", self.process.title());
        super::function::starling_guest_failed(
            title.as_ptr(),
            self.context.borrow().registers.as_ptr(),
            words.as_ptr(),
        );
        text
    }

    /// Ends the run, with the backtrace of this thread.
    pub(crate) fn fail(&self, what: &str) -> ! {
        self.process.fail(what, &self.place())
    }
}
