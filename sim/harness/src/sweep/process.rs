//! Starts child processes by `fork`.
//!
//! # Why fork
//!
//! A run must not depend on the runs before it. State of the process (counters that seed
//! generators, tables that are made on first use, the allocator) would carry over from run to run.
//! A child that is forked before any of it is used starts from the same state as every other.
//!
//! # Why it is sound
//!
//! - `fork` copies the calling thread alone. If another thread held a lock (the allocator's, say),
//!   the child would find it locked for ever. So [`fork`] refuses unless this process has exactly
//!   one thread; then the child may do whatever the parent might.
//! - The child never returns into the caller's frames: it ends by `_exit`, a panic included, so no
//!   destructor and no buffer of the parent runs twice.
//! - `poll`, `wait4` and `kill` are given memory and ids that this module owns for the time of
//!   the call: a pid stays reserved until it is waited for, which [`Child`] does exactly once.

use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::fd::RawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::Duration;

use crate::sync::lock;

/// In a child: the pipe to its parent.
static TO_PARENT: Mutex<Option<PipeWriter>> = Mutex::new(None);

/// A running child and the pipe that it writes its output to.
#[derive(Debug)]
pub(super) struct Child {
    pid: libc::pid_t,
    output: PipeReader,
    received: Vec<u8>,
}

/// How a child ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    /// The child ended by itself, with this code.
    Code(i32),
    /// A signal ended the child.
    Signal(i32),
}

/// What is left of a child.
#[derive(Debug)]
pub(super) struct Ended {
    /// All that it wrote.
    pub(super) output: Vec<u8>,
    /// How it ended.
    pub(super) exit: Exit,
    /// The time for which it used a processor.
    pub(super) cpu: Duration,
}

/// Starts a child that runs `job`, hands its bytes to the parent and ends.
///
/// # Errors
/// When this process has other threads, or the system refuses a pipe or a process.
pub(super) fn fork(job: impl FnOnce() -> Vec<u8>) -> io::Result<Child> {
    fork_with_threads(1, job)
}

/// Like [`fork`], for a caller that knows that the only other thread waits and holds no lock.
pub(super) fn fork_beside_idle_thread(job: impl FnOnce() -> Vec<u8>) -> io::Result<Child> {
    fork_with_threads(2, job)
}

fn fork_with_threads(most: usize, job: impl FnOnce() -> Vec<u8>) -> io::Result<Child> {
    let threads = lasting_threads(most)?;
    if threads > most {
        return Err(io::Error::other(format!(
            "cannot fork a run from a process with {threads} threads: start none before a sweep"
        )));
    }
    let (output, input) = io::pipe()?;
    // What is buffered now would be written twice, by the parent and by the child.
    io::stdout().flush()?;
    // SAFETY: no other thread works, so no lock is held by a thread that the child lacks.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => {
            super::interrupt::release();
            drop(output);
            *lock(&TO_PARENT) = Some(input);
            finish(job)
        }
        pid => Ok(Child { pid, output, received: Vec::new() }),
    }
}

