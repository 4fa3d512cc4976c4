//! Programs that rely on more than the disk promises are found, and their correct versions pass.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starling_guest::{Guests as _, Program, mutant, observe};
use starling_harness::{Fault, Faults, Sim};

use crate::{common, is_mistake};

const PAGE: usize = 4_096;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Seen {
    /// The state that a process has found at its start.
    Found(u64),
    /// The state that a process has confirmed.
    Confirmed(u64),
    Listed {
        is_sorted: bool,
    },
    ShortWrite,
    /// A write has failed after it has made the file longer.
    FailedAppend,
    FullHole,
    /// After a failed sync: whether another descriptor has heard of it, and whether the page that
    /// was readable at first has been evicted.
    FailedSync {
        is_shared: bool,
        is_evicted: bool,
    },
}

/// Runs `program` with that of its `mistakes` which is switched on. No confirmed state may be lost.
fn describe(
    sim: &mut Sim,
    program: impl Fn() -> Program + Send + Sync + 'static,
    mistakes: &'static [&'static str],
) {
    let mistake = || mistakes.iter().copied().find(|name| mutant(name)).unwrap_or_default();
    sim.program("counter", 1, move |_| program().env("MISTAKE", mistake()));
    sim.always("nothing is lost", |seen: &[Seen]| {
        let [before @ .., Seen::Found(found)] = seen else { return true };
        before.iter().all(|seen| !matches!(seen, Seen::Confirmed(state) if state > found))
    });
    sim.sometimes("a restart finds a state", |seen: &[Seen]| {
        matches!(seen, [.., Seen::Found(1..)])
    });
    mistakes.iter().for_each(|name| sim.mutant(name, "it relies on more than the disk promises"));
}

/// Confirms each state that `next` returns.
fn serve(found: u64, mut next: impl FnMut() -> io::Result<u64>) {
    observe(&Seen::Found(found));
    loop {
        next().map_or_else(|_| work(), |state| observe(&Seen::Confirmed(state)));
    }
}

/// Lets time pass, in which a fault may come.
fn work() {
    std::thread::sleep(Duration::from_millis(200));
}

/// Keeps a number in a mapped file. Each one gets a new slot, and the first page names the slot.
fn main_with_mapping() {
    const SLOTS: usize = PAGE / 8;
    let path = std::env::var("FILE").unwrap();
    let file =
        File::options().read(true).write(true).create(true).truncate(false).open(path).unwrap();
    file.set_len(2 * PAGE as u64).unwrap();
    let rights = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: it maps new addresses.
    let at = unsafe {
        libc::mmap(std::ptr::null_mut(), 2 * PAGE, rights, libc::MAP_SHARED, file.as_raw_fd(), 0)
    };
    // SAFETY: the two pages stay mapped, and nothing else refers to them.
    let words = unsafe { std::slice::from_raw_parts_mut(at.cast::<u64>(), 2 * SLOTS) };
    let syncs = std::env::var_os("NEVER_SYNCS").is_none();
    // SAFETY: as above.
    let sync = || assert!(!syncs || unsafe { libc::msync(at, 2 * PAGE, libc::MS_SYNC) } == 0);
    sync();
    serve(words[SLOTS + words[0] as usize], || {
        let (next, slot) = (words[SLOTS + words[0] as usize] + 1, (words[0] + 1) % SLOTS as u64);
        words[SLOTS + slot as usize] = next;
        if !is_mistake("store-order") {
            sync();
        }
        words[0] = slot;
        work();
        sync();
        Ok(next)
    });
}

#[starling_harness::test(seeds = 10)]
fn a_mapped_file_is_durable_after_a_sync(sim: &mut Sim) {
    let file = || if mutant("in-memory") { "/dev/shm/number" } else { "number" };
    let program = move || Program::call(main_with_mapping).env("FILE", file());
    describe(sim, program, &["store-order", "in-memory"]);
    sim.faults(Faults::none().with(Fault::PowerLoss).with(Fault::Crash));
}

#[starling_harness::test(seeds = 4)]
fn stores_outlast_their_process(sim: &mut Sim) {
    let program = || Program::call(main_with_mapping).env("FILE", "number").env("NEVER_SYNCS", 1);
    describe(sim, program, &[]);
    sim.faults(Faults::none().with(Fault::Crash).with(Fault::RollingRestart));
}

