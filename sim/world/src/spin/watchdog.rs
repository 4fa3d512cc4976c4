//! Stops a run that uses CPU time or memory while its clock hardly moves.
//!
//! The thread that waits for the run takes the measurements. No panic can reach a loop that calls
//! nothing, so a signal makes the run's thread note its backtrace and sleep for good.
#![expect(unsafe_code, reason = "signals and getrusage have no safe wrapper")]

use std::backtrace::Backtrace;
use std::os::unix::thread::JoinHandleExt as _;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::sync::lock;

use super::WINDOW;

const MEASURE_EVERY: Duration = Duration::from_millis(20);

/// The signal is repeated until it meets the run outside of `malloc`: so often, at this interval.
const SIGNALS_MAX: u32 = 20_000;
const SIGNAL_EVERY: Duration = Duration::from_micros(50);

static SIMULATED_NS: AtomicU64 = AtomicU64::new(0);
static STOPPED_AT: Mutex<Option<Backtrace>> = Mutex::new(None);

/// How far the run is, and what its process has used.
struct Usage {
    simulated: Duration,
    cpu: Duration,
    peak_bytes: u64,
}

/// Tells the watchdog the simulated time.
pub(crate) fn note_time(now_ns: u64) {
    SIMULATED_NS.store(now_ns, Relaxed);
}

/// Watches the thread `run` until it drops the sender of `ended`. Returns at once without limits.
///
/// # Panics
/// If the run spins. Its thread never ends then.
pub(crate) fn watch<T>(run: &JoinHandle<T>, ended: &Receiver<()>) {
    let Some(limits) = super::limits() else { return };
    let mut before = usage();
    while ended.recv_timeout(MEASURE_EVERY) == Err(RecvTimeoutError::Timeout) {
        let now = usage();
        // The first reading may be that of an earlier run.
        if now.simulated.abs_diff(before.simulated) >= WINDOW {
            before = now;
            continue;
        }
        let used = if now.cpu.saturating_sub(before.cpu) > limits.cpu {
            format!("{:?} of CPU time", limits.cpu)
        } else if now.peak_bytes.saturating_sub(before.peak_bytes) > limits.memory_bytes {
            format!("{} MiB of memory", limits.memory_bytes >> 20)
        } else {
            continue;
        };
        let frames = stop(run).as_ref().map(super::frames).unwrap_or_default();
        crate::system::fail(format!(
            "a task spins at {:.3} s: it took {used} within {WINDOW:?} of simulated time.\n{frames}",
            now.simulated.as_secs_f64()
        ));
    }
}

fn usage() -> Usage {
    // SAFETY: a `rusage` is plain numbers, and the call only fills it.
    let used = unsafe {
        let mut used: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &raw mut used);
        used
    };
    let time = |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000);
    let unit_bytes = if cfg!(target_os = "macos") { 1 } else { 1_024 };
    Usage {
        simulated: Duration::from_nanos(SIMULATED_NS.load(Relaxed)),
        cpu: time(used.ru_utime) + time(used.ru_stime),
        peak_bytes: used.ru_maxrss as u64 * unit_bytes,
    }
}

/// Stops the thread `run`, and returns where it was. `None`: it could not tell.
fn stop<T>(run: &JoinHandle<T>) -> Option<Backtrace> {
    // SAFETY: the handler has the signature of one.
    unsafe { libc::signal(libc::SIGUSR2, note_backtrace_and_sleep as *const () as usize) };
    for _ in 0..SIGNALS_MAX {
        // SAFETY: the thread is not joined while `run` is borrowed, so its id is valid.
        unsafe { libc::pthread_kill(run.as_pthread_t() as libc::pthread_t, libc::SIGUSR2) };
        std::thread::sleep(SIGNAL_EVERY);
        if let Some(backtrace) = lock(&STOPPED_AT).take() {
            return Some(backtrace);
        }
    }
    None
}

extern "C" fn note_backtrace_and_sleep(_: libc::c_int) {
    if !crate::allocator::abandon_heap() {
        return;
    }
    let backtrace = Backtrace::force_capture();
    *lock(&STOPPED_AT) = Some(backtrace);
    loop {
        // SAFETY: the call takes no argument.
        unsafe { libc::pause() };
    }
}
