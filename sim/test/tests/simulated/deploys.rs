//! Deploys, limits on failing replicas, and scripts that stop and start services.

use starling_tests::needs;

use crate::Project;

#[test]
fn one_of_two_slow_replicas_serves_in_a_deploy_and_with_a_limit() {
    let Some(_) = needs::REDIS.find() else { return };
    let project = Project::new(
        r#"
services:
  app:
    command: sh -c "sleep 5; exec redis-server --protected-mode no --save ''"
    replicas: 2
    ready: 6379
    max_failing: ${MOST:-2}
scripts:
  one-serves:
    command: bash -c "sleep 1; for n in 1 2 1; do true < /dev/tcp/app-$$n/6379 && exit; done; exit 1"
    when: throughout
faults: [rolling_restart, "${MORE:-none}"]
duration: 30s
"#,
    );
    project.expect("sweep --seeds 1..3", 0, &[]);
    project.expect("MORE=full_restart sweep --seeds 1..5", 1, &["[one-serves]"]);
    project.expect("MORE=full_restart MOST=1 sweep -v --seeds 1..9", 0, &["max_failing"]);
}

#[test]
fn a_deploy_kills_only_after_the_grace_period() {
    let project = Project::new(
        r#"
services:
  app:
    command: sh -c "test -e busy && exit 1; trap 'sleep 70; rm busy; exit' TERM; touch busy; sleep 999 & wait"
    ready: { command: test -e busy }
    stop_grace_period: $GRACE
ready_timeout: 5s
faults: [rolling_restart]
"#,
    );
    project.expect("GRACE=75s sweep --seeds 1..4", 0, &[]);
    project.expect("GRACE=69s sweep --seeds 1..4", 3, &["app-1 ends with exit code 1"]);
}

#[test]
fn each_mistake_of_the_example_fails_its_kind_of_deploy() {
    let Some(_) = needs::REDIS.find().and(needs::SYSTEM_PYTHON.find()) else { return };
    let project = Project::new(
        &[include_str!("../../examples/deploy/starling.yml"), "duration: 20s"].concat(),
    );
    project.write("app.py", include_str!("../../examples/deploy/app.py"));
    project.expect("FAULTS=rollback replay 2 -v", 0, &["app-1 gets the previous version"]);
    project.expect(
        "FAULTS=rolling_restart sweep -j1 --base 1 --mutant no-drain",
        1,
        &["[zero-downtime] a deploy has failed"],
    );
    project.expect("FAULTS=upgrade replay 2 --mutant rename", 1, &["The first: add at app-"]);
    project.expect("FAULTS=rollback replay 2 --mutant new-format", 3, &["KeyError: 'starts'"]);
}

#[test]
fn a_deploy_that_is_stuck_says_why() {
    let project = Project::new(
        r#"
services:
  app:
    command: sleep 9999
    upgrade:
      migration: sh -c "echo no column; exit ${CODE:-0}"
      ready: { command: "${READY:-true}" }
ready_timeout: 2s
"#,
    );
    project.expect("doctor", 0, &["ok         upgrade"]);
    project.expect(
        "CODE=3 doctor",
        1,
        &["the migration of app does not succeed", "line 6", "no column"],
    );
    project.expect("READY=false doctor", 1, &["FAILED     upgrade", "app-1 is not ready in time"]);
}

#[test]
fn another_image_keeps_only_the_volumes() {
    let Some(project) = Project::with_image(
        r#"
services:
  app:
    image: oci:layout:tiny
    init: true
    volumes: ["data:/data", "deep:/home/app/deep"]
    command: [sh, -ec, "cat /etc/conf/a >> /home/app/deep/log; rm /etc/conf/b; mkdir /home/app/new; exec sleep 9999"]
    ready: { command: test -d /home/app/new }
    upgrade: { image: "oci:layout:next", migration: grep next /etc/conf/a }
scripts:
  look:
    command: >
      sh -c "starling-service stop app;
      echo has $$(starling-service exec app cat /home/app/deep/log /data/seed).;
      starling-service exec app sh -c 'rmdir /home/app/new; touch /etc/conf/b'"
    controls: app
faults: $FAULTS
"#,
    ) else {
        return;
    };
    project.shell(
        "mkdir -p etc/conf data; echo next | tee etc/conf/a data/seed; tar -cf 3.tar etc data
        umoci raw add-layer --image layout:tiny --tag next 3.tar",
    );
    project.expect("FAULTS=upgrade replay 2 -v", 0, &["has etc/conf/a next data/seed."]);
    project.expect("FAULTS=rollback replay 2 -v", 0, &["has etc/conf/a next etc/conf/a "]);
}

#[test]
fn a_script_stops_and_starts_replicas_and_runs_commands_there() {
    let project = Project::new(
        r#"
services:
  app:
    command: sh -c "trap 'echo stop >> log; exit' TERM; echo start >> log; touch /dev/shm/up; sleep 9999 & wait"
    ready: { command: test -e /dev/shm/up }
    replicas: 2
  other: { command: sleep 9999 }
scripts:
  steps: { command: sh -ex steps.sh, controls: app }
faults: [none]
"#,
    );
    project.write(
        "steps.sh",
        r#"
s=starling-service
$s stop app-1
$s exec app-1 sh -c 'echo "it'\''s down" >> log'
$s start app; $s wait app; sleep 2; $s kill app; $s start app-1 app-2; $s wait app; sleep 2
$s restart app-2; $s wait app; sleep 2
test "$(echo $($s exec app cat log))" = "start stop it's down start start"
test "$(echo $($s exec app-2 cat log))" = "start start stop start"
test "$($s exec app sh -c 'echo no >&2; printf "a\0b"; exit 9' 2>&1 | tr '\0\n' '01')" = no1a0b
test "$($s exec app seq 5000 | wc -l)" = 5000
test "$($s exec app missing || echo $?) $($s stop other || echo $?) $($s || echo $?)" = "127 64 64"
$s stop app
"#,
    );
    project.expect("sweep --seeds 1..3", 0, &[]);
}

#[test]
fn no_fault_starts_what_a_script_has_stopped_but_healing_does() {
    let project = Project::new(
        r#"
services:
  app: { command: sh -c "test -e stopped && rm stopped && sync; exec sleep 9999" }
scripts:
  stop: { command: sh -e stop.sh, controls: true, when: during_faults, runs: 1 }
faults: [restarts]
ready_timeout: 5s
"#,
    );
    project.write(
        "stop.sh",
        "starling-service stop app; starling-service exec app sh -c 'touch stopped; sync'
        sleep 20; starling-service exec app test -e stopped",
    );
    project.expect("sweep --seeds 1..13", 0, &[]);
}

#[test]
fn keys_that_would_test_nothing_are_named() {
    for (keys, code, text) in [
        ("faults: [upgrade]", 64, "needs a service with the key `upgrade`"),
        ("zero_downtime: true", 64, "there is none"),
        ("upgrade: {}", 64, "needs what changes"),
        ("upgrade: { image: a }", 64, "only a service with an image"),
        ("upgrade: { replicas: 2 }", 64, "has no key `replicas`"),
        ("upgrade: { command: missing }", 64, "cannot run `missing`"),
        ("upgrade: { command: sh }, faults: [crash]", 0, "no seed tests this"),
        ("max_failing: 0", 64, "no number from 1"),
    ] {
        Project::new(&format!("services:\n  a: {{ command: sh, {keys} }}")).expect(
            "plan 1",
            code,
            &[text],
        );
    }
}
