//! Lets a process that stands for several decide what a kill hits.

use std::future::poll_fn;
use std::task::{Poll, Waker};

use crate::machine;
use crate::process::{MachineId, ProcessId};
use crate::world::{self, World};

/// Gets true for a power loss and false for a kill. Returns true if the process stays.
type Intercept = Box<dyn FnMut(bool) -> bool + Send>;

#[derive(Default)]
pub(crate) struct Kills {
    intercept: Option<Intercept>,
    has_intercepted: bool,
    /// The process decides when it dies. It waits here for a kill.
    deferring: Option<Waker>,
    owed: Option<Death>,
}

/// A death that is put off. The graver one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Death {
    Kill,
    PowerLoss,
}

impl World {
    /// How the process of `machine` has died for the network, while it [goes on](defer_kills) with
    /// its files.
    pub(crate) fn seeming_death(&self, machine: MachineId) -> Option<Death> {
        let process = self.machines[machine.0 as usize].process.as_ref()?;
        process.kills.owed
    }

    fn take_sockets_of_dying(&mut self, machine: MachineId) {
        let epoch = self.machines[machine.0 as usize].epoch;
        match self.seeming_death(machine) {
            Some(Death::Kill) => self.net_process_died(ProcessId { machine, epoch }),
            Some(Death::PowerLoss) => self.net_power_loss(machine),
            None => {}
        }
    }
}

/// Asks `intercept` before each kill of the calling process, with true for a power loss. If it
/// returns true, the process stays. It must not call the world.
pub fn intercept_kills(intercept: impl FnMut(bool) -> bool + Send + 'static) {
    if let Some(own) = world::with(|w| w.current_alive()) {
        with(own.machine, |kills| kills.intercept = Some(Box::new(intercept)));
    }
}

/// Makes the next kill of `machine` take all its processes at once.
pub fn stop_intercepting_kills(machine: MachineId) {
    with(machine, |kills| kills.intercept.take());
}

/// Puts off a kill or a power loss of the calling process until `prepare` has run. To other
/// machines it is dead at once.
pub async fn defer_kills(prepare: impl Future<Output = ()>) {
    let own = crate::process::current().machine;
    poll_fn(|cx| {
        with(own, |kills| kills.deferring = Some(cx.waker().clone()));
        if is_dying(own) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    prepare.await;
    match with(own, std::mem::take).and_then(|kills| kills.owed) {
        Some(Death::PowerLoss) => machine::power_loss(own),
        Some(Death::Kill) | None => machine::kill_process(own),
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
        let death = if is_power_loss { Death::PowerLoss } else { Death::Kill };
        (kills.owed, kills.has_intercepted) = (kills.owed.max(Some(death)), true);
        Some(waker)
    };
    if let Some(waker) = with(machine, defer).flatten() {
        world::with(|w| w.take_sockets_of_dying(machine));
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
