//! The world: one value in a thread-local, with one queue of scheduled steps and one driver task.
//!
//! madsim provides the executor and virtual time, and intercepts the host's clocks and random
//! numbers. Its timers cannot be cancelled. So the driver remembers the times of its timers, and
//! never starts a later one while an earlier one is pending.
//!
//! The world is borrowed only during one call of `with`. That call collects wakers in `wake` and
//! calls them after the borrow has ended.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use madsim::runtime::{Handle, Runtime};
use madsim::task::NodeId;
use madsim::time::TimeHandle;
use starling_events::{Packed, world as events};

use crate::capture::Capture;
use crate::link::Links;
use crate::machine::Machine;
use crate::net::kernel::{Net, NetEvent};
use crate::post_mortem::Stop;
use crate::process::ProcessId;
use crate::queue::Queue;
use crate::slab::{Id, Slab};
use crate::time::Timer;
use crate::trace::{Hook, Keep, Trace};

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The source of all random numbers.
    pub seed: u64,
    /// Wall clock of every machine at the start, in milliseconds since the Unix epoch.
    pub wall_start_ms: u64,
    /// Events that the trace keeps.
    pub keep_trace: Keep,
}

/// The result of a run.
#[derive(Debug)]
pub struct Finished<T> {
    /// The value that the program returned.
    pub output: T,
    /// The trace.
    pub trace: Trace,
    /// Simulated time that passed.
    pub simulated: Duration,
}

/// Runs `main` as the harness of a new world, on its own thread. The harness may sleep, spawn tasks
/// and command machines; it has no address and no disk.
///
/// # Panics
/// If `main` or any task panics, with the same message. If `main` waits but nothing is scheduled.
pub fn run<F>(config: Config, main: F) -> Finished<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let Finished { output, trace, simulated } = try_run(config, main);
    let output = output.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    Finished { output, trace, simulated }
}

/// Like [`run`], but a panic is the output, so that the trace up to it is kept.
pub fn try_run<F>(config: Config, main: F) -> Finished<std::thread::Result<F::Output>>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    if crate::branch::IS_FRESH_THREAD.take() {
        let finished = execute(config, main);
        crate::fence::lower();
        return finished;
    }
    // madsim seeds the standard library's hash keys only once a thread, so each run needs its own.
    let thread = std::thread::Builder::new().name("world".into()).stack_size(STACK_BYTES);
    let (running, ended) = std::sync::mpsc::channel();
    let world = thread.spawn(move || {
        let _running = running;
        execute(config, main)
    });
    let world = world.expect("the operating system gives the simulation one thread");
    crate::spin::watchdog::watch(&world, &ended);
    match world.join() {
        Ok(finished) => finished,
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

/// Size of the run's stack. Unoptimised futures are large, and the whole program uses this stack.
pub(crate) const STACK_BYTES: usize = 32 << 20;

fn execute<F: Future>(config: Config, main: F) -> Finished<std::thread::Result<F::Output>> {
    crate::pulse::begin();
    crate::spin::begin();
    let schedule = crate::rng::number(config.seed, "schedule", &[]);
    let runtime = Runtime::with_seed_and_config(schedule, madsim::Config::default());
    let program = async move {
        crate::system::START_MS.set(config.wall_start_ms);
        WORLD.with(|cell| *cell.borrow_mut() = Some(World::new(config)));
        madsim::task::spawn(poll_fn(drive));
        let mut main = std::pin::pin!(main);
        let output = poll_fn(|cx| match with(|w| w.stop.poll(cx)) {
            Poll::Ready(()) => Poll::Ready(Err(Box::new("the run is stopped") as _)),
            Poll::Pending => main.as_mut().poll(cx).map(Ok),
        })
        .await;
        crate::post_mortem::run_visit().await;
        crate::fence::check();
        output
    };
    let output = catch_unwind(AssertUnwindSafe(|| runtime.block_on(program))).flatten();
    // Remove the world before the runtime drops the remaining tasks, to hide it from destructors.
    let world = WORLD.with(|cell| cell.borrow_mut().take());
    let mut world = world.expect("the world was put there before the program ran");
    crate::pulse::show(&crate::pulse::Label::new("the checks after the run"));
    world.collect_remains();
    world.capture.iter().for_each(Capture::finish);
    world.trace.capture = world.capture.take().unwrap_or_default();
    Finished { output, simulated: Duration::from_nanos(world.now()), trace: world.trace }
}

/// Returns the time since the start of the run, in simulated nanoseconds.
pub fn now() -> u64 {
    with(|w| w.now())
}

/// Adds the event `panic` of the running process to the trace. For a panic hook: it does nothing
/// outside of a run, or if the world itself has panicked.
pub fn note_panic(panic: &std::panic::PanicHookInfo<'_>) {
    // The executor's own panics come from no task, and asking it for one would abort.
    if panic.location().is_none_or(|at| at.file().contains("madsim-")) {
        return;
    }
    // An escape has its own event.
    if !crate::fence::has_escaped() {
        note_unless_borrowed(if panic.payload().is::<Failure>() {
            events::Failure.pack()
        } else {
            events::Panic.pack()
        });
    }
}

/// Adds an event of the running process, unless there is no world or it is borrowed.
pub(crate) fn note_unless_borrowed(event: Packed<'static>) {
    let _no_world = WORLD.try_with(|cell| {
        if let Ok(mut borrow) = cell.try_borrow_mut()
            && let Some(world) = borrow.as_mut()
        {
            let process = world.current();
            world.machines[process.machine.0 as usize].remains.has_crashed = true;
            world.emit(process, event);
        }
    });
}

/// The payload of a panic that ends a run on purpose.
pub(crate) struct Failure {
    pub(crate) words: String,
    pub(crate) reason: Box<dyn std::any::Any + Send>,
}

/// For a panic hook: the reason of this type that the panic carries.
pub fn failure_as<'a, T: 'static>(panic: &'a std::panic::PanicHookInfo<'_>) -> Option<&'a T> {
    let failure = panic.payload().downcast_ref::<Failure>()?;
    failure.reason.downcast_ref().filter(|_| !crate::fence::has_escaped())
}

