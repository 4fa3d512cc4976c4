//! Socket calls that fail in the own kernel, as with a firewall rule or without buffers.
//!
//! A call that fails has no effect: what waits to be read or accepted is still there afterwards.

use std::io;
use std::net::SocketAddr;

use rand::RngExt as _;
use starling_events::world as events;

use super::address::{errno, os_error};
use crate::process::MachineId;
use crate::world::{self, World};

/// A call that can fail.
#[derive(Clone, Copy)]
pub(super) enum Call {
    Accept,
    Connect,
    Receive,
    SendDatagram,
    Write,
}

impl Call {
    /// The errors that Linux has for it, other than those of the connection.
    const fn errors(self) -> &'static [i32] {
        match self {
            Self::Accept => &[errno::EMFILE, errno::ENOBUFS],
            Self::Connect | Self::SendDatagram => &[errno::EPERM, errno::ENOBUFS],
            Self::Receive => &[errno::ENOMEM],
            Self::Write => &[errno::ENOBUFS],
        }
    }
}

/// Makes this share of the socket calls on `machine` fail, from 0 to 1. Loopback is not affected.
pub fn fail_calls(machine: MachineId, share: f64) {
    world::with(|w| w.net.host(machine).failing_share = share.clamp(0.0, 1.0));
}

impl World {
    /// Decides whether a call of the current process fails, in which it deals with `peer`.
    pub(super) fn try_call(&mut self, call: Call, peer: SocketAddr) -> io::Result<()> {
        let process = self.current();
        let share = self.net.host(process.machine).failing_share;
        if share <= 0.0 || self.is_localhost(peer.ip()) || !self.net.rng.random_bool(share) {
            return Ok(());
        }
        let error = call.errors()[self.net.rng.random_range(0..call.errors().len())];
        self.emit(process, events::SocketCallFailed { errno: error.unsigned_abs() }.pack());
        Err(os_error(error))
    }
}
