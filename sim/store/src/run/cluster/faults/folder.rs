//! Faults of data folders: files that are damaged at rest, and what an operator does. The operator
//! makes and opens snapshots, restores them, and empties a disk that a node refuses.

use std::path::{Path, PathBuf};
use std::time::Duration;

use starling_harness::internal::Attempted;
use starling_harness::report::Finding;
use starling_world::disk::DumpEntry;
use starling_world::{disk, machine, time, trace};

use crate::dice::Dice;
use crate::events;
use crate::evidence::{Disturbance, Effect};
use crate::machine::NodeNo;
use crate::plan::{Damage, Kept};
use crate::run::cluster::Death;
use crate::run::evidence::findings::about_key;
use crate::run::lock;
use crate::run::operator::{Opened, covers};

use super::{Faults, LOOK, Skipped};

const FOLDER: &str = "/data";

/// How long an operator waits for a snapshot.
const SNAPSHOT_PATIENCE: Duration = Duration::from_secs(10);
/// The pause between two tries while the node makes another snapshot.
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(200);

/// In a worn file, one bit of so many bytes is flipped.
const WORN_BYTES: u64 = 60;

/// A snapshot that an operator asked for.
#[derive(Clone, Debug)]
pub(super) struct Taken {
    place: usize,
    node: NodeNo,
    asked_ns: u64,
    /// True if the node said that the snapshot is whole and durable.
    acked: bool,
    /// What the node held from before the request until after the answer; empty: unknown.
    held: Copies,
}

/// A node's copies, encoded, in the order of the plan's keys.
type Copies = Vec<Option<Vec<u8>>>;

impl Faults {
    /// Damages one table of the node, or its newest few if they are to be worn. Returns how many.
    pub(super) fn damage(&self, fault: u32, node: NodeNo, how: Damage) -> usize {
        let mut tables = self.files(node, |name| name.ends_with(".sst"));
        let mut die = Dice::new(self.plan.seed).stream("damage", u64::from(fault), 0);
        if tables.is_empty() {
            return 0;
        }
        let few = match how {
            Damage::Worn => die.within(1, 4) as usize,
            Damage::Rot | Damage::Cut | Damage::Gone => {
                tables = vec![tables.swap_remove(die.index(tables.len()))];
                1
            }
        };
        let newest = tables.len().saturating_sub(few);
        let mut damaged = 0;
        for (number, table) in tables[newest..].iter().enumerate() {
            let purpose =
                Dice::new(self.plan.seed).stream("damaged bits", fault.into(), number as u64);
            if self.spoil(node, table, how, purpose) {
                lock(&self.state).damaged.push((node, starling_world::now()));
                damaged += 1;
            }
        }
        damaged
    }

    /// The files in the node's folder whose names match and that hold something, by name.
    pub(super) fn files(&self, node: NodeNo, such: impl Fn(&str) -> bool) -> Vec<DumpEntry> {
        let is_wanted = |path: &Path| {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            path.parent() == Some(Path::new(FOLDER)) && such(name)
        };
        let mut files = disk::dump_where(self.cluster.node_machine(node), FOLDER, is_wanted);
        files.retain(|file| !file.is_dir && !file.durable.is_empty());
        files
    }

    fn spoil(
        &self,
        node: NodeNo,
        file: &DumpEntry,
        how: Damage,
        mut die: crate::dice::Die,
    ) -> bool {
        let (machine, bytes) = (self.cluster.node_machine(node), file.durable.len() as u64);
        match how {
            Damage::Rot => disk::rot(machine, &file.path, &mut die.into_rng()).is_some(),
            Damage::Worn => {
                let mut rng = die.into_rng();
                let flips = 1 + bytes / WORN_BYTES;
                (0..flips).filter(|_| disk::rot(machine, &file.path, &mut rng).is_some()).count()
                    > 0
            }
            Damage::Cut => disk::cut(machine, &file.path, die.within(0, bytes - 1)).is_ok(),
            Damage::Gone => disk::lose(machine, &file.path).is_ok(),
        }
    }

