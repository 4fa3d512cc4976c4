//! A report says why a run has failed, and the commands help to confirm that.

use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};
use starling_tests::needs;

use super::Project;

impl Project {
    /// Writes `my app/plan.json`: the plan of seed 1 with these faults and its first operations.
    pub(super) fn plan(&self, faults: Value, operations: usize) {
        let mut plan: Value = serde_json::from_str(&self.expect("plan 1", 0, &[])).unwrap();
        plan["faults"] = faults;
        plan["operations"].as_array_mut().unwrap().truncate(operations);
        self.write("plan.json", &plan.to_string());
    }
}

pub(super) fn fault(id: u32, ms: u64, what: &Value) -> Value {
    json!({"id": id, "at": {"ms": ms}, "for_ms": 100, "what": what})
}

#[test]
fn a_lost_write_is_shown_beside_its_ack_and_has_a_rate() {
    if needs::REDIS.is_missing() {
        return;
    }
    let project = Project::new(
        "services:
  db:
    command: redis-server --protected-mode no --dir /data --appendonly yes --appendfsync ${SYNC:-no}
workload: { model: set, protocol: resp, target: 'db:6379', rate: 2 }
duration: 20s",
    );
    project.plan(json!([fault(0, 15_000, &json!({"power_loss": {"nodes": ["n1"]}}))]), 4);
    let rate = "replay 'my app/plan.json' --seeds 1..13";
    project.expect(&format!("SYNC=always {rate}"), 0, &["0 of 12 seeds fail", "0.0 to 24.3 %"]);
    let text = project.expect(rate, 1, &[" of 12 seeds fail", "like this: safety: set"]);
    let failing = text.split_once(" replay ").unwrap().1.lines().next().unwrap();
    project.expect(&format!("plan {failing}"), 0, &["\"clients_seed\": 1,"]);
    let parts = ["what db-1 lost in the power loss", "incr.aof", " bytes at offset ", "ack    #"];
    project.expect(&format!("replay {failing}"), 1, &parts);
    let text = project.expect(&format!("report {failing} --whole --text"), 1, &parts);
    assert!(text.contains("--until 15.") && !text.contains("Redis is starting"), "{text}");
}

/// A service that ends at its second start. The reason depends on the time of that start.
const FRAGILE: &str = r#"
services:
  db:
    kill: all
    restart: ${RESTART:-no}
    working_dir: /data
    ready: { command: "test ! -e db.log" }
    command:
      - sh
      - -c
      - |
        if [ -e state ]; then
          printf 'the state is \033[1m%s\n' $$(cat state) >> db.log; echo "error: $$(cat state)"; exit 1
        fi
        mkdir -m 700 own; ln -s /data/state own/link
        echo early > state; sleep 5; echo late > state; sleep 3600
"#;

#[test]
fn a_sweep_shows_the_output_and_the_logs_of_a_service_that_does_not_start() {
    let project = Project::new(&format!("{FRAGILE}faults: [away]"));
    let parts = ["    error: ", "the end of /data/db.log on db-1:\n      the state is "];
    let text = project.expect("sweep --seeds 1..9", 3, &parts);
    assert!(
        text.contains("after `error: ") && !text.contains(['\x1b']) && !text.contains("restart:"),
        "{text}"
    );
    project.expect("RESTART=always sweep --seeds 1..9", 2, &parts);
}

#[test]
fn shrinking_keeps_the_reason_of_a_crash_and_stops_in_time() {
    let project = Project::new(FRAGILE);
    let [pause, crash] = ["pause", "crash"].map(|kind| json!({kind: {"node": "n1"}}));
    let long = json!({"id": 0, "at": {"ms": 1_000}, "for_ms": 9_000, "what": pause});
    project.plan(json!([long, fault(1, 8_000, &crash), fault(2, 500, &pause)]), 0);
    project.expect(
        "minimize 'my app/plan.json'",
        3,
        &["error: early", " 2 faults", "another failure"],
    );
    project.expect("minimize 'my app/plan.json' --time-budget 0s", 3, &["stopped ", " 3 faults"]);
    project.expect("replay 'my app/plan.min.json'", 3, &["as recorded"]);
}

#[test]
fn a_replay_leaves_the_disks_of_any_moment() {
    let project = Project::new(FRAGILE);
    project.plan(json!([fault(0, 8_000, &json!({"crash": {"node": "n1"}}))]), 0);
    let until = |rest: &str, code, part| {
        project.expect(&format!("replay 'my app/plan.json' --until {rest}"), code, &[part])
    };
    let read = |path: &str| std::fs::read_to_string(project.path(path)).unwrap();
    until("4.5 --disks 'my app/at'", 0, "stopped at 4.5s");
    until("7s --disks 'my app/at'", 64, "has files");
    assert_eq!(read("at/db-1/data/own/link"), "early\n");
    assert_eq!(project.path("at/db-1/data/own").metadata().unwrap().permissions().mode(), 0o40_700);
    until("7s", 0, "plan.disks-1/db-1");
    assert_eq!(read("target/sim-failures/plan.disks-1/db-1/data/state"), "late\n");
    until("end", 3, "the run has ended");
    assert!(read("target/sim-failures/plan.disks-2/db-1/data/db.log").ends_with("late\n"));
    until("soon", 64, "is not a time");
}

