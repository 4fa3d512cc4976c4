//! Files and tests that were written for other tools work as those tools document it.

use starling_tests::needs;

use super::Project;

#[test]
fn scripts_reach_published_ports_at_localhost() {
    let Some(project) = Project::with_image(
        "
x-web: &web { image: 'oci:layout:tiny', command: httpd -f -h /data }
services:
  open: { <<: *web, command: httpd -f -p 8000 -h /etc/conf, ports: ['8000'] }
  short: { <<: *web, ports: ['127.0.0.1:8000:80'] }
  long: { <<: *web, ports: [{ target: 80, published: '9000' }, '9001:81/udp'] }
scripts:
  reach: [sh, -ec, 'for port in 8000 9000; do busybox wget -qO- localhost:$$port/seed; done']
  closed: [sh, -ec, 'for port in 80 9001; do if busybox nc 127.0.0.1 $$port; then exit 1; fi; done']
  own: [sh, -ec, 'busybox httpd -p 9000 -h /app; busybox wget -qO- localhost:9000/compose.yaml']
  inside: { service: long, command: [sh, -c, '! wget -qO- localhost:8000/seed'] }
faults: none",
    ) else {
        return;
    };
    project.expect("replay 1", 0, &[]);
}

#[test]
fn credentials_follow_a_redirect_only_within_the_site() {
    let project = Project::new(
        "
services:
  app: { command: python3 -S redirect.py, ports: ['8000:80'], replicas: 2, environment: [TO] }
  other: { command: python3 -S redirect.py, ready: 80 }
workload:
  protocol: http
  target: app-1:80
  requests: { read: GET /away }
  headers: { Authorization: Bearer a }
  cookies: true
  strict: [zero_errors]
  rate: 1
duration: 20s
faults: none",
    );
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    project.write("redirect.py", include_str!("redirect.py"));
    for to in
        ["localhost:8000/with", "app-2/with", "127.1.0.1/with", "other/without", "app:81/cookie"]
    {
        project.expect(&format!("TO={to} replay 1"), 0, &[]);
    }
    project.expect("TO=other/with replay 1", 2, &["status 400"]);
}

#[test]
fn pre_start_runs_once_in_a_compose_file_and_on_each_replica_in_ours() {
    let file = "
services:
  app:
    image: oci:layout:tiny
    scale: 2
    volumes: ['data:/shared']
    command: [sh, -c, 'test $$(ls /shared | wc -l) = 1 && sleep 9999']
    pre_start: [{ command: [sh, -c, 'sleep 2; touch /shared/$$HOSTNAME /own'] }]
scripts:
  second: { service: app-2, command: ls /own }
volumes: { data: }
faults: none";
    let Some(project) = Project::with_image(file) else { return };
    project.expect("replay 1", 1, &["[second]", "/own: No such file"]);
    project.write("starling.yml", file);
    project.expect("replay 1", 0, &[]);
}

#[test]
fn a_pre_start_with_an_image_has_a_container_of_its_own() {
    let Some(project) = Project::with_image(
        "
services:
  db: { image: 'oci:layout:tiny', command: [sh, -c, 'sleep 3; httpd -f -h /data'], expose: [80] }
  app:
    image: oci:layout:tiny
    user: app
    depends_on: { db: { condition: service_healthy } }
    environment: { NAME: app, KIND: service }
    volumes: [/data]
    command: [sh, -ec, 'test ! -e /own; test \"$$(cat /data/log)\" = \"0 blue app hook 70 red\"; sleep 9999']
    pre_start:
      - image: oci:layout:blue
        environment: [KIND=hook]
        command: sh -ec 'wget -qO- db/seed; touch /own; printf \"$$(id -u) $$COLOR $$NAME $$KIND\" > /data/log; chown app /data/log'
      - command: [sh, -c, 'echo \" $$(id -u) $$COLOR\" >> /data/log; exit ${CODE:-0}']
faults: none",
    ) else {
        return;
    };
    project.shell("umoci config --image layout:tiny --tag blue --config.env COLOR=blue");
    project.expect("doctor", 0, &["ok         service app.pre_start2"]);
    project.expect("CODE=3 doctor", 1, &["exit code 3", "not run    service app"]);
}

#[test]
fn a_test_command_may_ask_for_a_quiet_period() {
    let Some(project) = Project::with_image(
        r#"
services:
  web: { image: 'oci:layout:tiny', command: httpd -f -h /data, expose: [80], replicas: 2 }
  client:
    image: oci:layout:tiny
    volumes: ['./v1:/opt/antithesis/test/v1:ro']
    environment: [SECONDS]
    command: [sh, -c, 'echo "{\"antithesis_setup\": {\"status\": \"complete\"}}" >> $$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; sleep 9999']
    faults: none
faults: [crash, pause, rolling_restart]
duration: 40s"#,
    ) else {
        return;
    };
    let probes = "for i in 1 2 3 4 5; do sleep 1; timeout 3 wget -qO- web-1/seed web-2/seed; done";
    let driver =
        format!("#!/bin/sh -e\nsleep 2\n$ANTITHESIS_STOP_FAULTS $SECONDS\nsleep 12\n{probes}");
    project.write("v1/main/serial_driver_a", &driver);
    project.shell("chmod +x v1/*/*");
    project.expect("SECONDS=25 sweep --seeds 1..21 -v", 0, &["quiet_period"]);
    // The faults go on afterwards.
    project.expect("SECONDS=0.5 sweep --seeds 1..21", 1, &["serial_driver_a"]);
    project.expect("SECONDS=soon replay 1", 1, &["usage: "]);
}
