//! Lets signals act: the default actions, and the way into a handler and back.

use libc::{EINVAL, SS_DISABLE, SS_ONSTACK};

use super::{Info, action_of, bit, due, is_pending, name, send_to_thread, set_mask, take};
use crate::linux::cpu::{Fault, Frame};
use crate::linux::fs::file::Direction;
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::process::End;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

const SS_AUTODISARM: i32 = 1 << 31;

/// An alternate signal stack. There is none if its length is 0.
#[derive(Clone, Copy, Default)]
pub(super) struct Stack {
    start: u64,
    len: u64,
    /// It is switched off while a handler runs.
    disarms: bool,
}

impl Stack {
    const fn holds(self, pointer: u64) -> bool {
        !self.disarms && pointer > self.start && pointer - self.start <= self.len
    }

    /// The `stack_t`, for a thread with this stack pointer.
    fn words(self, pointer: u64) -> [u64; 3] {
        let state = if self.holds(pointer) { SS_ONSTACK } else { 0 };
        let state = if self.len == 0 { SS_DISABLE } else { state };
        let flags = state | if self.disarms { SS_AUTODISARM } else { 0 };
        [self.start, u64::from(flags as u32), self.len]
    }
}

fn stack_pointer(t: &Thread) -> u64 {
    t.context.borrow().pointers()[1]
}

/// `sigaltstack`.
pub(crate) fn alternate_stack(t: &Thread, new: Option<[u64; 3]>, old: Ptr<'_, [u64; 3]>) -> Result {
    let before = t.signals.stack.get().words(stack_pointer(t));
    new.map(|new| set_stack(t, new)).transpose()?;
    old.write_optional(&before)
}

fn set_stack(t: &Thread, [start, flags, len]: [u64; 3]) -> Result<()> {
    require(!t.signals.stack.get().holds(stack_pointer(t)), libc::EPERM)?;
    let (mode, disarms) = (flags as i32 & !SS_AUTODISARM, flags as i32 & SS_AUTODISARM != 0);
    require([0, SS_ONSTACK, SS_DISABLE].contains(&mode), EINVAL)?;
    require(mode == SS_DISABLE || len >= libc::MINSIGSTKSZ as u64, libc::ENOMEM)?;
    let stack = if mode == SS_DISABLE { Stack::default() } else { Stack { start, len, disarms } };
    t.signals.stack.set(stack);
    Ok(())
}

/// Lets pending signals act, after the call `number` has ended with `result`.
pub(crate) fn after_call(t: &Thread, number: u64, call: [u64; 6], result: u64) {
    let failed_with =
        |error: i32| result as i64 == -i64::from(error) && number as i64 != libc::SYS_rt_sigreturn;
    if failed_with(libc::EPIPE) && raises_broken_pipe(number, call) {
        send_to_thread(t, Info::user(libc::SIGPIPE, &t.process.entry));
    }
    if failed_with(libc::EINTR)
        && let Some(info) = next(t)
    {
        if action_of(&t.process, info.signal).has(libc::SA_RESTART) && restarts(t, number, call) {
            t.context.borrow_mut().repeat(number);
        }
        act(t, info);
    }
    t.signals.saved_mask.take().inspect(|mask| set_mask(t, *mask));
    deliver(t);
}

/// Lets pending signals act. The handler of the last one runs first.
pub(crate) fn deliver(t: &Thread) {
    while let Some(info) = next(t) {
        act(t, info);
    }
}

fn next(t: &Thread) -> Option<Info> {
    let is_due = !t.has_ended.get() && !t.process.has_ended() && is_pending(t);
    is_due.then(|| take(t, 1 << due(t).trailing_zeros())).flatten()
}

/// Calls the handler of a fault. Without one, the run ends.
pub(crate) fn fault(t: &Thread, Fault { signal, code, address }: Fault) {
    let is_handled =
        action_of(&t.process, signal).is_handler() && t.signals.mask.get() & bit(signal) == 0;
    if !is_handled || enter_handler(t, Info::new(signal, code, [address, 0])).is_err() {
        return crash(t, signal, address);
    }
    t.signals.last_fault.set(Some((signal, address)));
}

