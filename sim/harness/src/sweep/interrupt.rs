//! Lets a search stop at Ctrl-C or SIGTERM, and still write its results.

use std::sync::atomic::AtomicI32;
use std::sync::atomic::Ordering::Relaxed;

const SIGNALS: [i32; 2] = [libc::SIGINT, libc::SIGTERM];

/// The signal that has come, or 0.
static RECEIVED: AtomicI32 = AtomicI32::new(0);

extern "C" fn receive(signal: i32) {
    RECEIVED.store(signal, Relaxed);
}

/// From now on a signal only ends the children of this process. One that is ignored stays so.
pub(crate) fn catch() {
    replace(libc::SIG_DFL, handler());
}

/// Undoes [`catch`], as each child must.
pub(super) fn release() {
    replace(handler(), libc::SIG_DFL);
}

pub(crate) fn has_come() -> bool {
    exit_code().is_some()
}

/// The code by which shells report a process that this signal has ended.
pub(crate) fn exit_code() -> Option<u8> {
    Some(RECEIVED.load(Relaxed)).filter(|signal| *signal != 0).map(|signal| 128 + signal as u8)
}

fn handler() -> libc::sighandler_t {
    receive as extern "C" fn(i32) as libc::sighandler_t
}

fn replace(old: libc::sighandler_t, new: libc::sighandler_t) {
    for signal in SIGNALS {
        // SAFETY: zeros are a valid `sigaction`, and the pointer is that of `action`. The handler
        // only stores to an atomic.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigaction(signal, std::ptr::null(), &raw mut action);
            if action.sa_sigaction == old {
                libc::signal(signal, new);
            }
        }
    }
}
