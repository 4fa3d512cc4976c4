//! Runs one process with an engine on a simulated machine, and records what it writes.

use std::collections::BTreeSet;
use std::future::Future;
use std::ops::Bound;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use starling::domain::object::Object;
use starling::storage::{Engine, Options, Snapshot, Ticket, TokenRange};
pub(super) use starling_harness::internal::lock;
use starling_world::disk::Disk;
use starling_world::process::MachineId;
use starling_world::{disk, task, time};

use super::expected::{self, Expected, Found, State, Version, Write};
use super::steps::{KEYS, OWNERS, Step};

const FOLDER: &str = "/data";
/// The longest time that any step may wait for the engine.
const PATIENCE: Duration = Duration::from_secs(60);
/// The size of a page of a scan: less than all, so that a scan takes several.
const PAGE_BYTES: usize = 700;

/// The disk at one moment, and what a crash may leave of it.
#[derive(Clone, Debug)]
pub(super) struct Moment {
    pub(super) disk: Disk,
    pub(super) expect: Arc<Expected>,
    /// The step that was under way.
    pub(super) doing: String,
}

/// The record of what was written. It is updated before the engine is called, so it is never
/// behind.
#[derive(Debug)]
pub(super) struct Record {
    expect: Expected,
    /// A copy of `expect` that the last moments share.
    shared: Option<Arc<Expected>>,
    /// The number of times that the list of writes began anew.
    list: u32,
    doing: String,
    moments: Vec<Moment>,
}

impl Record {
    /// A record that continues from `expect`.
    pub(super) fn new(expect: Expected) -> Arc<Mutex<Self>> {
        let doing = "opening".to_owned();
        Arc::new(Mutex::new(Self { expect, shared: None, list: 0, doing, moments: Vec::new() }))
    }

    /// Records the disk.
    fn look(&mut self, disk: &Disk) {
        let expect = self.shared.get_or_insert_with(|| Arc::new(self.expect.clone())).clone();
        self.moments.push(Moment { disk: disk.clone(), expect, doing: self.doing.clone() });
    }

    /// The recorded moments, in order.
    pub(super) fn take_moments(&mut self) -> Vec<Moment> {
        std::mem::take(&mut self.moments)
    }

    fn change(&mut self) -> &mut Expected {
        self.shared = None;
        &mut self.expect
    }

    /// Begins a new list of writes, on top of `found`.
    fn begin(&mut self, found: State) {
        self.list += 1;
        let expect = self.change();
        (expect.base, expect.durable) = (found, 0);
        expect.writes.clear();
    }

    /// Records a write. Returns its place: the number of the list, and the writes in it so far.
    fn note(&mut self, write: Write) -> (u32, usize) {
        let list = self.list;
        let expect = self.change();
        expect.writes.push(write);
        (list, expect.writes.len())
    }

    /// Marks the writes of a list as durable, up to `through`.
    fn durable(&mut self, (list, through): (u32, usize)) {
        if list == self.list && through > self.expect.durable {
            self.change().durable = through;
        }
    }

    fn next_version(&self) -> Version {
        let of_write = |write: &Write| match write {
            Write::Put { version, .. } | Write::Hint { version, .. } => *version,
            Write::HintEnd { .. } | Write::Remove { .. } => 0,
        };
        let hints = self.expect.base.hints.values().copied();
        let ever = self.expect.ever.keys().next_back().copied();
        hints.chain(ever).chain(self.expect.writes.iter().map(of_write)).max().unwrap_or(0) + 1
    }
}

/// Records every change of the machine's disk.
pub(super) fn watch(machine: MachineId, record: &Arc<Mutex<Record>>) {
    let record = record.clone();
    disk::watch(machine, move |disk| lock(&record).look(disk));
}

/// Opens the engine, and reads all that is in it.
pub(super) async fn open_and_look(options: Options) -> Result<(Engine, Found), String> {
    let engine = in_time("opening", Engine::open(Path::new(FOLDER), "crash", options)).await?;
    let engine = engine.map_err(|error| format!("it does not open: {error}"))?;
    let found = in_time("looking", look(&engine)).await??;
    Ok((engine, found))
}

/// Does `steps` with an engine on `machine`. Says what it saw that must not be.
pub(super) async fn run_process(
    machine: MachineId,
    options: Options,
    steps: Vec<Step>,
    record: Arc<Mutex<Record>>,
    dice: ChaCha8Rng,
) -> Result<(), String> {
    let (engine, found) = open_and_look(options).await?;
    lock(&record).expect.check(&found)?;
    lock(&record).begin(found.state);
    let mut process = Process { machine, options, engine, record, dice, held: None };
    for step in steps {
        let doing = format!("{step:?}");
        doing.clone_into(&mut lock(&process.record).doing);
        let done = in_time(&doing, process.step(step)).await;
        done.and_then(|done| done).map_err(|wrong| format!("{doing}: {wrong}"))?;
    }
    Ok(())
}

