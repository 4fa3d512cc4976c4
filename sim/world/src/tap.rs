//! Shows the harness each write to another machine, and each sync, rename and removal of a file.
//!
//! A tap that only looks does not change the run. It is called while the world is not borrowed, so
//! it may inject any fault before or after the call.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use crate::aim::{self, Step};
use crate::disk::Disk;
pub use crate::net::direction::{ConnectionId, Direction};
use crate::process::{MachineId, ProcessId};
use crate::volume::{self, VolumeId};
use crate::world::{self, World};

/// What looks at the calls of all machines.
pub trait Tap: Send + Sync {
    /// A program writes. The bytes are lost unless this calls `send`.
    fn write(&self, write: &Write<'_>, send: &dyn Fn());

    /// A program is about to make a call, such as `syncs /data/log`. It first awaits the result.
    fn disk_call(&self, machine: MachineId, words: &str) -> Option<Wait>;
}

/// What holds up one call of a program.
pub type Wait = Pin<Box<dyn Future<Output = ()> + Send>>;

/// One write to a socket.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Write<'a> {
    /// The sender.
    pub from: MachineId,
    /// The receiver.
    pub to: MachineId,
    /// `None`: it is a datagram.
    pub direction: Option<Direction>,
    /// The bytes that the kernel has accepted.
    pub bytes: &'a [u8],
}

/// What waits for a sync on a disk.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Unsynced {
    /// A file was created, renamed or removed.
    pub has_names: bool,
    /// A file was written, or is mapped for writing.
    pub has_data: bool,
}

/// Replaces the tap of this run.
pub fn set(tap: Arc<dyn Tap>) {
    // The destructor of the old one may call the world.
    drop(world::with(|w| w.tap.replace(tap)));
}

/// What a power loss of `machine` could take now.
pub fn unsynced(machine: MachineId) -> Unsynced {
    world::with(|w| {
        let mut all = w.machines[machine.0 as usize].disk.unsynced();
        for more in volume::of_machine(&w.volumes, machine).map(Disk::unsynced) {
            all.has_names |= more.has_names;
            all.has_data |= more.has_data;
        }
        all
    })
}

/// The number of changes of the disk of `machine` so far.
pub fn disk_changes(machine: MachineId) -> u64 {
    world::with(|w| w.machines[machine.0 as usize].disk.changes())
}

/// Shows the tap a call that `process` is about to make. True if the call had to wait.
pub async fn before(process: ProcessId, step: Step<'_>) -> bool {
    before_call(process, None, step).await
}

/// The same for a call on a `volume`, or without one on the machine's disk.
pub(crate) async fn before_call(
    process: ProcessId,
    volume: Option<VolumeId>,
    step: Step<'_>,
) -> bool {
    if !matches!(step, Step::Sync(_) | Step::SyncFolder(_) | Step::Name("renames" | "removes", _)) {
        return false;
    }
    let seen = world::try_with(|w| {
        let tap = w.tap_of(process.machine).filter(|_| w.is_alive(process))?;
        let disk = w.disk_of(process.machine, volume);
        let (call, path, _) = aim::call(step, disk).filter(|_| !disk.is_lossless())?;
        Some((tap, format!("{call} /{}", path.trim_start_matches('/'))))
    });
    let Some((tap, words)) = seen.flatten() else { return false };
    let Some(wait) = tap.disk_call(process.machine, &words) else { return false };
    wait.await;
    true
}

impl World {
    /// `None` also while no fault may hit `machine`.
    pub(crate) fn tap_of(&self, machine: MachineId) -> Option<Arc<dyn Tap>> {
        let tap = self.tap.as_ref()?;
        (!self.machines[machine.0 as usize].disk.defers_faults()).then(|| Arc::clone(tap))
    }
}
