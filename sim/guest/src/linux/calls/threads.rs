//! The start and the end of threads.

use libc::{CLONE_CHILD_CLEARTID, CLONE_CHILD_SETTID, CLONE_PARENT_SETTID, CLONE_SETTLS};

use super::flags;
use super::vocabulary::Vocabulary as _;
use crate::linux::ipc::futex;
use crate::linux::task::process::End;
use crate::linux::task::signals;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require, withheld};

const THREADS_MAX: usize = 2_048;

/// The settings of `prctl` that only read as they were set: both commands, and the default.
const KEPT: [(i32, i32, u64); 3] = [
    (libc::PR_SET_DUMPABLE, libc::PR_GET_DUMPABLE, 1),
    (libc::PR_SET_TIMERSLACK, libc::PR_GET_TIMERSLACK, 50_000),
    (libc::PR_SET_THP_DISABLE, libc::PR_GET_THP_DISABLE, 0),
];

pub(super) fn clone(
    t: &Thread,
    flags: i32,
    [stack, parent_word, child_word, pointer]: [u64; 4],
) -> Result {
    let has = |flag: i32| flags & flag != 0;
    if t.process.threads.borrow().len() >= THREADS_MAX {
        return withheld(libc::EAGAIN, "more_than_2048_threads");
    }
    let mut context = t.context.borrow().clone();
    context.set_result(0);
    context.set_stack(stack);
    if has(CLONE_SETTLS) {
        context.thread_pointer = pointer;
    }
    let child = Thread::spawn(&t.process, t.process.machine.next_id(), context);
    child.name.set(t.name.get());
    child.signals.mask.set(t.signals.mask.get());
    child.id_address.set(if has(CLONE_CHILD_CLEARTID) { child_word } else { 0 });
    for (flag, word) in [(CLONE_PARENT_SETTID, parent_word), (CLONE_CHILD_SETTID, child_word)] {
        t.process.memory.write_optional(if has(flag) { word } else { 0 }, &child.id)?;
    }
    Ok(child.id as u64)
}

pub(super) fn exit(t: &Thread, code: i32) -> Result {
    t.has_ended.set(true);
    t.process.threads.borrow_mut().remove(&t.id);
    if t.process.threads.borrow().is_empty() {
        return exit_group(t, code);
    }
    if t.process.memory.write(t.id_address.get(), &0i32).is_ok() {
        futex::wake(&t.process, t.id_address.get(), 1, u32::MAX);
    }
    signals::pass_on(&t.process);
    futex::check_deadlock(&t.process);
    Ok(0)
}

pub(super) fn exit_group(t: &Thread, code: i32) -> Result {
    t.process.end(End::Exit(code & 0xff), String::new);
    Ok(0)
}

pub(super) fn set_pointer(t: &Thread, operation: i32, pointer: u64) -> Result {
    if operation != flags::ARCH_SET_FS {
        return t.process.memory.write(pointer, &t.context.borrow().thread_pointer).map(|()| 0);
    }

    require(pointer < 1 << 47, libc::EPERM)?;
    t.context.borrow_mut().thread_pointer = pointer;
    Ok(0)
}

pub(super) fn set_id_address(t: &Thread, address: u64) -> Result {
    t.id_address.set(address);
    Ok(t.id as u64)
}

/// `prctl`.
pub(super) fn control(t: &Thread, operation: i32, [address, second]: [u64; 2]) -> Result {
    match operation {
        libc::PR_SET_NAME => {
            let mut name = [0; 16];
            name.iter_mut()
                .take(15)
                .zip(t.process.memory.text(address)?)
                .for_each(|(to, byte)| *to = byte);
            t.name.set(name);
        }
        libc::PR_SET_PDEATHSIG if address <= 64 => {
            t.process.entry.orphan_signal.set(address as i32)
        }
        libc::PR_GET_NAME => t.process.memory.write(address, &t.name.get())?,
        libc::PR_GET_PDEATHSIG => {
            t.process.memory.write(address, &t.process.entry.orphan_signal.get())?
        }
        libc::PR_SET_CHILD_SUBREAPER => t.process.entry.adopts.set(address != 0),
        libc::PR_GET_CHILD_SUBREAPER => {
            t.process.memory.write(address, &i32::from(t.process.entry.adopts.get()))?
        }
        libc::PR_GET_SECCOMP => {}
        _ => {
            let found = KEPT.iter().find(|(set, get, _)| [*set, *get].contains(&operation));
            let Some((set, _, default)) = found else {
                return super::users::own(t).control(operation, [address, second]);
            };
            let kept = &mut *t.process.state.priorities.settings.borrow_mut();
            if operation != *set {
                return Ok(*kept.get(set).unwrap_or(default));
            }
            kept.insert(*set, address);
        }
    }
    Ok(0)
}

pub(super) async fn give_way(t: &Thread) -> Result {
    t.pause().await;
    Ok(0)
}

/// With all bits set it only reads.
pub(super) fn personality(t: &Thread, persona: u32) -> Result {
    let own = &t.process.state.priorities.persona;
    Ok(if persona == u32::MAX { own.get() } else { own.replace(flags::Persona::check(persona)?) }
        as u64)
}
