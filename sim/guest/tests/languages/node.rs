//! Node.js, whose file calls run on a pool of threads.

use std::path::{Path, PathBuf};

use starling_guest::{Program, mutant};
use starling_harness::Sim;
use starling_tests::needs;

fn node() -> Option<PathBuf> {
    needs::GUEST_NODE.find()
}

simulation!(keeps_registers, seeds = 2, node(), |sim: &mut Sim, node: &'static Path| {
    crate::serve_registers(sim, move || {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/languages");
        let program = Program::new(node).host_path(folder).args([format!("{folder}/server.mjs")]);
        if mutant("no-sync") { program.args(["no-sync"]) } else { program }
    });
    sim.mutant("no-sync", "the folder is not synced after a rename");
});

#[test]
fn replays() {
    if node().is_some() {
        crate::assert_replays("node::keeps_registers");
    }
}
