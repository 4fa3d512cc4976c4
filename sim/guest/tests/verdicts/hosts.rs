//! What of the real machine reaches a run, and what does not.

use std::arch::asm;
use std::process::Command;
use std::time::Duration;

use starling_guest::{Guests as _, Program};
use starling_harness::{Faults, Sim};

use crate::common;

/// All that a guest writes is part of the digest.
#[starling_harness::test(seeds = 1)]
fn uses_the_processor(sim: &mut Sim) {
    fn main() {
        let [mut wide, mut short, mut processor] = [u64::MAX; 3];
        // SAFETY: they only set these registers, and are emulated on any host.
        unsafe {
            asm!("rdrand {}; rdseed {:x}", inout(reg) wide, inout(reg) short);
            asm!("rdpid {}", inout(reg) processor);
        };
        assert!(wide.count_ones() < 60 && short >> 16 == u64::MAX >> 16 && processor == 0);
        std::fs::write("numbers", format!("{wide} {short}")).unwrap();
        std::thread::sleep(Duration::MAX);
    }
    sim.program("app", 1, |_| Program::call(main));
}

#[test]
fn random_numbers_of_the_processor_follow_from_the_seed() {
    let (text, passed) =
        common::command("hosts::uses_the_processor", "check-determinism --seeds 1..3");
    assert!(passed && text.contains("2 seeds: deterministic"), "{text}");
}

#[starling_harness::test(seeds = 1)]
fn maps_ten_gib(sim: &mut Sim) {
    fn main() {
        let blocks = [(); 1_280].map(|()| Vec::<u8>::with_capacity(8 << 20));
        std::hint::black_box(&blocks);
        std::thread::sleep(Duration::MAX);
    }
    sim.program("app", 1, |_| Program::call(main));
    sim.faults(Faults::none());
}

#[test]
fn a_limit_of_the_host_is_not_the_programs_fault() {
    for (gib, parts) in [(4, ["1 harness", "ulimit -v"]), (16, ["all ok", "1 passed"])] {
        let text = sweep_in_shell(&format!("ulimit -v {};", gib << 20), "maps_ten_gib");
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    }
}

/// The simulator's own process gets the signal `$SIGNAL`, if there is one.
#[starling_harness::test(seeds = 1)]
fn dies(sim: &mut Sim) {
    sim.program("app", 1, |_| {
        // SAFETY: it takes no pointer.
        unsafe { libc::raise(std::env::var("SIGNAL").map_or(0, |signal| signal.parse().unwrap())) };
        Program::new("sleep").args([99])
    });
}

#[test]
fn an_abort_of_the_simulator_is_exempt_only_under_a_limit() {
    for (start, verdict) in [
        ("SIGNAL=9", "1 harness"),
        ("ulimit -v 16000000; SIGNAL=6", "1 harness"),
        ("ulimit -v 16000000; SIGNAL=4", "1 crash"),
        ("SIGNAL=6", "1 crash"),
    ] {
        let text = sweep_in_shell(start, "dies");
        assert!(text.contains(verdict), "{start}: {text}");
    }
}

/// The output of one seed of `test`, from a command line with this `start`.
fn sweep_in_shell(start: &str, test: &str) -> String {
    let (mut shell, folder) = (Command::new("sh"), tempfile::tempdir().unwrap());
    let line = format!(r#"{start} "$0" --exact hosts::{test} --nocapture"#);
    shell.args(["-c", &line]).arg(std::env::current_exe().unwrap()).current_dir(&folder);
    String::from_utf8(shell.env("STARLING_SIM", "sweep --seeds 1..2").output().unwrap().stdout)
        .unwrap()
}

/// With the mutant, its run depends on the real id of the simulator's process.
#[starling_harness::test(seeds = 1)]
fn leaks(sim: &mut Sim) {
    sim.program("app", 1, |_| {
        let script =
            if starling_guest::mutant("leak") { "echo $ID > id; exit 1" } else { "sleep 99" };
        Program::new("sh").args(["-c", script]).env("ID", std::process::id())
    });
    sim.mutant("leak", "it writes what differs between runs, and exits");
}

#[test]
fn only_a_failure_that_does_not_repeat_is_reported_as_such() {
    let (text, passed) =
        common::command("hosts::leaks", "sweep --seeds 1..2 --mutant leak --minimize");
    assert!(
        !passed && text.contains("1: this failure does not repeat") && !text.contains("saving"),
        "{text}"
    );
    let (text, passed) = crate::command("sweep --seeds 1..2 --mutant exit");
    assert!(!passed && !text.contains("does not repeat"), "{text}");
}
