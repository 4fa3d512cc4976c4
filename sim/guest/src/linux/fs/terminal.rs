//! The real stdin, stdout and stderr, for a command that the user runs on a machine.
//!
//! A real terminal echoes and edits lines as the guest asks it to. Only Ctrl-C comes through as a
//! byte, so that it interrupts the guest and not the simulator.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::rc::Rc;
use std::time::Duration;

use libc::{TCGETS, TCSETS, TCSETSF, TCSETSW, TIOCGPGRP, TIOCGWINSZ, TIOCSPGRP, TIOCSWINSZ};

use super::bell::{Bell, events};
use super::file::FileOps;
use crate::linux::task::machine::Machine;
use crate::linux::task::signals;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

/// While the command waits for input, each step of simulated time takes this much real time.
const STEP: Duration = Duration::from_millis(1);
const WAIT_MS: i32 = 100;
const UNREAD_MAX: usize = 64 << 10;

/// The kernel's `struct termios`, and the places of its local flags and control characters.
type Settings = [u8; 36];
const LOCAL_FLAGS: usize = 12;
const CHARACTERS: usize = 17;

#[derive(Default)]
pub(crate) struct Terminal {
    bell: Bell,
    unread: RefCell<VecDeque<u8>>,
    is_at_end: Cell<bool>,
    /// A guest has found no input in this step.
    is_awaited: Cell<bool>,
    /// What the guests have set. `None`: stdin is no terminal.
    settings: Cell<Option<Settings>>,
    /// The group of processes that Ctrl-C interrupts.
    foreground: Cell<i32>,
}

/// One of the three descriptors.
pub(crate) struct Stream(Rc<Terminal>, i32);

/// The user's own settings. They come back at the end of the run, however that ends.
struct Original(Option<Settings>);

impl Drop for Original {
    fn drop(&mut self) {
        self.0.and_then(|settings| ask(0, TCSETS, settings));
    }
}

/// Makes a `request` that reads or writes at most the bytes of `argument`, and returns those.
fn ask(descriptor: i32, request: u64, mut argument: Settings) -> Option<Settings> {
    // SAFETY: no request of this module has a larger argument.
    (unsafe { libc::ioctl(descriptor, request, argument.as_mut_ptr()) } == 0).then_some(argument)
}

impl Terminal {
    pub(crate) fn open(foreground: i32) -> Rc<Self> {
        thread_local!(static ORIGINAL: Original = Original(ask(0, TCGETS, [0; _])));
        let terminal = Self { foreground: foreground.into(), ..Self::default() };
        ORIGINAL.with(|original| original.0.map(|settings| terminal.set(settings)));
        terminal.into()
    }

    pub(crate) fn stream(self: &Rc<Self>, descriptor: i32) -> Stream {
        Stream(Rc::clone(self), descriptor)
    }

    fn set(&self, mut settings: Settings) {
        self.settings.set(Some(settings));
        let characters = &mut settings[CHARACTERS..];
        characters[libc::VEOL] = std::mem::take(&mut characters[libc::VINTR]);
        ask(0, TCSETS, settings);
    }

    /// Takes what the user has typed. Returns the simulated time until the next call.
    pub(crate) fn pump(&self, machine: &Machine) -> Duration {
        let (mut wanted, mut bytes) =
            (libc::pollfd { fd: 0, events: libc::POLLIN, revents: 0 }, [0u8; 4_096]);
        let threads = machine.processes().into_iter().flat_map(|one| one.threads());
        let mut own = threads.filter(|t| t.process.program.extras.searches_path);
        let wait_ms =
            if self.is_awaited.take() && own.all(|t| t.is_idle.get()) { WAIT_MS } else { 0 };
        // Those who still wait will look again.
        self.bell.ring();
        let has_room = !self.is_at_end.get() && self.unread.borrow().len() < UNREAD_MAX;
        // SAFETY: it gets one live `pollfd`.
        if !has_room || unsafe { libc::poll(&raw mut wanted, 1, wait_ms) } <= 0 {
            return STEP;
        }
        // SAFETY: the pointer and the length are those of `bytes`.
        let len = unsafe { libc::read(0, bytes.as_mut_ptr().cast(), bytes.len()) }.max(0) as usize;
        let interrupts = |all: Settings| {
            u32::from(all[LOCAL_FLAGS]) & libc::ISIG != 0
                && bytes[..len].contains(&all[CHARACTERS + libc::VINTR])
        };
        if self.settings.get().is_some_and(interrupts) {
            self.unread.take();
            let all = machine.processes().into_iter();
            all.filter(|one| one.entry.group.get() == self.foreground.get())
                .for_each(|one| signals::send(&one, libc::SIGINT));
        } else {
            self.unread.borrow_mut().extend(&bytes[..len]);
        }
        self.is_at_end.set(len == 0);

        STEP
    }

    fn has_input(&self) -> bool {
        self.is_awaited.set(self.unread.borrow().is_empty() && !self.is_at_end.get());
        !self.is_awaited.get()
    }
}

impl FileOps for Stream {
    fn mode(&self) -> u32 {
        ask(self.1, TCGETS, [0; _]).map_or(libc::S_IFIFO, |_| libc::S_IFCHR)
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.0.bell)
    }

    fn events(&self) -> i32 {
        events([(true, libc::EPOLLOUT), (self.1 != 1 && self.0.has_input(), libc::EPOLLIN)])
    }

    fn unread(&self) -> usize {
        self.0.unread.borrow().len()
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Vec<u8>> {
        require(self.0.has_input(), libc::EAGAIN)?;
        let unread = &mut *self.0.unread.borrow_mut();
        // Ctrl-D ends only one read.
        self.0.is_at_end.set(self.0.is_at_end.get() && !unread.is_empty());
        let line = unread.iter().position(|byte| *byte == b'\n').map_or(unread.len(), |at| at + 1);
        Ok(unread.drain(..line.min(limit)).collect())
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        match self.1 {
            1 => io::stdout().write_all(bytes).and_then(|()| io::stdout().flush())?,
            _ => io::stderr().write_all(bytes)?,
        }
        Ok(bytes.len())
    }

    fn control(&self, t: &Thread, request: u64, argument: u64) -> Result {
        let (Self(terminal, descriptor), memory) = (self, &t.process.memory);
        let real = |request| ask(*descriptor, request, [0; _]).ok_or(Error::Errno(libc::ENOTTY));
        let settings = terminal.settings.get().unwrap_or(real(TCGETS)?);
        match request {
            TCGETS => memory.write(argument, &settings)?,
            TCSETS | TCSETSW | TCSETSF => terminal.set(memory.read(argument)?),
            TIOCGWINSZ => {
                memory.write_bytes(argument, &real(TIOCGWINSZ)?[..size_of::<libc::winsize>()])?
            }
            TIOCSWINSZ => {}
            TIOCGPGRP => memory.write(argument, &terminal.foreground.get())?,
            TIOCSPGRP => terminal.foreground.set(memory.read(argument)?),
            _ => return errno(libc::ENOTTY),
        }
        Ok(0)
    }
}
