//! Starts the program of a machine, and passes the harness's requests and faults on to its
//! processes.

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rand::RngExt as _;
use starling_events::world as events;
use starling_world::disk::{self, Disk};
use starling_world::{machine, process, rng, signal, system, time, trace, volume};
use tokio::sync::{mpsc, oneshot};

use crate::linux::fs::names::{SET_UP_BEGUN, SET_UP_DONE};
use crate::linux::task::machine::Machine;
use crate::linux::task::process::{End, Process};
use crate::linux::task::signals;
use crate::linux::{calls, job};
use crate::program::Program;

/// The time from SIGTERM until the processes are killed. The main process also has this time to
/// give up after a fault has killed another one.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// Runs `program` on the current machine.
pub(crate) async fn serve(program: Program) -> End {
    super::debugger::attach(&program);
    system::sync_new_paths(!program.has_strict_sync);
    let (send, ended) = oneshot::channel();
    system::spawn_local(async move {
        set_up(&program).await;
        let (machine, kills_one) = (
            job::register(Machine::new(false, calls::RUN, &program.extras)),
            !program.is_killed_together,
        );
        let within = program.extras.stop_within.unwrap_or(STOP_WITHIN);
        let mut pre_stop = program.extras.pre_stop.clone();
        pre_stop.iter_mut().for_each(|command| command.extras.tap.clone_from(&program.extras.tap));
        Process::start(&machine, program, None);
        let end = tokio::select! {
            biased;
            end = machine.ended() => end,
            end = stop_when_asked(&machine, pre_stop, within) => end,
            never = kill_single_processes(&machine), if kills_one && !is_trusted() => match never {},
            () = die_at_rest(&machine), if is_trusted() => End::Signal(libc::SIGKILL),
            never = notice_stores() => match never {},
        };
        send.send(end).ok();
    });
    ended.await.expect("the task ends with the process")
}

async fn stop_when_asked(machine: &Rc<Machine>, pre_stop: Vec<Program>, within: Duration) -> End {
    signal::shutdown().await.ok();
    if !pre_stop.is_empty() {
        // A command may end the program, as `nginx -s quit` does.
        machine.is_stopping.set(true);
        if time::timeout(within.max(STOP_WITHIN), run_in_turn(pre_stop)).await.is_err() {
            note_failed_pre_stop("takes too long");
        }
    }
    if is_trusted() {
        rest(machine).await;
    }
    machine.is_stopping.set(true);
    if let Some(main) = machine.process(machine.main_id()) {
        signals::send(&main, signal::chosen().unwrap_or(main.stop_signal()));
    }
    time::sleep(within).await;
    if is_trusted() {
        rest(machine).await;
    }
    machine.kill(End::Signal(libc::SIGKILL));
    machine.ended().await
}

/// Runs `commands` beside the program, up to the first one that fails.
async fn run_in_turn(commands: Vec<Program>) {
    for command in commands {
        let exit = job::Child::start(command, None).wait().await;
        if !job::has_started() {
            return;
        } else if exit.code != Some(0) {
            return note_failed_pre_stop(&format!("ends with {}", exit.words));
        }
    }
}

fn note_failed_pre_stop(what: &str) {
    system::count("pre_stop_failed");
    system::print("stderr", || format!("(its `pre_stop` {what})"));
}

/// True if no fault may damage the files of this machine.
fn is_trusted() -> bool {
    on_disk(|disk| Ok(disk.file_system()))
        .is_ok_and(|kind| kind == Some(disk::FileSystem::Lossless))
}

/// Puts off a kill of a trusted machine. A server that is ready often goes on with its first start,
/// and writes the result with its next periodic flush. So the first process gets some time.
async fn die_at_rest(machine: &Machine) {
    const FIRST_START_SECONDS: u32 = 10;
    let (grown, is_grown) = oneshot::channel();
    let grow = async {
        // In steps, so that a pause does not count.
        for _ in (0..FIRST_START_SECONDS).filter(|_| process::current().epoch == 1) {
            time::sleep(Duration::from_secs(1)).await;
        }
        grown.send(()).ok();
    };
    let die = system::defer_kills(async {
        is_grown.await.ok();
        rest(machine).await;
    });
    tokio::join!(grow, die);
}

