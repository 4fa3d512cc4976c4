//! Keeps the code of a run from the real network and the real files.
//!
//! Code that goes around the facade would escape the simulation, and the run would say "ok". Once
//! the fence is raised, such a call fails and ends the run. This works on Linux x86-64, by seccomp;
//! elsewhere nothing is checked. It catches mistakes, and is no security sandbox.

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
pub(crate) mod seccomp;

use std::backtrace::Backtrace;
use std::cell::{Cell, OnceCell};

thread_local! {
    static IS_LIFTED: Cell<bool> = const { Cell::new(false) };
    /// The first call that was refused.
    static ESCAPE: OnceCell<(String, Backtrace)> = const { OnceCell::new() };
}

/// Raises the fence for the rest of the run. Does nothing where the system refuses filters.
pub fn raise() {
    #[cfg(all(target_os = "linux", target_arch = "x86_64"))]
    seccomp::install();
}

/// Runs `work` with access to the real files.
pub fn lifted<T>(work: impl FnOnce() -> T) -> T {
    let before = IS_LIFTED.replace(true);
    let result = work();
    IS_LIFTED.set(before);
    result
}

/// Lifts the fence for good, on a thread that outlives its run.
pub(crate) fn lower() {
    IS_LIFTED.set(true);
}

pub(crate) fn has_escaped() -> bool {
    ESCAPE.try_with(|escape| escape.get().is_some()).unwrap_or(false)
}

/// The explanation of the first call that was refused.
pub(crate) fn escape() -> Option<String> {
    let explain = |(call, backtrace): &(String, Backtrace)| {
        format!(
            "the program tried to leave the simulation: it called {call}. Use `starling_runtime` \
             for sockets and files, or run it as a guest (`starling-guest`).\n\n{backtrace}"
        )
    };
    lifted(|| ESCAPE.try_with(|escape| escape.get().map(explain)).ok().flatten())
}

/// Ends the run if a call was refused.
pub(crate) fn check() {
    if has_escaped() {
        crate::system::fail(escape().unwrap_or_default());
    }
}