#[test]
fn a_first_start_is_hit_but_no_command_that_sets_it_up() {
    let project = Project::new(
        "services:
  db:
    kill: all
    working_dir: /data
    pre_start: [{ command: mkdir a b c }]
    command: sh -c 'mkdir -p d e; sleep ${START:-2}; touch ready; sleep 3600'
    ready: { command: test -e ready }
    post_ready: [{ command: mkdir f g h }]
ready_timeout: 4s
duration: 20s
faults: [crash, '${SIGN:-}first_start']",
    );
    let kill_at = |count| {
        let aim = json!({"node": "n1", "step": "change", "count": count, "from": "first_start"});
        let what = json!({"crash": {"node": "n1"}});
        project
            .plan(json!([{"id": 0, "at": {"ms": 0}, "aim": aim, "for_ms": 900, "what": what}]), 0);
    };
    // Two starts take more than `ready_timeout`.
    kill_at(3);
    project.expect(
        "replay 'my app/plan.json' -v --counts",
        0,
        &["just before db-1 creates /data/ready", "ready_wait_renewed"],
    );
    kill_at(2);
    project.expect(
        "START=9 replay 'my app/plan.json' --counts",
        2,
        &["aimed:first_start", "not ready"],
    );
    kill_at(4);
    project.expect("replay 'my app/plan.json'", 0, &["no_trigger"]);
    let is_drawn = |sign| {
        (1..20).any(|seed| {
            project.expect(&format!("SIGN={sign} plan {seed}"), 0, &[]).contains("first_start")
        })
    };
    assert!(is_drawn("") && !is_drawn("-"));
}

#[test]
fn a_value_that_is_safe_on_disk_is_not_blamed_on_a_lost_write() {
    if needs::REDIS.is_missing() {
        return;
    }
    // Nothing moves the jobs to the list that is read.
    let project = Project::new(
        "services:
  db: { command: redis-server --protected-mode no --appendonly yes --appendfsync always }
workload:
  model: set
  protocol: resp
  target: db:6379
  rate: 10
  requests: { add: 'LPUSH jobs {{value}}', read: LRANGE done 0 -1 }
duration: 20s",
    );
    let aim = json!({"node": "n1", "step": "sync", "count": 1, "unsynced": true});
    let what = json!({"power_loss": {"nodes": ["n1"]}});
    let faults = (0..5).map(
        |id| json!({"id": id, "at": {"ms": id * 3_000}, "aim": aim, "for_ms": 100, "what": what}),
    );
    project.plan(faults.collect(), 999);
    let parts = ["disk_lost_pending", "was seen last:", "> db-1  LPUSH jobs ", "incr.aof on db-1"];
    let text = project.expect("replay 'my app/plan.json' --counts", 1, &parts);
    assert!(!text.contains("lost in the power loss") && !text.contains("ack    #"), "{text}");
}

#[test]
fn a_failure_names_the_paths_that_a_power_loss_emptied_or_removed() {
    let project = Project::new(
        "services:
  db:
    working_dir: /data
    command: sh -c 'test ! -e pid || exit 1; touch pid; sync; echo 1 > pid; mkdir -p a/b; sleep 999'
duration: 20s",
    );
    project.plan(json!([fault(0, 1_000, &json!({"power_loss": {"nodes": ["n1"]}}))]), 0);
    let mut plan: Value =
        std::fs::read_to_string(project.path("plan.json")).unwrap().parse().unwrap();
    // The seed decides what survives.
    let has_both = (1..40).any(|seed| {
        plan["seed"] = seed.into();
        project.write("plan.json", &plan.to_string());
        let text = project.expect("replay 'my app/plan.json'", 3, &[]);
        text.contains(" s: emptied /data/pid; removed /data/a/\n")
    });
    assert!(has_both);
}

#[test]
fn the_first_screen_of_a_failure_is_short_and_names_each_check() {
    let checks = (1..10).map(|number| format!("  c{number}: sh -c 'seq 99; exit 1'\n"));
    let project = Project::new(&format!(
        "services: {{ db: {{ command: sleep 999 }} }}\nfaults: [none]\nscripts:\n{}",
        checks.collect::<String>()
    ));
    let text = project.expect("sweep --seeds 1 --json new/f.json", 1, &["\n          99\n"]);
    let screen = text.split_once("  again: ").unwrap().0;
    assert!(screen.lines().count() < 30, "{screen}");
    assert!((1..10).all(|number| screen.contains(&format!("c{number}"))), "{screen}");
    assert!(project.path("../new/f.json").is_file());
}
