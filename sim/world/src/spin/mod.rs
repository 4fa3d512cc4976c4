//! Ends a run in which a task spins, with that task's backtrace.
//!
//! Computing takes next to no simulated time, so no deadline ends a loop that never waits. Two
//! limits do. Both apply to what a run does within [`WINDOW`] of simulated time:
//!
//! - **Steps**: events, timers and polls. The count is deterministic, so such a failure has a trace
//!   and a digest like any other.
//! - **CPU time and memory**, for a loop without steps. The `watchdog` measures them.
//!
//! Both are off unless a program [asks for them](limit). Guests have a limit of their own.

pub(crate) mod watchdog;

use std::backtrace::Backtrace;
use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::panic::Location;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use crate::sync::lock;
use crate::world::{self, World};

/// The simulated time to which the limits apply. A poll takes at most 100 ns, so the default limit
/// of steps fits into it.
pub(crate) const WINDOW: Duration = Duration::from_millis(250);

/// A poll has no backtrace of its task. So it ends a run only if so many steps were all polls.
const POLLS_BEYOND_LIMIT: u64 = 1_000;

/// The most lines of a backtrace in an explanation.
const BACKTRACE_LINES_MAX: usize = 60;

/// What a run may use within [`WINDOW`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Events, timers and polls.
    pub steps: u64,
    /// CPU time of the process.
    pub cpu: Duration,
    /// Growth of the process's resident memory.
    pub memory_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { steps: 1_000_000, cpu: Duration::from_secs(10), memory_bytes: 256 << 20 }
    }
}

static LIMITS: Mutex<Option<Limits>> = Mutex::new(None);

thread_local! {
    /// The steps of this thread's run since the clock was last read, and the time that it showed.
    static STEPS: Cell<u64> = const { Cell::new(0) };
    static COUNTED_FROM_NS: Cell<u64> = const { Cell::new(0) };
    static STEPS_MAX: Cell<u64> = const { Cell::new(u64::MAX) };
}

/// Applies `limits` to all later runs of this process. It must have one run at a time.
pub fn limit(limits: Limits) {
    *lock(&LIMITS) = Some(limits);
}

fn limits() -> Option<Limits> {
    *lock(&LIMITS)
}

/// Begins to count the steps of the run on this thread.
pub(crate) fn begin() {
    STEPS_MAX.set(limits().map_or(u64::MAX, |limits| limits.steps));
}

/// Counts a step. Returns by how many the count is beyond the limit.
fn count() -> u64 {
    STEPS.set(STEPS.get() + 1);
    STEPS.get().saturating_sub(STEPS_MAX.get())
}

/// Begins a new count at `now_ns`. True if the last one has taken less than [`WINDOW`].
fn was_too_fast(now_ns: u64) -> bool {
    STEPS.set(0);
    Duration::from_nanos(now_ns - COUNTED_FROM_NS.replace(now_ns)) < WINDOW
}

impl World {
    /// Counts a step of the running task, and ends the run in that task if it spins.
    pub(crate) fn count_step(&mut self) {
        if count() > 0 && was_too_fast(self.now()) {
            self.run_after_borrow(|| fail_here());
        }
    }
}

/// Runs the task that was `spawned` there, and counts each poll as a step.
pub(crate) fn counting_polls<T>(
    mut task: Pin<Box<dyn Future<Output = T> + Send>>,
    spawned: &'static Location<'static>,
) -> impl Future<Output = T> + Send {
    poll_fn(move |cx| {
        if count() > POLLS_BEYOND_LIMIT && was_too_fast(world::now()) {
            let waker = Waker::from(Arc::new(FailingWaker));
            drop(task.as_mut().poll(&mut Context::from_waker(&waker)));
            fail(&format!("The task was spawned at {spawned}."));
        }
        task.as_mut().poll(cx)
    })
}

/// Ends the run where a task yields, so that the backtrace has its loop.
struct FailingWaker;

impl Wake for FailingWaker {
    fn wake(self: Arc<Self>) {
        // The limit is lifted once the run has failed, and destructors may still wake the task.
        if STEPS_MAX.get() != u64::MAX {
            fail_here();
        }
    }
}

fn fail_here() -> ! {
    fail(&frames(&Backtrace::force_capture()))
}

fn fail(place: &str) -> ! {
    let steps = STEPS_MAX.replace(u64::MAX);
    let name = world::with(|w| w.machines[w.current().machine.0 as usize].name.clone());
    let name = if name.is_empty() { "the harness" } else { &name };
    crate::system::fail(format!(
        "a task of {name} spins: {steps} steps took less than {WINDOW:?} of simulated time.\n{place}"
    ))
}

/// The frames of a task, without those of the executor.
fn frames(backtrace: &Backtrace) -> String {
    let text = crate::fence::lifted(|| backtrace.to_string());
    let of_task = text.lines().take_while(|line| !line.contains(": madsim::sim::task::Executor"));
    Vec::from_iter(of_task.take(BACKTRACE_LINES_MAX)).join("\n")
}
