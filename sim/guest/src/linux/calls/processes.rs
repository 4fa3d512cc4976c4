//! The start of processes and programs: `fork` and its relatives, and `execve`.

use std::rc::Rc;
use std::time::Duration;

use libc::{
    CLONE_CHILD_CLEARTID, CLONE_CHILD_SETTID, CLONE_PARENT_SETTID, CLONE_SETTLS, CLONE_VFORK,
    CLONE_VM, CSIGNAL, E2BIG,
};
use starling_world::{task, time};

use super::threads;
use crate::linux::memory::{Memory, PAGE};
use crate::linux::task::executable::Command;
use crate::linux::task::loader::TEXT_BYTES_MAX;
use crate::linux::task::machine::PROCESSES_MAX;
use crate::linux::task::signals;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require, unsupported};

/// The flags of `fork` and of `vfork`.
pub(crate) const FORK: u64 = libc::SIGCHLD as u64;
pub(crate) const VFORK: u64 = FORK | (CLONE_VM | CLONE_VFORK) as u64;

const KNOWN: i32 = CSIGNAL
    | CLONE_VM
    | CLONE_VFORK
    | CLONE_SETTLS
    | CLONE_PARENT_SETTID
    | CLONE_CHILD_SETTID
    | CLONE_CHILD_CLEARTID
    | libc::CLONE_UNTRACED;
const NAMESPACES: i32 = libc::CLONE_NEWNS
    | libc::CLONE_NEWCGROUP
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET;

/// The simulated time of each call. A loop that starts processes then lets time pass.
const START_TIME: Duration = Duration::from_micros(400);

/// The longest argument or variable, as on Linux.
const STRING_BYTES_MAX: u64 = 32 * PAGE;

/// Starts a thread or a process.
pub(crate) async fn clone(t: &Thread, arguments: [u64; 6]) -> Result {
    let [flags, stack, parent_word, child_word, pointer, _] = arguments;
    let has = |flag: i32| flags as i32 & flag != 0;
    if has(libc::CLONE_THREAD) {
        return threads::clone(t, arguments);
    }
    require(!has(NAMESPACES), libc::EPERM)?;
    if has(!KNOWN) {
        return unsupported(format!(" with the flags {:#x}", flags as i32 & !KNOWN));
    }
    let (machine, exit_signal) = (&t.process.machine, flags as i32 & CSIGNAL);
    require(exit_signal <= 64, libc::EINVAL)?;
    t.stand_aside(time::sleep(START_TIME)).await;
    require(machine.entries().len() < PROCESSES_MAX, libc::EAGAIN)?;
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
pub(crate) async fn execute(t: &Thread, path: u64, arguments: u64, environment: u64) -> Result {
    t.stand_aside(time::sleep(START_TIME)).await;
    let (memory, mut room) = (&t.process.memory, TEXT_BYTES_MAX);
    let path = memory.text(path)?;
    let mut arguments = strings(memory, arguments, &mut room)?;
    if arguments.is_empty() {
        arguments.push(Vec::new());
    }
    let environment = strings(memory, environment, &mut room)?;
    match t.process.execute(Command { path, arguments, environment, function: None }) {
        Ok(first) => signals::after_exec(t, &first),
        Err(Error::Unsupported(_)) => return errno(libc::ENOEXEC),
        Err(error) => return Err(error),
    }
    t.has_ended.set(true);
    Ok(0)
}

/// Reads a list of C strings that ends with a null pointer, and takes its size from `room`.
fn strings(memory: &Memory, mut at: u64, room: &mut u64) -> Result<Vec<Vec<u8>>> {
    let mut all = Vec::new();
    while let Some(address) = memory.read_optional::<u64>(at)?.filter(|address| *address != 0) {
        let len = memory.readable(address, STRING_BYTES_MAX);
        let text = memory.with(address, len, |bytes| {
            bytes.iter().position(|byte| *byte == 0).map(|end| bytes[..end].to_vec())
        })?;
        let number = if len as u64 == STRING_BYTES_MAX { E2BIG } else { libc::EFAULT };
        let text = text.ok_or(Error::Errno(number))?;
        *room = room.checked_sub(text.len() as u64 + 9).ok_or(Error::Errno(E2BIG))?;
        all.push(text);
        at += 8;
    }
    Ok(all)
}
