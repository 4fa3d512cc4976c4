//! `starling lock BUCKET KEY -- COMMAND`: runs a command while it holds a lock.
//!
//! ```text
//! starling lock      acquires and renews the lease, and receives signals
//!   └ guard          ends the command and its descendants when its orders stop coming
//!       ├ COMMAND    in the process group of `starling lock`, so it can use the terminal
//!       └ listener   in that group too: it tells which signals the command has got already
//! ```
//!
//! Either of the first two ends the command if the other is killed or paused. The lock is released
//! when the command and its descendants have exited, except for daemons.

use std::cell::Cell;
use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;

use super::node_url::NodeUrl;
use super::{Exit, Failure, block_on, note};
use crate::http::query;
use crate::runtime::time;

mod guard;
mod holders;
mod lease;
mod listener;
mod signals;
mod tree;

use guard::{Guard, Order};
pub(super) use guard::{Stage, run as run_stage};
use lease::{Held, Lease};
use signals::Signals;

/// Exit code after the lock was lost: `EX_TEMPFAIL` of sysexits.h.
const LOST: u8 = 75;

/// Time between two looks at the clock, the signals and the child processes.
const TICK: Duration = Duration::from_millis(10);

/// Arguments of `starling lock`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of a linearizable bucket
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    bucket: String,
    /// Name of the lock's key
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    key: String,
    /// The command and its arguments. It gets the fencing token in FENCING_TOKEN
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// Nodes of the cluster, separated by commas. With several, the lock outlasts the loss of one
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    #[arg(default_value = "http://127.0.0.1:8001")]
    node: Vec<NodeUrl>,
    /// Seconds after which the lock is free if this process dies
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=lease::TTL_MAX_S))]
    ttl: u32,
    /// Wait at most this long for the lock, such as 30s, or 0 [default: no limit]
    #[arg(short, long, visible_alias = "timeout", value_name = "TIME", value_parser = parse_wait)]
    wait: Option<Duration>,
    /// Do not wait for another holder: the same as --wait 0
    #[arg(short, long, conflicts_with = "wait")]
    nonblock: bool,
    /// Exit with this code, and say nothing, if another client holds the lock [default: 4]
    #[arg(short = 'E', long, value_name = "CODE")]
    conflict_exit_code: Option<u8>,
    /// Release the lock when the command exits, and let its background processes run on
    #[arg(short = 'o', long)]
    close: bool,
    /// Text that is stored with the lock, for people who read the key
    #[arg(long, value_name = "TEXT")]
    owner: Option<String>,
}

fn parse_wait(text: &str) -> Result<Duration, &'static str> {
    let zero = matches!(text, "0" | "0s" | "0ms").then_some(Duration::ZERO);
    let seconds = || Duration::try_from_secs_f64(text.parse().ok()?).ok();
    zero.or_else(|| query::wait(text))
        .or_else(seconds)
        .ok_or("use a time such as 30s or 500ms, or 0")
}

/// Returns the exit code of the command, or [`LOST`].
pub(super) fn run(args: &Args) -> Result<u8, Failure> {
    block_on(async {
        let lease = Lease::new(args);
        let on_wait = || {
            if io::stderr().is_terminal() {
                note(&format!("waiting for the lock {}", lease.name()));
            }
        };
        let wait = if args.nonblock { Duration::ZERO } else { args.wait.unwrap_or(Duration::MAX) };
        let Some(held) = lease.acquire(wait, on_wait).await? else {
            let message = format!("another client holds the lock {}", lease.name());
            return args.conflict_exit_code.ok_or(Failure { exit: Exit::NothingNew, message });
        };
        let unstarted = |error| Failure::unavailable(format!("cannot start the command: {error}"));
        let mut signals = Signals::catch().map_err(unstarted)?;
        let mut code = run_command(args, &lease, &held, &mut signals).await;
        match lease.release(&held).await {
            _ if matches!(code, Ok(LOST)) => {}
            Ok(true) => {}
            Ok(false) => {
                note(&format!("starling: lost the lock {}: {}", lease.name(), lease::TAKEN_AWAY));
                code = code.map(|_| LOST);
            }
            Err(failure) => {
                note(&format!("starling: the lock is left to expire: {}", failure.message))
            }
        }
        signals.die_if_interrupted();
        code.map_err(unstarted)
    })
}

/// Runs the command, and renews the lease while a process of the command holds the lock.
async fn run_command(
    args: &Args,
    lease: &Lease<'_>,
    held: &Held,
    signals: &mut Signals,
) -> io::Result<u8> {
    // SIGKILL then comes an eighth of the TTL before the lease expires.
    let grace = lease.ttl() / 8;
    let mut guard = Guard::start(args, held.token, held.lost_at.get(), grace)?;
    // The guard acts on the last time that it was told, so only that time counts.
    let told = Cell::new(held.lost_at.get());
    let cause = tokio::select! {
        biased;
        ended = supervise(&mut guard, signals, held, &told) => match ended {
            Ok(code) => {
                // The command may have exited of a signal before the guard was told of it.
                let stop = signals.stop().filter(|_| !args.close);
                let Some(signal) = stop else { return Ok(code) };
                let was_cut_short = guard.end_orphans(now().min(told.get()) + grace).await;
                return Ok(if was_cut_short && code == 0 { 128 + signal as u8 } else { code });
            }
            Err(cause) => cause,
        },
        cause = lease.keep(held) => cause,
    };
    guard.stop(now().min(told.get()) + grace).await;
    note(&format!("starling: lost the lock {}, and ended the command: {cause}", lease.name()));
    Ok(LOST)
}

/// Passes signals and renewals on to the guard. Returns the exit code of the command, or why the
/// command must end.
async fn supervise(
    guard: &mut Guard,
    signals: &mut Signals,
    held: &Held,
    told: &Cell<Duration>,
) -> Result<u8, String> {
    let is_gone = |error| format!("the guard of the command has failed: {error}");
    loop {
        let (code, lost_at) = (guard.exit_code().map_err(is_gone)?, held.lost_at.get());
        if lost_at != told.get() {
            guard.send(Order::RunUntil(lost_at)).map_err(is_gone)?;
        }
        // After the order: if that came too late, the guard may have ended the command.
        if now() >= told.get() {
            return Err(held.cause());
        } else if let Some(code) = code {
            return Ok(code);
        }
        told.set(lost_at);
        for order in signals.take() {
            guard.send(order).map_err(is_gone)?;
        }
        time::sleep(TICK).await;
    }
}

/// Reads a monotonic clock that all processes share. On Linux it also runs during a suspend.
fn now() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    Duration::try_from(rustix::time::clock_gettime(clock)).unwrap_or_default()
}
