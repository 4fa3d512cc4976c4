//! Shows the harness each write to another machine, each call that changes or syncs a disk, and
//! the results of commands.
//!
//! A tap that only looks does not change the run. It is called while the world is not borrowed, so
//! it may inject any fault before or after the call.

mod call;

use std::future::Future;
use std::hash::{DefaultHasher, Hasher as _};
use std::pin::Pin;
use std::sync::Arc;

pub use self::call::{Action, Call, Change, Fate, Task};
use crate::aim::Step;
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
    fn disk_call(&self, _machine: MachineId, _words: &str) -> Option<Wait> {
        None
    }

    /// A program is about to make `call`. By default, those that can wait go to
    /// [`disk_call`](Self::disk_call).
    fn call(&self, call: &Call) -> Fate {
        let mut fate = Fate::default();
        if call.action.can_wait() {
            fate.wait = self.disk_call(call.machine, &call.name());
        }
        fate
    }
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

/// A hash of what programs see on the disk of `machine` and on its volumes.
pub fn disk_state(machine: MachineId) -> u64 {
    let mut hasher = DefaultHasher::new();
    world::with(|w| w.machines[machine.0 as usize].disk.hash_visible(&mut hasher));
    volume::edit_all(machine, |disk| disk.hash_visible(&mut hasher));
    hasher.finish()
}

/// True if a tap looks at the calls of `process`.
pub fn is_on(process: ProcessId) -> bool {
    world::try_with(|w| w.is_alive(process) && w.tap_of(process.machine).is_some()) == Some(true)
}

/// Shows the tap a `change` that `process` is about to make on a `volume`, or without one on the
/// disk of its machine.
pub fn show(process: ProcessId, volume: Option<VolumeId>, change: Change<'_>) -> Fate {
    let seen = world::try_with(|w| {
        let tap = w.tap_of(process.machine).filter(|_| w.is_alive(process))?;
        let disk = w.disk_of(process.machine, volume);
        Some((tap, Call::of(process.machine, change, disk).filter(|_| !disk.is_lossless())?))
    });
    seen.flatten().map(|(tap, call)| tap.call(&call)).unwrap_or_default()
}

/// Tells the tap that a command on the machine of `process` has handed a result to its caller.
pub fn show_result(process: ProcessId, action: Action, task: Option<Task>) {
    let tap = world::try_with(|w| {
        let is_at_risk = w.is_alive(process) && !w.disk_of(process.machine, None).is_lossless();
        w.tap_of(process.machine).filter(|_| is_at_risk)
    });
    if let Some(tap) = tap.flatten() {
        tap.call(&Call::of_result(process.machine, action, task));
    }
}

/// Shows the tap a call that `process` is about to make. True if the call had to wait.
pub async fn before(process: ProcessId, step: Step<'_>) -> bool {
    show(process, None, step.into()).wait().await
}

impl World {
    /// `None` also while no fault may hit `machine`.
    pub(crate) fn tap_of(&self, machine: MachineId) -> Option<Arc<dyn Tap>> {
        let tap = self.tap.as_ref()?;
        (!self.machines[machine.0 as usize].disk.defers_faults()).then(|| Arc::clone(tap))
    }
}
