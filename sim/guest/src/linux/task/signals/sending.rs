//! Sends signals, with what `siginfo_t` says about them.

use libc::{EINVAL, ESRCH, SIGCONT, SIGKILL};

use super::{FIRST_REAL_TIME, Pending, STOPPING, bit, discard, ignores};
use crate::linux::task::machine::Entry;
use crate::linux::task::process::{End, Process};
use crate::linux::task::thread::Thread;
use crate::linux::task::{children, groups};
use crate::linux::{Error, Result, require};

/// The most signals that wait for a process, or for a thread: `RLIMIT_SIGPENDING`.
const PENDING_MAX: usize = 1_024;

/// A signal with its cause.
#[derive(Clone, Copy)]
pub(crate) struct Info {
    pub(super) signal: i32,
    pub(super) code: i32,
    /// The first two words of the union in `siginfo_t`.
    pub(super) fields: [u64; 2],
}

impl Info {
    pub(crate) const fn new(signal: i32, code: i32, fields: [u64; 2]) -> Self {
        Self { signal, code, fields }
    }

    /// As `kill` of the process `sender` sends it.
    pub(crate) fn user(signal: i32, sender: &Entry) -> Self {
        Self::new(signal, libc::SI_USER, [sender.id as u64 | u64::from(sender.user()) << 32, 0])
    }

    /// SIGCHLD. `code` is one such as `CLD_EXITED`, and `status` the exit code or the signal.
    pub(crate) fn child(code: i32, child: &Entry, status: i32) -> Self {
        Self::new(
            libc::SIGCHLD,
            code,
            [child.id as u64 | u64::from(child.user()) << 32, status as u64],
        )
    }

    pub(crate) const fn with_signal(self, signal: i32) -> Self {
        Self { signal, ..self }
    }

    /// The `siginfo_t`.
    pub(super) fn words(self) -> [u64; 16] {
        let mut words = [0; 16];
        words[..2].copy_from_slice(&[self.signal as u64, u64::from(self.code as u32)]);
        words[2..4].copy_from_slice(&self.fields);
        words
    }
}

/// Sends `signal` to the process, as the kernel does.
pub(crate) fn send(process: &Process, signal: i32) {
    send_info(process, Info::new(signal, libc::SI_KERNEL, [0; 2]));
}

/// Sends a signal that any thread may take. False: too many are pending.
pub(crate) fn send_info(process: &Process, info: Info) -> bool {
    post(process, &process.state.signals.pending, &process.threads(), info)
}

/// Sends a signal that only `thread` may take. False: too many are pending.
pub(crate) fn send_to_thread(thread: &Thread, info: Info) -> bool {
    post(&thread.process, &thread.signals.pending, &[thread], info)
}

fn post<T>(process: &Process, pending: &Pending, takers: &[T], info: Info) -> bool
where
    T: std::ops::Deref<Target = Thread>,
{
    let (signal, state) = (info.signal, &process.state.signals);
    if signal == 0 || process.has_ended() {
        return true;
    } else if signal == SIGKILL && (process.id != 1 || info.code == libc::SI_KERNEL) {
        process.end(End::Signal(SIGKILL), String::new);
    } else if signal == SIGCONT {
        discard(process, STOPPING.into_iter().map(bit).sum());
        if state.stopped_by.take().is_some() {
            children::tell_of_change(process, libc::CLD_CONTINUED, SIGCONT);
        }
        process.threads().iter().for_each(|thread| thread.wake());
    } else if STOPPING.contains(&signal) {
        discard(process, bit(SIGCONT));
    }
    let is_blocked = takers.first().is_some_and(|t| t.signals.mask.get() & bit(signal) != 0);
    let is_merged = signal < FIRST_REAL_TIME && pending.set() & bit(signal) != 0;
    if is_merged || !is_blocked && ignores(process, signal) {
        return true;
    }
    if signal >= FIRST_REAL_TIME && pending.0.borrow().len() >= PENDING_MAX {
        return false;
    }
    pending.0.borrow_mut().push(info);
    takers.iter().for_each(|thread| thread.wake());
    state.bell.ring();
    true
}

impl Pending {
    /// Counts `more` overruns for the pending signal of the POSIX timer `id`. Returns their sum.
    fn overrun(&self, id: i32, more: u64) -> Option<u64> {
        let all = &mut *self.0.borrow_mut();
        let is_its = |info: &&mut Info| info.code == libc::SI_TIMER && info.fields[0] as i32 == id;
        let word = &mut all.iter_mut().find(is_its)?.fields[0];
        let sum = (*word >> 32).saturating_add(more).min(i32::MAX as u64);
        *word = id as u64 | sum << 32;
        Some(sum)
    }
}

impl Info {
    /// Sends this signal of a POSIX timer for `expiries`, unless its last one is still pending.
    /// Returns the overruns.
    pub(crate) fn expire(self, to: &Process, thread: Option<i32>, expiries: u64) -> u64 {
        let thread = thread.and_then(|id| to.threads().into_iter().find(|t| t.id == id));
        let pending = thread.as_ref().map_or(&to.state.signals.pending, |t| &t.signals.pending);
        let id = self.fields[0] as i32;
        pending.overrun(id, expiries).unwrap_or_else(|| {
            thread.as_ref().map_or_else(|| send_info(to, self), |t| send_to_thread(t, self));
            pending.overrun(id, expiries - 1).unwrap_or(0)
        })
    }
}

pub(crate) fn kill(t: &Thread, id: i32, signal: i32) -> Result {
    let mut targets = groups::targets(t, id);
    require(!targets.is_empty(), ESRCH)?;
    require((0..=64).contains(&signal), EINVAL)?;
    targets.retain(|target| may_signal(t, target));
    require(!targets.is_empty(), libc::EPERM)?;
    for target in targets.iter().filter_map(|entry| entry.process()) {
        send_info(&target, Info::user(signal, &t.process.entry));
    }
    Ok(0)
}

/// `tgkill`, and `tkill` for a thread of the own process.
pub(crate) fn kill_thread(t: &Thread, id: Option<i32>, of: i32, signal: i32) -> Result {
    let info = Info { code: libc::SI_TKILL, ..Info::user(signal, &t.process.entry) };
    send_to_one(t, id.unwrap_or(t.process.id), Some(of), info)
}

/// `rt_sigqueueinfo` and `rt_tgsigqueueinfo`.
pub(crate) fn queue(
    t: &Thread,
    id: i32,
    thread: Option<i32>,
    signal: i32,
    [_, code, first, second]: [u64; 4],
) -> Result {
    send_to_one(t, id, thread, Info::new(signal, code as i32, [first, second]))
}

fn send_to_one(t: &Thread, id: i32, thread: Option<i32>, info: Info) -> Result {
    require(id > 0 && thread.is_none_or(|id| id > 0) && (0..=64).contains(&info.signal), EINVAL)?;
    let Some(target) = groups::entry(t, id)?.process() else {
        // Of a zombie only the first thread is left, and it drops the signal.
        return require(thread.is_none_or(|thread| thread == id), ESRCH).map(|()| 0);
    };
    require(may_signal(t, &target.entry), libc::EPERM)?;
    let has_room = match thread {
        None => send_info(&target, info),
        Some(id) => {
            let thread = target.threads().into_iter().find(|thread| thread.id == id);
            send_to_thread(&*thread.ok_or(Error::Errno(ESRCH))?, info)
        }
    };
    require(has_room, libc::EAGAIN).map(|()| 0)
}

fn may_signal(t: &Thread, target: &Entry) -> bool {
    t.process.credentials().may_signal(&target.credentials.borrow())
}
