//! Lets the harness break, inspect and replace the disks of machines. Every fault is in the trace.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use rand::Rng;
use starling_events::{Packed, world as events};

use super::{Counters, Disk, DumpEntry, Rotten, Snapshot, Unit};
use crate::process::MachineId;
use crate::system::kills;
use crate::world;

fn on<T>(machine: MachineId, work: impl FnOnce(&mut Disk) -> T) -> T {
    assert!(machine != MachineId::HARNESS, "the harness has no disk");
    world::with(|w| work(&mut w.machines[machine.number() as usize].disk))
}

fn note(machine: MachineId, event: Packed<'static>) {
    world::with(|w| w.emit_of_machine(machine, event));
}

/// Makes every operation on the machine's disk take `factor` times as long; 1 is normal.
///
/// # Panics
/// If `factor` is negative or over a million.
pub fn slow(machine: MachineId, factor: f64) {
    on(machine, |disk| disk.slow(factor));
    note(machine, events::DiskSlow { factor_bits: factor.to_bits() }.pack());
}

/// Stalls the machine's disk: operations that start now end only after `duration`.
pub fn stall(machine: MachineId, duration: Duration) {
    let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    let until = world::now().saturating_add(ns);
    on(machine, |disk| disk.stall_until(until));
    note(machine, events::DiskStall { ns }.pack());
}

/// See [`Disk::fail_syncs`].
pub fn fail_syncs(machine: MachineId, times: u64) {
    on(machine, |disk| disk.fail_syncs(times));
    note(machine, events::DiskFailSyncs { times }.pack());
}

/// See [`Disk::fail_reads`].
pub fn fail_reads(machine: MachineId, times: u64) {
    on(machine, |disk| disk.fail_reads(times));
    note(machine, events::DiskFailReads { times }.pack());
}

/// See [`Disk::fail_writes`].
pub fn fail_writes(machine: MachineId, times: u64) {
    on(machine, |disk| disk.fail_writes(times));
    note(machine, events::DiskFailWrites { times }.pack());
}

/// See [`Disk::lose_writes`].
pub fn lose_writes(machine: MachineId, times: u64) {
    on(machine, |disk| disk.lose_writes(times));
    note(machine, events::DiskLoseWrites { times }.pack());
}

/// See [`Disk::limit_capacity`].
pub fn limit_capacity(machine: MachineId, bytes: Option<u64>) {
    on(machine, |disk| disk.limit_capacity(bytes));
    note(machine, events::DiskCapacity { bytes: bytes.unwrap_or(u64::MAX) }.pack());
}

/// Ends all faults of the machine's disk. Lost and rotten data stays as it is.
pub fn end_faults(machine: MachineId) {
    on(machine, Disk::end_faults);
    note(machine, events::DiskFaultsEnd.pack());
}

/// See [`Disk::rot`].
pub fn rot(machine: MachineId, prefix: impl AsRef<Path>, rng: &mut impl Rng) -> Option<Rotten> {
    let rotten = on(machine, |disk| disk.rot(prefix.as_ref(), rng));
    if let Some(rotten) = &rotten {
        note(machine, events::DiskRot { offset: rotten.offset, bit: rotten.bit.into() }.pack());
    }
    rotten
}

/// Removes a file, as a filesystem check may do. Processes that have it open can still read it.
///
/// # Errors
/// Like [`Disk::remove_file`].
pub fn lose(machine: MachineId, path: impl AsRef<Path>) -> std::io::Result<()> {
    on(machine, |disk| disk.lose(path.as_ref()))?;
    note(machine, events::DiskLostFile.pack());
    Ok(())
}

/// Cuts the durable bytes of a file to `len`. Does nothing if the file is shorter.
///
/// # Errors
/// `NotFound`, `IsADirectory`.
pub fn cut(machine: MachineId, path: impl AsRef<Path>, len: u64) -> std::io::Result<()> {
    on(machine, |disk| disk.cut(path.as_ref(), len))?;
    note(machine, events::DiskCutFile { bytes: len }.pack());
    Ok(())
}

