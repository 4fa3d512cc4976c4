//! Power failures: which unsynced changes survive.
//!
//! Every unsynced change consists of [`Unit`]s. Any set of units may survive, unless one of them
//! depends on a unit that is lost. [`Disk::pending`] lists the units and [`Disk::crash_keeping`]
//! keeps a chosen set, so a test can try every outcome. [`Disk::power_loss`] picks one at random.

use std::collections::{BTreeMap, BTreeSet};

use rand::{Rng, RngExt as _};

use super::faults::Kind;
use super::journal::FileSystem;
use super::names::{Body, DirBody, InodeId, ROOT};
use super::{Disk, Fate};

/// Smallest part of an unsynced change: it survives as a whole or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unit {
    /// Number of the call that made the change. Later calls have higher numbers.
    pub op: u64,
    /// Part of the change.
    pub part: Part,
}

/// Part of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// A name: a file or folder was created, renamed or removed.
    Name,
    /// The new length of a file.
    Length,
    /// The bytes of one sector of a file, by the sector's number.
    Sector(u64),
}

/// How a power failure picks the units that survive.
#[derive(Clone, Copy, Debug)]
enum Survival {
    /// No unit survives.
    Nothing,
    /// All units survive: only the answers of the calls are missing.
    Everything,
    /// The units before this call survive, and some of its own.
    UpTo(u64),
    /// Each unit survives with this probability.
    Each(f64),
}

impl Disk {
    /// Returns every unit that is not durable, in the order of the calls.
    pub fn pending(&self) -> Vec<Unit> {
        let mut units: Vec<Unit> =
            self.journal.iter().map(|entry| Unit { op: entry.seq, part: Part::Name }).collect();
        for inode in self.inodes.values() {
            if let Body::File(file) = &inode.body {
                file.units(|op, part| units.push(Unit { op, part }));
            }
        }
        units.sort();
        units
    }

    /// Simulates a power failure. A random set of pending units survives, unless
    /// [`Disk::keep_at_next_power_loss`] chose one. All handles become invalid.
    pub fn power_loss(&mut self) -> Fate {
        if let Some(kept) = self.faults.kept_at_power_loss.take() {
            return self.crash_keeping(&kept);
        }
        let mut rng = self.faults.rng(Kind::PowerLoss);
        self.power_loss_by(&mut rng)
    }

    /// Like [`Disk::power_loss`], with other random numbers.
    pub(crate) fn power_loss_by(&mut self, rng: &mut impl Rng) -> Fate {
        self.collect_all();
        self.write_back_old();
        if self.file_system == Some(FileSystem::Lossless) {
            self.sync_all();
        }
        let survival = match rng.random_range(0..8u8) {
            0 | 1 => Survival::Nothing,
            2 => Survival::Everything,
            3 | 4 => {
                let pending = self.pending();
                let last = pending.len().saturating_sub(1);
                let at = rng.random_range(0..=last);
                Survival::UpTo(pending.get(at).map_or(0, |unit| unit.op))
            }
            _ => Survival::Each(rng.random_range(0.05..0.95)),
        };
        // A draw for each call would hardly ever keep a long prefix.
        let ordered = self.ordered_calls();
        let prefix = if ordered.is_empty() { 0 } else { rng.random_range(0..2 * ordered.len()) };
        self.crash(|unit| match survival {
            Survival::Nothing => false,
            Survival::Everything => true,
            Survival::UpTo(op) => unit.op < op || unit.op == op && rng.random_bool(0.5),
            Survival::Each(kept) => ordered
                .binary_search(&unit.op)
                .map_or_else(|_| rng.random_bool(kept), |place| place < prefix),
        })
    }

    /// Makes the next [`Disk::power_loss`] keep exactly `kept`, like [`Disk::crash_keeping`].
    pub(crate) fn keep_at_next_power_loss(&mut self, kept: BTreeSet<Unit>) {
        self.faults.kept_at_power_loss = Some(kept);
    }

    /// Makes a power loss that comes now lose all unsynced data, and the names too unless it
    /// `keeps_names`.
    pub fn lose_data_at_power_loss(&mut self, keeps_names: bool) {
        if self.is_lossless() {
            return;
        }
        self.collect_all();
        self.write_back_old();
        let kept = self.pending().into_iter().filter(|unit| keeps_names && unit.part == Part::Name);
        self.keep_at_next_power_loss(kept.collect());
    }

    /// Simulates a power failure that keeps exactly the pending units `kept`, without those that
    /// depend on a lost unit. All handles become invalid.
    pub fn crash_keeping(&mut self, kept: &BTreeSet<Unit>) -> Fate {
        self.crash(|unit| kept.contains(&unit))
    }

    pub(super) fn crash(&mut self, mut keep: impl FnMut(Unit) -> bool) -> Fate {
        self.process_died();
        let exposed = self.expose(self.unsynced_inodes());
        let (ordered, are_ordered) =
            (self.ordered_calls(), self.orders_appends && !self.is_posix());
        let is_name = |op| self.journal.binary_search_by_key(&op, |entry| entry.seq).is_ok();
        let unit = |&op| Unit { op, part: if is_name(op) { Part::Name } else { Part::Length } };
        let kept = ordered.iter().map(unit).take_while(|unit| keep(*unit)).count();
        let first_lost = ordered.get(kept).copied().unwrap_or(u64::MAX);
        self.keep_prefix(first_lost);
        // The length after an append is in the journal too, no earlier than its call.
        let mut keep = |unit: Unit| {
            (unit.op < first_lost || matches!(unit.part, Part::Sector(_))) && keep(unit)
        };
        let mut fate = Fate { kept: kept as u64, lost: 0 };
        let mut garbage = self.exposes_garbage.then(|| self.faults.rng(Kind::Garbage));
        for inode in self.inodes.values_mut() {
            if let Body::File(file) = &mut inode.body {
                let keep = |op, part| keep(Unit { op, part });
                fate.add(match &mut garbage {
                    Some(rng) => file.resolve_with_garbage(rng, keep),
                    None => file.resolve_appends(are_ordered, keep),
                });
            }
        }
        fate.add(self.resolve_names(|op| keep(Unit { op, part: Part::Name })));
        self.reload();
        self.note_changes(exposed);
        self.counters.power_losses += 1;
        self.counters.lost_units += fate.lost;
        fate
    }

    /// Sets live names and page caches to what is durable, and removes inodes without a name.
    pub(super) fn reload(&mut self) {
        let mut found = BTreeMap::new();
        self.reach(ROOT, &mut found);
        self.inodes.retain(|id, _| found.contains_key(id));
        for (id, inode) in &mut self.inodes {
            inode.links = found.get(id).copied().unwrap_or(0);
            inode.opens = 0;
            inode.pins = if *id == ROOT { 0 } else { inode.links };
            inode.freed = false;
            inode.locked = false;
            match &mut inode.body {
                Body::File(file) => file.forget_cache(),
                Body::Dir(DirBody { live, durable }) => live.clone_from(durable),
            }
        }
        self.reset_handles();
    }

    /// Counts the durable names of everything below a durable folder.
    fn reach(&self, id: InodeId, found: &mut BTreeMap<InodeId, u32>) {
        let names = found.entry(id).or_insert(0);
        *names += 1;
        let first = *names == 1;
        assert!(first || !self.inode(id).is_dir(), "a folder has at most one durable name");
        if let Body::Dir(dir) = &self.inode(id).body {
            for child in dir.durable.values() {
                self.reach(*child, found);
            }
        }
    }
}
