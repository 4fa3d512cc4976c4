//! The request to stop. The harness sends it with
//! [`machine::ask_to_stop`](crate::machine::ask_to_stop).

use std::future::poll_fn;
use std::task::Poll;

use crate::process::MachineId;
use crate::world;

/// Waits until this process is asked to stop, by SIGTERM or Ctrl-C. An earlier request counts too.
///
/// # Errors
/// None in simulation.
pub async fn shutdown() -> std::io::Result<()> {
    poll_fn(|cx| {
        world::with(|w| {
            let process = w.current();
            let machine = &mut w.machines[process.machine.0 as usize];
            match &mut machine.process {
                Some(running) if machine.epoch == process.epoch => {
                    if running.stop_asked {
                        return Poll::Ready(());
                    }
                    running.stop_waiters.add(cx);
                    Poll::Pending
                }
                Some(_) | None => Poll::Pending,
            }
        })
    })
    .await;
    Ok(())
}

/// Makes a request to stop reach the current program of `machine` as the signal `number`.
pub fn choose(machine: MachineId, number: i32) {
    world::with(|w| {
        if let Some(running) = &mut w.machine_mut(machine).process {
            running.stop_signal = Some(number);
        }
    });
}

/// The signal that was [chosen](choose) for the calling process.
pub fn chosen() -> Option<i32> {
    world::with(|w| w.machine(w.current().machine).process.as_ref()?.stop_signal)
}
