//! `explore` tries one fault for those between the same two effects, and finds the same mistakes.

use starling_tests::needs;

use super::Project;

fn ledger() -> Option<Project> {
    let project = Project::new(
        "
services:
  db: { command: redis-server --protected-mode no --appendonly yes --appendfsync always --dir /data, ready: 6379, trusted: true, faults: [connection_reset] }
  app: { command: python3 -S ledger.py, ready: 80, environment: [BUG] }
scripts:
  test: busybox wget -qO- --post-data x http://app/move
  audit: { command: busybox wget -qO- http://app/audit, explore: false }
faults: ['${ONLY:-crash}', '${ALSO:-none}']
ready_timeout: 5s",
    );
    project.write("ledger.py", include_str!("ledger.py"));
    let is_missing =
        [needs::SYSTEM_PYTHON, needs::REDIS, needs::BUSYBOX].map(|one| one.is_missing());
    (!is_missing.contains(&true)).then_some(project)
}

/// The sentences of the faults that a verbose search has run, in their order.
fn tried(text: &str) -> Vec<&str> {
    let runs = text.lines().filter(|line| line.ends_with(" ms)"));
    runs.map(|line| line.split_once(": ").unwrap().1).collect()
}

#[test]
fn one_death_stands_for_all_before_a_commit_unless_all_are_asked_for() {
    let Some(project) = ledger() else { return };
    let parts = [
        "app dies after `INCR to`, before `EXEC` (for 15 faults)",
        "faults at reads or within transactions, each like one that is tried: --all-steps",
        " like one that is tried)",
    ];
    let text = project.expect("explore -v --junit 'my app/junit.xml'", 0, &parts);
    assert!(
        !text.contains("all tried")
            && !tried(&text).iter().any(|one| one.contains("dies after `GET fee`"))
    );
    assert!(std::fs::read_to_string(project.path("junit.xml")).unwrap().contains("stands for it"));
    let text = project.expect("explore -v --all-steps", 0, &[" 0 left out"]);
    assert!(tried(&text).iter().any(|one| one.contains("dies after `GET fee`")), "{text}");
}

#[test]
fn each_mistake_is_found_with_the_faults_that_are_left() {
    let Some(project) = ledger() else { return };
    for (line, sentence) in [
        ("BUG=no-transaction", "app dies after `DECR from`, before `INCR to`"),
        // The first of several reads.
        ("BUG=error-is-absence ONLY=none", "is reset after `GET opened` took effect"),
        ("BUG=reads-then-writes ONLY=overtaking", "another client runs while"),
    ] {
        let text = project.expect(&format!("{line} explore -v"), 1, &[]);
        assert!(text.split_once("\nfailed ").unwrap().1.contains(sentence), "{line}: {text}");
    }
}

#[test]
fn one_race_stands_for_both_ends_of_a_gap_only_if_the_work_is_brief() {
    let project = Project::new(
        "
services:
  db: { command: busybox httpd -f -h /app, ready: 80, trusted: true, faults: none }
  app: { command: busybox httpd -f -h /app, ready: 80 }
scripts:
  test: busybox wget -qO- app/cgi-bin/work
faults: [overtaking]",
    );
    if needs::BUSYBOX.is_missing() {
        return;
    }
    project.write("a", "");
    project.write("b", "");
    for (pause, can_be_brief) in [("0", true), ("0.3", false)] {
        let reads = "busybox wget -qO- db/a db/b";
        project.write("cgi-bin/work", &format!("#!/bin/sh\n{reads}; sleep {pause}; echo; echo"));
        project.shell("chmod +x cgi-bin/*");
        // Stalls of threads make the work of some seeds long.
        let has_class = |seed| {
            let text = project.expect(&format!("explore --seed {seed}"), 0, &[]);
            text.contains("like one that is tried)")
        };
        assert_eq!((1..=5).any(has_class), can_be_brief, "{pause}");
    }
}

#[test]
fn the_steps_between_two_effects_come_first_and_those_of_a_cache_last() {
    let Some(project) = ledger() else { return };
    let line = "BUG=no-transaction ALSO=middleboxes explore -v -j1";
    let text = project.expect(line, 1, &[]);
    let place = |words: &str| tried(&text).iter().position(|one| one.contains(words)).unwrap();
    // The first batch has room for some reads, and forks in the order of time. The last read waits.
    assert!(place("before `INCR to`") < place("after `GET rate` took"), "{text}");
    assert!(place("after `GET rate` took") < place("before `SETEX page`"), "{text}");
}

#[test]
fn a_read_that_changes_the_disk_of_its_server_is_an_effect() {
    let project = Project::new(
        "
services:
  db: { command: busybox httpd -f -h /app, ready: 80, trusted: true, faults: none }
  app: { command: 'busybox nc -ll -p 80 -e sh app.sh', ready: 80 }
scripts:
  test: [bash, -c, 'echo go 3<> /dev/tcp/app/80 >&3; sleep 1']
faults: [crash]",
    );
    if needs::BUSYBOX.is_missing() {
        return;
    }
    project
        .write("app.sh", "read go && for x in a b c; do busybox wget -qO- db/cgi-bin/$x >&2; done");
    for (effect, faults) in [("true", "2 checked"), ("date >> /data/log", "6 checked")] {
        for name in ["a", "b", "c"] {
            project.write(&format!("cgi-bin/{name}"), &format!("#!/bin/sh\n{effect}; echo; echo"));
        }
        project.shell("chmod +x cgi-bin/*");
        project.expect("explore -v", 0, &[faults]);
    }
}
