//! The plan of a failure that passes is tried with other schedules.

use serde_json::{Value, json};

use crate::Project;

const REPLAY: &str = "replay 'my app/plans/1.json' --schedules 12";

/// It fails in half of the runs: those in which a random byte is `odd`, or even.
fn script(odd: u8) -> String {
    format!("test $(($(od -An -N1 -tu1 /dev/urandom) % 2)) != {odd} || exit 7; sleep 999")
}

/// Saves a failure, and changes the program so that only other runs fail.
fn fail_and_change(project: &Project) {
    project.write("run.sh", &script(0));
    project.expect("sweep --seeds 1..200 -j1", 3, &[]);
    project.shell("mkdir plans; mv target/sim-failures/*.json plans/1.json");
    assert!(!project.expect(REPLAY, 3, &["as recorded"]).contains("schedules"));
    project.write("run.sh", &script(1));
}

#[test]
fn only_a_fix_passes() {
    let file = "services: { app: { command: sh run.sh } }\nfaults: none\n";
    let project = Project::new(file);
    fail_and_change(&project);
    let parts = ["1.json: ok", "changed    /app/run.sh", "12 others within 60s", "still fails"];
    let text = project.expect(REPLAY, 3, &parts);
    let again = text.lines().find(|line| line.starts_with("again")).unwrap();
    project.expect(&again[again.find("replay").unwrap()..], 3, &["as recorded"]);
    project.expect("replay 'my app/plans' --schedules 12", 3, &["of 12 seeds fail"]);
    project.expect("replay 'my app/plans/1.json' --schedules 0", 0, &["not the recorded run"]);

    for (symptom, code, part) in [("code 7", 0, "a known failure"), ("code 8", 3, "still fails")] {
        let known = format!("known_failures: [{{ check: crash, symptom: {symptom} }}]");
        project.write("starling.yml", &format!("{file}{known}"));
        project.expect(REPLAY, code, &[part]);
    }
    project.write("run.sh", "sleep 999");
    project.expect(REPLAY, 0, &["0 of 12 seeds fail", "passes with other schedules"]);
}

#[test]
fn a_confined_replay_tries_them_too_and_names_the_other_host() {
    let file = "services:
  app: { image: 'oci:layout:tiny', command: sh /run.sh, volumes: ['./run.sh:/run.sh:ro'] }";
    let Some(project) = Project::with_image(file) else { return };
    project.write("starling.yml", "include: compose.yaml\nfaults: none");
    fail_and_change(&project);
    let mut plan: Value = project.shell("cat plans/1.json").parse().unwrap();
    assert_eq!(plan["host"]["starling"], env!("CARGO_PKG_VERSION"));
    plan["host"] = json!({ "starling": "0.0.1", "processor": "Z\u{1b}80", "leaks": ["cpuid"] });
    project.write("plans/1.json", &plan.to_string());
    let parts = ["0.0.1 recorded", r"Z\u{1b}80 recorded", "cpuid recorded", "still fails"];
    project.expect(REPLAY, 3, &parts);
}