    /// Damages a file of a node that is down, and starts it. If it ever refuses to start, an
    /// operator empties its disk.
    pub(super) async fn damage_file(
        &self,
        place: usize,
        node: NodeNo,
        file: Kept,
        how: Damage,
    ) -> Result<(), Skipped> {
        self.take_down(place, node, Death::Kill);
        time::sleep(LOOK).await;
        let mut files = self.files(node, |name| name.starts_with(file.name()));
        let fault = u64::from(self.plan.faults[place].id);
        let dice = Dice::new(self.plan.seed);
        if file == Kept::EndOfLog {
            files = Vec::from_iter(files.pop());
        }
        let mut die = dice.stream("damage", fault, 0);
        let chosen = (!files.is_empty()).then(|| &files[die.index(files.len())]);
        let is_damaged = chosen.is_some_and(|chosen| self.spoil(node, chosen, how, die));
        if is_damaged {
            if file == Kept::EndOfLog {
                for last_batch in self.files(node, |name| name == "last-batch") {
                    self.spoil(node, &last_batch, how, dice.stream("damage", fault, 1));
                }
            }
            let end_ns = starling_world::now();
            if !self.must_notice(node, file) {
                // Rot in the last write looks like a torn write.
                self.log(Disturbance { fault: Effect::SilentLoss.on(node), start_ns: 0, end_ns });
            } else if file == Kept::Log {
                // So a power loss before the next start cannot take the evidence away.
                let last_batch = Path::new(FOLDER).join("last-batch");
                let _is_missing = disk::write_back(self.cluster.node_machine(node), last_batch);
            }
            lock(&self.state).damaged.push((node, end_ns));
            self.await_refusal(node, file);
        }
        self.bring_up(place, node);
        is_damaged.then_some(()).ok_or(Skipped)
    }

    /// True if `node` can tell each loss in `file` by its file `last-batch`. The last release
    /// neither writes nor reads that.
    fn must_notice(&self, node: NodeNo, file: Kept) -> bool {
        if self.cluster.processes.nodes.meets_last_release(node) {
            return false;
        }
        match file {
            Kept::Log => {
                // Only these set `last-batch` back.
                let setbacks = [Effect::PowerLoss.on(node), Effect::RolledBack.on(node)];
                !self.effects_so_far().iter().any(|d| setbacks.contains(&d.fault))
            }
            Kept::EndOfLog => true,
            Kept::Manifest | Kept::Identity => false,
        }
    }

    /// Asks for a snapshot, and cuts the power `power_after` that.
    pub(super) async fn take_snapshot(
        &self,
        place: usize,
        node: NodeNo,
        power_after: Option<Duration>,
    ) {
        let machine = self.cluster.node_machine(node);
        let process = machine::epoch(machine);
        let number = {
            let state = &mut lock(&self.state).snapshots;
            let asked_ns = starling_world::now();
            state.push(Taken { place, node, asked_ns, acked: false, held: Vec::new() });
            state.len() - 1
        };
        let before = self.cluster.copies(node, self.plan.keys()).await.unwrap_or_default();
        let power = async {
            if let Some(after) = power_after {
                time::sleep(after).await;
                self.take_down(place, node, Death::Power);
            }
        };
        let asked = self.cluster.ask_snapshot(place, node, SNAPSHOT_PATIENCE);
        let (status, ()) = tokio::join!(asked, power);
        let held = self.still_held(node, before).await.unwrap_or_default();
        let taken = &mut lock(&self.state).snapshots[number];
        taken.acked = status == Some(201);
        // After a restart, what only the memory of the old process held may be lost.
        if taken.acked && machine::epoch(machine) == process {
            taken.held = held;
        }
    }

    /// The part of `before` that the node still holds. Since then it may have collected a tombstone
    /// or pruned an actor, and the snapshot may be of any moment since.
    async fn still_held(&self, node: NodeNo, before: Copies) -> Result<Copies, String> {
        let now = self.cluster.copies(node, self.plan.keys()).await?;
        let still = |(before, now): (Option<Vec<u8>>, Option<Vec<u8>>)| {
            before.filter(|before| now.is_some_and(|now| covers(&now, before)))
        };
        Ok(before.into_iter().zip(now).map(still).collect())
    }

