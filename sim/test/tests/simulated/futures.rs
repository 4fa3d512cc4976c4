//! Runs that share a start, and the moments at which a failure became likely.

use serde_json::json;
use starling_tests::needs;

use super::Project;
use super::causes::fault;

/// A service with shared memory, a mapped file, a private view of that, and a child. What they hold
/// decides when it writes, so the digest shows a page that another branch has changed.
const MAPPER: &str = r#"
import mmap, os, socket, time
file = os.open("/data/pages", os.O_RDWR | os.O_CREAT)
os.ftruncate(file, 8192)
shared, mapped = mmap.mmap(-1, 4096), mmap.mmap(file, 8192)
private = mmap.mmap(file, 8192, mmap.MAP_PRIVATE)
private[0] = shared[0] = mapped[1] = 7
listener = socket.create_server(("", 80))
if os.environ["END"] == "start":
    os.abort()
os.fork()
while True:
    time.sleep(1 + (shared[0] + mapped[1] + private[0] + private[4096]) / 1000)
    shared[0], mapped[4096] = (shared[0] + 1) % 256, (mapped[4096] + 1) % 256
    mapped.flush()
    while os.environ["END"] == "spin":
        file += 1
"#;

fn mapper() -> Option<Project> {
    let project = Project::new(
        "services:
  app:
    command: python3 -S mapper.py
    environment: { END: '${END:-never}' }
    ready: 80
    kill: all
    spin_limit: ${SPIN:-60s}
faults: ['${FAULT:-power_loss}', -first_start]
duration: 20s",
    );
    project.write("mapper.py", MAPPER);
    (!needs::SYSTEM_PYTHON.is_missing()).then_some(project)
}

#[test]
fn a_branch_is_the_same_run_as_its_plan_from_the_start() {
    let Some(project) = mapper() else { return };
    let digests = |seeds: &str| -> Vec<String> {
        let text = project.expect(&format!("sweep --branches 4 --digests --seeds {seeds}"), 0, &[]);
        text.lines().filter(|line| line.starts_with(char::is_numeric)).map(Into::into).collect()
    };
    let together = digests("4..8");
    assert_eq!(together.len(), 4);
    assert_eq!(together, ["4", "5", "6", "7"].map(digests).concat());
    assert_eq!(together, digests("0..12 --shard 2/3"));
}

#[test]
fn each_branch_gets_a_verdict_however_the_others_end() {
    let Some(project) = mapper() else { return };
    let sweep = "FAULT=slow_disk sweep --branches 4 --seeds 1..3 -j1";
    project.expect(&format!("END=start {sweep} --keep-going"), 3, &["2: 2 crash", "SIGABRT"]);
    let parts = ["2: 2 harness", "is slow"];
    project.expect(&format!("END=spin {sweep} --keep-going --seed-limit 1s"), 4, &parts);
    let text = project.expect(
        &format!("END=spin SPIN=1s {sweep}"),
        3,
        &["spins", "runs       1: ", "1.json"],
    );
    let file = text.rsplit_once("' replay ").unwrap().1.split("    (").next().unwrap();
    project.expect(&format!("plan {file}"), 0, &[r#"{"at_ms":0,"seed":1}"#, "\"seed\": 0,"]);
}

#[test]
fn the_share_of_failing_futures_rises_at_the_fault_that_matters() {
    let project = Project::new(
        "services:
  app:
    command: sh -c 'test ! -e /data/lock && echo > /data/lock && exec sleep 999'
duration: 20s",
    );

    let [pause, crash] = ["pause", "crash"].map(|kind| json!({kind: {"node": "n1"}}));
    project.plan(json!([fault(0, 3_000, &pause), fault(1, 7_000, &crash)]), 0);
    let report = "report 'my app/plan.json' --whole --causality";
    let text =
        project.expect(&format!("{report} --text"), 3, &["rises from 66 % to 100 %", "From 7."]);
    assert_eq!(text.matches("\n    fault: ").count(), 1, "{text}");
    assert!(
        text.contains("%:\n    fault: app-1 is killed") && text.matches("context:").count() < 2,
        "{text}"
    );
}
