//! The command `explore`, and the faults of requests.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use starling_tests::needs;

use super::Project;

fn bank() -> Option<Project> {
    let project = Project::new(
        "
services:
  bank: { command: python3 -S bank.py bank, ready: 80, trusted: true }
  app:
    command: python3 -S bank.py app
    ready: 80
    environment: [BUG]
    repeatable: post /pay/*
scripts:
  test: { command: '${TEST:-python3 -S bank.py test}' }
  audit: { command: '${AUDIT:-python3 -S bank.py audit}', explore: false }
ready_timeout: 5s
known_failures: [{ check: audit, symptom: '${KNOWN:-nothing}' }]
faults: ['${ONLY:-usual}', '${ONLY:-middleboxes}', '${ONLY:-requests}']",
    );
    project.write("bank.py", include_str!("bank.py"));
    (!needs::SYSTEM_PYTHON.is_missing()).then_some(project)
}

fn read(project: &Project, name: &str) -> String {
    std::fs::read_to_string(project.path(name)).unwrap()
}

#[test]
fn a_correct_app_passes_although_its_test_fails_under_faults() {
    let Some(project) = bank() else { return };
    let parts = ["10 steps, ", " 0 left out", "only `sweep` has: partition", " test:disturbed"];
    assert!(!project.expect("explore", 0, &parts).contains("all tried"));
    assert!(read(&project, "target/sim-failures/explore.html").contains("renames /data/"));
}

#[test]
fn each_kind_of_fault_finds_its_mistake_and_replays() {
    let Some(project) = bank() else { return };
    for (kind, bug, sentence) in [
        ("crash", "forgets", "app dies after it syncs /data, before `POST /pay/*`"),
        ("power_loss", "no-sync", "app loses its power and all unsynced changes right after"),
        (
            "connection_reset",
            "new-key",
            "from app to bank is reset after `POST /pay/*` took effect",
        ),
        ("idle_drop", "no-timeout", "`POST /pay/*` from app to bank is lost, and silence follows"),
        ("idle_drop", "one-thread", "`POST /pay/*` from the client to app is lost"),
        ("stalled_connection", "new-key", "`POST /pay/*` from app to bank comes late"),
        (
            "http_error",
            "ignores-status",
            "app gets 503 from bank for `POST /pay/*`, without effect",
        ),
        ("http_error", "new-key", "app gets 504 from bank for `POST /pay/*`, after its effect"),
        ("duplicate_request", "books-twice", "`POST /pay/*` is sent twice\n"),
        ("overtaking", "no-lock", "before it renames /data/"),
    ] {
        let parts = [sentence, " 0 left out", "left out   the kinds of fault"];
        let text = project.expect(&format!("ONLY={kind} BUG={bug} explore -v"), 1, &parts);
        assert!(text.split_once("\nfailed ").unwrap().1.contains(sentence), "{text}");
        assert!(!text.contains("unstable"), "{text}");
    }
}

#[test]
fn a_failure_is_a_plan_for_reports_and_regression_tests() {
    let Some(project) = bank() else { return };
    let wrong = "ONLY=http_error BUG=ignores-status";
    project.expect(
        &format!("{wrong} explore"),
        1,
        &["2 like this", "3 faults: 3 checked", "all tried; 2 fail"],
    );
    let plan = "'my app/target/sim-failures/explore-1.json'";
    project.expect(&format!("{wrong} replay {plan}"), 1, &["as recorded"]);
    let parts = ["fault: app gets 503 from bank", "503 Service Unavailable"];
    project.expect(&format!("{wrong} report --text {plan}"), 1, &parts);
    project.write("seeds/a.json", &read(&project, "target/sim-failures/explore-1.min.json"));
    project.expect(&format!("{wrong} corpus"), 1, &[]);
    project.expect("corpus", 0, &["1 http_error"]);
    let parts = ["none fails, beside 2 known failures"];
    project.expect(&format!("{wrong} 'KNOWN=not paid' explore"), 0, &parts);
}

#[test]
fn a_second_fault_hits_the_retry() {
    let Some(project) = bank() else { return };
    let line = "ONLY=http_error BUG=tries-twice explore --shard 1/3";
    project.expect(line, 0, &[]);
    let parts = ["without effect; then app gets 429", "3 second faults: ", "; 2 fail"];
    assert!(!project.expect(&format!("{line} --depth 2"), 1, &parts).contains("unstable"));
}

#[test]
fn a_search_says_what_it_has_left_out() {
    let Some(project) = bank() else { return };
    let line = "ONLY=http_error explore --junit 'my app/junit.xml'";
    project.expect(
        &format!("{line} --shard 2/2"),
        0,
        &["1 checked, 0 inconclusive, 2 left out (2 in other"],
    );
    assert!(read(&project, "junit.xml").contains("name=\"2: app gets 429"));
    project.expect(&format!("{line} --shard 4/4"), 0, &[" 0 checked"]);
    project.expect(
        &format!("{line} --time-budget 0s"),
        4,
        &["no fault was tried", "3 not reached"],
    );
    assert_eq!(read(&project, "junit.xml").matches("<skipped message=\"not reached").count(), 3);
    project.expect(&format!("BUG=ignores-status {line} --fail-fast -j1"), 1, &["not reached"]);
    project.expect("ONLY=none explore", 4, &["none of the allowed faults"]);
    project.expect("TEST=true explore", 4, &["the run has no step"]);
    Project::new("services: { a: { command: sleep 99 } }").expect(
        "explore",
        64,
        &["add a workload"],
    );
}

#[test]
fn a_script_may_fail_only_under_a_fault_or_while_the_system_recovers() {
    let Some(project) = bank() else { return };
    project.expect("TEST=false explore", 1, &["FAILED  0: no fault"]);
    project.expect("'TEST=mkdir once' explore", 1, &["must pass twice in a row"]);
    // It passes so many seconds after its first attempt, and `ready_timeout` is 5 s.
    project
        .write("slow.sh", "test -e at || date +%s > at; test $(($(date +%s) - $(cat at))) -ge $1");
    let line = "ONLY=http_error explore --shard 1/3";
    project.expect(&format!("'AUDIT=sh slow.sh 4' {line}"), 0, &[" audit:recovering"]);
    project.expect(&format!("'AUDIT=sh slow.sh 8' {line}"), 1, &["[audit]"]);
    // After one failure, it never passes again.
    project.write("once.sh", "test ! -e broken && python3 -S bank.py test || ! touch broken");
    let line = "'TEST=sh once.sh' ONLY=connection_reset explore --fail-fast";
    project.expect(line, 1, &["[test]", "is reset"]);
}

#[test]
fn sweeps_draw_the_faults_of_requests() {
    let Some(project) = bank() else { return };
    let file = read(&project, "starling.yml")
        .replace("test}' }", "test}', when: throughout, inconclusive: 1 }");
    let file =
        file.replace("scripts:", "duration: 20s\nsettle: 3s\nscripts:\n  other: { extends: test }");
    project.write("starling.yml", &file);
    project.write("pay.sh", "sleep 1; echo POST /pay/$SRANDOM HTTP/1.0$'\\r\\n\\r' >&3; cat <&3");
    let test = "'TEST=bash -c \"bash pay.sh 3<>/dev/tcp/app/80\"'";
    project.expect(&format!("{test} ONLY=requests sweep --seeds 1..5"), 0, &[]);
    for (kind, bug) in [("http_error", "ignores-status"), ("duplicate_request", "books-twice")] {
        project.expect(
            &format!("{test} ONLY={kind} BUG={bug} sweep --seeds 1..41"),
            1,
            &["[audit]"],
        );
    }
}

#[test]
fn the_page_and_the_files_for_ci_are_those_of_the_last_search() {
    let Some(project) = bank() else { return };
    let line = "ONLY=http_error explore --shard 1/3 --json 'my app/a.json' --summary 'my app/a.md'";
    let json = || read(&project, "a.json").parse::<serde_json::Value>().unwrap();
    project.expect(line, 0, &[]);
    assert!(json()["faults"]["checked"] == 1 && json()["faults"]["left_out"] == 2, "{}", json());
    assert!(read(&project, "a.md").contains("2 left out"));
    project.expect(&format!("AUDIT=false {line}"), 1, &[]);
    assert_eq!(json()["groups"][0]["invariants"][0], "audit");
    let page = read(&project, "target/sim-failures/explore.html");
    assert!(page.contains("without faults fails") && !page.contains("none fails"));
}

#[test]
fn an_interrupted_search_keeps_its_results() {
    let Some(project) = bank() else { return };
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling-test"));
    command.args(["explore", "-v", "--depth", "2", "--junit", "junit.xml"]).env("PATH", "/usr/bin");
    command.current_dir(project.path("")).process_group(0).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    lines.find(|line| line.starts_with("ok ")).unwrap();
    // A test runner in the background ignores SIGINT, and so do its children.
    project.shell(&format!("kill -TERM -{}", child.id()));
    let last = lines.last().unwrap();
    assert!(last.starts_with("interrupted: ") && last.ends_with("none fails"), "{last}");
    assert_eq!(child.wait().unwrap().code(), Some(143));
    assert!(read(&project, "junit.xml").contains("<skipped message=\"not reached"));
    assert!(read(&project, "target/sim-failures/explore.html").contains("interrupted: "));
}
