//! The wall clock of a peer. It comes with the response to each ping of the connection.
//!
//! That response is a [`Reply::Report`] of eight bytes. Callers from [`FormatLevel::CATALOG`] on
//! take any reply for a pong. Earlier ones get a plain pong.

use super::identity::PeerInfo;
use super::message::Reply;
use starling_domain::clocks::{Interval, REPORTED_MS, Reading};
use starling_domain::formats::FormatLevel;
use starling_runtime::time::{self, Instant};

/// What is known of one peer's clock.
#[derive(Default)]
pub(super) struct PeerClock {
    pub(super) reading: Option<Reading>,
    /// True if its last pong had no clock: it runs an earlier release.
    pub(super) is_withheld: bool,
    is_reported: bool,
}

/// The response to a ping of `caller`.
pub(super) fn pong(caller: &PeerInfo) -> Reply {
    match FormatLevel::of_nonce(caller.sighting.process) >= FormatLevel::CATALOG {
        true => Reply::Report(time::wall_clock_ms().to_be_bytes().into()),
        false => Reply::Pong,
    }
}

/// The clock that `pong` carries.
pub(super) fn of_pong(pong: Reply) -> Option<u64> {
    let Reply::Report(bytes) = pong else { return None };
    bytes.first_chunk().copied().map(u64::from_be_bytes)
}

impl PeerClock {
    /// Notes that the response to a request from `sent` has just told `wall_ms`.
    pub(super) fn note(&mut self, peer: &str, wall_ms: u64, sent: Instant) {
        let reading = Reading { wall_ms, sent, heard: time::now() };
        if self.reading.is_some_and(|known| known.sent > sent) {
            return;
        }
        self.reading = Some(reading);
        let Some(clock) = reading.at(reading.heard) else { return };
        let ahead_ms = clock.lead_ms(Interval::exactly(time::wall_clock_ms()));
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
