//! The wall clock of a peer. It comes with the response to each ping of the connection.

use starling_domain::clocks::{Interval, LocalTime, REPORTED_MS, Reading};
use starling_runtime::time;

/// What is known of one peer's clock.
#[derive(Default)]
pub(super) struct PeerClock {
    pub(super) reading: Option<Reading>,
    pub(super) highest_stamp_ms: u64,
    /// The floor of its registers, and when the ping for it was sent.
    pub(super) floor: Option<(u64, LocalTime)>,
    is_reported: bool,
}

/// Reads both clocks of this machine.
pub fn local_time() -> LocalTime {
    let read = || LocalTime { monotonic: time::now(), wall_ms: time::wall_clock_ms() };
    let first = read();
    // A pause between the two would look like a suspend.
    if time::now().since(first.monotonic).as_millis() > 0 { read() } else { first }
}

impl PeerClock {
    /// Notes that the response to a request from `sent` has just told `wall_ms`.
    pub(super) fn note(&mut self, peer: &str, wall_ms: u64, sent: LocalTime) {
        let now = local_time();
        let reading = Reading { wall_ms, sent, heard: now.monotonic };
        if self.reading.is_some_and(|known| known.sent.monotonic > sent.monotonic) {
            return;
        }
        self.reading = Some(reading);
        let Some(clock) = reading.at(now) else { return };
        let ahead_ms = clock.lead_ms(Interval::exactly(now.wall_ms));
        // The gap keeps an offset near the limit from being reported again and again.
        let limit_ms = if self.is_reported { REPORTED_MS / 4 } else { REPORTED_MS };
        let is_off = ahead_ms.unsigned_abs() >= limit_ms;
        if !std::mem::replace(&mut self.is_reported, is_off) && is_off {
            tracing::warn!(
                peer,
                ahead_ms,
                "the peer's clock differs from this node's: `starling status` names the wrong one"
            );
        }
    }
}
