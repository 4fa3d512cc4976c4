//! A service on plain tokio under faults, and each way in which a guest can fail a run.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::print_stdout, reason = "the output of guests is tested")]

mod common;
#[path = "verdicts/disks.rs"]
mod disks;
#[path = "verdicts/hosts.rs"]
mod hosts;
#[path = "verdicts/processes.rs"]
mod processes;
#[path = "verdicts/races.rs"]
mod races;
#[path = "verdicts/scripts.rs"]
mod scripts;
#[path = "verdicts/short_io.rs"]
mod short_io;
#[path = "verdicts/time.rs"]
mod time;

use std::collections::HashMap;
use std::io::{self, Write as _};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use starling_guest::{Guests as _, Program, mutant, observe};
use starling_harness::{Call, Fault, Faults, Outcome, Sim, invariant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};

const MISTAKES: [&str; 12] = [
    "no-sync",
    "strict-sync",
    "panic",
    "exit",
    "abort",
    "deadlock",
    "spin",
    "segfault",
    "overflow",
    "unsimulated",
    "missing",
    "not-elf",
];

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Seen {
    Started { is_fresh: bool },
    Stopped,
    DiskError(i32),
    ClockJump,
}

fn is_mistake(name: &str) -> bool {
    std::env::var("MISTAKE").is_ok_and(|mistake| mistake == name)
}

/// Gives each connection a number that no other one has got: the length of a file.
fn main_of_counter() -> io::Result<()> {
    static HAS_RUN: AtomicBool = AtomicBool::new(false);
    observe(&Seen::Started { is_fresh: !HAS_RUN.swap(true, Ordering::Relaxed) });
    // These follow from the seed, or the digests of twins differ.
    let order: Vec<u8> =
        (0..9).map(|key| (key, ())).collect::<HashMap<_, _>>().into_keys().collect();
    std::fs::write("/tmp/chance", format!("{order:?} {:p} {:p}", &order, order.as_ptr())).ok();
    println!("listening on \x1b[1m{}\x1b[0m", std::env::var("HOSTNAME").unwrap());
    tokio::runtime::Runtime::new()?.block_on(async {
        let (listener, mut stop) =
            (TcpListener::bind("[::]:7000").await?, signal(SignalKind::terminate())?);
        let (start, wall) = (std::time::Instant::now(), SystemTime::now());
        loop {
            let (mut stream, _) = tokio::select! {
                biased;
                _ = stop.recv() => break,
                accepted = listener.accept() => accepted?,
            };
            if wall.elapsed().map_or(true, |passed| passed.abs_diff(start.elapsed()).as_secs() > 0)
            {
                observe(&Seen::ClockJump);
            }
            tokio::spawn(async move {
                stream.read_u8().await?;
                misbehave();
                let number = tokio::task::spawn_blocking(next).await?;
                let note =
                    |error: &io::Error| observe(&Seen::DiskError(error.raw_os_error().unwrap()));
                stream.write_u64(number.inspect_err(note)?).await
            });
        }
        observe(&Seen::Stopped);
        Ok(())
    })
}

fn next() -> io::Result<u64> {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock();
    let mut file = std::fs::File::options().create(true).append(true).open("count")?;
    file.write_all(b".")?;
    if !is_mistake("no-sync") {
        file.sync_data()?;
    }
    Ok(file.metadata()?.len())
}

#[inline(never)]
fn misbehave() {
    fn descend(depth: u64) -> u64 {
        if depth == u64::MAX { 0 } else { std::hint::black_box(descend(depth + 1)) + 1 }
    }
    assert!(!is_mistake("panic"), "the {} is gone", "counter");
    if is_mistake("exit") {
        eprint!("giving up");
        std::process::exit(7);
    } else if is_mistake("abort") {
        std::process::abort();
    } else if is_mistake("spin") {
        while std::hint::black_box(true) {}
    } else if is_mistake("segfault") {
        // SAFETY: none. It is the planted bug.
        unsafe { std::hint::black_box(8 as *mut u8).write_volatile(1) };
    } else if is_mistake("overflow") {
        descend(0);
    } else if is_mistake("unsimulated") {
        // SAFETY: it takes no pointer.
        unsafe { libc::syscall(libc::SYS_msgget, 0, 0) };
    }
}

fn main_with_deadlock() {
    static LOCKS: [Mutex<()>; 2] = [Mutex::new(()), Mutex::new(())];
    static BOTH_HOLD_ONE: std::sync::Barrier = std::sync::Barrier::new(2);
    #[inline(never)]
    fn take_both(first: usize) {
        let _first = LOCKS[first].lock();
        BOTH_HOLD_ONE.wait();
        drop(LOCKS[1 - first].lock());
    }
    std::thread::spawn(|| take_both(0));
    take_both(1);
}

async fn take((): ()) -> Outcome<u64> {
    let Ok(mut stream) = TcpStream::connect("counter:7000").await else { return Outcome::Failed };
    stream.write_u8(0).await.ok();
    stream.read_u64().await.map_or(Outcome::Unknown, Outcome::Ok)
}