/// For a panic hook: why the run ends, if the panic only carries that reason, or follows from it.
pub fn failure(panic: &std::panic::PanicHookInfo<'_>) -> Option<String> {
    let carried = || panic.payload().downcast_ref::<Failure>().map(|failure| failure.words.clone());
    crate::fence::escape().or_else(carried)
}

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

/// Borrows the world during `access`, then wakes tasks and runs hooks.
///
/// # Panics
/// Outside of a run, and if it is called within another `with`.
pub(crate) fn with<R>(access: impl FnOnce(&mut World) -> R) -> R {
    try_with(access).expect("called outside of a simulated world: only inside `run`")
}

/// Like [`with`], but does nothing without a world. For destructors, which may run after the run.
pub(crate) fn try_with<R>(access: impl FnOnce(&mut World) -> R) -> Option<R> {
    let (result, has_work) = WORLD
        .try_with(|cell| {
            let mut borrow = cell.borrow_mut();
            let world = borrow.as_mut()?;
            let result = access(world);
            Some((result, world.hook_is_due || !world.wake.is_empty()))
        })
        .ok()
        .flatten()?;
    if has_work {
        wake_and_run_hooks();
    }
    Some(result)
}

#[inline(never)]
fn wake_and_run_hooks() {
    let take = |world: &mut World| (std::mem::take(&mut world.wake), world.due_hooks());
    let taken = WORLD.with_borrow_mut(|world| world.as_mut().map(take));
    let Some((mut wake, hooks)) = taken else { return };
    for waker in wake.drain(..) {
        waker.wake();
    }
    // The next call needs no allocation. A waker may have called the world, which has woken all.
    WORLD.with_borrow_mut(|world| {
        if let Some(world) = world {
            world.wake = wake;
        }
    });
    for hook in hooks {
        (hook.action)();
    }
}

/// The state of a run.
pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) wall_start_ms: u64,
    pub(crate) madsim: Handle,
    clock: TimeHandle,
    queue: Queue<Scheduled>,
    /// The times of madsim's pending timers. Each is earlier than those before it.
    armed: Vec<u64>,
    /// Waker of the driver. Set when the driver first runs; no timer is started before.
    driver: Option<Waker>,
    driver_turns: u64,
    /// Wakers to call when the current borrow ends.
    pub(crate) wake: Vec<Waker>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) volumes: Vec<crate::volume::Volume>,
    pub(crate) processes: BTreeMap<NodeId, ProcessId>,
    /// The one that was looked up last. A task calls the world many times in a row.
    pub(crate) last_process: Cell<Option<(NodeId, ProcessId)>>,
    pub(crate) timers: Slab<Timer>,
    pub(crate) links: Links,
    pub(crate) net: Net,
    pub(crate) trace: Trace,
    pub(crate) hooks: Vec<Hook>,
    pub(crate) hook_is_due: bool,
    pub(crate) stop: Stop,
    pub(crate) capture: Option<Capture>,
    pub(crate) tap: Option<std::sync::Arc<dyn crate::tap::Tap>>,
    /// When the driver last ran.
    pub(crate) turn_ns: u64,
    /// See [`crate::branch::at`].
    pub(crate) branch: Option<(u64, Box<dyn FnOnce() + Send>)>,
    /// The times and seeds of later futures. The next one is last.
    pub(crate) reseeds: Vec<(u64, u64)>,
}

