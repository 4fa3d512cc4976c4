//! The protocols that `explore` decodes beside HTTP/1, in whole runs.

use starling_tests::needs;

use super::Project;

/// The app tries a call again after any error. Only with a `KEY` is that safe.
fn grpc() -> Option<Project> {
    let node = needs::GUEST_NODE.find()?;
    let project = Project::new(&format!(
        "
x-node: &node {{ entrypoint: ['{}', grpc.mjs], environment: [KEY, URL, TYPE] }}
services:
  pay: {{ <<: *node, command: pay, ready: 50051, mocks: [pay.test] }}
  app: {{ <<: *node, command: app, ready: 80, depends_on: {{ pay: {{ condition: service_healthy }} }} }}
scripts:
  test: {{ command: busybox wget -qO- http://app/order, when: throughout, inconclusive: 1 }}
  audit: busybox wget -qO- http://app/audit
faults: ['${{FAULT:-http_error}}']
duration: 20s
ready_timeout: 5s",
        node.display()
    ));
    project.write("grpc.mjs", include_str!("grpc.mjs"));
    (!needs::BUSYBOX.is_missing()).then_some(project)
}

#[test]
fn a_call_of_grpc_fails_before_or_after_its_effect() {
    let Some(project) = grpc() else { return };
    let parts = [
        "app gets UNAVAILABLE from pay for `gRPC /pay.v1.Pay/Charge`, without effect",
        "FAILED  3: app gets DEADLINE_EXCEEDED from pay for `gRPC /pay.v1.Pay/Charge`, after its",
        "3 faults: 3 checked",
        "; 1 fails",
    ];
    project.expect("explore -v", 1, &parts);
    let plan = "'my app/target/sim-failures/explore-3.json'";
    project.expect(&format!("replay -v {plan}"), 1, &["the call has the status 4"]);
    project.expect("KEY=1 URL=https://pay.test explore", 0, &["3 faults: 3 checked"]);
    project.expect("TYPE=text/plain explore", 1, &["app gets 504 from pay for `POST /pay."]);
}

#[test]
fn a_sweep_fails_the_calls_on_a_connection_from_the_start() {
    let Some(project) = grpc() else { return };
    project.expect("sweep --seeds 1..21", 1, &["[audit]"]);
}

#[test]
fn an_older_plan_still_names_the_steps_of_http2_by_their_sizes() {
    let Some(project) = grpc() else { return };
    project.expect("FAULT=connection_reset explore --fail-fast -j1", 1, &["`gRPC /pay."]);
    let path = std::fs::read_dir(project.path("target/sim-failures")).unwrap();
    let path =
        path.map(|file| file.unwrap().path()).find(|path| path.extension().unwrap() == "json");
    let mut plan: serde_json::Value =
        std::fs::read_to_string(path.unwrap()).unwrap().parse().unwrap();
    plan.as_object_mut().unwrap().retain(|key, _| !["decoders", "expect"].contains(&&**key));
    let mut begins_at = |name: &str| {
        plan["faults"][0]["step"]["name"] = name.into();
        project.write("seeds/old.json", &plan.to_string());
        project.expect("KEY=1 FAULT=connection_reset corpus", 0, &[]).contains("1 connection_reset")
    };
    assert!(!begins_at("gRPC /pay.v1.Pay/Charge"));
    assert!([16, 32, 64, 128].iter().any(|len| begins_at(&format!("up to {len} bytes"))));
}

#[test]
fn a_carried_test_gets_a_greeting_that_was_lost() {
    let project = Project::new(
        "
services:
  db: { command: 'busybox nc -ll -p 3306 -e echo hello', ready: 3306, trusted: true }
scripts:
  test: [bash, -ec, 'read line < /dev/tcp/db/3306; test $$line = hello']
faults: [connection_reset]",
    );
    if !needs::BUSYBOX.is_missing() {
        project.expect("explore -v", 0, &["is reset before `hello`", " 0 inconclusive"]);
    }
}
