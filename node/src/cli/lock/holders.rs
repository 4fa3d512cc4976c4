//! The processes that hold the lock after the command has exited: all its descendants but daemons.
//!
//! A daemon has a session of its own, and has closed the descriptors that it inherited. Neither
//! alone tells: Python and Node.js close them for each child, and `setsid work &` keeps them.

use std::io::{self, PipeReader, Read};
use std::process::Command;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};
use rustix::process::Pid;

use super::tree;

/// Shell scripts use the lower descriptors for themselves.
const LOWEST_DESCRIPTOR: i32 = 10;

pub(super) struct Holders {
    /// It is open while a process has the inherited descriptor.
    pipe: PipeReader,
    /// The session in which the command started, and the one that it may have founded.
    sessions: [Option<i32>; 2],
    /// A descendant in one of them. It saves a search of all processes.
    known: Option<Pid>,
    /// True if the last search found none. A process that forks and exits can slip through one.
    found_none: bool,
}

impl Holders {
    /// Starts the command. With `close` it inherits no descriptor.
    pub(super) fn spawn(mut command: Command, close: bool) -> io::Result<(Pid, Self)> {
        let (pipe, held) = io::pipe()?;
        fcntl_setfl(&pipe, OFlags::NONBLOCK)?;
        let held = fcntl_dupfd_cloexec(held, LOWEST_DESCRIPTOR)?;
        if !close {
            fcntl_setfd(&held, FdFlags::empty())?;
        }
        let own = tree::session(rustix::process::getpid());
        let pid = Pid::from_child(&command.spawn()?);
        let sessions = [own, Some(pid.as_raw_nonzero().get())];
        Ok((pid, Self { pipe, sessions, known: None, found_none: false }))
    }

    /// True if only daemons are left.
    pub(super) fn are_gone(&mut self) -> bool {
        let holds =
            |pid: &Pid| tree::session(*pid).is_some_and(|id| self.sessions.contains(&Some(id)));
        if !matches!(self.pipe.read(&mut [0; 512]), Ok(0)) || self.known.as_ref().is_some_and(holds)
        {
            return false;
        }
        self.known = tree::descendants(&[]).into_iter().find(holds);
        let found_none = self.known.is_none();
        std::mem::replace(&mut self.found_none, found_none) && found_none
    }
}