    /// Takes a snapshot now, and later makes it the data folder. The node stays down after that.
    pub(super) async fn restore(
        &self,
        place: usize,
        node: NodeNo,
        third: Duration,
    ) -> Result<(), Skipped> {
        let start_ns = starling_world::now();
        if self.cluster.ask_snapshot(place, node, third).await != Some(201) {
            return Err(Skipped);
        }
        time::sleep(third).await;
        // The snapshot was on the disk that is gone.
        if self.replaced_since(start_ns).contains(&node) {
            return Err(Skipped);
        }
        self.take_down(place, node, Death::Kill);
        let wrong = self.cluster.put_snapshot_in_place(place, node).err();
        lock(&self.state).wrong.extend(wrong.map(Finding::new));
        let fault = Effect::RolledBack.on(node);
        let end_ns = starling_world::now();
        self.log(Disturbance { fault, start_ns, end_ns });
        Ok(())
    }

    /// Opens every snapshot on another machine, once the cluster is whole again. Returns
    /// what is wrong, with what operators found before.
    pub(in crate::run) async fn check_snapshots(&self) -> Vec<Finding> {
        let taken = std::mem::take(&mut lock(&self.state).snapshots);
        for snapshot in taken {
            // The snapshot is on the node's disk and shares its tables, so it has the same damage.
            let is_damaged = lock(&self.state).damaged.iter().any(|(n, _)| *n == snapshot.node);
            if is_damaged || self.replaced_since(snapshot.asked_ns).contains(&snapshot.node) {
                trace::add(events::SkippedSnapshotCheck { node: snapshot.node }.pack());
                continue;
            }
            if let Err(wrong) = self.check_snapshot(&snapshot).await {
                let Taken { node, acked, .. } = snapshot;
                let heard = if acked { "acked" } else { "begun" };
                let text = format!("the snapshot of node {node}, which was {heard}, is no good: ");
                lock(&self.state).wrong.push(wrong.after(&text));
            }
        }
        std::mem::take(&mut lock(&self.state).wrong)
    }

    async fn check_snapshot(&self, taken: &Taken) -> Attempted {
        let Taken { place, node, acked, .. } = *taken;
        let mut held = taken.held.clone();
        if !acked {
            // A crash may have left an unfinished snapshot, or a finished one that was never acked.
            held = self.cluster.copies(node, self.plan.keys()).await?;
            let deadline = time::now() + SNAPSHOT_PATIENCE;
            loop {
                match self.cluster.ask_snapshot(place, node, SNAPSHOT_PATIENCE).await {
                    Some(201) => break held = self.still_held(node, held).await?,
                    Some(409) => break held.clear(),
                    // The first request may still be under way, and a node makes one snapshot at a
                    // time.
                    Some(503) if time::now() < deadline => time::sleep(SNAPSHOT_PAUSE).await,
                    other => {
                        return Err(
                            format!("another of the same name cannot be made: {other:?}").into()
                        );
                    }
                }
            }
        }
        let opened = self.cluster.open_snapshot(place, node).await?;
        trace::add(events::SnapshotOpened { node }.pack());
        let Opened { findings, id, copies } = opened;
        if !findings.is_empty() {
            return Err(format!("fsck says: {findings}").into());
        }
        if self.cluster.node_id(node).await? == id {
            return Err("it opens under the id of its node".to_owned().into());
        }
        for (key, (held, copy)) in self.plan.keys().iter().zip(held.iter().zip(&copies)) {
            let Some(held) = held else { continue };
            if !copy.as_ref().is_some_and(|copy| covers(copy, held)) {
                let text = format!("it lacks what the node held of {key} when it was asked for");
                return Err(about_key(key, text));
            }
        }
        Ok(())
    }
}

/// The folder of the snapshot that the fault `id` asks for.
pub(crate) fn snapshot_folder(id: u32) -> PathBuf {
    Path::new(FOLDER).join("snapshots").join(snapshot_name(id))
}

/// The name of that snapshot.
pub(crate) fn snapshot_name(id: u32) -> String {
    format!("of-fault-{id}")
}
