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

pub(super) const REPLAY: &str = "replay 'my app/plan.json'";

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
        // A plan from before these rules runs as it did.
        plan.as_object_mut().unwrap().remove("linux_tcp").unwrap();
        project.write("plan.json", &plan.to_string());
        project.expect(REPLAY, 1, &["[goes-on]"]);
    }
}

#[test]
fn a_client_without_a_timeout_hangs_once_its_request_is_acked() {
    for trusted in [false, true] {
        let Some(project) = peers(&format!("trusted: {trusted}")) else { return };
        cut_power_in_a_request(&project, 100);
        // A trusted server runs on for a while. The FIN for its idle connection must not leave.
        project.expect(&format!("DELAY=0.9 IDLE=1 {REPLAY}"), 1, &["[goes-on]"]);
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
