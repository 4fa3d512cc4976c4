//! Volumes: file systems that several machines mount, as the containers of one host do.
//!
//! A volume has one page cache, so each process sees the others' writes at once, and no kill takes
//! anything from it. It has no faults of its own. A call meets the latency and the faults of the
//! caller's disk.
//!
//! When a machine that has used it loses power, it loses its unsynced changes too, unless a process
//! still has it mounted. Such a process shows that the host is up.

use std::collections::BTreeSet;
use std::io;

use starling_events::{Packed, world as events};

use crate::aim::Step;
use crate::disk::{Disk, FileSystem, Synced};
use crate::fs::apply;
use crate::process::{MachineId, ProcessId};
use crate::rng;
use crate::world::{self, World};

/// A volume. They are numbered in the order of their first mounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeId(usize);

pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) disk: Disk,
    /// The machines that have ever mounted it.
    machines: BTreeSet<MachineId>,
    /// A process is here once for each of its mounts.
    mounts: Vec<ProcessId>,
}

/// Keeps a volume mounted, until this is dropped or its process ends.
#[derive(Debug)]
pub struct Mounted {
    volume: VolumeId,
    process: ProcessId,
}

/// Mounts the volume `name` for the calling process. The first mount makes it, with `file_system`.
pub fn mount(name: &str, file_system: FileSystem) -> Mounted {
    world::with(|w| {
        let known = w.volumes.iter().position(|volume| volume.name == name);
        let number = known.unwrap_or(w.volumes.len());
        if known.is_none() {
            let mut disk = Disk::new(rng::number(w.seed, "volume", &[number as u64]));
            disk.format(file_system);
            disk.syncs_new_paths = true;
            let (machines, mounts) = Default::default();
            w.volumes.push(Volume { name: name.to_owned(), disk, machines, mounts });
        }
        let (process, alive) = (w.current(), w.current_alive());
        w.volumes[number].machines.insert(process.machine);
        w.volumes[number].mounts.extend(alive);
        Mounted { volume: VolumeId(number), process }
    })
}

impl Mounted {
    /// The volume that is mounted.
    pub const fn volume(&self) -> VolumeId {
        self.volume
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        world::try_with(|w| {
            let mounts = &mut w.volumes[self.volume.0].mounts;
            if let Some(at) = mounts.iter().position(|process| *process == self.process) {
                mounts.remove(at);
            }
        });
    }
}

impl VolumeId {
    /// Its number, from 0.
    pub const fn number(self) -> usize {
        self.0
    }

    /// Accesses it without faults or events. Dead processes may too, to close their files.
    /// `None`: the run is over.
    pub fn with<T>(self, access: impl FnOnce(&mut Disk) -> T) -> Option<T> {
        world::try_with(|w| {
            let now = w.now();
            w.volumes[self.0].disk.advance(now);
            access(&mut w.volumes[self.0].disk)
        })
    }

    /// Like [`change_disk`](crate::system::change_disk).
    ///
    /// # Errors
    /// That of `change`; `Interrupted` if the process has ended.
    pub fn change<T>(
        self,
        process: ProcessId,
        event: Option<Packed<'static>>,
        payload: &[u8],
        change: impl FnOnce(&mut Disk) -> io::Result<T>,
    ) -> io::Result<T> {
        apply(process, |at| {
            let result = at.on_volume(self, change)?;
            if let Some(event) = event {
                at.emit(event);
                at.payload(payload);
            }
            Ok(result)
        })
    }

    /// Like [`sync_disk`](crate::system::sync_disk).
    ///
    /// # Errors
    /// Also that of a sync that has failed.
    pub fn sync(
        self,
        process: ProcessId,
        done: fn(u64) -> Packed<'static>,
        sync: impl FnOnce(&mut Disk) -> io::Result<Synced>,
    ) -> io::Result<()> {
        apply(process, |at| {
            let synced = at.on_volume(self, sync);
            at.synced(done, synced)
        })
    }

    /// Like [`aim::step`](crate::aim::step), for a call on this volume.
    pub fn step(self, process: ProcessId, step: Step<'_>) {
        world::try_with(|w| w.is_alive(process) && w.step_on(process.machine, Some(self), step));
    }

    /// Like [`tap::before`](crate::tap::before), for a call on this volume.
    pub async fn tap(self, process: ProcessId, step: Step<'_>) -> bool {
        crate::tap::show(process, Some(self), step.into()).wait().await
    }
}

/// Lets `change` work on each volume that `machine` has mounted, now or earlier. It must not call
/// the world.
pub fn edit_all(machine: MachineId, mut change: impl FnMut(&mut Disk)) {
    world::with(|w| {
        let now = w.now();
        for volume in w.volumes.iter_mut().filter(|volume| volume.machines.contains(&machine)) {
            volume.disk.advance(now);
            change(&mut volume.disk);
        }
    });
}

/// The disks of the `volumes` that `machine` has mounted, now or earlier.
pub(crate) fn of_machine(volumes: &[Volume], machine: MachineId) -> impl Iterator<Item = &Disk> {
    let own = volumes.iter().filter(move |volume| volume.machines.contains(&machine));
    own.map(|volume| &volume.disk)
}

impl World {
    /// The disk of `volume`, or without one that of `machine`.
    pub(crate) fn disk_of(&self, machine: MachineId, volume: Option<VolumeId>) -> &Disk {
        volume.map_or(&self.machines[machine.0 as usize].disk, |id| &self.volumes[id.0].disk)
    }

    /// Performs a call of `machine` on a volume.
    pub(crate) fn on_volume<T>(
        &mut self,
        machine: MachineId,
        volume: VolumeId,
        call: impl FnOnce(&mut Disk) -> T,
    ) -> T {
        let now = self.now();
        let disk = &mut self.volumes[volume.0].disk;
        disk.advance(now);
        disk.with_faults_of(&mut self.machines[machine.0 as usize].disk, call)
    }

    /// Ends the mounts of a process.
    pub(crate) fn unmount_all(&mut self, process: ProcessId) {
        self.volumes.iter_mut().for_each(|volume| volume.mounts.retain(|other| *other != process));
    }

    /// Cuts the power of the volumes that the machine of `process` has used, and nobody uses now.
    pub(crate) fn volumes_lose_power(&mut self, process: ProcessId) {
        let now = self.now();
        for number in 0..self.volumes.len() {
            let Volume { disk, machines, mounts, .. } = &mut self.volumes[number];
            if machines.contains(&process.machine) && mounts.is_empty() {
                disk.advance(now);
                let fate =
                    disk.lose_power_with(&mut self.machines[process.machine.0 as usize].disk);
                self.emit(
                    process,
                    events::DiskLostPending { lost: fate.lost, kept: fate.kept }.pack(),
                );
            }
        }
    }
}
