//! Connections hang and break as they do on Linux.

use serde_json::{Value, json};
use starling_tests::needs;

use super::Project;

/// A client that asks a server again and again. In the end it must still get responses. `keys` are
/// those of the server.
pub(super) fn peers(keys: &str) -> Option<Project> {
    if needs::SYSTEM_PYTHON.is_missing() {
        return None;
    }
    let project = Project::new(&format!(
        r#"
services:
  server: {{ command: python3 -S peer.py server, environment: [DELAY, IDLE], ready: 7000, {keys} }}
  client:
    command: python3 -S peer.py client
    environment: [FRAGILE, PAUSE, TIMEOUT]
    depends_on: {{ server: {{ condition: service_healthy }} }}
    faults: [none]
scripts:
  goes-on:
    controls: [client]
    command: starling-service exec client sh -c 'find /data -maxdepth 0 -newermt -5sec | grep -q .'
settle: 15s
duration: 20s"#
    ));
    project.write("peer.py", include_str!("peer.py"));
    Some(project)
}

pub(super) const REPLAY: &str = "replay 'my app/plan.json' --counts";

/// Plans a power loss of the server at this time after a request has reached it.
fn cut_power_in_a_request(project: &Project, after_ms: u64) -> Value {
    let on = json!({
        "event": "packet_delivered", "machine": "n1", "count": 5, "after_us": after_ms * 1_000,
    });
    let what = json!({"power_loss": {"nodes": ["n1"]}});
    project.plan(json!([{"id": 0, "at": {"on": on}, "for_ms": 1_000, "what": what}]), 0);
    std::fs::read_to_string(project.path("plan.json")).unwrap().parse().unwrap()
}

#[test]
fn a_request_is_sent_again_if_its_delayed_ack_is_lost_with_the_power() {
    for trusted in [false, true] {
        let Some(project) = peers(&format!("trusted: {trusted}")) else { return };
        let mut plan = cut_power_in_a_request(&project, 1);
        project.expect(REPLAY, 0, &["tcp_retransmit", "tcp_reset"]);
        // A plan of the first format runs by the same rules.
        plan["version"] = 1.into();
        plan["linux_tcp"] = false.into();
        project.write("plan.json", &plan.to_string());
        project.expect(REPLAY, 0, &["runs by today's rules", "tcp_retransmit"]);
    }
}

#[test]
fn a_client_without_a_timeout_hangs_once_its_request_is_acked() {
    for trusted in [false, true] {
        let Some(project) = peers(&format!("trusted: {trusted}")) else { return };
        cut_power_in_a_request(&project, 100);
        // A trusted server runs on for a while. The FIN for its idle connection must not leave.
        let cause = "recvfrom on its connection to server-1:7000\n        server-1 lost its power";
        project.expect(&format!("DELAY=0.9 IDLE=1 {REPLAY}"), 1, &["[goes-on]", cause]);
        project.expect(&format!("DELAY=0.9 IDLE=1 TIMEOUT=2 {REPLAY}"), 0, &[]);
    }
}

#[test]
fn a_trusted_server_that_is_killed_closes_its_connections_at_once() {
    let Some(project) = peers("trusted: true") else { return };
    let what = json!({"crash": {"node": "n1"}});
    project.plan(json!([{"id": 0, "at": {"ms": 1_000}, "for_ms": 100, "what": what}]), 0);
    let text = project.expect(&format!("{REPLAY} -v"), 0, &[]);
    let place = |part| text.find(part).unwrap_or_else(|| panic!("no {part}:\n{text}"));
    assert!(place("Connection refused") < place("process_kill"), "{text}");
}

/// Plans one fault of the server's connections, from 2 s to 6 s.
fn break_connections(project: &Project, kind: &str, mut fields: Value) {
    (fields["node"], fields["clients"]) = (json!("n1"), json!(false));
    let fault = json!({"id": 0, "at": {"ms": 2_000}, "for_ms": 4_000, "what": {kind: fields}});
    project.plan(json!([fault]), 0);
}

#[test]
fn usual_faults_find_a_client_that_never_reconnects() {
    let Some(project) = peers("faults: [network]") else { return };
    project.expect("FRAGILE=1 sweep --seeds 1..41", 3, &["the connection broke"]);
    for share_ppm in [0, 500_000] {
        break_connections(&project, "connection_reset", json!({"share_ppm": share_ppm}));
        project.expect(&format!("FRAGILE=1 {REPLAY}"), 3, &["reset by peer"]);
        project.expect(REPLAY, 0, &["middlebox_reset"]);
    }
}