#[starling_harness::test(seeds = 4)]
fn files_in_memory_outlast_their_process(sim: &mut Sim) {
    describe(sim, || Program::call(main_with_mapping).env("FILE", "/dev/shm/number"), &[]);
    sim.faults(Faults::none().with(Fault::Crash).with(Fault::RollingRestart));
}

/// Appends a page of ones for each state, to a log that begins as an initial file.
fn main_with_log() {
    let names: Vec<_> =
        fs::read_dir("/").unwrap().map(|entry| entry.unwrap().file_name()).collect();
    observe(&Seen::Listed { is_sorted: names.is_sorted() });
    let (sparse, bytes) = (File::create("state/sparse").unwrap(), fs::read("state/log").unwrap());
    let is_damaged = bytes.iter().any(|byte| *byte > 1);
    assert!(!is_damaged || !is_mistake("trusts-tail"), "a torn append holds only zeros");
    let mut state = bytes.chunks(PAGE).take_while(|page| **page == [1; PAGE]).count() as u64;
    assert!(state > 0, "the initial file is there");
    sparse.set_len(8 << 20).unwrap();
    serve(state - 1, || {
        if sparse
            .write_at(&[1], state * PAGE as u64 % (8 << 20))
            .is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
        {
            observe(&Seen::FullHole);
        }
        let (mut log, other) =
            (File::options().append(true).open("state/log")?, File::open("state/log")?);
        log.set_len(state * PAGE as u64)?;
        match log.write(&[1; PAGE]) {
            Ok(PAGE) => {
                work();
                if let Err(error) = log.sync_data() {
                    let reads = || fs::read("state/log");
                    let (first, last) = (reads()?, (0..4).try_fold(Vec::new(), |_, _| reads())?);
                    observe(&Seen::FailedSync {
                        is_shared: other.sync_data().is_err(),
                        is_evicted: first != last,
                    });
                    if is_mistake("retries-sync") { log.sync_data()? } else { return Err(error) }
                }
                state += 1;
                return Ok(state - 1);
            }
            Ok(_) => observe(&Seen::ShortWrite),
            Err(_) if log.metadata()?.len() > state * PAGE as u64 => observe(&Seen::FailedAppend),
            Err(_) => {}
        }
        Err(io::ErrorKind::WriteZero.into())
    });
}

#[starling_harness::test(seeds = 30)]
fn a_log_bears_a_failing_disk(sim: &mut Sim) {
    let program = || {
        Program::call(main_with_log)
            .initial_file("state/log", [1; PAGE])
            .initial_file("state/sparse", "")
            .garbage_in_torn_appends()
    };
    describe(sim, program, &["trusts-tail", "retries-sync"]);
    sim.faults(
        Faults::none()
            .with(Fault::PowerLoss)
            .with(Fault::FailingWrites)
            .with(Fault::DiskFull)
            .with(Fault::FailingFsync),
    );
    sim.always("a failed write appends nothing", |seen: &[Seen]| {
        !matches!(seen, [.., Seen::FailedAppend])
    });
    sim.always("each descriptor hears of a failed sync", |seen: &[Seen]| {
        !matches!(seen, [.., Seen::FailedSync { is_shared: false, .. }])
    });
    sim.sometimes("a lost page is evicted", |seen: &[Seen]| {
        matches!(seen, [.., Seen::FailedSync { is_evicted: true, .. }])
    });
    sim.sometimes("a write is short", |seen: &[Seen]| matches!(seen, [.., Seen::ShortWrite]));
    sim.sometimes("a hole cannot be filled", |seen: &[Seen]| matches!(seen, [.., Seen::FullHole]));
    sim.sometimes("a listing is not sorted", |seen: &[Seen]| {
        matches!(seen, [.., Seen::Listed { is_sorted: false }])
    });
}

#[test]
fn each_mistake_is_found() {
    for (test, mistake, told) in [
        ("a_mapped_file_is_durable_after_a_sync", "store-order", "nothing is lost"),
        ("a_mapped_file_is_durable_after_a_sync", "in-memory", "nothing is lost"),
        ("a_log_bears_a_failing_disk", "trusts-tail", "holds only zeros"),
        ("a_log_bears_a_failing_disk", "retries-sync", "nothing is lost"),
    ] {
        let line = format!("sweep --seeds 1..300 --mutant {mistake}");
        let (text, passed) = common::command(&format!("disks::{test}"), &line);
        assert!(!passed && text.contains("FAILED  ") && text.contains(told), "{mistake}: {text}");
    }
}
