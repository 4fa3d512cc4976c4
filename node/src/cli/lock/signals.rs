//! The signals that `starling lock` forwards to its command.

use std::io;

use signal_hook::consts::{SIGALRM, SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::SignalsInfo;

use super::Order;

pub(super) const FORWARDED: [i32; 7] =
    [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM];

/// While this exists, those signals do not end the process.
pub(super) struct Signals {
    caught: SignalsInfo,
    is_interrupted: bool,
    stop: Option<i32>,
}

impl Signals {
    pub(super) fn catch() -> io::Result<Self> {
        // A handler would undo `nohup` for the command.
        let ignored = ignored().unwrap_or(0);
        let caught = FORWARDED.into_iter().filter(|signal| ignored >> (signal - 1) & 1 == 0);
        // If SIGCHLD stayed ignored, children would leave no exit status.
        SignalsInfo::new(caught.chain([SIGCHLD])).map(|caught| Self {
            caught,
            is_interrupted: false,
            stop: None,
        })
    }

    /// Returns those that have come since the last call, each once.
    pub(super) fn pending(&mut self) -> Vec<i32> {
        self.caught.pending().filter(|signal| *signal != SIGCHLD).collect()
    }

    /// Returns the orders for them.
    pub(super) fn take(&mut self) -> Vec<Order> {
        let mut orders = Vec::new();
        for signal in self.pending() {
            self.is_interrupted |= signal == SIGINT;
            if matches!(signal, SIGHUP | SIGINT | SIGQUIT | SIGTERM) {
                self.stop = Some(signal);
                orders.push(Order::Stop(signal));
            }
            orders.push(Order::Signal(signal));
        }
        orders
    }

    /// Returns the last signal that has asked for an end.
    pub(super) fn stop(&mut self) -> Option<i32> {
        self.take();
        self.stop
    }

    /// Dies of SIGINT if that has come. A shell takes any exit code, even 130, as a sign that the
    /// signal was handled, and goes on with its script.
    pub(super) fn die_if_interrupted(mut self) {
        self.take();
        if self.is_interrupted {
            // It fails only for a signal that it does not know.
            signal_hook::low_level::emulate_default_handler(SIGINT).unwrap_or_default();
        }
    }
}

/// Returns a bit for each signal that this process ignores, if the system tells.
fn ignored() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}
