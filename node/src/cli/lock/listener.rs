//! Forwards a signal to the command, unless it has got that one already.
//!
//! Terminals, `timeout` and service managers signal the whole process group, and many programs take
//! a second signal as "abort". A signal does not say where else it went. So the *listener* stays in
//! the group of the command. For each line that it reads, it writes which signals it has got.
//!
//! The listener is a shell, where there is one. `killall` and `pidof` pick processes by their
//! program, and would reach a listener that runs this one without reaching the command.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{self, Pid, Signal};

use super::signals::FORWARDED;
use super::{Signals, now, tree};

/// `starling lock` reports a signal to the group within this time of the listener.
const SAME_SIGNAL_WITHIN: Duration = Duration::from_secs(1);

/// The listener writes a byte for each signal, and this one in response to a line.
const END: u8 = b'.';

/// The listener, as the guard sees it. It exits with the guard at the latest.
pub(super) struct Listener {
    child: Child,
    group: Option<i32>,
    socket: UnixStream,
    /// The signals to forward, oldest first. The listener was asked about the first `asked`.
    waiting: Vec<i32>,
    asked: usize,
    /// A bit for each signal in the response that is not complete yet.
    partial: u64,
    /// A bit for each signal that it has got and that was not waiting yet, and when it said so.
    heard: (u64, Duration),
}

/// Runs the listener.
pub(super) fn run() -> io::Result<()> {
    let (mut signals, mut stdout) = (Signals::catch()?, io::stdout());
    loop {
        io::stdin().read_exact(&mut [0])?;
        let mut bytes: Vec<u8> = signals.pending().iter().map(|signal| *signal as u8).collect();
        bytes.push(END);
        stdout.write_all(&bytes).and_then(|()| stdout.flush())?;
    }
}

/// A shell that does the same as [`run`].
pub(super) fn shell() -> Command {
    let mut script = String::new();
    for signal in FORWARDED {
        script += &format!("trap 'printf \"\\{signal:03o}\"; again=1' {signal}; ");
    }
    // A signal makes `read` fail, and so does the end of the input.
    script += "again=1; while [ $again ]; do again=; while read _; do printf .; done; done";
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().args(["-c", &script]);
    shell
}

impl Listener {
    /// Starts `command`, which does what [`run`] does, and waits until it listens.
    pub(super) fn start(mut command: Command) -> io::Result<Self> {
        let (mut socket, theirs) = UnixStream::pair()?;
        command.stdin(OwnedFd::from(theirs.try_clone()?)).stdout(OwnedFd::from(theirs));
        let child = command.stderr(Stdio::null()).spawn()?;
        drop(command);
        // If a signal has ended it, all signals are forwarded.
        socket.write_all(b"\n").unwrap_or_default();
        let mut byte = [0];
        while byte != [END] && socket.read_exact(&mut byte).is_ok() {}
        socket.set_nonblocking(true)?;
        let group = tree::group(process::getpid());
        Ok(Self {
            child,
            group,
            socket,
            waiting: Vec::new(),
            asked: 0,
            partial: 0,
            heard: (0, Duration::ZERO),
        })
    }

    /// Takes `signals` for `command`, and sends those that the listener has denied. It never waits,
    /// since the group may be stopped.
    pub(super) fn forward(&mut self, signals: Vec<i32>, command: Pid) {
        if self.asked > 0 {
            self.take_response(command);
        }
        // These have waited for one call, in which their sender has reached the whole group.
        if self.asked == 0 && !self.waiting.is_empty() {
            self.asked = self.waiting.len();
            self.socket.write_all(b"\n").unwrap_or_default();
        }
        for signal in signals {
            if !self.waiting[self.asked..].contains(&signal) {
                self.waiting.push(signal);
            }
        }
    }

    /// Ends it, so that it is not taken for a process of the command.
    pub(super) fn end(mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            self.child.kill().and_then(|()| self.child.wait()).ok();
        }
    }

    fn take_response(&mut self, command: Pid) {
        let mut byte = [0];
        loop {
            match self.socket.read_exact(&mut byte) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Ok(()) if byte != [END] => self.partial |= 1 << (byte[0] % 64),
                Ok(()) | Err(_) => break,
            }
        }
        let (earlier, at) = self.heard;
        let mut heard = std::mem::take(&mut self.partial);
        heard |= if now() < at + SAME_SIGNAL_WITHIN { earlier } else { 0 };
        let is_in_group = tree::group(command) == self.group;
        for signal in self.waiting.drain(..std::mem::take(&mut self.asked)) {
            if heard >> signal & 1 == 0 || !is_in_group {
                send(signal, command);
            }
            heard &= !(1 << signal);
        }
        self.heard = (heard, now());
    }
}

pub(super) fn send(signal: i32, to: Pid) {
    if let Some(signal) = Signal::from_named_raw(signal) {
        tree::signal(&[to], signal);
    }
}