#[test]
fn a_connection_that_is_dropped_in_silence_needs_a_timeout_or_traffic() {
    let Some(project) = peers("faults: [middleboxes]") else { return };
    break_connections(&project, "idle_drop", json!({"idle_ms": 1_500}));
    project.expect(&format!("PAUSE=2 {REPLAY}"), 1, &["[goes-on]", "it was dropped in silence"]);
    project.expect(&format!("PAUSE=2 TIMEOUT=1 {REPLAY}"), 0, &["middlebox_dropped"]);
    let busy = project.expect(&format!("PAUSE=0.1 {REPLAY}"), 0, &[]);
    assert!(!busy.contains("middlebox_dropped"), "{busy}");
    project.expect("PAUSE=2 sweep --seeds 1..41", 1, &["[goes-on]"]);
    project.expect("PAUSE=2 TIMEOUT=1 sweep --seeds 1..9", 0, &[]);
}

#[test]
fn a_write_that_comes_late_undoes_its_retry_and_what_followed() {
    if needs::REDIS.is_missing() || needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let project = Project::new(
        "services: { db: { command: redis-server --protected-mode no --hz 1 } }
workload: { model: register, command: python3 -S retries.py, target: 'db:6379', clients: 1, rate: 5 }
duration: 20s
faults: ['${FAULT}']",
    );
    project.write(
        "retries.py",
        r#"import json, socket, sys
for op in map(json.loads, sys.stdin):
    line = f"SET {op['key']} {op['value']}" if op["op"] == "write" else f"GET {op['key']}"
    while True:
        try:
            with socket.create_connection(("db", 6379), 2) as link:
                link.sendall(line.encode() + b"\r\n")
                words = link.recv(99).decode().split()
            if words:
                break
        except OSError:
            pass
    print(json.dumps({"status": "ok", "value": (words + [None])[1]}), flush=True)
"#,
    );
    project.expect("FAULT=accept_and_close sweep --seeds 1..4 -v", 0, &["middlebox_closed"]);
    project.expect("FAULT=stalled_connection sweep --seeds 1..61", 1, &["[linearizable]"]);
}

#[test]
fn any_failure_names_the_threads_that_wait_on_a_dead_connection_and_no_others() {
    let Some(project) = peers("faults: [power_loss]") else { return };
    project.write(
        "threads.py",
        r#"import select, selectors, socket, threading, time
def by_epoll(link):
    selector = selectors.EpollSelector()
    selector.register(link, selectors.EVENT_READ)
    selector.select()
def gives_up(link):
    select.select([link], [], [], 0.1)
    time.sleep(999)
for wait in by_epoll, lambda link: select.select([link], [], []), gives_up:
    threading.Thread(target=wait, args=[socket.create_connection(("server", 7000))], daemon=True).start()
time.sleep(999)
"#,
    );
    let more = "  worker:
    command: python3 -S threads.py
    depends_on: { server: { condition: service_healthy } }
  unrelated: { command: sh -c 'sleep 10; exit 1' }
scripts:";
    let file = std::fs::read_to_string(project.path("starling.yml")).unwrap();
    project.write("starling.yml", &file.replace("scripts:", more));
    let what = json!({"power_loss": {"nodes": ["n1"]}});
    project.plan(json!([{"id": 0, "at": {"ms": 3_000}, "for_ms": 100, "what": what}]), 0);
    let text = project.expect(REPLAY, 3, &[]);
    let waits = text.lines().filter_map(|line| line.strip_prefix("    worker-1: thread "));
    let calls = waits.filter_map(|line| line.split_once(" waits in ")?.1.split(' ').next());
    assert_eq!(Vec::from_iter(calls), ["epoll_wait", "pselect6"], "{text}");
}

#[test]
fn faults_of_addresses_reach_a_guest_and_find_one_that_looks_up_only_once() {
    let Some(project) = peers("faults: [addresses]") else { return };
    project.write(
        "peer.py",
        r#"import os, socket, sys, time
if sys.argv[1] == "server":
    listener = socket.create_server(("", 7000))
    while True:
        listener.accept()
first = socket.gethostbyname("server")
while True:
    time.sleep(0.5)
    try:
        began = time.monotonic()
        address = first if os.environ.get("FRAGILE") else socket.gethostbyname("server")
        print(address, "after", round(time.monotonic() - began), flush=True)
        socket.create_connection((address, 7000), 1).close()
        os.utime("/data")
    except OSError as error:
        print(error, flush=True)
"#,
    );
    for (what, shown) in [
        (json!({"new_address": {"node": "n1"}}), "127.101.0.2 after 0"),
        (json!({"stale_dns": {"node": "n1"}}), "127.101.0.1 after 0"),
        (json!({"slow_dns": {"node": "n2", "extra_ms": 3_000}}), "127.1.0.1 after 3"),
        (json!({"dns_down": {"node": "n2"}}), "Temporary failure in name resolution"),
    ] {
        project.plan(json!([{"id": 0, "at": {"ms": 2_000}, "for_ms": 4_000, "what": what}]), 0);
        project.expect(&format!("{REPLAY} -v"), 0, &[shown]);
    }
    project.expect("FRAGILE=1 sweep --seeds 1..21", 1, &["[goes-on]"]);
}
