//! Starts the program of a machine, and passes the harness's requests on to its processes.

use std::rc::Rc;
use std::time::Duration;

use starling_world::{signal, system, time};
use tokio::sync::oneshot;

use super::calls::signals;
use super::machine::Machine;
use super::process::{End, Process};
use crate::program::Program;

/// The time from SIGTERM until the processes are killed.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// Runs `program` on the current machine.
pub(crate) async fn serve(program: Program) -> End {
    system::sync_new_paths(!program.has_strict_sync);
    let (send, ended) = oneshot::channel();
    system::spawn_local(async move {
        let machine = Machine::new(false);
        Process::start(&machine, program, None);
        let end = tokio::select! {
            biased;
            end = machine.ended() => end,
            end = stop_when_asked(&machine) => end,
        };
        send.send(end).ok();
    });
    ended.await.expect("the task ends with the process")
}

async fn stop_when_asked(machine: &Rc<Machine>) -> End {
    signal::shutdown().await.ok();
    machine.is_stopping.set(true);
    machine.process(machine.main_id()).inspect(|main| signals::send(main, libc::SIGTERM));
    time::sleep(STOP_WITHIN).await;
    machine.kill(End::Signal(libc::SIGKILL));
    machine.ended().await
}
