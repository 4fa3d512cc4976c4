//! The signals that `starling lock` forwards to its command.

use std::io;

use signal_hook::consts::{SIGALRM, SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

const FORWARDED: [i32; 7] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM];

/// `si_code` on Linux of a signal from the terminal.
const SI_KERNEL: i32 = 0x80;

/// While this exists, those signals do not end the process.
pub(super) struct Signals(SignalsInfo<WithRawSiginfo>);

impl Signals {
    pub(super) fn catch() -> io::Result<Self> {
        // A handler would undo `nohup` for the command.
        let ignored = ignored().unwrap_or(0);
        let caught = FORWARDED.into_iter().filter(|signal| ignored >> (signal - 1) & 1 == 0);
        // If SIGCHLD stayed ignored, children would leave no exit status.
        SignalsInfo::new(caught.chain([SIGCHLD])).map(Self)
    }

    /// Returns those that have come since the last call. Ctrl-C and Ctrl-\ are left out: the
    /// terminal sends them to the command too, and many programs take a second one as "abort".
    pub(super) fn take(&mut self) -> Vec<i32> {
        let forwarded = self.0.pending().filter(|info| match info.si_signo {
            SIGINT | SIGQUIT => info.si_code != SI_KERNEL,
            signal => signal != SIGCHLD,
        });
        forwarded.map(|info| info.si_signo).collect()
    }
}

/// Returns a bit for each signal that this process ignores, if the system tells.
fn ignored() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}
