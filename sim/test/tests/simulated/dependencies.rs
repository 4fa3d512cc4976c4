//! `trusted` and `known_failures`.

use super::Project;

/// It rewrites its state in place and never syncs. It cannot finish a first start that was cut.
fn careless(more: &str) -> Project {
    let project = Project::new(&format!("services: {{ db: {{ command: sh db.sh, ready: {{ command: test -s state }}, trusted: '${{TRUSTED:-no}}', shared_start: no }} }}
duration: 20s
{more}"));
    project.write(
        "db.sh",
        "if mkdir first; then sleep 1; else grep -q end state || { echo torn state; exit 1; }; fi
while echo begin > state && echo end >> state; do sleep 0.7; done",
    );
    project
}

#[test]
fn a_trusted_service_goes_down_and_keeps_its_files() {
    let project = careless("faults: [restarts, pauses, slow_disk, failing_writes]");
    project.expect("sweep --seeds 1..21", 3, &[]);
    let text = project.expect(
        "TRUSTED=yes sweep --seeds 1..21 -v",
        0,
        &["process_kill ", "disk_lost_pending", "process_pause"],
    );
    assert!(!text.contains("failing_writes") && !text.contains("without_rest"), "{text}");
    project.expect("TRUSTED=yes check-determinism --seeds 1..4", 0, &[]);
}

#[test]
fn a_sweep_counts_known_failures_and_goes_on() {
    let project = careless(
        "faults: ['${FAULT:-crash}']\nknown_failures: [{ check: '${CHECK:-crash}', symptom: '${TEXT:-torn state}' }]",
    );
    let sweep = "sweep --seeds 1..17 --junit j.xml --summary s.md --json f.json";
    // These take their share of the faults, so that most seeds pass.
    project.write(
        "../more.yml",
        "services: { a: { command: sleep 999 }, b: { extends: a }, c: { extends: a } }",
    );
    project.expect(
        &format!("FAULT=usual -f more.yml {sweep}"),
        0,
        &["runs       16: ", " known\n", "like this: crash with \"torn state\"    (again: "],
    );
    for (file, part) in
        [("../j.xml", "<skipped"), ("../s.md", "Known failures"), ("../f.json", "torn state")]
    {
        assert!(std::fs::read_to_string(project.path(file)).unwrap().contains(part), "{file}");
    }
    project.expect(&format!("TEXT=other {sweep}"), 3, &["known      0 like this"]);
    project.expect(&format!("CHECK=progress {sweep}"), 3, &[]);
    project.expect("FAULT=power_loss sweep --seeds 1..9", 4, &["seeds end in a known failure"]);
}

#[test]
fn a_trusted_server_writes_what_it_has_put_off() {
    if starling_tests::needs::REDIS.is_missing() {
        return;
    }
    let project = Project::new("services: { db: { command: redis-server --protected-mode no --appendonly yes, trusted: true } }
workload: { model: set, protocol: resp, target: 'db:6379', rate: 10 }
duration: 20s
faults: [crash, power_loss, slow_disk]");
    project.expect("sweep --seeds 1..13", 0, &[]);
}

#[test]
fn each_fifth_seed_takes_only_a_dependency_away() {
    for (db, app) in [("trusted: true", ""), ("", "depends_on: db")] {
        let project = Project::new(&format!(
            "services:\n  db: {{ command: sh, {db} }}\n  app: {{ command: sh, {app} }}\nfaults: [away, pause]"
        ));
        for (seed, kind) in (0..).step_by(5).zip(["away", "pause"].repeat(3)) {
            assert!(!project.expect(&format!("plan {seed}"), 0, &[kind]).contains("\"n2\""));
        }
    }
}
