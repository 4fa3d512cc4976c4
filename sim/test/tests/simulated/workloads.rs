//! Each model passes a correct service and fails a wrong one, in each protocol.

use starling_tests::needs;

use crate::Project;

const REDIS: &str = "
services:
  db:
    command: redis-server --requirepass '${PASS-}' --protected-mode no --appendonly yes
      --appendfsync ${FSYNC:-always} --hz 1
    torn_appends: ${TORN:-cut}
duration: 20s
faults: [power_loss, isolate]
mutants: { no-sync: { FSYNC: no } }
";

#[test]
fn redis_keeps_each_model_only_if_it_syncs() {
    if needs::REDIS.is_missing() {
        return;
    }
    for (model, violation) in [
        ("register, max_value_size: 2k", "[linearizable]"),
        ("set", "the set has lost"),
        ("counter", "an update is lost"),
        ("lock, lease: 2s, fencing: true", "[lock]"),
        ("queue", "the queue has lost"),
        ("queue, operations: [enqueue, dequeue]", "the queue has lost"),
    ] {
        let workload =
            format!("protocol: resp, target: 'db:6379', password: a, rate: 5, model: {model}");
        let project = Project::new(&format!("{REDIS}workload: {{ {workload} }}"));
        project.expect("PASS=a sweep --seeds 1..4", 0, &[]);
        project.expect("PASS=a sweep --seeds 1..30 --mutant no-sync", 1, &[violation]);
    }
}

#[test]
fn a_narrow_link_does_not_fail_the_last_read_of_a_large_set() {
    if needs::REDIS.is_missing() {
        return;
    }
    let workload =
        "protocol: resp, target: 'db:6379', model: set, clients: 8, rate: 40, strict: [recovery]";
    let project = Project::new(&format!("{REDIS}workload: {{ {workload} }}"));
    project.plan(serde_json::json!([]), usize::MAX);
    let text = std::fs::read_to_string(project.path("plan.json")).unwrap();
    let mut plan: serde_json::Value = text.parse().unwrap();
    plan["operations"].as_array_mut().unwrap().retain(|one| one["op"].get("add").is_some());
    plan["links"]["clients"]["bandwidth_bytes_per_s"] = 500.into();
    project.write("plan.json", &plan.to_string());
    project.expect("replay 'my app/plan.json'", 0, &["plan.json: ok"]);
}

#[test]
fn redis_refuses_a_log_with_zeros() {
    if needs::REDIS.is_missing() {
        return;
    }
    let workload =
        "workload: { protocol: resp, target: 'db:6379', requests: { a: 'INCR {{key}}' } }";
    let project = Project::new(&format!("{REDIS}{workload}"));
    project.expect("FSYNC=no sweep --seeds 1..9", 0, &[]);
    project.expect("FSYNC=no TORN=zeros sweep --seeds 1..9", 3, &["exit code 1"]);
}

#[test]
fn a_command_is_a_client() {
    if needs::REDIS.is_missing() || needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let project = Project::new(&format!(
        "{REDIS}workload: {{ command: [python3, client.py], environment: [CLIENT], model: counter,
          target: 'db:6379', clients: 2, rate: 3 }}"
    ));
    project.expect("check-determinism --seeds 1..3 -j 1", 0, &["deterministic"]);
    project.expect("sweep --seeds 1..4", 0, &[]);
    project.expect("sweep --seeds 1..30 --mutant no-sync", 1, &["an update is lost"]);
    project.expect("CLIENT=raises sweep --seeds 1", 3, &["AssertionError: on purpose"]);
    project.expect("CLIENT=repeats sweep --seeds 1", 3, &["more than one `status`"]);
    project.expect("CLIENT=silent doctor", 1, &["no JSON with a `status`", "a driver's greeting"]);
}

