//! TCP settings of the simulated machines: buffer sizes and time limits, set by the harness.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::world;

/// Settings that all connections share.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TcpSpec {
    /// Size of a connection's send buffer.
    pub send_buffer_bytes: usize,
    /// Size of a connection's receive buffer.
    pub receive_window_bytes: usize,
    /// Largest payload of a packet.
    pub segment_bytes: usize,
    /// Most connections that wait to be accepted on one listener, half-open ones included. Further
    /// SYNs are dropped.
    pub backlog: usize,
    /// Time without an answer after which a connection, or an attempt to connect, fails with
    /// `TimedOut`.
    pub give_up_after: Duration,
    /// Share of reads and writes that move fewer bytes than possible, from 0 to 1.
    pub short_io: f64,
}

impl Default for TcpSpec {
    fn default() -> Self {
        Self {
            send_buffer_bytes: 256 * 1024,
            receive_window_bytes: 256 * 1024,
            segment_bytes: 16 * 1024,
            backlog: 1024,
            give_up_after: Duration::from_secs(15),
            short_io: 0.0,
        }
    }
}

/// Changes the settings. Existing connections keep the receive window that they announced.
///
/// # Panics
/// If a size is zero.
pub fn set(spec: TcpSpec) {
    let sizes =
        [spec.send_buffer_bytes, spec.receive_window_bytes, spec.segment_bytes, spec.backlog];
    assert!(!sizes.contains(&0), "no size may be zero: {spec:?}");
    world::with(|w| w.net.tcp = spec);
}

/// Changes [`TcpSpec::short_io`] alone.
pub fn set_short_io(share: f64) {
    world::with(|w| w.net.tcp.short_io = share);
}
