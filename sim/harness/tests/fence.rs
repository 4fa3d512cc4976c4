//! A program that goes around the facade fails the run, and reaches nothing real.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::net::{TcpListener, TcpStream};
use std::process::Command;

use starling_harness::{Faults, Sim};
use starling_runtime::mutant;

#[starling_harness::test(seeds = 1)]
fn careless(sim: &mut Sim) {
    sim.role("app", 1, async |server| {
        assert!(server.ip.is_loopback());
        escape();
        std::future::pending::<()>().await;
    });
    sim.faults(Faults::none());
    sim.mutant("file", "it writes a real file, and ignores errors");
    sim.mutant("socket", "it opens a real connection");
}

/// Without debug info, a backtrace has no inlined functions.
#[inline(never)]
fn escape() {
    if mutant("file") {
        std::fs::write("escaped", "x").ok();
    } else if mutant("socket") {
        TcpStream::connect(std::env::var("LISTENER").unwrap()).unwrap();
    }
}

#[test]
fn real_files_and_sockets_are_refused_by_name() {
    let (folder, listener) =
        (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    listener.set_nonblocking(true).unwrap();
    for (mutant, call) in [("file", "it called openat \"escaped\""), ("socket", "it called socket")]
    {
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args(["--exact", "careless", "--nocapture"]).current_dir(folder.path());
        test.env("STARLING_SIM", format!("replay 1 -v --mutant {mutant}"));
        let output =
            test.env("LISTENER", listener.local_addr().unwrap().to_string()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let is_told =
            [call, "fence::escape", "app-1        escape"].iter().all(|part| text.contains(part));
        assert!(!output.status.success() && is_told, "{text}");
    }
    assert!(!folder.path().join("escaped").exists() && listener.accept().is_err());
}