#[test]
fn http_templates_fit_each_model() {
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let read = "read: { path: '/read/{{key}}', result: /it }";
    let register = r#"write: 'PUT /write/{{key}} ["{{value}}"]',
        cas: { path: '/cas/{{ key }}', body: '["{{value}}", "{{expected}}"]' }"#;
    let lock = "acquire: { path: '/acquire/l/{{owner}}', result: /it }, release: 'GET /release/l/{{owner}}'";
    let queue = "enqueue: 'POST /add/q/{{value}}', ack: 'DELETE /ack/q/{{receipt}}',
        dequeue: { path: /dequeue/q, result: /it, receipt: /it }";
    let cases: [(_, _, &[_]); 5] = [
        (
            "register, max_value_size: 100",
            format!("{read}, {register}"),
            &[("blind", "[linearizable]"), ("damage", "as it was written")],
        ),
        (
            "set",
            format!("{read}, add: 'PUT /add/s/{{{{value}}}}'"),
            &[("refuses-late", "invented")],
        ),
        ("counter", format!("{read}, add: 'PUT /add/c [{{{{amount}}}}]'"), &[("wrong", "is lost")]),
        ("lock, fencing: yes", lock.to_owned(), &[("wrong", "two owners"), ("tokens", "token")]),
        ("queue", queue.to_owned(), &[("wrong", "has lost")]),
    ];
    for (model, requests, bugs) in cases {
        let project = Project::new(&format!(
            "services: {{ app: {{ command: python3 service.py, environment: [BUG] }} }}\n\
             duration: 20s\nfaults: [network]\n\
             workload: {{ protocol: http, target: 'app:80', no_effect: 503, rate: 5,
               model: {model}, requests: {{ {requests} }} }}"
        ));
        project.expect("sweep --seeds 1..3", 0, &[]);
        for (bug, violation) in bugs {
            project.expect(&format!("BUG={bug} sweep --seeds 1..9 -j 1 -v"), 1, &[violation]);
        }
    }
}

#[test]
fn only_a_body_without_a_length_may_be_cut_short() {
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let project = Project::new(
        "
services: { app: { command: python3 garbled.py, environment: [HEADER] } }
workload: { model: counter, protocol: http, target: 'app:80', requests: { read: GET /, add: GET / } }
faults: none
",
    );
    project.write(
        "garbled.py",
        r#"
import os, socket
listener = socket.create_server(("", 80))
while True:
    with listener.accept()[0] as peer:
        if peer.recv(999):
            peer.sendall(f"HTTP/1.0 200 OK\r\n{os.environ['HEADER']}\r\n\r\n[1".encode())
"#,
    );
    project.expect("HEADER=Content-Length:2 sweep --seeds 1", 1, &["[valid-response]"]);
    project.expect("HEADER=Other:2 sweep --seeds 1 -v", 2, &["[progress]", "body-without-length"]);
}

#[test]
fn a_sweep_that_tests_nothing_is_not_green() {
    if needs::REDIS.is_missing() {
        return;
    }
    let workload = "protocol: resp, target: 'db:6379', model: lock, requests: { acquire: $ASK }";
    let project = Project::new(&format!("{REDIS}workload: {{ {workload} }}"));
    project.expect("ASK=NOPE sweep --seeds 1", 2, &["acquire at db-1:6379: ERR unknown command"]);
    project.expect("ASK=PING sweep --count 1 --shard 2/2", 0, &[]);
    project.expect("ASK=PING sweep --count 0", 4, &["no seed has run"]);
    project.expect(
        "'ASK=GET none' sweep --seeds 1 --junit j.xml",
        4,
        &["no run had a case for lock"],
    );
    assert!(std::fs::read_to_string(project.path("../j.xml")).unwrap().contains("failures=\"1\""));
}

#[test]
fn scripts_share_a_disk_and_fail_by_their_exit_codes() {
    let project = Project::new(
        "
services: { app: { command: sleep 9999 } }
scripts:
  last: [sh, -c, 'grep ran log && ${LAST:-true}']
  load: { command: [sh, -c, 'echo ran >> log; ${LOAD:-true}'], when: during_faults, timeout: 1s }
",
    );
    project.expect("sweep --seeds 1..3", 0, &["\n  last ", "\n  load "]);
    project.expect("doctor", 0, &["ok         script last"]);
    project.expect("'LAST=exit 3' sweep --seeds 1", 1, &["[last]", "exit code 3", "  ran"]);
    project.expect("'LOAD=kill -SEGV $$' sweep --seeds 1", 1, &["[load]", "SIGSEGV"]);
    project.expect("'LAST=exit 75' sweep --seeds 1", 2, &["still ends with exit code 75"]);
    project.expect("'LOAD=sleep 2' sweep --seeds 1", 4, &["inconclusive", "a result of: load"]);
}

