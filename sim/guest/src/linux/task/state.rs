//! What the subsystems keep for a machine and for a process.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use super::process::Process;
use super::{limits, output, priorities, signals, timers};
use crate::linux::fs::{files, locks};
use crate::linux::ipc::{futex, robust, segments, semaphores};
use crate::linux::net::unix;

/// What the subsystems keep for all processes of a machine.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) futexes: futex::State,
    pub(crate) locks: locks::Shared,
    pub(crate) output: output::Shared,
    pub(crate) segments: segments::Shared,
    pub(crate) semaphores: semaphores::Shared,
    pub(crate) unix: unix::State,
}

/// What the subsystems keep for one process.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) files: files::State,
    pub(crate) limits: limits::State,
    pub(crate) output: output::State,
    /// The start and the end of its dynamic linker.
    pub(super) linker: Cell<(u64, u64)>,
    /// Its clock of processor time.
    pub(crate) computed: Cell<Duration>,
    pub(crate) priorities: priorities::State,
    pub(crate) robust: robust::State,
    pub(crate) signals: signals::State,
    pub(crate) timers: timers::State,
    /// How often each call has trapped since one of its sites was patched.
    traps: RefCell<BTreeMap<u64, u8>>,
}

/// Lets go of what a process that has ended holds, besides its descriptors and its memory.
pub(crate) fn release(process: &Process) {
    semaphores::undo(process);
}

impl State {
    /// The state of a forked child, or of the next program of the process.
    pub(super) fn inherited(&self) -> Self {
        let (files, limits) = (self.files.clone(), self.limits.clone());
        Self {
            files,
            limits,
            linker: self.linker.clone(),
            priorities: self.priorities.clone(),
            ..Self::default()
        }
    }

    /// Counts a trap. The count starts again after 16.
    pub(crate) fn count_trap(&self, number: u64) -> u8 {
        let mut traps = self.traps.borrow_mut();
        let count = traps.entry(number).or_default();
        *count = (*count + 1) % 16;
        *count
    }
}