fn crash(t: &Thread, signal: i32, address: u64) {
    if t.process.may_crash() {
        return t.process.set_end(End::Signal(signal));
    }
    let is_overflow = stack_pointer(t).abs_diff(address) < 64 << 10;
    let cause = if is_overflow { ": its stack overflows" } else { "" };
    t.process.die(
        End::Signal(signal),
        &format!("crashes with {} at the address {address:#x}{cause}.", name(signal)),
        &t.place(),
    )
}

fn act(t: &Thread, info: Info) {
    if action_of(&t.process, info.signal).is_default() {
        // A handler that reports a fault and raises its signal again does not make it an exit.
        if let Some((signal, address)) = t.signals.last_fault.get()
            && signal == info.signal
        {
            crash(t, signal, address);
        }
        t.process.end(End::Signal(info.signal), || t.place());
    } else if enter_handler(t, info).is_err() {
        t.fail(&format!("has no room on its stack for the handler of {}.", name(info.signal)));
    }
}

fn enter_handler(t: &Thread, info: Info) -> Result<()> {
    let (action, own) = (action_of(&t.process, info.signal), &t.signals);
    let (stack, pointer) = (own.stack.get(), stack_pointer(t));
    let switches = action.has(libc::SA_ONSTACK) && stack.len > 0 && !stack.holds(pointer);
    let frame = Frame {
        mask: own.saved_mask.take().unwrap_or(own.mask.get()),
        stack: stack.words(pointer),
    };
    let room = stack.start..if switches { stack.start.saturating_add(stack.len) } else { pointer };
    let room = (switches || stack.holds(pointer)).then_some(room);
    let code = [action.handler, action.restorer];
    t.context.borrow_mut().enter_handler(&t.process.memory, code, &info.words(), frame, room)?;
    let itself = if action.has(libc::SA_NODEFER) { 0 } else { bit(info.signal) };
    set_mask(t, own.mask.get() | action.mask | itself);
    if stack.disarms {
        own.stack.take();
    }
    if action.has(libc::SA_RESETHAND) {
        t.process.state.signals.actions.borrow_mut().remove(&info.signal);
    }
    Ok(())
}

/// `rt_sigreturn`. Its result is what the interrupted code had in that register.
pub(crate) fn return_from_handler(t: &Thread) -> Result {
    let left = t.context.borrow_mut().leave_handler(&t.process.memory);
    let Ok(frame) = left else { t.fail("returns from a signal handler without its frame.") };
    set_mask(t, frame.mask);
    // As on Linux, a stack that cannot be set is no error here.
    set_stack(t, frame.stack).ok();
    Ok(t.context.borrow().call().0)
}

fn raises_broken_pipe(number: u64, arguments: [u64; 6]) -> bool {
    let flags = match number as i64 {
        libc::SYS_sendmsg => arguments[2],
        libc::SYS_sendto | libc::SYS_sendmmsg => arguments[3],
        libc::SYS_recvfrom | libc::SYS_recvmsg | libc::SYS_read | libc::SYS_readv => return false,
        _ => 0,
    };
    flags as i32 & libc::MSG_NOSIGNAL == 0
}

/// False for the calls that signal(7) says are never restarted.
fn restarts(t: &Thread, number: u64, arguments: [u64; 6]) -> bool {
    use libc::*;
    let has_limit = |direction| {
        let open = t.process.descriptors.get(arguments[0]);
        open.is_ok_and(|open| open.file.time_limit(direction).is_some())
    };
    let is_one = |calls: &[i64]| calls.contains(&(number as i64));
    if is_one(&[SYS_futex]) {
        arguments[3] == 0
    } else if is_one(&[SYS_read, SYS_readv, SYS_recvfrom, SYS_recvmsg, SYS_accept, SYS_accept4]) {
        !has_limit(Direction::In)
    } else if is_one(&[SYS_write, SYS_writev, SYS_sendto, SYS_sendmsg, SYS_connect]) {
        !has_limit(Direction::Out)
    } else {
        !is_one(&[SYS_epoll_pwait, SYS_epoll_wait, SYS_poll, SYS_ppoll, SYS_select, SYS_pselect6])
            && !is_one(&[SYS_pause, SYS_rt_sigsuspend, SYS_rt_sigtimedwait])
            && !is_one(&[SYS_clock_nanosleep, SYS_nanosleep, SYS_semop, SYS_semtimedop])
    }
}