/// The number of threads. The kernel still lists one for a moment after it was joined, so this
/// waits up to a second while there are more than `most`.
fn lasting_threads(most: usize) -> io::Result<usize> {
    for _ in 0..100 {
        let count = threads()?;
        if count <= most {
            return Ok(count);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    threads()
}

/// Hands `bytes` to the parent. Ends this child if that is gone.
pub(super) fn send(bytes: &[u8]) {
    let mut pipe = lock(&TO_PARENT);
    if pipe.as_mut().is_none_or(|pipe| pipe.write_all(bytes).is_err()) {
        exit(1);
    }
}

/// Hands the bytes of `job` to the parent, and ends this child.
pub(super) fn finish(job: impl FnOnce() -> Vec<u8>) -> ! {
    exit(catch_unwind(AssertUnwindSafe(|| send(&job()))).map_or(101, |()| 0))
}

/// For a child: drops what it writes to stderr, where madsim notes each panic.
pub fn mute() {
    discard(libc::STDERR_FILENO);
}

fn discard(descriptor: RawFd) {
    if let Ok(null) = std::fs::File::options().write(true).open("/dev/null") {
        // SAFETY: both descriptors are open.
        unsafe { libc::dup2(null.as_raw_fd(), descriptor) };
    }
}

/// While this exists, what is written to a standard stream is dropped.
pub(super) struct Muted {
    stream: RawFd,
    usual: std::os::fd::OwnedFd,
}

impl Muted {
    /// `None`: the stream is closed.
    #[cfg(madsim)]
    pub(super) fn begin(stream: impl std::os::fd::AsFd) -> Option<Self> {
        let usual = stream.as_fd().try_clone_to_owned().ok()?;
        let stream = stream.as_fd().as_raw_fd();
        discard(stream);
        Some(Self { stream, usual })
    }
}

impl Drop for Muted {
    fn drop(&mut self) {
        // SAFETY: both descriptors are open.
        unsafe { libc::dup2(self.usual.as_raw_fd(), self.stream) };
    }
}

/// Keeps all descriptors but the standard three from the next program of this process.
pub fn close_on_exec() {
    let entries = std::fs::read_dir("/dev/fd").into_iter().flatten().flatten();
    for number in entries
        .filter_map(|one| one.file_name().to_str()?.parse().ok())
        .filter(|number| *number > 2)
    {
        // SAFETY: the call takes no pointer, and closes nothing in this program.
        unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}

fn exit(code: i32) -> ! {
    // SAFETY: always sound; it ends the process without running anything of the parent's.
    unsafe { libc::_exit(code) }
}

/// Forks in the middle of a run that [`branches`](super::branches) has started. `None`: this is the
/// child, which goes on with the run. An error may come on either side.
#[cfg(madsim)]
pub(super) fn fork_run() -> io::Result<Option<Child>> {
    use starling_world::branch::{self, Side};
    let ((output, input), parent) = (io::pipe()?, std::process::id());
    // SAFETY: the only other thread waits for this one, which is inside of `finish`.
    match unsafe { branch::fork() }? {
        Side::Parent(pid) => Ok(Some(Child { pid, output, received: Vec::new() })),
        Side::Child(_) if std::os::unix::process::parent_id() != parent => exit(1),
        Side::Child(restored) => {
            *lock(&TO_PARENT) = Some(input);
            restored.map(|()| None)
        }
    }
}

/// The number of threads of this process.
#[cfg(not(target_os = "macos"))]
fn threads() -> io::Result<usize> {
    // qemu-user has one of its own, and starts it again after a fork.
    let of_emulator = usize::from(crate::host::launch::is_emulated());
    Ok(std::fs::read_dir("/proc/self/task")?.count() - of_emulator)
}

/// The number of threads of this process.
#[cfg(target_os = "macos")]
fn threads() -> io::Result<usize> {
    // SAFETY: a `proc_taskinfo` is plain numbers, so zeros are one.
    let mut info: libc::proc_taskinfo = unsafe { std::mem::zeroed() };
    let (buffer, size) = ((&raw mut info).cast(), size_of::<libc::proc_taskinfo>() as i32);
    // SAFETY: the pointer and the size are those of `info`.
    let filled =
        unsafe { libc::proc_pidinfo(libc::getpid(), libc::PROC_PIDTASKINFO, 0, buffer, size) };
    if filled != size {
        return Err(io::Error::last_os_error());
    }
    usize::try_from(info.pti_threadnum).map_err(io::Error::other)
}

/// Waits until one of `children` has output or has ended, but not longer than `limit`. Returns for
/// each whether [`Child::pump`] would find something.
///
/// # Errors
/// When the system refuses to wait.
pub(super) fn wait_any(children: &[&Child], limit: Duration) -> io::Result<Vec<bool>> {
    let mut waits: Vec<libc::pollfd> = children
        .iter()
        .map(|child| libc::pollfd {
            fd: child.output.as_raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        })
        .collect();
    let limit_ms = i32::try_from(limit.as_millis()).unwrap_or(i32::MAX);
    // SAFETY: the pointer and the length are those of `waits`, and its descriptors are open.
    let found = unsafe { libc::poll(waits.as_mut_ptr(), waits.len() as libc::nfds_t, limit_ms) };
    if found < 0 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
    Ok(waits.iter().map(|wait| found > 0 && wait.revents != 0).collect())
}

impl Child {
    /// Takes what the child has written. It does not wait if [`wait_any`] named the child. Returns
    /// true once the child will write no more.
    ///
    /// # Errors
    /// When the pipe breaks.
    pub(super) fn pump(&mut self) -> io::Result<bool> {
        let mut chunk = [0u8; 64 << 10];
        let count = self.output.read(&mut chunk)?;
        self.received.extend_from_slice(&chunk[..count]);
        Ok(count == 0)
    }

    /// Takes the first whole line that the child has written.
    pub(super) fn take_line(&mut self) -> Option<Vec<u8>> {
        let end = self.received.iter().position(|byte| *byte == b'\n')?;
        Some(self.received.drain(..=end).collect())
    }

    /// Ends the child at once.
    pub(super) fn kill(&self) {
        // SAFETY: `pid` is our child and was not waited for, so the id cannot be another's. That it
        // may have ended already is no error to us.
        unsafe { libc::kill(self.pid, libc::SIGKILL) };
    }

    /// Waits for the child's end.
    ///
    /// # Errors
    /// When the system knows nothing of the child.
    pub(super) fn reap(self) -> io::Result<Ended> {
        let mut status = 0;
        // SAFETY: a `rusage` is plain numbers, so zeros are one.
        let mut used: libc::rusage = unsafe { std::mem::zeroed() };
        loop {
            // SAFETY: `status` and `used` are ours for the call; `pid` is our child, waited for
            // here alone.
            let waited = unsafe { libc::wait4(self.pid, &raw mut status, 0, &raw mut used) };
            if waited == self.pid {
                break;
            }
            let error = io::Error::last_os_error();
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
        }
        let exit = if libc::WIFSIGNALED(status) {
            Exit::Signal(libc::WTERMSIG(status))
        } else {
            Exit::Code(libc::WEXITSTATUS(status))
        };
        #[allow(clippy::useless_conversion, reason = "the two types differ on macOS")]
        let time = |time: libc::timeval| {
            let micros = time.tv_sec * 1_000_000 + libc::time_t::from(time.tv_usec);
            Duration::from_micros(u64::try_from(micros).unwrap_or_default())
        };
        let cpu = time(used.ru_utime) + time(used.ru_stime);
        Ok(Ended { output: self.received, exit, cpu })
    }
}
