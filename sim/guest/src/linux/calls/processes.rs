//! The start of processes and programs: `fork` and its relatives, and `execve`.

use std::rc::Rc;
use std::time::Duration;

use libc::{
    CLONE_CHILD_CLEARTID, CLONE_CHILD_SETTID, CLONE_PARENT_SETTID, CLONE_SETTLS, CLONE_VFORK,
    CLONE_VM, CSIGNAL,
};
use starling_world::{task, time};

use super::vocabulary::Vocabulary as _;
use super::{flags, threads};
use crate::linux::task::executable::Command;
use crate::linux::task::machine::PROCESSES_MAX;
use crate::linux::task::thread::Thread;
use crate::linux::task::{limits, signals};
use crate::linux::{Error, Result, errno, require, unsupported, withheld};

/// The flags of `fork` and of `vfork`.
pub(super) const FORK: i32 = libc::SIGCHLD;
pub(super) const VFORK: i32 = FORK | CLONE_VM | CLONE_VFORK;

/// What threads always share, and processes never.
const OF_THREADS: i32 =
    libc::CLONE_THREAD | libc::CLONE_FS | libc::CLONE_FILES | libc::CLONE_SIGHAND;

/// The simulated time of each call. A loop that starts processes then lets time pass.
const START_TIME: Duration = Duration::from_micros(400);

/// Starts a thread or a process.
pub(super) async fn clone(t: &Thread, flags: i32, addresses: [u64; 4]) -> Result {
    let [stack, parent_word, child_word, pointer] = addresses;
    let has = |flag: i32| flags & flag != 0;
    limits::allow_task(&t.process)?;
    if flags & (OF_THREADS | CLONE_VM | CLONE_VFORK) == OF_THREADS | CLONE_VM {
        return threads::clone(t, flags, addresses);
    } else if has(OF_THREADS | libc::CLONE_SYSVSEM) {
        return unsupported(format!(" with {}", flags::CloneFlags::text(flags as u32)));
    }
    let (machine, exit_signal) = (&t.process.machine, flags & CSIGNAL);
    require(exit_signal <= 64, libc::EINVAL)?;
    t.stand_aside(time::sleep(START_TIME)).await;
    if machine.entries().len() >= PROCESSES_MAX {
        return withheld(libc::EAGAIN, "more_than_256_processes");
    }
    let mut context = t.context.borrow().clone();
    context.set_result(0);
    if stack != 0 {
        context.set_stack(stack);
    }
    if has(CLONE_SETTLS) {
        context.thread_pointer = pointer;
    }
    let entry = {
        let child = t.process.fork(has(CLONE_VM), exit_signal);
        let first = Thread::spawn(&child, child.id, context);
        first.name.set(t.name.get());
        signals::after_fork(t, &first);
        first.id_address.set(if has(CLONE_CHILD_CLEARTID) { child_word } else { 0 });
        // Linux ignores bad pointers here.
        if has(CLONE_PARENT_SETTID) {
            t.process.memory.write(parent_word, &child.id).ok();
        }
        if has(CLONE_CHILD_SETTID) {
            child.memory.write(child_word, &child.id).ok();
        }
        Rc::clone(&child.entry)
    };
    if has(CLONE_VFORK) {
        let is_free = || entry.has_executed.get() || entry.end.get().is_some();
        machine.until(|| is_free().then_some(())).await;
    } else {
        // Either of the two may run first.
        task::yield_now().await;
    }
    Ok(entry.id as u64)
}

/// `execve`. It ends all threads of the process if it succeeds.
pub(super) async fn execute(
    t: &Thread,
    path: Vec<u8>,
    [mut arguments, environment]: [Vec<Vec<u8>>; 2],
) -> Result {
    t.stand_aside(time::sleep(START_TIME)).await;

    if arguments.is_empty() {
        arguments.push(Vec::new());
    }

    match t.process.execute(Command { path, arguments, environment, function: None }) {
        Ok(first) => signals::after_exec(t, &first),
        Err(Error::Unsupported(_)) => return errno(libc::ENOEXEC),
        Err(error) => return Err(error),
    }
    t.has_ended.set(true);
    Ok(0)
}
