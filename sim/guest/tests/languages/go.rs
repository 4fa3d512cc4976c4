//! Go in its default build, which is at a fixed address and makes its calls without libc.

use std::path::{Path, PathBuf};

use starling_guest::{Guests as _, Program, mutant};
use starling_harness::Sim;
use starling_tests::needs;

fn server() -> Option<PathBuf> {
    let go = needs::GO.find()?;
    let folder = crate::built(("server.go", include_str!("server.go")), &go, &["build"]);
    Some(folder.join("server"))
}

simulation!(keeps_registers, seeds = 2, server(), |sim: &mut Sim, server: &'static Path| {
    crate::serve_registers(sim, move || {
        Program::new(server).args(["no-sync", "panic"].into_iter().find(|name| mutant(name)))
    });
    sim.mutant("no-sync", "nothing is synced");
    sim.mutant("panic", "a goroutine panics");
});

#[test]
fn replays() {
    if server().is_some() {
        crate::assert_replays("go::keeps_registers");
    }
}

#[test]
fn a_panic_is_shown_with_its_cause_and_its_whole_stack() {
    if server().is_some() {
        let (text, passed) =
            crate::common::command("go::keeps_registers", "replay 1 --mutant panic");
        let parts = ["panic: the counter is gone", "main.descend(", "created by main.serve"];
        assert!(!passed && parts.iter().all(|part| text.contains(part)), "{text}");
    }
}

fn busy() -> Option<PathBuf> {
    let go = needs::GO.find()?;
    Some(crate::built(("busy.go", include_str!("busy.go")), &go, &["build"]).join("busy"))
}

simulation!(
    collects_beside_a_busy_goroutine,
    seeds = 2,
    busy(),
    |sim: &mut Sim, busy: &'static Path| {
        let limit = std::time::Duration::from_millis(500);
        sim.program("busy", 1, move |_| Program::new(busy).spin_limit(limit)).ready_on(8080);
        sim.faults(starling_harness::Faults::none());
    }
);
