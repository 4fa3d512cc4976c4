//! The start and the end of threads.

use libc::{CLONE_CHILD_CLEARTID, CLONE_CHILD_SETTID, CLONE_PARENT_SETTID, CLONE_SETTLS};

use super::flags;
use crate::linux::ipc::futex;
use crate::linux::task::process::End;
use crate::linux::task::signals;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require, withheld};

const THREADS_MAX: usize = 2_048;

pub(crate) fn clone(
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

pub(crate) fn exit(t: &Thread, code: i32) -> Result {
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

pub(crate) fn exit_group(t: &Thread, code: i32) -> Result {
    t.process.end(End::Exit(code & 0xff), String::new);
    Ok(0)
}

pub(crate) fn set_pointer(t: &Thread, operation: i32, pointer: u64) -> Result {
    if operation != flags::ARCH_SET_FS {
        return t.process.memory.write(pointer, &t.context.borrow().thread_pointer).map(|()| 0);
    }

    require(pointer < 1 << 47, libc::EPERM)?;
    t.context.borrow_mut().thread_pointer = pointer;
    Ok(0)
}

pub(crate) fn set_id_address(t: &Thread, address: u64) -> Result {
    t.id_address.set(address);
    Ok(t.id as u64)
}

/// `prctl`.
pub(crate) fn control(t: &Thread, operation: i32, address: u64) -> Result {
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
        libc::PR_GET_DUMPABLE => return Ok(1),
        libc::PR_SET_DUMPABLE | libc::PR_SET_TIMERSLACK | libc::PR_SET_NO_NEW_PRIVS => {}
        _ => return errno(libc::EINVAL),
    }
    Ok(0)
}

pub(crate) async fn give_way(t: &Thread) -> Result {
    t.pause().await;
    Ok(0)
}