struct Process {
    machine: MachineId,
    options: Options,
    engine: Engine,
    record: Arc<Mutex<Record>>,
    dice: ChaCha8Rng,
    /// A snapshot, and what was in it.
    held: Option<(Snapshot, State)>,
}

impl Process {
    async fn step(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Put { key, wait } => {
                let ticket = self.put(key).await?;
                if wait { self.wait(ticket).await } else { Ok(()) }
            }
            Step::Remove { key } => self.remove(key).await,
            Step::Hint { owner, key } => self.hint(owner, key),
            Step::HintEnd { owner, key } => self.end_hint(owner, key),
            Step::Rest { ms } => {
                time::sleep(Duration::from_millis(ms)).await;
                Ok(())
            }
            Step::Snapshot => {
                let snapshot = self.engine.snapshot().await.map_err(|e| e.to_string())?;
                let state = lock(&self.record).expect.now();
                self.held = Some((snapshot, state));
                self.check_held().await
            }
            Step::DropSnapshot => {
                self.check_held().await?;
                self.held = None;
                Ok(())
            }
            Step::Check => {
                let found = look(&self.engine).await?;
                lock(&self.record).expect.check_now(&found)
            }
            Step::MarkVerified => self.mark_verified().await,
            Step::Rot => {
                self.rot();
                Ok(())
            }
            Step::Reopen => self.reopen().await,
        }
    }

    /// Puts the key's next version. Returns the ticket, and the place of the write.
    async fn put(&mut self, key: u8) -> Result<(Ticket, (u32, usize)), String> {
        self.engine.room().await;
        // No await from here on: the record and the engine must change at one moment.
        let mut record = lock(&self.record);
        let version = record.next_version();
        let place = record.note(Write::Put { key, version });
        record.change().ever.insert(version, key);
        drop(record);
        let object = expected::object(key, version);
        let ticket = self.engine.put(&expected::key(key), &object).map_err(|e| e.to_string())?;
        self.follow(ticket.clone(), place);
        Ok((ticket, place))
    }

    /// Removes the key.
    async fn remove(&mut self, key: u8) -> Result<(), String> {
        self.engine.room().await;
        let place = lock(&self.record).note(Write::Remove { key });
        let removed = self.engine.put(&expected::key(key), &Object::new());
        let ticket = removed.map_err(|e| e.to_string())?;
        self.follow(ticket, place);
        Ok(())
    }

    fn hint(&mut self, owner: u8, key: u8) -> Result<(), String> {
        let mut record = lock(&self.record);
        let version = record.next_version();
        let place = record.note(Write::Hint { owner, key, version });
        drop(record);
        let (name, object) = (expected::owner(owner), expected::object(key, version));
        let kept = self.engine.put_hint(&name, &expected::key(key), object, version.into());
        self.follow(kept.map_err(|e| e.to_string())?, place);
        Ok(())
    }

    fn end_hint(&mut self, owner: u8, key: u8) -> Result<(), String> {
        let kept = lock(&self.record).expect.now().hints.get(&(owner, key)).copied();
        let Some(version) = kept else { return Ok(()) };
        lock(&self.record).note(Write::HintEnd { owner, key });
        let digest = expected::object(key, version).digest();
        let ended = self.engine.remove_hint(&expected::owner(owner), &expected::key(key), digest);
        match ended.map_err(|e| e.to_string())? {
            true => Ok(()),
            false => Err("the hint is not there".to_owned()),
        }
    }

    /// Marks the write as durable in the record when its ticket says so.
    fn follow(&self, ticket: Ticket, place: (u32, usize)) {
        let record = self.record.clone();
        drop(task::spawn(async move {
            if ticket.durable().await.is_ok() {
                lock(&record).durable(place);
            }
        }));
    }

    async fn wait(&self, (ticket, place): (Ticket, (u32, usize))) -> Result<(), String> {
        // As a replica does for another node: the waiting task writes the log if no other task
        // does.
        ticket.clone().ackable_here().await.map_err(|e| e.to_string())?;
        ticket.durable().await.map_err(|e| e.to_string())?;
        lock(&self.record).durable(place);
        Ok(())
    }

    async fn check_held(&self) -> Result<(), String> {
        let Some((snapshot, state)) = &self.held else { return Ok(()) };
        let found = scan(snapshot).await?;
        // Scans leave out what was damaged.
        let rotten = lock(&self.record).expect.rotten;
        if found != state.puts && !rotten {
            return Err(format!("a snapshot of {:?} holds {found:?}", state.puts));
        }
        Ok(())
    }

    /// Writes the unverified keys again, as an exchange with replicas would, and marks them as
    /// verified.
    async fn mark_verified(&mut self) -> Result<(), String> {
        let damages = self.engine.damages();
        for range in self.engine.unverified_ranges() {
            for key in (0..KEYS).filter(|key| range.contains(expected::key(*key).token())) {
                let ticket = self.put(key).await?;
                self.wait(ticket).await?;
            }
        }
        // If more was damaged since then, the next try does it.
        self.engine
            .mark_verified(TokenRange::ALL, damages)
            .await
            .map(drop)
            .map_err(|e| e.to_string())
    }

    fn rot(&mut self) {
        let files = disk::dump(self.machine, FOLDER);
        let is_table = |path: &Path| path.extension().is_some_and(|end| end == "sst");
        let tables: Vec<_> = files.iter().filter(|file| is_table(&file.path)).collect();
        if let Some(file) = tables.first()
            && disk::rot(self.machine, &file.path, &mut self.dice).is_some()
        {
            lock(&self.record).change().rotten = true;
        }
    }

    async fn reopen(&mut self) -> Result<(), String> {
        self.held = None;
        self.engine.close().await.map_err(|e| e.to_string())?;
        {
            let mut record = lock(&self.record);
            let now = record.expect.now();
            record.begin(now);
        }
        let (engine, found) = open_and_look(self.options).await?;
        self.engine = engine;
        let mut record = lock(&self.record);
        record.expect.check_now(&found)?;
        // Of unverified keys, what was found counts from here on.
        record.begin(found.state);
        Ok(())
    }
}

