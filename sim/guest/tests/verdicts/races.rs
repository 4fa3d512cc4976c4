//! Lost updates between threads are found with the default settings, and their fixes pass.

use std::hint::black_box;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Mutex;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use starling_guest::{Guests as _, Program, mutant};
use starling_harness::{Faults, Sim};

use crate::common::command;

static COUNT: AtomicU64 = AtomicU64::new(0);
static LOCK: Mutex<()> = Mutex::new(());

/// A name, and a way to add 1 to [`COUNT`].
type Way = (&'static str, fn());

const RACES: [Way; 4] = [
    ("call-between", || {
        let count = COUNT.load(Relaxed);
        eprintln!("counting");
        COUNT.store(count + 1, Relaxed);
    }),
    ("unlock-between", || {
        let count = LOCK.lock().map(|_held| COUNT.load(Relaxed)).unwrap();
        LOCK.lock().map(|_held| COUNT.store(count + 1, Relaxed)).unwrap();
    }),
    ("load-and-store", || COUNT.store(black_box(COUNT.load(Relaxed)) + 1, Relaxed)),
    // SAFETY: the pointer is valid. The race is the planted bug.
    ("one-instruction", || unsafe {
        std::arch::asm!("inc qword ptr [{}]", in(reg) COUNT.as_ptr())
    }),
];

const FIXES: [Way; 3] = [
    ("mutex", || LOCK.lock().map(|_held| RACES[0].1()).unwrap()),
    ("atomic", || {
        COUNT.fetch_add(1, Relaxed);
    }),
    ("spin-lock", || {
        static IS_HELD: AtomicBool = AtomicBool::new(false);
        while IS_HELD.swap(true, Acquire) {}
        RACES[0].1();
        IS_HELD.store(false, Release);
    }),
];

/// Counts requests, each on a thread of its own.
fn main() {
    static SERVED: AtomicU64 = AtomicU64::new(0);
    let name = std::env::var("WAY").unwrap();
    let (_, count) = RACES.into_iter().chain(FIXES).find(|way| way.0 == name).unwrap();
    for stream in TcpListener::bind("0.0.0.0:7000").unwrap().incoming() {
        std::thread::spawn(move || {
            let mut stream = stream?;
            stream.read_exact(&mut [0])?;
            count();
            let served = SERVED.fetch_add(1, SeqCst) + 1;
            assert!(COUNT.load(SeqCst) >= served, "an update is lost");
            stream.write_all(&served.to_be_bytes())
        });
    }
}

#[starling_harness::test(seeds = 12)]
fn no_update_is_lost(sim: &mut Sim) {
    let program = |_: &_| {
        let fix = FIXES[starling_world::rng::fork("way").get_seed()[0] as usize % FIXES.len()];
        let (way, _) = RACES.into_iter().find(|race| mutant(race.0)).unwrap_or(fix);
        Program::call(main).env("WAY", way)
    };
    sim.program("counter", 1, program).ready_on(7000);
    sim.tokio_clients(2, |_| (), crate::take).per_second(5);
    RACES.into_iter().for_each(|race| sim.mutant(race.0, "a lost update"));
}

#[test]
fn each_lost_update_is_found() {
    for (race, _) in RACES {
        let line = format!("sweep --seeds 1..101 --mutant {race}");
        let (text, passed) = command("races::no_update_is_lost", &line);
        assert!(!passed && text.contains("an update is lost"), "{race}: {text}");
    }
}

#[test]
fn a_command_runs_beside_the_server_with_its_variables() {
    let line = "replay 1 --until end --pcap run.pcap --exec counter /bin/sh -c 'echo way=$WAY'";
    let (text, passed) = command("races::no_update_is_lost", line);
    assert!(passed && FIXES.iter().any(|fix| text.contains(&format!("way={}", fix.0))), "{text}");
}

/// Threads wait for each other in loops without a call. The holder sleeps, so they must spin.
#[starling_harness::test(seeds = 2)]
fn spinning_is_no_crash(sim: &mut Sim) {
    fn main() {
        static TURN: AtomicU64 = AtomicU64::new(0);
        static AWAITED: AtomicU64 = AtomicU64::new(0);
        #[expect(clippy::missing_spin_loop, reason = "a loop without the hint is under test")]
        fn plain(turn: u64) {
            while TURN.load(Acquire) != turn {}
        }
        fn with_backoff(turn: u64) {
            while TURN.load(Acquire) != turn {
                for round in 0..black_box(9) {
                    black_box(round);
                }
            }
        }
        fn counting(turn: u64) {
            let mut rounds = 0u64;
            while TURN.load(Acquire) != turn {
                rounds = black_box(rounds + 1);
                std::hint::spin_loop();
            }
        }
        let loops: &[fn(u64)] =
            if std::env::var_os("COUNTS").is_some() { &[counting] } else { &[plain, with_backoff] };
        for (turn, wait) in (1..).zip(loops) {
            std::thread::spawn(move || {
                // The other thread may be stalled before it gets to its loop.
                while AWAITED.load(Acquire) != turn {
                    std::thread::sleep(Duration::from_millis(1));
                }
                std::thread::sleep(Duration::from_millis(3));
                TURN.store(turn, Release);
            });
            AWAITED.store(turn, Release);
            wait(turn);
            starling_guest::observe(&turn);
        }
        TcpListener::bind("0.0.0.0:9").unwrap().incoming().for_each(drop);
    }
    let program = |_: &_| {
        if mutant("counts") { Program::call(main).env("COUNTS", 1) } else { Program::call(main) }
    };
    sim.program("spinner", 1, program).ready_on(9);
    sim.faults(Faults::none());
    sim.mutant("counts", "the loop counts its rounds");
}

#[test]
fn a_run_with_spin_loops_replays() {
    let run = |line| command("races::spinning_is_no_crash", line);
    let (text, passed) = run("check-determinism --seeds 1..4");
    assert!(passed && text.contains("3 seeds: deterministic"), "{text}");
    let (text, passed) = run("sweep --seeds 1..4 -v");
    assert!(passed && text.contains("thread_spun") && !text.contains("spin_count"), "{text}");
    let (text, passed) = run("sweep --seeds 1..4 --mutant counts");
    assert!(passed && text.contains("spin_count"), "{text}");
}
