//! What the seeds of a sweep share, and what else makes them cheap.

use serde_json::{Value, json};

use super::Project;
use super::causes::fault;

/// The line with `id=` that the run prints last.
fn id(project: &Project, line: &str) -> String {
    let text = project.expect(&format!("{line} -v"), 0, &[]);
    text.rsplit_once("id=").expect(&text).1.lines().next().unwrap().to_owned()
}

#[test]
fn seeds_share_a_set_up_whose_only_effect_is_on_its_disk() {
    let project = Project::new(
        "
services:
  db:
    shared_start: ${SHARED:-yes}
    environment: ['MORE=${MORE:-}']
    pre_start: [{ command: bash -e set-up.sh }]
    command: sh -e db.sh
  other: { command: sleep 999 }
mutants: { wrong: { MORE: rm link } }
duration: 20s
faults: [crash, power_loss]",
    );
    project.write(
        "set-up.sh",
        "cd /data; od -An -N8 -x /dev/urandom > id; ln id same; ln -s id link; chmod 640 id
truncate -s 1G holes; echo a >> holes; head -c 99999 /dev/zero > zeros; sleep 2; eval \"$MORE\"
stat -c '%N %s %b %a %h %i %Y' id same holes zeros > facts; echo it is set up",
    );
    project.write(
        "db.sh",
        "cd /data; test -L link; stat -c '%N %s %b %a %h %i %Y' id same holes zeros | cmp - facts
test $(tail -c 2 holes) = a -a $(date +%s) -ge $(stat -c %Y facts); echo id=$(cat link); sleep 999",
    );
    let is_shared = |more: &str| {
        id(&project, &format!("{more} replay 1")) == id(&project, &format!("{more} replay 12"))
    };
    assert!(is_shared(""));
    project.write("claim", "{\"always\": \"it is set up\", \"condition\": true}\n");
    let asserts = "'MORE=cat /app/claim >> $STARLING_ASSERTIONS'";
    for more in
        ["SHARED=no", asserts, "'MORE=touch /dev/shm/a'", "'MORE=(: </dev/tcp/other/1) || true'"]
    {
        assert!(!is_shared(more), "{more}");
    }
    let sweep = project.expect("sweep --seeds 1..5 --digests", 0, &[]);
    for seed in 1..5 {
        let alone =
            project.expect(&format!("replay {seed} -v"), 0, &["it is set up", "shared_start"]);
        assert!(sweep.contains(&alone.rsplit_once("digest ").unwrap().1[..32]), "{seed}: {sweep}");
    }
    project.expect("check-determinism --seeds 1..3", 0, &[]);
    project.expect("sweep --seeds 1..9 --branches 4", 0, &[]);
    project.expect("MORE=false sweep --seeds 1..3", 3, &["db-1 cannot be set up"]);
    project.expect("sweep --seeds 1..3 --mutant wrong", 3, &["db-1 ends with"]);
    project.expect("plan 'my app/target/sim-failures/1.json'", 0, &["/app/set-up.sh"]);

    let mut older: Value = serde_json::from_str(&project.expect("plan 1", 0, &[])).unwrap();
    older.as_object_mut().unwrap().remove("shared_start").unwrap();
    project.write("older.json", &older.to_string());
    assert_ne!(id(&project, "replay 'my app/older.json'"), id(&project, "replay 1"));
    project.plan(json!([fault(0, 1_000, &json!({"wiped_disk": {"node": "n1"}}))]), 0);
    assert_ne!(id(&project, "replay 'my app/plan.json'"), id(&project, "replay 1"));
}

#[test]
fn seeds_share_the_first_start_of_a_trusted_service_that_faults_restart() {
    let project = Project::new(
        "
services:
  db:
    trusted: ${TRUSTED:-yes}
    command: sh -e db.sh
    ready: { command: test -e id }
    post_ready: [{ command: mkdir once }]
duration: 20s
faults: ['${FAULT:-rolling_restart}']",
    );
    project.write(
        "db.sh",
        "test -e id || { od -An -N8 -x /dev/urandom > id; sleep 3; touch id; }
test $(date +%s) -ge $(stat -c %Y id); echo id=$(cat id); sleep 999",
    );
    let is_shared = |more: &str| {
        id(&project, &format!("{more} replay 1")) == id(&project, &format!("{more} replay 12"))
    };
    assert_eq!(["", "TRUSTED=no", "FAULT=pause"].map(is_shared), [true, false, false]);
}