/// Reads all that is in the engine.
async fn look(engine: &Engine) -> Result<Found, String> {
    let mut found = Found::default();
    for number in 0..KEYS {
        let copy = engine.local_copy(&expected::key(number)).await.map_err(|e| e.to_string())?;
        if !copy.is_verified() {
            found.unverified.insert(number);
        }
        if let Some(object) = copy.into_unchecked() {
            found.state.puts.insert(number, expected::version(number, &object)?);
        }
    }
    let scanned = scan(&engine.snapshot().await.map_err(|e| e.to_string())?).await?;
    found.any_unverified = !engine.unverified_ranges().is_empty();
    let verified = |key: &&u8| !found.unverified.contains(*key);
    let keys: BTreeSet<u8> = scanned.keys().chain(found.state.puts.keys()).copied().collect();
    let differs = |key: &&u8| found.state.puts.get(*key) != scanned.get(*key);
    let differing: Vec<u8> = keys.iter().filter(verified).filter(differs).copied().collect();
    for key in differing {
        let (got, seen) = (found.state.puts.get(&key), scanned.get(&key));
        // A read may have had its block from the cache, and the scan found the damage on the disk.
        let copy = engine.local_copy(&expected::key(key)).await.map_err(|e| e.to_string())?;
        if copy.is_verified() {
            return Err(format!("key {key}: a read finds version {got:?}, a scan {seen:?}"));
        }
        found.unverified.insert(key);
    }
    for owner in 0..OWNERS {
        for hint in engine.hints_of(&expected::owner(owner), None, usize::MAX) {
            let number = (0..KEYS).find(|key| expected::key(*key) == hint.key);
            let number = number.ok_or("a hint of a key that never was")?;
            let version = expected::version(number, &hint.object)?;
            found.state.hints.insert((owner, number), version);
        }
    }
    Ok(found)
}

async fn scan(snapshot: &Snapshot) -> Result<std::collections::BTreeMap<u8, Version>, String> {
    let mut all = std::collections::BTreeMap::new();
    let mut from = Bound::Unbounded;
    loop {
        let page = snapshot.scan(from, Bound::Unbounded, PAGE_BYTES).await;
        let page = page.map_err(|e| e.to_string())?;
        let Some((last, _)) = page.last() else { return Ok(all) };
        from = Bound::Excluded(last.clone());
        for (key, object) in &page {
            let number = (0..KEYS).find(|number| expected::key(*number) == *key);
            let number = number.ok_or("a scan finds a key that never was")?;
            if all.insert(number, expected::version(number, object)?).is_some() {
                return Err(format!("a scan finds key {number} twice"));
            }
        }
    }
}

async fn in_time<F: Future>(what: &str, work: F) -> Result<F::Output, String> {
    time::timeout(PATIENCE, work).await.map_err(|_| format!("{what} took over a minute"))
}
