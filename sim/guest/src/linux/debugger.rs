//! Shows the user the inside of a machine: where its threads are, and what a command sees there.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;

use starling_world::debugger::{self, Exit};
use starling_world::process::{self, MachineId, ProcessId};
use starling_world::{machine, system, time};
use tokio::sync::oneshot;

use crate::Program;
use crate::linux::fs::file::Open;
use crate::linux::fs::terminal::Terminal;
use crate::linux::net::inet::Inet;
use crate::linux::task::machine::Job;
use crate::linux::task::output::LastLines;
use crate::linux::task::process::{End, Process};
use crate::linux::task::refusals::Refusals;
use crate::linux::task::{backtrace, executable};
use crate::linux::{calls, job};

/// The most stacks that are shown of a machine, and frames of each.
const STACKS_MAX: usize = 32;
const FRAMES_MAX: usize = 16;

thread_local! {
    /// The last program of each machine.
    static PROGRAMS: RefCell<BTreeMap<MachineId, Program>> = RefCell::default();
}

/// Notes that the current machine runs `program`.
pub(super) fn attach(program: &Program) {
    PROGRAMS.with_borrow_mut(|all| all.insert(process::current().machine, program.clone()));
    debugger::attach_waiters(waiters);
    debugger::attach(threads, |words| {
        Box::pin(async {
            let (tell, ended) = oneshot::channel();
            system::spawn_local(async { drop(tell.send(exec(words).await)) });
            ended.await.map_err(|error| error.to_string())?
        })
    });
}

/// The threads that wait on the connection with these `ends`: in a call on it, or in one that
/// polls.
fn waiters(id: ProcessId, ends: [SocketAddr; 2]) -> Option<Vec<String>> {
    // A socket also knows the threads whose wait on it has timed out.
    const CALLS: [&str; 7] = ["read", "recv", "write", "send", "poll", "select", "splice"];
    let mut found = Vec::new();
    for process in job::machine_of(id)?.processes() {
        let files = process.descriptors.files();
        let Some(bell) = files.iter().find_map(|open| Inet::bell_of(open, ends)) else { continue };
        for t in process.threads().iter().filter(|t| t.is_in_call.get() && t.listens_to(bell)) {
            let call = calls::name(t.context.borrow().call().0);
            if CALLS.iter().any(|part| call.contains(part)) {
                found.push(format!("{} of {} waits in {call}", t.title(), process.command()));
            }
        }
    }
    Some(found)
}

/// Threads with the same stack are shown once.
fn threads(id: MachineId) -> Vec<String> {
    let machine = job::machine_of(ProcessId { machine: id, epoch: machine::epoch(id) });
    let mut stacks: Vec<(String, String, usize)> = Vec::new();
    for t in machine.iter().flat_map(|one| one.processes()).flat_map(|one| one.threads()) {
        let stack = backtrace::backtrace(&t.process, &t.context.borrow());
        if let Some((.., more)) = stacks.iter_mut().find(|known| known.1 == stack) {
            *more += 1;
            continue;
        }
        let doing = if t.is_in_call.get() {
            format!("waits in {}", calls::current(&t))
        } else {
            "runs".to_owned()
        };
        stacks.push((format!("{} of {} {doing}", t.title(), t.process.command()), stack, 0));
    }
    let mut lines = Vec::new();
    for (title, stack, more) in stacks.iter().take(STACKS_MAX) {
        lines.push(if *more > 0 {
            format!("{title}, and {more} more with this stack")
        } else {
            title.clone()
        });
        lines.extend(stack.lines().take(FRAMES_MAX).map(str::to_owned));
    }
    lines.extend(
        (stacks.len() > STACKS_MAX).then(|| format!("other stacks: {}", stacks.len() - STACKS_MAX)),
    );
    lines
}

async fn exec(words: Vec<String>) -> Exit {
    let program = PROGRAMS.with_borrow(|all| all.get(&process::current().machine).cloned());
    let program = program.ok_or("its program has not started by then")?;
    let (name, arguments) =
        words.split_first().map_or(("sh", &[][..]), |(name, rest)| (name.as_str(), rest));
    let mut command =
        program.surrounding(&Program::new(name).args(arguments)).may_exit().without_preemption();
    command.environment.extend(std::env::var("TERM").map(|kind| ("TERM".to_owned(), kind)));
    command.extras.installed.extend(executable::path_of(&program).map(Path::to_owned));
    command.extras.searches_path = true;
    let machine = job::machine_for(&command);
    let job = Job { output: LastLines::new(1).into(), refusals: Refusals::default(), mark: None };
    let first = Process::start_in(&machine, command, None, Some(job.into()));
    let (terminal, entry) = (Terminal::open(first.id), Rc::clone(&first.entry));
    for number in 0..3 {
        first
            .descriptors
            .put(number, Open::new(terminal.stream(number as i32), libc::O_RDWR), false)
            .ok();
    }
    drop(first);
    loop {
        match entry.end.get() {
            Some(End::Exit(code)) => return Ok(code as u8),
            Some(End::Signal(signal)) => return Ok(128 + signal as u8),
            Some(End::Panic) => return Ok(101),
            None => time::sleep(terminal.pump(&machine)).await,
        }
    }
}