#[test]
fn neighbouring_seeds_start_the_whole_stack_once_and_replay_alone() {
    let project = Project::new(
        "
services:
  db: { command: sleep 999 }
  app:
    command: sh -e app.sh
    ready: { command: test -e id }
    depends_on: [db]
    shared_start: ${SHARED:-yes}
scripts: { last: '${LAST:-true}' }
duration: 20s
faults: ['${FAULT:-pause}']",
    );
    project.write("app.sh", "echo id=$(od -An -N8 -x /dev/urandom); touch id; sleep 999");
    assert_eq!(id(&project, "replay 2"), id(&project, "replay 4"));
    assert_ne!(id(&project, "replay 2"), id(&project, "replay 12"));
    assert_ne!(id(&project, "SHARED=no replay 2"), id(&project, "SHARED=no replay 4"));

    let sweep = project.expect("FAULT=crash sweep --seeds 1..10 -j1 --digests", 0, &[]);
    for seed in 1..10 {
        let alone = project.expect(&format!("FAULT=crash replay {seed}"), 0, &[]);
        assert!(sweep.contains(&alone.rsplit_once("digest ").unwrap().1[..32]), "{seed}: {sweep}");
    }
    let plan = |seed| project.expect(&format!("FAULT=crash plan {seed}"), 0, &[]);
    assert!((1..30).any(|seed| plan(seed).contains("first_start")));
    project.expect("LAST=false sweep --seeds 4", 1, &["replay 4 "]);
    project.expect("LAST=false sweep --seeds 4 --branches 1", 1, &["replay 'my app/target"]);
}

#[test]
fn a_sleep_is_late_by_the_slack_of_its_plan_and_never_early() {
    let project = Project::new("services: { a: { command: python3 sleeps.py } }\nduration: 20s");
    project.write(
        "sleeps.py",
        "import time, zoneinfo
zoneinfo.ZoneInfo.from_file(open('/etc/localtime', 'rb'))
def took():
    start = time.monotonic_ns(); time.sleep(2e-5); return time.monotonic_ns() - start
all = sorted(took() for _ in range(99)); assert all[0] >= 20000
print(f'id={round(all[50], -4) // 1000} {time.tzname[0]}'); time.sleep(999)",
    );
    let mut plan: Value = serde_json::from_str(&project.expect("plan 1", 0, &[])).unwrap();
    for (slack_us, usual) in [(0, "20 UTC"), (4_000, "4000 UTC")] {
        (plan["faults"], plan["timer_slack_us"]) = (json!([]), json!(slack_us));
        project.write("plan.json", &plan.to_string());
        assert_eq!(id(&project, "replay 'my app/plan.json'"), usual);
    }
}

#[test]
fn doctor_notes_modules_that_are_compiled_at_each_start() {
    let project = Project::new(
        "services: { a: { command: python3 main.py, pre_start: [{ command: '${FIRST:-true}' }] } }",
    );
    (0..60).for_each(|number| project.write(&format!("m{number}.py"), ""));
    project
        .write("main.py", "import time\nfor n in range(60): __import__(f'm{n}')\ntime.sleep(999)");
    project.expect("'FIRST=grep -r -L a .' doctor", 0, &["Python compiles 61 modules"]);
    assert!(
        !project.expect("'FIRST=python3 -m compileall -q .' doctor", 0, &[]).contains("compiles")
    );
}

#[test]
fn only_a_program_at_fixed_addresses_waits_for_its_turn_and_only_for_one() {
    let project = Project::new("services: { a: { command: ./own, replicas: 3 } }\nduration: 20s");
    project.write(
        "own.c",
        r#"#include <stdio.h>
#include <time.h>
#include <unistd.h>
long now() {
    struct timespec at; clock_gettime(CLOCK_MONOTONIC, &at);
    return at.tv_sec * 1000000 + at.tv_nsec / 1000;
}
int main() {
    long most = 0;
    for (int round = 0; round < 2000; round++) {
        long due = now() + round % 97; usleep(round % 97);
        long late = now() - due; most = late > most ? late : most;
    }
    dprintf(1, "id=%ld\n", most); pause();
}"#,
    );
    for (flag, slack_us, late_us) in
        [("-no-pie", 1, 25..55), ("-no-pie", 0, 0..5), ("-pie", 1, 0..5)]
    {
        project.typed(&format!("cc -fPIE {flag} -o own own.c"));
        let mut plan: Value = serde_json::from_str(&project.expect("plan 1", 0, &[])).unwrap();
        (plan["faults"], plan["timer_slack_us"]) = (json!([]), json!(slack_us));
        project.write("plan.json", &plan.to_string());
        let most: u64 = id(&project, "replay 'my app/plan.json'").parse().unwrap();
        assert!(late_us.contains(&most), "{flag} {slack_us}: {most}");
    }
}
