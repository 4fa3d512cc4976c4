//! The message `setup_complete` of the SDKs of Antithesis.

use std::cell::Cell;
use std::time::Duration;

use starling_guest::internal::allow_success;
use starling_world::process::{self, ProcessId};
use starling_world::time;

use super::service::POLL;

/// The time in which the sender may end, with exit code 0.
const END_WITHIN_NS: u64 = 10_000_000_000;

thread_local! {
    /// The first sender, and the end of that time.
    static SENT: Cell<Option<(ProcessId, u64)>> = const { Cell::new(None) };
}

/// Notes that the current machine has sent it.
pub(super) fn complete() {
    if SENT.get().is_none() {
        let until_ns = starling_world::now() + END_WITHIN_NS;
        SENT.set(Some((process::current(), until_ns)));
        allow_success(until_ns);
    }
}

/// True if the current machine has sent it, and may still end for that.
pub(super) fn has_just_completed() -> bool {
    SENT.get().is_some_and(|(sender, until_ns)| {
        sender == process::current() && starling_world::now() < until_ns
    })
}

/// Waits for it, up to `limit`.
pub(super) async fn wait(limit: Duration) -> Result<(), String> {
    let deadline = time::now() + limit;
    while SENT.get().is_none() {
        if time::now() >= deadline {
            return Err(format!(
                "all services are ready, but none sends `setup_complete` within the `ready_timeout` \
                 of {limit:?}. To go without it and the test commands, write `antithesis: false`"
            ));
        }
        time::sleep(POLL).await;
    }
    Ok(())
}
