//! The examples as their readers run them: other servers than Starling, in the simulator.
#![cfg(madsim)]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Runs an example, which cargo builds together with this test.
fn example(name: &str, folder: &Path, bug: bool, arguments: &[&str]) -> Output {
    let test = std::env::current_exe().unwrap();
    let program = test.parent().unwrap().with_file_name("examples").join(name);
    std::fs::create_dir_all(folder).unwrap();
    let mut command = Command::new(program);
    command.args(arguments).current_dir(folder);
    if bug {
        command.env("BUG", "1");
    }
    command.output().unwrap()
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
        let output = example(name, &folder(name), false, &["sweep", "--seeds", "200..300"]);
        assert!(text(&output).ends_with("runs       100: all ok\n"), "{name}: {}", text(&output));
    }
}

#[test]
fn planted_bug_of_the_lock_server_is_found_and_minimized() {
    let folder = folder("lock-server-with-bug");
    let output = example("lock-server", &folder, true, &["sweep", "--seeds", "200..600"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    let found = text(&output);
    assert!(found.contains("at the same time"), "{found}");
    let seed = found.split("FAILED  ").nth(1).unwrap().split(' ').next().unwrap();

    let output = example("lock-server", &folder, true, &["minimize", seed]);
    let left = text(&output);
    assert!(left.contains("at the same time") && left.contains("lose"), "{left}");
    let plan = format!("target/sim-failures/{seed}.min.json");
    let plan = std::fs::read_to_string(folder.join(plan)).unwrap();
    let plan = starling_sim::plan::Plan::from_json(&plan).unwrap();
    assert!(plan.faults.len() <= 2 && plan.operations.len() <= 6, "{}", plan.to_json());

    // The report tells it with the requests of the clients.
    let output = example("lock-server", &folder, true, &["report", seed, "--text"]);
    assert!(text(&output).contains(" asks n"), "{}", text(&output));
}

#[test]
fn plan_of_one_server_does_not_run_with_another() {
    let folder = folder("wrong-server");
    let plan = example("lock-server", &folder, false, &["plan", "1"]);
    std::fs::write(folder.join("lock.json"), plan.stdout).unwrap();
    let sim = env!("CARGO_BIN_EXE_starling-sim");
    let output = Command::new(sim).args(["replay", "lock.json"]).current_dir(&folder).output();
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(4));
    assert!(text(&output).contains("this plan is for another server"), "{}", text(&output));
}

#[test]
fn system_written_for_c791a8d_runs() {
    let name = "system-c791a8d";
    let output = example(name, &folder(name), false, &["sweep", "--seeds", "200..210"]);
    assert!(output.status.success() && text(&output).contains("10: all ok"), "{}", text(&output));
}