#[starling_harness::test(seeds = 36)]
fn numbers_are_unique(sim: &mut Sim) {
    let program = |_: &_| match MISTAKES.into_iter().find(|name| mutant(name)).unwrap_or_default() {
        "deadlock" => Program::call(main_with_deadlock),
        "strict-sync" => Program::call(main_of_counter).strict_sync(),
        "missing" => Program::new("/no/such/program"),
        "not-elf" => Program::new(concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml")),
        "spin" => Program::call(main_of_counter)
            .env("MISTAKE", "spin")
            .spin_limit(Duration::from_millis(300)),
        mistake => Program::call(main_of_counter).env("MISTAKE", mistake),
    };
    sim.program("counter", 1, program).ready_on(7000);
    sim.tokio_clients(2, |_| (), take).per_second(2);
    sim.faults(Faults::usual().with(Fault::DiskFull).with(Fault::FailingWrites));
    sim.check(invariant("unique", |calls: &[Call<(), u64>]| {
        let mut seen = std::collections::BTreeSet::new();
        let is_again = |call: &&Call<(), u64>| matches!(call.outcome, Outcome::Ok(number) if !seen.insert(number));
        calls.iter().find(is_again).map_or(Ok(()), |call| Err(format!("#{} got a used number", call.id)))
    }));
    sim.always("fresh statics", |seen: &[Seen]| {
        !matches!(seen, [.., Seen::Started { is_fresh: false }])
    });
    sim.sometimes("SIGTERM is handled", |seen: &[Seen]| matches!(seen, [.., Seen::Stopped]));
    sim.sometimes("a write fails", |seen: &[Seen]| {
        matches!(seen, [.., Seen::DiskError(libc::EIO)])
    });
    sim.sometimes("the disk is full", |seen: &[Seen]| {
        matches!(seen, [.., Seen::DiskError(libc::ENOSPC)])
    });
    sim.sometimes("SystemTime jumps", |seen: &[Seen]| matches!(seen, [.., Seen::ClockJump]));
    MISTAKES.into_iter().for_each(|name| sim.mutant(name, "a mistake of the counter"));
}

fn command(line: &str) -> (String, bool) {
    common::command("numbers_are_unique", line)
}

#[test]
fn each_failure_is_named_with_its_place() {
    for (mistake, parts) in [
        (
            "panic",
            &["panic at sim/guest/tests/verdicts.rs:", "the counter is gone", "misbehave"][..],
        ),
        ("exit", &["counter-1 ends with exit code 7", "    giving up"]),
        ("abort", &["counter-1 ends with SIGABRT", "misbehave"]),
        ("deadlock", &["counter-1 is in a deadlock", "thread 1001", "take_both"]),
        ("spin", &["counter-1 spins", "misbehave"]),
        ("segfault", &["counter-1 crashes with SIGSEGV at the address 0x8.", "misbehave"]),
        ("overflow", &["its stack overflows", "descend"]),
        ("missing", &["counter-1 cannot start: /no/such/program: No such file"]),
        ("not-elf", &["Cargo.toml: it is no ELF executable"]),
    ] {
        let (text, passed) = command(&format!("replay 1 -v --mutant {mistake}"));
        let is_told = parts.iter().chain(&["crash", " failure"]).all(|part| text.contains(part));
        assert!(!passed && is_told, "{mistake}: {text}");
    }
}

#[test]
fn a_call_that_is_not_simulated_is_no_crash_of_the_program() {
    let (text, passed) = command("sweep --seeds 1..2 --mutant unsimulated");
    assert!(
        !passed && text.contains("not simulated: msgget") && text.contains("1 harness"),
        "{text}"
    );
}

#[test]
fn a_missing_sync_is_found() {
    for mistake in ["no-sync", "strict-sync"] {
        let (text, passed) = command(&format!("sweep --seeds 1..200 --mutant {mistake}"));
        assert!(!passed && text.contains("got a used number"), "{text}");
    }
}

#[test]
fn output_is_told_by_machine_and_time() {
    let (text, _) = command("replay 1 -v");
    let line = text.lines().find(|line| line.ends_with("listening on counter-1")).expect(&text);
    let words: Vec<&str> = line.split_whitespace().collect();
    assert!(words[0].parse::<f64>().is_ok() && words[1..3] == ["counter-1", "stdout"], "{line}");
}

#[test]
fn runs_are_the_same_in_other_surroundings() {
    let (text, passed) = command("check-determinism --seeds 1..11");
    assert!(passed && text.contains("10 seeds: deterministic"), "{text}");
}

/// Its executable has a relative path, and its description has read from the working folder.
#[starling_harness::test(seeds = 1)]
fn paths_are_relative(sim: &mut Sim) {
    let script = "tests/verdicts/idle.sh";
    assert!(std::path::Path::new(script).exists());
    sim.program("app", 1, move |_| Program::new(script));
}

#[test]
fn twins_agree_on_relative_paths() {
    let mut test = std::process::Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", "paths_are_relative", "--nocapture"]);
    let output = test.env("STARLING_SIM", "check-determinism --seeds 1 -j 1").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("1 seeds: deterministic"), "{text}");
}

/// The resident memory of the simulator, in pages.
#[derive(Clone, Debug)]
struct Resident(u64);

/// Each process fills 4 MB and exits. A role on the facade looks at the memory meanwhile.
#[starling_harness::test(seeds = 1)]
fn memory_is_bounded_over_a_thousand_restarts(sim: &mut Sim) {
    fn main() {
        std::thread::spawn(|| std::hint::black_box(vec![1u8; 4 << 20]).leak().len())
            .join()
            .unwrap();
    }
    sim.program("brief", 1, |_| Program::call(main).may_exit().without_preemption());
    sim.role("watch", 1, async |_| {
        for _ in 0..101 {
            starling_world::time::sleep(Duration::from_secs(10)).await;
            let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
            starling_world::event::observe(|| {
                Resident(pages.split(' ').nth(1).unwrap().parse().unwrap())
            });
        }
        std::future::pending::<()>().await;
    });
    sim.faults(Faults::none());
    sim.length(Duration::from_secs(1_020));
    sim.always("at most 32 MB more", |seen: &[Resident]| {
        seen[seen.len() - 1].0 < seen[0].0 + 8_192
    });
    sim.sometimes("a thousand seconds pass", |seen: &[Resident]| seen.len() > 100);
}