/// Waits until no thread is in the middle of its work on a file: all are idle, or the disk has not
/// changed for longer than a stall or a slow sync takes. It counts looks, which a pause stops too.
async fn rest(machine: &Machine) {
    const LOOKS_MAX: u32 = 10_000;
    const QUIET_LOOKS: u32 = 2_000;
    // A server may put off a write until its next tick. One that always writes does not get this.
    const TICK_LOOKS: u32 = 250;
    let (mut known, mut quiet, mut was_idle) = (None, 0, false);
    for look in 0..LOOKS_MAX {
        let changes = on_disk(|disk| Ok(disk.changes())).ok();
        quiet = if std::mem::replace(&mut known, changes) == changes { quiet + 1 } else { 0 };
        let is_idle =
            machine.processes().iter().flat_map(|one| one.threads()).all(|t| t.is_idle.get());
        let needed = if look < LOOKS_MAX / 2 { TICK_LOOKS } else { 1 };
        if is_idle && was_idle && quiet >= needed || quiet >= QUIET_LOOKS {
            return;
        }
        was_idle = is_idle;
        time::sleep(Duration::from_millis(1)).await;
    }
    system::count("process_kill_without_rest");
}

/// Shows the disk the stores to mappings from time to time, so that it writes them back.
async fn notice_stores() -> Infallible {
    while on_disk(|disk| Ok(disk.is_journaled())).unwrap_or(false) {
        time::sleep(Duration::from_secs(5)).await;
        system::with_disk(process::current(), Disk::notice_stores);
        volume::edit_all(process::current().machine, Disk::notice_stores);
    }
    std::future::pending().await
}

/// While the machine has several processes, half of the kills hit only one that is not the main.
async fn kill_single_processes(machine: &Rc<Machine>) -> Infallible {
    let (count, mut rng) = (Arc::clone(&machine.count), rng::fork("guest kills"));
    let (send, mut picks) = mpsc::unbounded_channel();
    system::intercept_kills(move |is_power_loss| {
        let hits_one = !is_power_loss && count.load(Relaxed) > 1 && rng.random_bool(0.5);
        hits_one && send.send(rng.random::<u32>()).is_ok()
    });
    while let Some(pick) = picks.recv().await {
        let others = machine.others();
        let Some(index) = (pick as usize).checked_rem(others.len()) else { continue };
        let victim = &others[index];
        if victim.entry.is_orphan.get() {
            // No process would start an orphan again.
            system::count("process_kill_orphan");
            system::print("stderr", || "(the fault kills all processes)".to_owned());
            machine.kill(End::Signal(libc::SIGKILL));
            continue;
        }
        trace::add(events::ProcessKillChild { pid: victim.id.cast_unsigned() }.pack());
        system::print("stderr", || format!("(the fault kills only {})", victim.title()));
        machine.may_end_until_ns.set(starling_world::now() + STOP_WITHIN.as_nanos() as u64);
        victim.set_end(End::Signal(libc::SIGKILL));
    }
    std::future::pending().await
}

/// Runs the set-up commands, unless the disk has their result.
pub(super) async fn set_up(program: &Program) {
    let has = |path: &str| on_disk(|disk| disk.metadata(Path::new(path))).is_ok();
    defer_disk_faults(false);
    if program.set_up.is_empty() || has(SET_UP_DONE) {
        return;
    }
    if has(SET_UP_BEGUN) {
        // A fault has put back a copy that was taken during the set-up.
        disk::wipe(process::current().machine);
    }
    system::intercept_kills(|_| true);
    defer_disk_faults(true);
    mark(program, SET_UP_BEGUN);
    for command in &program.set_up {
        let machine = job::register(Machine::new(true, calls::RUN, &program.extras));
        Process::start(&machine, program.surrounding(command), None);
        machine.ended().await;
    }
    mark(program, SET_UP_DONE);
    volume::edit_all(process::current().machine, Disk::sync_everything);
    defer_disk_faults(false);
    system::intercept_kills(|_| false);
    trace::add(events::ProcessSetUp.pack());
}

/// Makes all of the disk durable, with a file at `path`.
fn mark(program: &Program, path: &str) {
    let marked = on_disk(|disk| {
        if program.extras.root.is_none() {
            disk.create_dir_all(Path::new("/data"))?;
        }
        disk.install(Path::new(path), Some(&[])).map(|_| disk.sync_everything())
    });
    if let Err(error) = marked
        && system::is_alive()
    {
        let name = machine::name(process::current().machine);
        system::fail(format!("{name} cannot be set up: {path}: {error}."));
    }
}

fn defer_disk_faults(is_on: bool) {
    system::with_disk(process::current(), |disk| disk.defer_faults(is_on));
}

fn on_disk<T>(access: impl FnOnce(&mut Disk) -> io::Result<T>) -> io::Result<T> {
    system::with_disk(process::current(), access).unwrap_or(Err(io::ErrorKind::Interrupted.into()))
}
