//! The ids of machines and processes, and which process runs now.

use crate::world::{self, World};

/// A machine. Machines are numbered in the order in which they were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MachineId(pub(crate) u32);

impl MachineId {
    /// The harness. It has a clock and tasks, but no address and no disk, and it never dies.
    pub(crate) const HARNESS: MachineId = MachineId(0);

    /// Returns the number: 0 for the harness, then 1, 2, … in the order of
    /// [`add`](crate::machine::add).
    pub const fn number(self) -> u32 {
        self.0
    }
}

/// A process: one start of one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProcessId {
    /// The machine that it runs on.
    pub machine: MachineId,
    /// Number of processes that the machine has started, with this one; 0 for the harness.
    pub epoch: u32,
}

impl ProcessId {
    /// The harness.
    pub(crate) const HARNESS: ProcessId = ProcessId { machine: MachineId::HARNESS, epoch: 0 };
}

/// Returns the process of the running task; [`ProcessId::HARNESS`] in tasks of the harness. The
/// process may be dead: its destructors run late.
pub fn current() -> ProcessId {
    world::with(|w| w.current())
}

/// Returns the time of the run and the [`current`] process; `None` outside of a run.
pub fn moment() -> Option<(u64, ProcessId)> {
    world::try_with(|w| (w.now(), w.current()))
}

/// Runs `act` for the current process. Never returns if the process is dead, as its task will end.
pub(crate) async fn when_alive<R>(act: impl FnOnce(&mut World, ProcessId) -> R) -> R {
    match world::with(|w| w.current_alive().map(|process| act(w, process))) {
        Some(result) => result,
        None => std::future::pending().await,
    }
}

impl World {
    pub(crate) fn current(&self) -> ProcessId {
        let node = madsim::plugin::node();
        if let Some((last_node, process)) = self.last_process.get()
            && last_node == node
        {
            return process;
        }
        // A node is in the map before it has a task, and stays there.
        let process = self.processes.get(&node).copied().unwrap_or(ProcessId::HARNESS);
        self.last_process.set(Some((node, process)));
        process
    }

    /// False once `process` was killed, exited or lost power. Always true for the harness.
    pub(crate) fn is_alive(&self, process: ProcessId) -> bool {
        let machine = &self.machines[process.machine.0 as usize];
        let current = machine.epoch == process.epoch && machine.process.is_some();
        current || process == ProcessId::HARNESS
    }

    /// Returns the process of the running task, unless it is dead.
    pub(crate) fn current_alive(&self) -> Option<ProcessId> {
        Some(self.current()).filter(|process| self.is_alive(*process))
    }
}
