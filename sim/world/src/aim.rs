//! Runs an action at a step that a machine takes: before a call on its disk, or after it has sent
//! something. Until then, the run is the same as without it.
//!
//! Steps count by their kinds, so that the busiest file does not get all faults:
//!
//! - With a *pick*, one of the recent kinds counts: the one whose hash with the pick is least. Each
//!   has the same chance, and the choice hardly depends on the schedule.
//! - Without, the first step of each kind counts, and the `k`th with a chance of 1 in `2k - 1`.
//!   That reaches steps that come only once.

use std::collections::BTreeMap;
use std::path::Path;

use rand::RngExt as _;

use crate::disk::kinds::{Dirty, kind_of};
use crate::disk::{Disk, HandleId};
use crate::process::{MachineId, ProcessId};
use crate::rng::{self, Rng};
use crate::volume::{self, VolumeId};
use crate::world::{self, World};

/// For how long a kind is recent.
const RECENT_NS: u64 = 15_000_000_000;

/// A step of a machine.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Step<'a> {
    /// It is about to read a file.
    Read(HandleId),
    /// It is about to write to a file.
    Write(HandleId),
    /// It is about to change the length of a file.
    Resize(HandleId),
    /// It is about to sync an open file or folder.
    Sync(HandleId),
    /// It is about to sync a folder.
    SyncFolder(&'a Path),
    /// It is about to create, rename, link or remove a name.
    Name(&'static str, &'a Path),
    /// It has sent so many bytes to another machine.
    Sent(MachineId, usize),
}

/// The step that an action waits for.
#[non_exhaustive]
pub struct Aim {
    /// No earlier step counts.
    pub from_ns: u64,
    /// No step counts until the machine starts a process after `from_ns`.
    pub awaits_start: bool,
    /// Only steps count at which changes wait for a sync.
    pub needs_unsynced: bool,
    /// Chooses one kind.
    pub pick: Option<u64>,
    /// The hashes that are or may become the least, with their last times. Both ascend.
    recent: Vec<(u64, u64)>,
    is_wanted: Box<dyn Fn(Step<'_>) -> bool + Send>,
    left: u64,
    seen: BTreeMap<String, u32>,
    rng: Rng,
}

/// The actions that wait for steps of one machine.
#[derive(Default)]
pub(crate) struct Aims {
    waiting: Vec<(Aim, Action)>,
    is_shielded: bool,
}

/// It gets its step in words.
type Action = Box<dyn FnOnce(String) + Send>;

impl Aim {
    /// The `count`th of the steps that `is_wanted` accepts. `id` names its random numbers.
    pub fn new(id: u64, count: u64, is_wanted: impl Fn(Step<'_>) -> bool + Send + 'static) -> Self {
        Self {
            from_ns: 0,
            awaits_start: false,
            needs_unsynced: false,
            pick: None,
            recent: Vec::new(),
            is_wanted: Box::new(is_wanted),
            left: count,
            seen: BTreeMap::new(),
            rng: rng::stream(id, "aim", &[count]),
        }
    }

    /// Runs `action` at that step of `machine`.
    pub fn watch(self, machine: MachineId, action: impl FnOnce(String) + Send + 'static) {
        world::with(|w| w.machines[machine.0 as usize].aims.waiting.push((self, Box::new(action))));
    }

    /// Counts `step`, which is on `disk`. True if it is the one. The machine also has `volumes`.
    fn is_hit(&mut self, step: Step<'_>, disk: &Disk, volumes: &[&Disk], now_ns: u64) -> bool {
        let kind = match (step, call(step, disk)) {
            (_, Some((_, _, Dirty::Nothing))) if self.needs_unsynced => return false,
            (_, Some((call, path, dirty))) => format!("{call} {} {dirty:?}", kind_of(&path)),
            (Step::Sent(_, bytes), None) if !self.needs_unsynced => {
                bytes.max(1).ilog2().to_string()
            }
            (_, None) => [disk].iter().chain(volumes).flat_map(|one| one.dirty_kinds()).collect(),
        };
        let counts = match self.pick {
            _ if kind.is_empty() => false,
            Some(pick) => {
                self.is_least(rng::number(pick, &kind, &[]), now_ns) && now_ns >= self.from_ns
            }
            None => {
                let times = self.seen.entry(kind).or_default();
                *times += 1;
                self.rng.random_ratio(1, 2 * *times - 1)
            }
        };
        self.left = self.left.saturating_sub(counts.into());
        self.left == 0
    }

    fn is_least(&mut self, hash: u64, now_ns: u64) -> bool {
        self.recent.retain(|(other, at_ns)| *other < hash && now_ns - at_ns <= RECENT_NS);
        self.recent.push((hash, now_ns));
        self.recent.len() == 1
    }
}

/// The name of a call on the disk, its path, and the state of that.
pub(crate) fn call(step: Step<'_>, disk: &Disk) -> Option<(&'static str, String, Dirty)> {
    let named = |path: &Path| (path.display().to_string(), disk.state_of_names());
    let (call, (path, dirty)) = match step {
        Step::Read(handle) => ("reads", disk.state_of(handle)?),
        Step::Write(handle) => ("writes to", disk.state_of(handle)?),
        Step::Resize(handle) => ("resizes", disk.state_of(handle)?),
        Step::Sync(handle) => ("syncs", disk.state_of(handle)?),
        Step::SyncFolder(path) => ("syncs", named(path)),
        Step::Name(call, path) => (call, named(path)),
        Step::Sent(..) => return None,
    };
    Some((call, path, dirty))
}

impl Aims {
    pub(crate) fn note_start(&mut self, now_ns: u64) {
        self.waiting.iter_mut().for_each(|(aim, _)| aim.awaits_start &= now_ns < aim.from_ns);
    }
}

/// While it is on, no step of `machine` counts.
pub fn shield(machine: MachineId, is_on: bool) {
    world::with(|w| w.machines[machine.0 as usize].aims.is_shielded = is_on);
}

/// True while [`shield`] is on.
pub fn is_shielded(machine: MachineId) -> bool {
    world::with(|w| w.machines[machine.0 as usize].aims.is_shielded)
}

/// Notes a step of `process`. Returns true if an action has run, which may have killed it.
pub fn step(process: ProcessId, step: Step<'_>) -> bool {
    world::try_with(|w| w.is_alive(process) && w.step(process.machine, step)).unwrap_or(false)
}

impl World {
    /// Returns true if an action is due. It runs when the world is no longer borrowed.
    pub(crate) fn step(&mut self, id: MachineId, step: Step<'_>) -> bool {
        self.step_on(id, None, step)
    }

