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

use std::cell::{Cell, RefCell};
use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use starling_lease::{Delay, Held, Lease, NOT_RENEWED, Renewal, TAKEN_AWAY, TTL_MAX_S, Terms};

use super::node_url::NodeUrl;
use super::{Exit, Failure, block_on, note};
use crate::http::query;
use crate::runtime::time;

mod guard;
mod holders;
mod listener;
mod requests;
mod signals;
mod tree;

use guard::{Guard, Order};
pub(super) use guard::{Stage, run as run_stage};
use requests::Requests;
use signals::Signals;

/// Exit code after the lock was lost: `EX_TEMPFAIL` of sysexits.h.
const LOST: u8 = 75;

/// Time for a failover, and the bound of one request or long poll. It is the clients' default.
const TIMEOUT: Duration = Duration::from_secs(10);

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
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(TTL_MAX_S)))]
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

/// What the renewals have achieved, for the code that runs beside them.
struct Term {
    /// When the lock counts as lost, by [`now`].
    lost_at: Cell<Duration>,
    /// Why it is lost then.
    cause: RefCell<String>,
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
        let ttl = Duration::from_secs(args.ttl.into());
        let terms = Terms { ttl, timeout: TIMEOUT, has_other_nodes: args.node.len() > 1 };
        let lease = Lease::new(Requests::new(args), terms);
        let name = lease.key().name();
        let Some(mut held) = acquire(args, &lease).await? else {
            let message = format!("another client holds the lock {name}");
            return args.conflict_exit_code.ok_or(Failure { exit: Exit::NothingNew, message });
        };
        let unstarted = |error| Failure::unavailable(format!("cannot start the command: {error}"));
        let mut signals = Signals::catch().map_err(unstarted)?;
        let mut code = run_command(args, &lease, &mut held, &mut signals).await;
        match lease.release(held).await {
            _ if matches!(code, Ok(LOST)) => {}
            Ok(true) => {}
            Ok(false) => {
                note(&format!("starling: lost the lock {name}: {TAKEN_AWAY}"));
                code = code.map(|_| LOST);
            }
            Err(failed) => {
                note(&format!("starling: the lock is left to expire: {}", failed.failure.message))
            }
        }
        signals.die_if_interrupted();
        code.map_err(unstarted)
    })
}

/// Waits for the lease, and says once for each reason why that takes a while.
async fn acquire(args: &Args, lease: &Lease<Requests<'_>>) -> Result<Option<Held<u64>>, Failure> {
    let wait = if args.nonblock { Duration::ZERO } else { args.wait.unwrap_or(Duration::MAX) };
    let mut tells_wait = io::stderr().is_terminal();
    let mut tells_outage = true;
    let acquired = lease.acquire(wait, |delay| match delay {
        Delay::Taken if tells_wait => {
            tells_wait = false;
            note(&format!("waiting for the lock {}", lease.key().name()));
        }
        // Otherwise a wrong address would look like a lock that is never free.
        Delay::LongOutage(failed) if tells_outage => {
            tells_outage = false;
            note(&format!("starling: still trying: {}", failed.failure.message));
        }
        Delay::Taken | Delay::LongOutage(_) => {}
    });
    acquired.await.map_err(|failed| failed.failure)
}

/// Renews the lease. It returns, with the cause, only if the key has lost this holder's value.
async fn keep(lease: &Lease<Requests<'_>>, held: &mut Held<u64>, term: &Term) -> String {
    loop {
        lease.await_renewal(held).await;
        match lease.renew(held).await {
            Renewal::Done => {
                term.lost_at.set(held.lost_at);
                term.cause.replace(NOT_RENEWED.to_owned());
            }
            Renewal::Outdated => {}
            Renewal::TakenAway => return TAKEN_AWAY.to_owned(),
            Renewal::Failed(failed) => {
                let why = failed.failure.message.lines().next().unwrap_or_default();
                term.cause.replace(format!("{NOT_RENEWED}: {why}"));
            }
        }
    }
}

/// Runs the command, and renews the lease while a process of the command holds the lock.
async fn run_command(
    args: &Args,
    lease: &Lease<Requests<'_>>,
    held: &mut Held<u64>,
    signals: &mut Signals,
) -> io::Result<u8> {
    // SIGKILL then comes an eighth of the TTL before the lease expires.
    let grace = Duration::from_secs(args.ttl.into()) / 8;
    let mut guard = Guard::start(args, held.etag, held.lost_at, grace)?;
    // The guard acts on the last time that it was told, so only that time counts.
    let told = Cell::new(held.lost_at);
    let term = Term { lost_at: Cell::new(held.lost_at), cause: NOT_RENEWED.to_owned().into() };
    let cause = tokio::select! {
        biased;
        ended = supervise(&mut guard, signals, &term, &told) => match ended {
            Ok(code) => {
                // The command may have exited of a signal before the guard was told of it.
                let stop = signals.stop().filter(|_| !args.close);
                let Some(signal) = stop else { return Ok(code) };
                let was_cut_short = guard.end_orphans(now().min(told.get()) + grace).await;
                return Ok(if was_cut_short && code == 0 { 128 + signal as u8 } else { code });
            }
            Err(cause) => cause,
        },
        cause = keep(lease, held, &term) => cause,
    };
    guard.stop(now().min(told.get()) + grace).await;
    let name = lease.key().name();
    note(&format!("starling: lost the lock {name}, and ended the command: {cause}"));
    Ok(LOST)
}

/// Passes signals and renewals on to the guard. Returns the exit code of the command, or why the
/// command must end.
async fn supervise(
    guard: &mut Guard,
    signals: &mut Signals,
    term: &Term,
    told: &Cell<Duration>,
) -> Result<u8, String> {
    let is_gone = |error| format!("the guard of the command has failed: {error}");
    loop {
        let code = guard.exit_code().map_err(is_gone)?;
        let lost_at = term.lost_at.get();
        if lost_at != told.get() {
            guard.send(Order::RunUntil(lost_at)).map_err(is_gone)?;
        }
        // After the order: if that came too late, the guard may have ended the command.
        if now() >= told.get() {
            return Err(term.cause.borrow().clone());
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
