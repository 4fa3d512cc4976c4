//! Lets a process that stands for several decide what a kill hits.

use crate::machine;
use crate::process::MachineId;
use crate::world;

/// Gets true for a power loss and false for a kill. Returns true if the process stays.
type Intercept = Box<dyn FnMut(bool) -> bool + Send>;

#[derive(Default)]
pub(crate) struct Kills {
    intercept: Option<Intercept>,
    has_intercepted: bool,
}

/// Asks `intercept` before each kill of the calling process, with true for a power loss. If it
/// returns true, the process stays. It must not call the world.
pub fn intercept_kills(intercept: impl FnMut(bool) -> bool + Send + 'static) {
    if let Some(own) = world::with(|w| w.current_alive()) {
        with(own.machine, |kills| kills.intercept = Some(Box::new(intercept)));
    }
}

/// True if the process of `machine` stays, in spite of a kill or a power loss.
pub(crate) fn is_intercepted(machine: MachineId, is_power_loss: bool) -> bool {
    let Some(mut intercept) = with(machine, |kills| kills.intercept.take()).flatten() else {
        return false;
    };
    let has_intercepted = intercept(is_power_loss);
    with(machine, |kills| *kills = Kills { intercept: Some(intercept), has_intercepted });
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
