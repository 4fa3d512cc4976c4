//! A broken service does not pass, and a correct one that resembles it does.

use serde_json::json;
use starling_tests::needs;

use super::Project;
use super::causes::fault;
use super::connections::REPLAY;

#[test]
fn a_worker_that_never_starts_again_fails() {
    let project = Project::new(
        "services:
  worker: { command: sh worker.sh, environment: [AGAIN], restart: always, kill: all }
faults: [crash]
duration: 20s",
    );
    project.write("worker.sh", "mkdir /data/lock || eval \"$AGAIN\"; exec sleep 9999");
    project.expect("'AGAIN=exit 1' sweep --seeds 1..6", 2, &["worker-1 does not stay up"]);
    project.plan(json!([fault(0, 8_000, &json!({"crash": {"node": "n1"}}))]), 0);
    for again in ["exit 0", "sleep 5; exit 1", "kill -9 $$"] {
        project.expect(
            &format!("'AGAIN={again}' {REPLAY}"),
            2,
            &["starts in a row", "File exists"],
        );
    }
    // These recover after a failed start, or end after each piece of work.
    for again in ["rmdir /data/lock; exit 1", "sleep 2; exit 0"] {
        project.expect(&format!("'AGAIN={again}' {REPLAY}"), 0, &[]);
    }
    project.write("worker.sh", "sleep 0.7");
    project.expect("sweep --seeds 1..6", 0, &[]);
}

/// A store for registers and sets. `BUG` names its mistake.
const STORE: &str = r#"
import itertools, json, os, socket, sys, time
BUG, turns, values, items = os.environ.get("BUG"), itertools.count(1), {}, []
has_restarted = os.path.exists("/data/started")
os.makedirs("/data/started", exist_ok=True)

def perform(op, key, value=None):
    if BUG == "errors" and next(turns) % 9 == 0 or BUG == "follower" and sys.argv[1] == "2":
        return 500, None
    if BUG == "stuck" and has_restarted and (op, key) == ("write", "c"):
        return 500, None
    if op == "write":
        values[key] = value
    elif op == "add":
        items.append((time.time() + (0.5 if BUG == "stale" else 0), value))
    elif key == "set":
        return 200, [item for due, item in items if due <= time.time()]
    return 200, values.get(key)

