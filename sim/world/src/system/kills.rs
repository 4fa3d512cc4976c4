//! Lets a process that stands for several decide what a kill hits.

use std::future::poll_fn;
use std::task::{Poll, Waker};

use crate::machine;
use crate::process::MachineId;
use crate::world;

/// Gets true for a power loss and false for a kill. Returns true if the process stays.
type Intercept = Box<dyn FnMut(bool) -> bool + Send>;

#[derive(Default)]
pub(crate) struct Kills {
    intercept: Option<Intercept>,
    has_intercepted: bool,
    /// The process decides when it dies. It waits here for a kill.
    deferring: Option<Waker>,
    /// The kill that it owes: true for a power loss.
    owed: Option<bool>,
}

/// Asks `intercept` before each kill of the calling process, with true for a power loss. If it
/// returns true, the process stays. It must not call the world.
pub fn intercept_kills(intercept: impl FnMut(bool) -> bool + Send + 'static) {
    if let Some(own) = world::with(|w| w.current_alive()) {
        with(own.machine, |kills| kills.intercept = Some(Box::new(intercept)));
    }
}

/// Puts off a kill or a power loss of the calling process until `prepare` has run.
pub async fn defer_kills(prepare: impl Future<Output = ()>) {
    let own = crate::process::current().machine;
    poll_fn(|cx| {
        with(own, |kills| kills.deferring = Some(cx.waker().clone()));
        if is_dying(own) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    prepare.await;
    match with(own, std::mem::take).and_then(|kills| kills.owed) {
        Some(true) => machine::power_loss(own),
        Some(false) | None => machine::kill_process(own),
    }
}

/// True while the process of `machine` [puts off](defer_kills) its death.
pub fn is_dying(machine: MachineId) -> bool {
    with(machine, |kills| kills.owed.is_some()) == Some(true)
}

/// True if the process of `machine` stays, in spite of a kill or a power loss.
pub(crate) fn is_intercepted(machine: MachineId, is_power_loss: bool) -> bool {
    let defer = |kills: &mut Kills| {
        let waker = kills.deferring.clone()?;
        (kills.owed, kills.has_intercepted) = (kills.owed.max(Some(is_power_loss)), true);
        Some(waker)
    };
    if let Some(waker) = with(machine, defer).flatten() {
        waker.wake();
        return true;
    }
    let Some(mut intercept) = with(machine, |kills| kills.intercept.take()).flatten() else {
        return false;
    };
    let has_intercepted = intercept(is_power_loss);
    with(machine, |kills| {
        (kills.intercept, kills.has_intercepted) = (Some(intercept), has_intercepted)
    });
    has_intercepted
}

/// Kills a process that has stayed at its last kill, since its disk is about to be replaced.
pub(crate) fn finish_kill(machine: MachineId) {
    if with(machine, |kills| kills.has_intercepted) == Some(true) {
        with(machine, std::mem::take);
        machine::kill_process(machine);
    }
}

fn with<T>(machine: MachineId, access: impl FnOnce(&mut Kills) -> T) -> Option<T> {
    world::with(|w| Some(access(&mut w.machines[machine.0 as usize].process.as_mut()?.kills)))
}