    /// The same for a call on a `volume`, or without one on the machine's disk.
    pub(crate) fn step_on(
        &mut self,
        id: MachineId,
        volume: Option<VolumeId>,
        step: Step<'_>,
    ) -> bool {
        let machine = &self.machines[id.0 as usize];
        if machine.aims.waiting.is_empty()
            || machine.aims.is_shielded
            || machine.disk.defers_faults()
        {
            return false;
        }
        let (now_ns, machine) = (self.now(), &mut self.machines[id.0 as usize]);
        let disk = volume.map_or(&machine.disk, |volume| &self.volumes[volume.number()].disk);
        let volumes = Vec::from_iter(volume::of_machine(&self.volumes, id));
        let is_hit = |(aim, _): &mut (Aim, Action)| {
            now_ns + aim.pick.map_or(0, |_| RECENT_NS) >= aim.from_ns
                && !aim.awaits_start
                && (aim.is_wanted)(step)
                && aim.is_hit(step, disk, &volumes, now_ns)
        };
        let due: Vec<_> = machine.aims.waiting.extract_if(.., is_hit).collect();
        let has_hit = !due.is_empty();
        for (_, action) in due {
            let words = self.in_words(id, volume, step);
            self.run_after_borrow(move || action(words));
        }
        has_hit
    }

    fn in_words(&self, id: MachineId, volume: Option<VolumeId>, step: Step<'_>) -> String {
        let machine = &self.machines[id.0 as usize];
        if let Step::Sent(to, bytes) = step {
            let to = &self.machines[to.0 as usize].name;
            return format!("right after {} sent {bytes} bytes to {to}", machine.name);
        }
        let (call, path, _) =
            call(step, self.disk_of(id, volume)).unwrap_or(("uses", String::new(), Dirty::Nothing));
        format!(
            "just before {} {call} /{}",
            machine.name,
            path.trim_start_matches('/').escape_debug()
        )
    }
}
