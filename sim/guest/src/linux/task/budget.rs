//! Keeps the processes of a machine within [`Program::memory_limit`](crate::Program::memory_limit).
//!
//! Counting pages is dear, so it is done only if the whole simulator is above the limit, and has
//! grown since the last count.

use std::cell::Cell;
use std::collections::BTreeMap;

use std::os::unix::fs::FileExt as _;

use super::schedule;
use super::thread::Thread;
use crate::linux::fs::volume::Volume;
use crate::linux::memory::branch::SIZES;
use crate::linux::memory::{self, PAGE};

/// The calls of a machine after which it looks again, unless one of them maps memory.
const CALLS_BETWEEN_LOOKS: u32 = 64;

#[derive(Default)]
pub(crate) struct Budget {
    calls: Cell<u32>,
    /// The size of the simulator below which the machine cannot be above its limit.
    safe_bytes: Cell<u64>,
}

/// Checks from time to time. The thread is about to make the call `number`.
pub(crate) fn at_call(t: &Thread, number: u64) {
    let calls = &t.process.machine.budget.calls;
    calls
        .set(calls.get() + if schedule::maps_memory(number) { CALLS_BETWEEN_LOOKS / 4 } else { 1 });
    if calls.get() >= CALLS_BETWEEN_LOOKS || t.process.memory.has_grown.get() {
        check(t);
        calls.set(0);
    }
}

/// Ends the run if the machine of `t` uses too much. Its next call checks again.
pub(crate) fn check(t: &Thread) {
    let (machine, limit) = (&t.process.machine, t.process.program.memory_limit);
    let Budget { calls, safe_bytes } = &machine.budget;
    calls.set(CALLS_BETWEEN_LOOKS);
    t.process.memory.has_grown.set(false);
    let resident = resident_bytes();
    if resident <= limit.max(safe_bytes.get()) {
        return;
    }
    let processes = machine.processes();
    let [private, shared] = memory::used_bytes(processes.iter().map(|process| &*process.memory));
    let files = processes.iter().flat_map(|one| one.descriptors.files());
    let buffers: BTreeMap<u64, usize> =
        files.map(|open| (open.number, open.file.buffered())).collect();
    // A file in memory may be among the shared pages.
    let in_files = Volume::memory().with(|disk| disk.used()).unwrap_or(0);
    let used = private + shared.max(in_files) + buffers.values().sum::<usize>() as u64;
    if used > limit {
        t.fail(&format!(
            "is out of memory: the processes of its machine use more than {} MiB. If they need \
             that, raise {}.",
            limit >> 20,
            t.process.program.extras.setting("memory_limit")
        ));
    }
    safe_bytes.set(resident + (limit - used).max(limit / 16));
}

/// Of the whole simulator.
fn resident_bytes() -> u64 {
    let mut text = [0; 128];
    let len = SIZES.with_borrow(|file| file.as_ref()?.read_at(&mut text, 0).ok()).unwrap_or(0);
    let pages = String::from_utf8_lossy(&text[..len]).split(' ').nth(1).map(str::parse::<u64>);
    pages.and_then(Result::ok).unwrap_or(0) * PAGE
}