#[test]
fn programs_state_assertions() {
    let project = Project::new("services: { app: { command: sh app.sh, environment: [A, S] } }");
    project.write(
        "app.sh",
        r#"echo '{"always": "sane", "condition": '$A', "details": 42}' > $STARLING_ASSERTIONS
        echo '{"sometimes": "busy", "condition": '$S'}' | cat >> $ANTITHESIS_OUTPUT_DIR/sdk.jsonl
        exec sleep 9999"#,
    );
    project.expect("A=true S=true sweep --seeds 1..3", 0, &["\n  sane "]);
    project.expect("A=false S=true sweep --seeds 1", 1, &["[sane] it fails on app-1", "  42\n"]);
    project.expect("A=true S=false sweep --seeds 1", 4, &["no run reached sometimes: busy"]);
    project.expect("A=1 S=true sweep --seeds 1", 3, &["`condition` must be true or false"]);
}

#[test]
fn an_assertion_needs_no_line_break() {
    let project = Project::new("services: { app: { command: sh app.sh } }\nfaults: none");
    let start = r#"printf '{"always": "a", "condition": true}{"always": "b", "details": {}'"#;
    for (rest, code, part) in [
        (r#"printf ', "condition": false}'; sleep 999"#, 1, "[b] it fails"),
        (r#"printf ', "condition": true}'; echo"#, 0, ""),
        ("true", 3, "no assertion: EOF"),
        ("exec sh -c 'kill -KILL $$'", 0, ""),
    ] {
        project
            .write("app.sh", &format!("({start}; {rest}) > $STARLING_ASSERTIONS; exec sleep 999"));
        project.expect("replay 1", code, &[part]);
    }
}

#[test]
fn a_script_runs_throughout_and_counts_its_cases() {
    let project = Project::new(
        "
services: { app: { command: sleep 9999 } }
duration: 20s
scripts: { load: { command: sh load.sh, when: throughout, environment: [N] } }
",
    );
    project.write(
        "load.sh",
        r#"sleep 3
        echo '{"always": "sane", "condition": true, "cases": '$N', "exempt": {"late": 1}}' \
          > $STARLING_ASSERTIONS"#,
    );
    // Seven runs begin within the 20 s.
    let text = project.expect("N=3 sweep --seeds 1", 0, &[]);
    let row = text.lines().find(|line| line.starts_with("  sane ")).unwrap();
    assert!(["75", "late"].iter().all(|part| row.contains(part)), "{row}");
    project.expect("N=0 sweep --seeds 1", 4, &["a result of: sane"]);
    project.expect("N=-1 sweep --seeds 1", 3, &["write counts as in"]);
}

#[test]
fn a_wrong_date_is_days_off_and_ends() {
    let project = Project::new("services: { app: { command: sh app.sh } }\nfaults: wrong_date");
    project.write(
        "app.sh",
        r#"state() { echo '{"sometimes": "'$1'", "condition": '$2'}' > $STARLING_ASSERTIONS; }
        state back false; start=$(date +%s); days() { echo $((($(date +%s) - start) / 86400)); }
        while [ $(days) = 0 ]; do sleep 1; done
        until [ $(days) = 0 ]; do sleep 1; done
        state back true; exec sleep 9999"#,
    );
    project.expect("sweep --seeds 1..6", 0, &[]);
}

#[test]
fn only_the_boot_time_and_the_wall_clock_count_a_suspend() {
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let project =
        Project::new("services: { app: { command: /usr/bin/python3 -S app.py } }\nfaults: suspend");
    project.write(
        "app.py",
        r#"import ctypes, json, os, time
def read(): return time.monotonic(), time.clock_gettime(time.CLOCK_BOOTTIME), time.time()
def state(**fields): print(json.dumps(fields), file=open(os.environ["STARLING_ASSERTIONS"], "a"))
while True:
    for clock in time.CLOCK_MONOTONIC, time.CLOCK_BOOTTIME:
        before = read()
        ctypes.CDLL(None).clock_nanosleep(clock, 0, (ctypes.c_long * 2)(2, 0), None)
        awake, boot, wall = (now - then for now, then in zip(read(), before))
        state(always="wall clock", condition=abs(wall - boot) < 0.2)
        if clock == time.CLOCK_MONOTONIC:
            state(always="whole sleep", condition=2 <= awake < 2.5)
            state(sometimes="suspended", condition=boot > 3)
        else:
            state(sometimes="shorter sleep", condition=awake < 1.8 and boot >= 2)"#,
    );
    project.expect("sweep --seeds 1..21", 0, &[]);
}

#[test]
fn a_link_is_narrow_only_as_a_fault() {
    let project =
        Project::new("services: { a: { command: sleep 999, scale: 2 } }\nfaults: [narrow_link]");
    let plans =
        String::from_iter((1..21).map(|seed| project.expect(&format!("plan {seed}"), 0, &[])));
    assert!(plans.contains("narrow_link") && !plans.contains("bandwidth"));
}
