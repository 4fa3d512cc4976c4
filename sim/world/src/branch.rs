//! Copies a run in the middle, by `fork`.
//!
//! A child has only the thread that forks. So the run and all that follows it must be on
//! [one thread](on_own_thread).
#![expect(unsafe_code, reason = "fork has no safe wrapper")]

use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::{fence, world};

/// Runs in the parent. What it returns runs in the child.
pub type Hook = fn() -> io::Result<Box<dyn FnOnce() -> io::Result<()>>>;

thread_local! {
    /// True if the next run may use this thread.
    pub(crate) static IS_FRESH_THREAD: Cell<bool> = const { Cell::new(false) };
    static HOOK: Cell<Option<Hook>> = const { Cell::new(None) };
}

/// Runs `job` on a new thread, which its first run uses too. The caller only waits meanwhile.
pub fn on_own_thread<T: Send>(job: impl FnOnce() -> T + Send) -> T {
    let is_waiting = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("world".into());
        let thread = thread.stack_size(world::STACK_BYTES).spawn_scoped(scope, || {
            while !is_waiting.load(Ordering::Acquire) {
                std::thread::yield_now();
            }
            IS_FRESH_THREAD.set(true);
            job()
        });
        let thread = thread.expect("the operating system gives the simulation one thread");
        is_waiting.store(true, Ordering::Release);
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Sets what carries over the state of this run that the kernel does not copy.
pub fn set_hook(hook: Hook) {
    HOOK.set(Some(hook));
}

/// Runs `action` before the tasks that wake at `at_ns` or later. Until then the run is the same as
/// without it.
pub fn at(at_ns: u64, action: impl FnOnce() + Send + 'static) {
    world::with(|w| w.branch = Some((at_ns, Box::new(action))));
}

/// The latest time for which [`at`] would have run its action before this moment.
pub fn latest_ns() -> u64 {
    world::with(|w| w.turn_ns)
}

/// What [`fork`] returns on each side.
#[derive(Debug)]
pub enum Side {
    /// With the id of the child.
    Parent(libc::pid_t),
    /// After an error, the run cannot go on.
    Child(io::Result<()>),
}

/// Forks the process. On Linux, the child dies with its parent.
///
/// # Errors
/// When the system refuses.
///
/// # Safety
/// No other thread may hold a lock. The child must end by `_exit`.
pub unsafe fn fork() -> io::Result<Side> {
    fence::lifted(|| {
        let restore = HOOK.get().map(|hook| hook()).transpose()?;
        // SAFETY: as the caller promises. libc's function cannot pass the fence.
        #[cfg(all(target_os = "linux", target_arch = "x86_64"))]
        let pid = unsafe {
            libc::syscall(libc::SYS_fork, 0, 0, 0, 0, 0, i64::from(fence::seccomp::MARK)) as _
        };
        // SAFETY: as the caller promises.
        #[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
        let pid = unsafe { libc::fork() };
        match pid {
            -1 => Err(io::Error::last_os_error()),
            0 => {
                // SAFETY: the call takes no pointer.
                #[cfg(target_os = "linux")]
                unsafe {
                    libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong)
                };
                Ok(Side::Child(restore.map_or(Ok(()), |restore| restore())))
            }
            pid => Ok(Side::Parent(pid)),
        }
    })
}
