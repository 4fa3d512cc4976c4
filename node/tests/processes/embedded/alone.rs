//! Runs a test in a process of its own, if it needs the memory, descriptors or log of one.

use std::process::{Command, Output};

use super::cluster::run;
use super::ports;

/// Set in the process of such a test.
const ALONE: &str = "STARLING_TEST_ALONE";

/// Starts this program again for the calling test, and runs `test` there. Returns what that process
/// has printed; `None`: this is that process.
pub(crate) fn run_alone(test: impl Future<Output = ()>) -> Option<Output> {
    if std::env::var_os(ALONE).is_some() {
        run(test);
        return None;
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]).env(ALONE, "1");
    ports::lend_to(&mut child);
    let output = child.output().unwrap();
    let has_run = String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed");
    assert!(output.status.success() && has_run, "{}", String::from_utf8_lossy(&output.stderr));
    Some(output)
}

/// Resident memory of this process, in MB. The nodes run in it.
pub(crate) fn resident_mb() -> usize {
    assert!(std::env::var_os(ALONE).is_some(), "other tests share this process: use `run_alone`");
    memory_stats::memory_stats().unwrap().physical_mem >> 20
}