listener = socket.create_server(("", 80))
while True:
    try:
        with listener.accept()[0] as peer:
            status, result = perform(*peer.recv(999).decode().split()[1].split("/")[1:])
            text = json.dumps(result)
            peer.sendall(f"HTTP/1.1 {status} Hm\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
    except (OSError, IndexError):
        pass
"#;

fn store(replicas: u8, workload: &str) -> Option<Project> {
    if needs::SYSTEM_PYTHON.is_missing() {
        return None;
    }
    let project = Project::new(&format!(
        "services:
  db: {{ command: 'python3 -S store.py {{{{number}}}}', environment: [BUG], replicas: {replicas} }}
faults: [none]
duration: 20s
settle: 1s
workload: {{ protocol: http, target: 'db:80', rate: 5, {workload} }}"
    ));
    project.write("store.py", STORE);
    Some(project)
}

const WRITE: &str = "write: 'GET /write/{{key}}/{{value}}'";
const READ: &str = "read: 'GET /read/{{key}}'";

#[test]
fn errors_without_a_fault_fail_zero_errors_and_doctor_points_to_it() {
    let keys = format!("strict: [true, '${{SIGN:-}}zero_errors'], requests: {{ {WRITE} }}");
    let Some(project) = store(2, &keys) else { return };
    let violation = ["[zero-errors]", "without any fault, write at db-", "500"];
    project.expect("BUG=errors sweep --seeds 1..3", 1, &violation);
    project.expect("BUG=errors doctor", 1, &violation);
    project.expect("BUG=follower sweep --seeds 1..3", 0, &["never-worked"]);
    project.expect("BUG=errors SIGN=- sweep --seeds 1..3", 0, &[]);
    project.expect("BUG=errors SIGN=- doctor", 0, &["requests fail without any", "zero_errors]`"]);
    // From the first fault on, a request may fail.
    project.plan(json!([fault(0, 0, &json!({"short_io": {"share_ppm": 0}}))]), 50);
    project.expect(&format!("BUG=errors {REPLAY}"), 0, &[]);
    project.plan(json!([fault(0, 19_000, &json!({"short_io": {"share_ppm": 0}}))]), 50);
    project.expect(&format!("BUG=errors {REPLAY}"), 1, &violation);
}

#[test]
fn each_key_must_take_a_write_after_the_faults() {
    for (model, stuck) in [("model: register,", r#"key: "c""#), ("", r#"with the key "c""#)] {
        let Some(project) = store(1, &format!("{model} requests: {{ {WRITE}, {READ} }}")) else {
            return;
        };
        project.plan(json!([fault(0, 1_000, &json!({"crash": {"node": "n1"}}))]), 0);
        project.expect(REPLAY, 0, &[]);
        project.expect(&format!("BUG=stuck {REPLAY}"), 2, &["does not succeed", stuck]);
    }
}

#[test]
fn fresh_reads_of_a_set_have_each_acked_element() {
    let requests = format!("requests: {{ add: 'GET /add/set/{{{{value}}}}', {READ} }}");
    let keys = format!("model: set, strict: ['${{STRICT:-fresh_reads}}'], {requests}");
    let Some(project) = store(1, &keys) else { return };
    project.expect("sweep --seeds 1..4", 0, &[]);
    project.expect("BUG=stale sweep --seeds 1..9", 1, &["[set] stale read: it lacks "]);
    project.expect("BUG=stale STRICT=true sweep --seeds 1..4", 0, &[]);
    project.expect("STRICT=true doctor", 0, &["`fresh_reads`"]);
}

#[test]
fn a_sweep_says_when_it_has_checked_few_of_its_cases() {
    let project = Project::new(
        r#"
services: { db: { command: sleep 999 } }
scripts: { audit: { command: sh audit.sh, environment: [CASES] } }
faults: [none]"#,
    );
    project.write(
        "audit.sh",
        r#"echo '{"always": "a", "condition": true, "cases": '$CASES', "exempt": {"late": 75}}' \
            >> $STARLING_ASSERTIONS"#,
    );
    let thin = "all ok, but a has checked only 24.2 % of its cases (most are exempt as late)\n";
    project.expect("CASES=24 sweep --seeds 1..3 --summary s.md", 0, &[thin]);
    assert!(std::fs::read_to_string(project.path("../s.md")).unwrap().contains("only 24.2 %"));
    project.expect("CASES=25 sweep --seeds 1..3", 0, &["all ok\n"]);
}

#[test]
fn min_checked_fails_a_sweep_whose_model_exempts_too_much() {
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let project = Project::new(
        "services: { db: { command: python3 -S service.py } }
faults: [none]
duration: 20s
min_checked: ${LEAST}
workload:
  model: counter
  protocol: http
  target: db:80
  rate: 20
  requests:
    add: POST /add/{{key}} [{{amount}}]
    read: { path: '/read/{{key}}', result: /it }",
    );
    let sweep = "sweep --seeds 1..3";
    project.expect(&format!("LEAST=0% {sweep}"), 0, &["unknown-additions"]);
    project.expect(&format!("LEAST=90% {sweep}"), 4, &["counter has checked only", "is 90 %"]);
    project.expect(&format!("LEAST=0.2 {sweep}"), 64, &["starling.yml:4: `0.2` is no share"]);
}

#[test]
fn a_command_on_a_second_line_is_not_dropped_in_silence() {
    let with = |second: &str| {
        let services = "services: { a: { command: sleep 999 } }";
        Project::new(&format!("{services}\nscripts:\n  b: |\n    echo a\n    {second}\n"))
    };
    with("echo b").expect("doctor", 64, &["the line with `echo` is no command"]);
    with("false").expect("doctor", 0, &["warning: the line with `false`"]);
    assert!(!with("--flag").expect("doctor", 0, &[]).contains("warning"));
}
