//! How a parent learns that a child has ended or stopped: SIGCHLD, `wait4` and `waitid`.

use std::rc::Rc;

use libc::{
    __WALL, __WCLONE, ECHILD, EINVAL, SIGCHLD, WCONTINUED, WEXITED, WNOHANG, WNOWAIT, WSTOPPED,
};
use linux_raw_sys::general::rusage;

use super::machine::Entry;
use super::process::{End, Process};
use super::signals::{self, Info};
use super::thread::Thread;
use crate::linux::memory::layouts::Plain as _;
use crate::linux::memory::pointer::Ptr;
use crate::linux::{Result, errno, require};

/// Rust exits with this code after a panic.
const PANIC_CODE: i32 = 101;

/// `si_code` and `si_status`.
const fn cause(end: End) -> (i32, i32) {
    match end {
        End::Exit(code) => (libc::CLD_EXITED, code),
        End::Panic => (libc::CLD_EXITED, PANIC_CODE),
        End::Signal(signal) => (libc::CLD_KILLED, signal),
    }
}

/// Sends `parent` its signal. False if it has said that it waits for no children.
pub(super) fn tell_of_end(parent: &Process, child: &Entry, end: End) -> bool {
    let (code, status) = cause(end);
    signals::send_info(parent, Info::child(code, child, status).with_signal(child.exit_signal));
    child.exit_signal != SIGCHLD || !signals::discards_children(parent)
}

/// Tells the parent that `signal` has stopped `child`, or lets it go on.
pub(super) fn tell_of_change(child: &Process, code: i32, signal: i32) {
    child.entry.change.set(Some((code, signal)));
    child.machine.changed.ring();
    let parent = child.machine.process(child.entry.parent.get());
    if let Some(parent) = parent.filter(|parent| signals::hears_of_stops(parent)) {
        signals::send_info(&parent, Info::child(code, &child.entry, signal));
    }
}

/// The children that a call waits for.
#[derive(Clone, Copy)]
enum Whom {
    Any,
    Process(i32),
    Group(i32),
}

/// What has happened to `child`, if `options` ask for that: `si_code` and `si_status`.
fn take_news(t: &Thread, child: &Entry, options: i32) -> Option<(i32, i32)> {
    let news = child.end.get().map(cause).or(child.change.get())?;
    let option = match news.0 {
        libc::CLD_STOPPED => WSTOPPED,
        libc::CLD_CONTINUED => WCONTINUED,
        _ => WEXITED,
    };
    if options & option != 0 && options & WNOWAIT == 0 {
        child.change.set(None);
        child.end.get().inspect(|_| t.process.machine.remove(child.id));
    }
    (options & option != 0).then_some(news)
}

/// A child with news, and those. `None`: there is none yet, and `WNOHANG` is set.
async fn find(t: &Thread, whom: Whom, options: i32) -> Result<Option<(Rc<Entry>, (i32, i32))>> {
    let machine = &t.process.machine;
    let is_meant = |child: &Rc<Entry>| {
        let is_chosen = match whom {
            Whom::Any => true,
            Whom::Process(id) => child.id == id,
            Whom::Group(id) => child.group.get() == id,
        };
        let is_of_kind =
            options & __WALL != 0 || (child.exit_signal != SIGCHLD) == (options & __WCLONE != 0);
        child.parent.get() == t.process.id && is_chosen && is_of_kind
    };
    let ready = |waker: &_| {
        let children: Vec<Rc<Entry>> = machine.entries().into_iter().filter(is_meant).collect();
        let found = children
            .iter()
            .find_map(|child| Some((Rc::clone(child), take_news(t, child, options)?)));
        machine.changed.listen(waker);
        match found {
            _ if children.is_empty() => Some(errno(ECHILD)),
            None if options & WNOHANG == 0 => None,
            found => Some(Ok(found)),
        }
    };
    t.wait(None, ready).await?.unwrap_or(Ok(None))
}

/// `wait4`. Computing takes no time, so the usage is zeros.
pub(crate) async fn wait(
    t: &Thread,
    id: i32,
    status: Ptr<'_, i32>,
    options: i32,
    usage: Ptr<'_, rusage>,
) -> Result {
    let whom = match id {
        i32::MIN => return errno(libc::ESRCH),
        -1 => Whom::Any,
        0 => Whom::Group(t.process.entry.group.get()),
        1.. => Whom::Process(id),
        _ => Whom::Group(-id),
    };
    let Some((child, (code, value))) = find(t, whom, options | WEXITED).await? else {
        return Ok(0);
    };
    let word = match code {
        libc::CLD_EXITED => value << 8,
        libc::CLD_STOPPED => value << 8 | 0x7f,
        libc::CLD_CONTINUED => 0xffff,
        _ => value,
    };
    status.write_optional(&word)?;
    usage.write_optional(&rusage::zeroed()).map(|_| child.id as u64)
}

/// `waitid`.
pub(crate) async fn wait_for(
    t: &Thread,
    (kind, id): (i32, i32),
    info: Ptr<'_, [i32; 7]>,
    options: i32,
    usage: Ptr<'_, rusage>,
) -> Result {
    require(options & (WEXITED | WSTOPPED | WCONTINUED) != 0, EINVAL)?;
    let whom = match (kind as u32, id) {
        (libc::P_ALL, _) => Whom::Any,
        (libc::P_PID, 1..) => Whom::Process(id),
        (libc::P_PGID, 0) => Whom::Group(t.process.entry.group.get()),
        (libc::P_PGID, 1..) => Whom::Group(id),
        _ => return errno(EINVAL),
    };
    let fields = match find(t, whom, options).await? {
        Some((child, (code, value))) => [SIGCHLD, 0, code, 0, child.id, child.user() as i32, value],
        None => [0; 7],
    };
    info.write_optional(&fields)?;
    usage.write_optional(&rusage::zeroed())
}