/// A scheduled step.
pub(crate) enum Scheduled {
    /// A sleep ends.
    Timer(Id<Timer>),
    /// The network does its next step.
    Net(NetEvent),
}

/// The position of a scheduled step in the queue.
pub(crate) type Place = Id<Scheduled>;

impl World {
    fn new(config: Config) -> Self {
        Self {
            seed: config.seed,
            wall_start_ms: config.wall_start_ms,
            madsim: Handle::current(),
            clock: TimeHandle::current(),
            queue: Queue::new(),
            armed: Vec::new(),
            driver: None,
            driver_turns: 0,
            wake: Vec::new(),
            machines: vec![Machine::harness()],
            volumes: Vec::new(),
            processes: BTreeMap::new(),
            last_process: Cell::new(None),
            timers: Slab::new(),
            links: Links::new(config.seed),
            net: Net::new(config.seed),
            trace: Trace::new(config.keep_trace),
            hooks: Vec::new(),
            hook_is_due: false,
            stop: Stop::requested(),
            capture: Capture::requested(),
            tap: None,
            turn_ns: 0,
            branch: None,
            reseeds: Vec::new(),
        }
    }

    /// Returns the time since the start of the run, in simulated nanoseconds.
    pub(crate) fn now(&self) -> u64 {
        let elapsed = self.clock.elapsed();
        elapsed.as_secs() * 1_000_000_000 + u64::from(elapsed.subsec_nanos())
    }

    /// Schedules `what` at simulated time `at_ns`, or at once if that has passed.
    pub(crate) fn schedule(&mut self, at_ns: u64, what: Scheduled) -> Place {
        let place = self.queue.add(at_ns, what);
        self.arm(at_ns);
        place
    }

    pub(crate) fn cancel(&mut self, place: Place) {
        self.queue.cancel(place);
    }

    #[cfg(test)]
    pub(crate) fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// Makes sure that the driver runs at `at_ns` or earlier.
    fn arm(&mut self, at_ns: u64) {
        if self.armed.last().is_some_and(|first| *first <= at_ns) {
            return;
        }
        let Some(driver) = &self.driver else { return };
        let now = self.now();
        let instant = self.clock.now_instant() + Duration::from_nanos(at_ns.saturating_sub(now));
        // madsim's constructor waits for at least a millisecond; `reset` does not.
        let mut sleep = self.clock.sleep_until(instant);
        let mut sleep = Pin::new(&mut sleep);
        sleep.as_mut().reset(instant);
        match sleep.poll(&mut Context::from_waker(driver)) {
            Poll::Pending => self.armed.push(at_ns),
            Poll::Ready(()) => self.wake.push(driver.clone()),
        }
    }

    /// Does all steps that are due.
    fn turn(&mut self, cx: &Context<'_>) {
        self.driver.get_or_insert_with(|| cx.waker().clone());
        let now = self.now();
        self.turn_ns = now;
        self.check_stop(now);
        if let Some((_, action)) = self.branch.take_if(|(at_ns, _)| *at_ns <= now) {
            self.run_after_borrow(action);
        }
        crate::pulse::beat(now);
        crate::spin::watchdog::note_time(now);
        while self.armed.last().is_some_and(|at_ns| *at_ns <= now) {
            self.armed.pop();
        }
        while let Some(due) = self.queue.take_due(now) {
            match due {
                Scheduled::Timer(id) => self.timer_fired(id),
                Scheduled::Net(event) => self.net_event(event),
            }
        }
        if let Some(at_ns) = self.queue.first_ns() {
            self.arm(at_ns);
        }
        self.driver_turns += 1;
        if self.driver_turns.is_multiple_of(TURNS_BETWEEN_SWEEPS) {
            // madsim keeps every finished task in memory until its tasks are counted.
            let _alive = self.madsim.metrics().num_tasks();
        }
    }
}

const TURNS_BETWEEN_SWEEPS: u64 = 4096;

fn drive(cx: &mut Context<'_>) -> Poll<()> {
    crate::fence::check();
    with(|w| w.turn(cx));
    Poll::Pending
}

/// Tasks that wait for the same thing, in the order of arrival.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Vec<Waker>);

impl Waiters {
    pub(crate) fn add(&mut self, cx: &Context<'_>) {
        if !self.0.iter().any(|waker| waker.will_wake(cx.waker())) {
            self.0.push(cx.waker().clone());
        }
    }

    /// Moves all wakers to `wake`.
    pub(crate) fn wake(&mut self, wake: &mut Vec<Waker>) {
        wake.append(&mut self.0);
    }
}