/// Makes the bytes of a file durable, as the kernel does by itself after a while.
///
/// # Errors
/// `NotFound`, `IsADirectory`.
pub fn write_back(machine: MachineId, path: impl AsRef<Path>) -> std::io::Result<()> {
    on(machine, |disk| {
        let file = disk.open(path.as_ref(), super::OpenMode::ReadWrite)?;
        let written = disk.make_file_durable(file);
        disk.close(file);
        written
    })
}

/// Returns the bytes in use: the lengths of all files that have a name or an open handle.
pub fn used(machine: MachineId) -> u64 {
    on(machine, |disk| disk.used())
}

/// Replaces the machine's disk by an empty one. Handles of a running process become invalid.
pub fn wipe(machine: MachineId) {
    kills::finish_kill(machine);
    on(machine, Disk::wipe);
    note(machine, events::DiskWipe.pack());
}

/// Lets `change` work on the machine's disk in no time, and without the disk's faults. So an
/// operator's step cannot be torn by a fault. `change` must not call the world.
pub fn edit<T>(machine: MachineId, change: impl FnOnce(&mut Disk) -> T) -> T {
    let now = world::now();
    let result = on(machine, |disk| {
        disk.advance(now);
        let faults = std::mem::replace(&mut disk.faults, super::faults::Faults::new(0));
        let result = change(disk);
        disk.faults = faults;
        result
    });
    note(machine, events::DiskEdit.pack());
    result
}

/// Copies what processes see on the machine's disk now, as a backup tool would.
pub fn snapshot(machine: MachineId) -> Snapshot {
    on(machine, |disk| disk.snapshot())
}

/// Restores a copy. Handles of a running process become invalid.
pub fn restore(machine: MachineId, snapshot: &Snapshot) {
    kills::finish_kill(machine);
    on(machine, |disk| disk.restore(snapshot));
    note(machine, events::DiskRestore.pack());
}

/// Returns every file and folder at or below `path`, with its visible and its durable content.
pub fn dump(machine: MachineId, path: impl AsRef<Path>) -> Vec<DumpEntry> {
    on(machine, |disk| disk.dump(path.as_ref()))
}

/// The same for the entries whose paths `is_wanted` accepts. It must not call the world.
pub fn dump_where(
    machine: MachineId,
    path: impl AsRef<Path>,
    is_wanted: impl Fn(&Path) -> bool,
) -> Vec<DumpEntry> {
    on(machine, |disk| disk.dump_where(path.as_ref(), &is_wanted))
}

/// Returns the changes that a power failure could lose now, in the order of the calls.
pub fn pending(machine: MachineId) -> Vec<Unit> {
    on(machine, |disk| disk.pending())
}

/// Makes the machine's next power failure keep exactly these pending units. It still loses units
/// that depend on one that is lost.
pub fn keep_at_next_power_loss(machine: MachineId, kept: BTreeSet<Unit>) {
    on(machine, |disk| disk.keep_at_next_power_loss(kept));
}

/// Calls `watcher` after every call of a process that [changed](Disk::changes) the machine's disk.
/// So it sees the disk at every moment at which a crash could have a new outcome. The watcher must
/// not call the world.
pub fn watch(machine: MachineId, watcher: impl FnMut(&Disk) + Send + 'static) {
    world::with(|w| w.machines[machine.number() as usize].watcher = Some(Box::new(watcher)));
}

/// Replaces the machine's disk by `disk`, including its unsynced changes, faults and counters.
///
/// # Panics
/// If a process runs on the machine.
pub fn put(machine: MachineId, mut disk: Disk) {
    assert!(!crate::machine::is_running(machine), "a process uses the disk");
    disk.process_died();
    on(machine, |old| *old = disk);
}

/// Returns the counters of the machine's disk.
pub fn counters(machine: MachineId) -> Counters {
    on(machine, |disk| disk.counters())
}
