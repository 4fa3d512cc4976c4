//! The examples as their readers run them: other servers than Starling, in the simulator.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Runs an example, which cargo builds together with this test.
fn example(name: &str, folder: &Path, arguments: &[&str]) -> Output {
    command(name, folder).args(arguments).output().unwrap()
}

fn command(name: &str, folder: &Path) -> Command {
    let simulator = Path::new(env!("CARGO_BIN_EXE_starling-sim"));
    let program = simulator.with_file_name("examples").join(name);
    std::fs::create_dir_all(folder).unwrap();
    let mut command = Command::new(program);
    command.current_dir(folder);
    command
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(name)
}

#[test]
fn servers_without_bugs_pass() {
    for name in ["lock-server", "hyper-counter"] {
        let output = example(name, &folder(name), &["sweep", "--seeds", "200..230"]);
        assert!(text(&output).ends_with("runs       30: all ok\n"), "{name}: {}", text(&output));
    }
}

/// Twins differ if something leaks into the simulated world, and only then.
#[test]
fn twins_find_each_leak() {
    use starling_harness::twins::{LEAK, LEAKS};
    for (leak, is_found) in LEAKS {
        let mut twins = command("lock-server", &folder("leaks"));
        let output = twins.args(["twins", "--seeds", "3"]).env(LEAK, leak).output().unwrap();
        let told = text(&output);
        assert_eq!(!output.status.success(), is_found, "{leak}: {told}");
        assert_eq!(told.contains("the other  "), is_found, "{leak}: {told}");
    }
}

#[test]
fn planted_bug_of_the_lock_server_is_found_and_minimized() {
    let folder = folder("lock-server-with-bug");
    let found = text(&example("lock-server", &folder, &["demo"]));
    assert!(found.contains("\"one holder\" is violated"), "{found}");
    let plan = "target/sim-failures/demo.min.json";
    let small: serde_json::Value =
        serde_json::from_slice(&std::fs::read(folder.join(plan)).unwrap()).unwrap();
    let count = |list: &str| small[list].as_array().unwrap().len();
    assert!(count("faults") <= 3 && count("operations") <= 12, "{small}");

    // The report tells it with the operations and the observations.
    let output = example("lock-server", &folder, &["report", plan, "--text"]);
    assert_eq!(output.status.code(), Some(1));
    for part in ["Hold { lock: ", "loses its power", "is_taken: true"] {
        assert!(text(&output).contains(part), "{}", text(&output));
    }
}
