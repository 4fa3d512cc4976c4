//! Go in its default build, which is at a fixed address and makes its calls without libc.

use std::path::{Path, PathBuf};

use starling_guest::{Program, mutant};
use starling_harness::Sim;

fn server() -> Option<PathBuf> {
    let go = crate::find("go", "golang-go")?;
    let folder = crate::built(("server.go", include_str!("server.go")), &go, &["build"]);
    Some(folder.join("server"))
}

simulation!(keeps_registers, seeds = 2, server(), |sim: &mut Sim, server: &'static Path| {
    crate::serve_registers(sim, move || {
        Program::new(server).args(mutant("no-sync").then_some("no-sync"))
    });
    sim.mutant("no-sync", "nothing is synced");
});

#[test]
fn replays() {
    if server().is_some() {
        crate::assert_replays("go::keeps_registers");
    }
}
