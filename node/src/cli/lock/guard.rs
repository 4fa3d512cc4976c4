//! The guard: a process between `starling lock` and its command.
//!
//! It reads orders from a pipe. When the pipe closes or the lease runs out, it sends SIGTERM to all
//! its descendants, and SIGKILL after a grace period.
//!
//! Otherwise it exits with the command's code, once no [background process](super::holders) holds
//! the lock.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, PipeWriter, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::time::Duration;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{self, Pid, Signal, WaitOptions};

use super::super::note;
use super::holders::Holders;
use super::listener::{self, Listener};
use super::{Args, LOST, Signals, TICK, now, tree};
use crate::domain::key::Printable;
use crate::runtime::time;

/// Holds the fencing token. Nodes refuse unknown variables that begin with `STARLING_`.
const TOKEN: &str = "FENCING_TOKEN";

/// Exit codes of a shell for a command that cannot be run, and for one that is not found.
const CANNOT_RUN: u8 = 126;
const NOT_FOUND: u8 = 127;

/// How long `starling lock` waits for processes to die of SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Time between two looks at whether the command may start. The first one usually says so.
const START_TICK: Duration = Duration::from_millis(1);

/// The processes that `starling lock` starts from its own program.
#[derive(Debug, clap::Subcommand)]
pub(in crate::cli) enum Stage {
    /// The guard
    Watch {
        /// File descriptor of the pipe
        orders: u32,
        grace_ms: u64,
        #[arg(long)]
        close: bool,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// The listener
    Listen,
    /// Ties its life to that of the guard, and becomes the command
    Exec {
        guard: i32,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
}

/// What `starling lock` tells its guard.
#[derive(Clone, Copy)]
pub(super) enum Order {
    /// The command may run until this time of [`now`].
    RunUntil(Duration),
    /// The command is to get this signal.
    Signal(i32),
    /// This signal asks for an end. So background processes are ended once the command has exited.
    Stop(i32),
}

/// The guard, as `starling lock` sees it.
pub(super) struct Guard {
    child: Child,
    /// `None`: it is closed.
    orders: Option<PipeWriter>,
    /// Children that this process had before, such as the `tee` of `> >(tee log)`.
    foreign: Vec<Pid>,
}

impl Guard {
    pub(super) fn start(
        args: &Args,
        token: u64,
        lost_at: Duration,
        grace: Duration,
    ) -> io::Result<Self> {
        let (reader, mut orders) = io::pipe()?;
        fcntl_setfd(&reader, FdFlags::empty())?;
        fcntl_setfl(&orders, OFlags::NONBLOCK)?;
        orders.write_all(&Order::RunUntil(lost_at).encode())?;
        tree::adopt_orphans()?;
        let foreign = tree::descendants(&[]);
        let arguments = ["watch", &reader.as_raw_fd().to_string(), &grace.as_millis().to_string()];
        let arguments: Vec<_> =
            arguments.into_iter().chain(args.close.then_some("--close")).collect();
        let child = stage(&arguments, &args.command)?.env(TOKEN, token.to_string()).spawn()?;
        Ok(Self { child, orders: Some(orders), foreign })
    }

    pub(super) fn send(&mut self, order: Order) -> io::Result<()> {
        match self.orders.as_mut().map_or(Ok(()), |orders| orders.write_all(&order.encode())) {
            // It has just exited, which `exit_code` tells.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            sent => sent,
        }
    }

    /// Returns the exit code of the command once none of its processes holds the lock.
    pub(super) fn exit_code(&mut self) -> io::Result<Option<u8>> {
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        let code = status.code().ok_or_else(|| io::Error::other(status.to_string()))?;
        Ok(Some(code as u8))
    }

    /// Ends the command. What the guard has not ended by `kill_at` is killed from here.
    pub(super) async fn stop(mut self, kill_at: Duration) {
        self.orders = None;
        while matches!(self.exit_code(), Ok(None)) && now() < kill_at {
            time::sleep(TICK).await;
        }
        if !matches!(self.exit_code(), Ok(Some(_))) {
            self.end_orphans(now()).await;
        }
    }

    /// Sends SIGTERM to all that the guard has left, and SIGKILL at `kill_at`. False: there is
    /// none.
    pub(super) async fn end_orphans(&self, kill_at: Duration) -> bool {
        let found = tree::descendants(&self.foreign);
        tree::signal(&found, Signal::TERM);
        loop {
            let left = tree::descendants(&self.foreign);
            if left.is_empty() || now() >= kill_at + KILL_TIMEOUT {
                return !found.is_empty();
            } else if now() >= kill_at {
                tree::signal(&left, Signal::KILL);
            }
            time::sleep(TICK).await;
            while let Ok(Some(_)) = process::wait(WaitOptions::NOHANG) {}
        }
    }
}

impl Order {
    /// A pipe never splits a write of this size.
    const BYTES: usize = 8;

    /// Added to the signal of a stop.
    const STOP: i64 = 256;

    /// Times are positive nanoseconds, and signals are negative.
    fn encode(self) -> [u8; Self::BYTES] {
        match self {
            Self::RunUntil(time) => (time.as_nanos() as i64).to_le_bytes(),
            Self::Signal(signal) => (-i64::from(signal)).to_le_bytes(),
            Self::Stop(signal) => (-i64::from(signal) - Self::STOP).to_le_bytes(),
        }
    }

    fn decode(bytes: [u8; Self::BYTES]) -> Self {
        match i64::from_le_bytes(bytes) {
            stop if stop < -Self::STOP => Self::Stop((stop + Self::STOP).unsigned_abs() as i32),
            signal @ ..0 => Self::Signal(signal.unsigned_abs() as i32),
            time => Self::RunUntil(Duration::from_nanos(time.unsigned_abs())),
        }
    }
}

/// Runs a stage, and returns its exit code.
pub(in crate::cli) fn run(stage: &Stage) -> u8 {
    let (command, ended) = match stage {
        Stage::Watch { orders, grace_ms, close, command } => {
            (command, watch(*orders, Duration::from_millis(*grace_ms), *close, command))
        }
        Stage::Listen => return listener::run().is_err().into(),
        Stage::Exec { guard, command } => (command, exec(*guard, command)),
    };
    ended.unwrap_or_else(|error| {
        let program = command[0].to_string_lossy();
        note(&format!("starling: cannot run {}: {error}", Printable(&program)));
        if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN }
    })
}

fn watch(orders: u32, grace: Duration, close: bool, command: &[OsString]) -> io::Result<u8> {
    let orders = File::open(format!("/dev/fd/{orders}"))?;
    fcntl_setfl(&orders, OFlags::NONBLOCK)?;
    // Only `starling lock` decides what a signal means.
    let mut own_signals = Signals::catch()?;
    tree::adopt_orphans()?;
    let without_shell = |_| Listener::start(stage(&["listen"], &[])?);
    let mut listener = Some(Listener::start(listener::shell()).or_else(without_shell)?);
    let mut told = Told::default();
    if !obey(&orders, &mut told) {
        return Ok(LOST);
    }
    let guard = process::getpid().as_raw_nonzero().to_string();
    let (pid, mut holders) = Holders::spawn(stage(&["exec", &guard], command)?, close)?;
    // The group may have got these before the command was in it. Later ones reach it directly.
    for signal in own_signals.pending() {
        listener::send(signal, pid);
    }
    // The command has the old group. A Ctrl-Z or SIGKILL for that must not reach the guard. With
    // the guard in the same session, the command's exit could orphan the group, and hang it up.
    process::setsid()?;
    let (mut code, mut kill_at, mut was_killed) = (None, None, false);
    loop {
        match process::wait(WaitOptions::NOHANG) {
            Ok(Some((ended, status))) if ended == pid => {
                let of_signal = status.terminating_signal().map(|signal| 128 + signal);
                code = status.exit_status().or(of_signal).map(|code| code as u8);
                was_killed = of_signal.is_some();
                listener.take().into_iter().for_each(Listener::end);
                continue;
            }
            Ok(Some(_)) => continue,
            Ok(None) => {}
            Err(_no_child) => return Ok(code.unwrap_or(CANNOT_RUN)),
        }
        let may_run = obey(&orders, &mut told);
        let signals = std::mem::take(&mut told.signals);
        if let Some(listener) = &mut listener {
            listener.forward(signals, pid);
        }
        let is_over = code.is_some() && (close || told.stop.is_some() || holders.are_gone());
        // A command that was cut short has not meant to leave a daemon.
        let may_leave = close || !was_killed && told.stop.is_none();
        if let Some(code) = code.filter(|_| may_run && kill_at.is_none() && is_over && may_leave) {
            return Ok(code);
        } else if kill_at.is_none() && (!may_run || is_over) {
            // Work that is cut short is no success.
            if let (Some(0), Some(signal)) = (code, told.stop) {
                code = Some(128 + signal as u8);
            }
            kill_at = Some(now().min(told.lost_at) + grace);
            tree::signal(&tree::descendants(&[]), Signal::TERM);
        } else if kill_at.is_some_and(|kill_at| now() >= kill_at) {
            tree::signal(&tree::descendants(&[]), Signal::KILL);
        }
        std::thread::sleep(TICK);
    }
}

/// What the orders have said so far.
#[derive(Default)]
struct Told {
    lost_at: Duration,
    stop: Option<i32>,
    /// Those that the command is still to get.
    signals: Vec<i32>,
}

/// Takes the orders that have come. True if the command may still run.
fn obey(mut orders: &File, told: &mut Told) -> bool {
    // Read first, so that each order that was sent before this time counts.
    let time = now();
    let mut bytes = [0; Order::BYTES];
    loop {
        match orders.read_exact(&mut bytes).map(|()| Order::decode(bytes)) {
            Ok(Order::RunUntil(until)) => told.lost_at = until,
            Ok(Order::Stop(signal)) => told.stop = Some(signal),
            Ok(Order::Signal(signal)) => told.signals.push(signal),
            Err(error) => return error.kind() == ErrorKind::WouldBlock && time < told.lost_at,
        }
    }
}

/// Returns only if the command was not started. It is a stage of its own, since code between
/// `fork` and `exec` would be unsafe.
fn exec(guard: i32, command: &[OsString]) -> io::Result<u8> {
    #[cfg(target_os = "linux")]
    {
        process::set_parent_process_death_signal(Some(Signal::KILL))?;
        // `main` has turned them off for this program. It fails on kernels without huge pages.
        rustix::thread::disable_transparent_huge_pages(false).unwrap_or_default();
    }
    // While the guard is in this group, it passes on signals that may have come here too. This
    // stage dies of the first, but the command could handle both.
    loop {
        let Some(parent) = process::getppid().filter(|pid| pid.as_raw_nonzero().get() == guard)
        else {
            return Ok(LOST);
        };
        if tree::group(parent).is_none_or(|group| Some(group) != tree::group(process::getpid())) {
            break;
        }
        std::thread::sleep(START_TICK);
    }
    Err(Command::new(&command[0]).args(&command[1..]).exec())
}

/// Returns the command that starts a stage.
fn stage(arguments: &[&str], command: &[OsString]) -> io::Result<Command> {
    // This path still works if an upgrade has replaced the program during a long wait.
    let is_linux = cfg!(target_os = "linux");
    let program = if is_linux { "/proc/self/exe".into() } else { std::env::current_exe()? };
    let mut stage = Command::new(program);
    stage.arg0("lock-guard").arg("guard").args(arguments).arg("--").args(command);
    Ok(stage)
}
