//! A limit of the simulation is not the program's crash.

use std::process::Command;

use super::Project;

#[test]
fn a_slow_run_says_how_far_it_came() {
    let project = Project::new(
        "services: { app: { command: [sh, -c, 'while sleep ${PAUSE:-0.001}; do :; done'] } }\nduration: 1h\nfaults: none",
    );
    let parts = ["slow: it was stopped at", "busiest thread", " on app-1", "`--seed-limit 2m`"];
    let text = project.expect("sweep --seeds 1 --seed-limit 2s", 4, &parts);
    assert!(!text.contains(" 0.0 s simulated"), "{text}");
    project.expect("doctor --seed-limit 1s", 1, &parts);
    project.expect("check-determinism --seeds 1 --seed-limit 1s", 4, &parts[..1]);
    project.expect("report 1 --whole --text --seed-limit 1s", 4, &parts[..1]);
    project.expect("PAUSE=999 doctor", 0, &["200 seeds take about", "`trusted: true`"]);
}

#[test]
fn loops_that_end_on_linux_end_here() {
    let project = Project::new(
        "services: { app: { command: sleep 999 } }
scripts: { loop: { command: ./timing $CASE, spin_limit: '${SPIN:-10s}' } }
faults: none",
    );
    project.write("timing.c", include_str!("timing.c"));
    let built = Command::new("cc")
        .args(["timing.c", "-o", "timing"])
        .current_dir(project.path(""))
        .status();
    assert!(built.unwrap().success());
    for case in ["monotonic 1000", "cpu 10000", "counter 10000", "pause 20000000"] {
        let text = project.expect(&format!("'CASE={case}' replay 1 --counts"), 0, &[]);
        assert!(!text.contains("timed_work") && !text.contains("spin_count"), "{text}");
    }
    project.expect("'CASE=monotonic 1000' check-determinism --seeds 1..3", 0, &[]);
    project.expect("'CASE=monotonic 200000000' replay 1", 0, &["timed_work"]);
    project.expect("'CASE=watch 40000000' replay 1", 0, &[]);
    for endless in ["pause", "watch"] {
        project.expect(&format!("'CASE={endless} -1' SPIN=300ms replay 1"), 3, &["spins"]);
    }
}

#[test]
fn runs_begin_at_the_date_of_their_plan() {
    let project = Project::new(
        "services: { app: { command: sleep 999 } }
scripts: { verify: sh verify.sh }
date: ${DATE:-2026-01-01}
faults: none",
    );
    project
        .write("verify.sh", "test $(date +%F) = 2031-05-06 || ! echo certificate is not yet valid");
    project.expect("doctor", 1, &["For a new one, write `date: 2"]);
    project.expect("DATE=2031-05-06 replay 1", 0, &[]);
    let plan = project.expect("DATE=2031-05-07T01:00+02:00 plan 1", 0, &["2031-05-06T23:00:00Z"]);
    project.write("../plan.json", plan.split("variables ").next().unwrap());
    project.expect("replay plan.json", 0, &[]);
}
