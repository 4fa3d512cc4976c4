//! Java, with its compiler threads, its collector, and its handler of SIGSEGV.

use std::path::{Path, PathBuf};

use starling_guest::{Program, mutant};
use starling_harness::Sim;
use starling_tests::needs;

/// The folder of the classes. It links to the JDK that has compiled them.
fn classes() -> Option<PathBuf> {
    let compiler = needs::JAVA.find()?.canonicalize().unwrap();
    let folder = crate::built(("Server.java", include_str!("Server.java")), &compiler, &[]);
    std::os::unix::fs::symlink(compiler.parent()?.parent()?, folder.join("jdk")).ok();
    Some(folder)
}

simulation!(keeps_registers, seeds = 1, classes(), |sim: &mut Sim, classes: &'static Path| {
    let jdk = classes.join("jdk").canonicalize().unwrap();
    // Debian keeps the settings of the JDK in /etc.
    let security = jdk.join("conf/security/java.security").canonicalize().unwrap();
    crate::serve_registers(sim, move || {
        Program::new(jdk.join("bin/java"))
            .host_path(&jdk)
            .host_path(security.ancestors().nth(2).unwrap())
            .host_path(classes)
            .args(["-cp", classes.to_str().unwrap(), "Server"])
            .args(mutant("no-sync").then_some("no-sync"))
    });
    sim.mutant("no-sync", "nothing is synced");
});

#[test]
fn replays() {
    if classes().is_some() {
        crate::assert_replays("java::keeps_registers");
    }
}
