//! A mutant is not found by a bug that the code has without it.

use std::process::Command;

use rand::RngExt as _;
use starling_harness::{Faults, Server, Sim};
use starling_runtime::{event, mutant, rng};

/// One run in eight goes wrong. The mutant `harmless` only changes which.
async fn server(_: Server) -> std::io::Result<()> {
    let is_unlucky = rng::fork(if mutant("harmless") { "other" } else { "own" }).random_ratio(1, 8);
    let is_wrong = mutant("harmful") || is_unlucky;
    event::observe(|| is_wrong);
    std::future::pending().await
}

#[starling_harness::test(seeds = 1)]
fn rarely_wrong(sim: &mut Sim) {
    sim.role("db", 1, server);
    sim.always("right", |seen: &[bool]| !seen.contains(&true));
    sim.faults(Faults::none());
    sim.mutant("harmless", "-");
    sim.mutant("harmful", "-");
}

#[test]
fn only_the_harmful_mutant_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", "mutants::rarely_wrong", "--nocapture"]).current_dir(folder.path());
    let output = test.env("STARLING_SIM", "mutants --seeds 24").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("| `harmful` | - | right | 1 |"), "{text}");
    assert!(text.contains("| `harmless` | - | not found |"), "{text}");
    assert!(text.split_once("These fail without a mutant").unwrap().1.contains(".json"), "{text}");
}
