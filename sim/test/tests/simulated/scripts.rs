//! Scripts and clients in images and in services, and suites that expect no faults.

use crate::Project;

const WEB: &str = "services:
  web:
    image: oci:layout:tiny
    command: httpd -f -h /data
    expose: [80]
    kill: all
";

#[test]
fn each_script_has_its_own_image_and_shares_only_volumes() {
    let scripts = r#"
scripts:
  first:
    image: oci:layout:tiny
    user: app
    tmpfs: /run
    volumes: ['v:/home/app']
    command: [sh, -exc, 'test "$$(id -u) $$$$ $$COLOR" = "70 1 red"; wget -qO ~/got web/seed; touch /tmp/own /dev/shm/a']
  second:
    image: oci:layout:blue
    volumes: ['v:/v:ro']
    files: { /check: 'test $$COLOR = blue && grep data/seed /v/got && ! ls /tmp/own /usr/bin' }
  third: { command: [sh, -c, 'grep data/seed /v/got && ! ls /tmp/own'], volumes: ['v:/v'] }
"#;
    let Some(project) = Project::with_image(&format!("{WEB}{scripts}")) else { return };
    project.shell(
        "umoci config --image layout:tiny --tag blue --config.env COLOR=blue --config.cmd sh --config.cmd /check",
    );
    project.expect("doctor", 0, &["ok         script second"]);
    project.write("compose.override.yaml", "scripts: { second: { command: psql, controls: web } }");
    project.expect("doctor", 1, &["cannot run `psql`", "cannot run `/bin/bash`"]);
}

#[test]
fn a_script_in_a_service_sees_its_files_and_is_inconclusive_when_that_goes_down() {
    let more = r#"    scale: 2
    environment: [A=first]
    upgrade: { environment: [A=next] }
scripts:
  audit:
    service: web-2
    user: app
    working_dir: /etc
    environment: [B=b]
    when: throughout
    command: [sh, -exc, 'test "$$(id -u) $$PWD $$B $$HOSTNAME" = "70 /etc b web-2"; sleep 2; pidof httpd; echo sees $$A; exit ${CODE:-0}']
faults: ['${FAULT}']"#;
    let Some(project) = Project::with_image(&format!("{WEB}{more}")) else { return };
    project.expect("FAULT=restarts sweep --seeds 1..9", 0, &["inconclusive"]);
    project.expect("FAULT=upgrade replay 1 -v", 0, &["sees first", "sees next"]);
    project.expect("FAULT=none CODE=3 replay 1", 1, &["[audit]", "exit code 3"]);
}

#[test]
fn a_client_runs_in_an_image_or_in_a_service() {
    const CLIENT: &str = r#"while read -r line; do
  timeout 2 wget -qO- web/seed > /dev/null && echo '{"status": "ok"}' || echo '{"status": "unknown"}'
done"#;
    for place in ["image: 'oci:layout:tiny', volumes: ['./client.sh:/client.sh']", "service: web"] {
        let file = format!(
            "{WEB}    volumes: ['./client.sh:/client.sh']
workload: {{ {place}, command: sh /client.sh, operations: [get], rate: 2, clients: 2 }}
faults: [restarts, pauses]"
        );
        let Some(project) = Project::with_image(&file) else { return };
        project.write("client.sh", CLIENT);
        project.expect("sweep --seeds 1..7", 0, &[]);
    }
}

#[test]
fn a_service_can_be_a_suite_which_may_fail_only_under_faults() {
    let more = r#"    command: [sh, -c, 'mkdir /lock || ${STALE:-true} /data/seed; exec httpd -f -h /data']
  schema: { image: 'oci:layout:tiny', command: 'true' }
  tests:
    image: oci:layout:tiny
    command: sh -c 'for i in 1 2 3; do timeout 1 wget -qO- web/seed || exit 1; sleep 1; done; ${LAST:-true}'
    depends_on: { web: { condition: service_healthy }, schema: { condition: service_completed_successfully } }
    profiles: [test]
    restart: 'no'
faults: ['${FAULT:-away}']"#;
    let web = WEB.replace("    command: httpd -f -h /data\n", "");
    let Some(project) = Project::with_image(&format!("{web}{more}")) else { return };
    let with = |keys: &str| {
        project.write(
            "starling.yml",
            &format!("include: compose.yaml\nservices: {{ tests: {{ {keys} }} }}"),
        );
    };
    with("one_shot: true");
    project.expect("--profile test sweep --seeds 1..3", 0, &["give it `script: true`"]);
    with("script: { when: throughout }");
    project.expect("sweep --seeds 1..7", 1, &["[tests]"]);
    with("script: true");
    project.expect("sweep --seeds 1..7", 0, &["disturbed"]);
    project.expect("FAULT=crash explore", 0, &["the script tests", "none fails"]);
    // After the faults it must pass, and so it must before them.
    project.expect("STALE=rm sweep --seeds 1..7", 1, &["[tests]", "404"]);
    let first_run_fails = "LAST='! mkdir /tmp/once' FAULT=none";
    project.expect(&format!("{first_run_fails} replay 1"), 1, &["[tests]"]);
    project.expect("LAST='mkdir /tmp/once' doctor", 1, &["FAILED     script tests", "File exists"]);
}

#[test]
fn a_script_without_an_image_has_a_home() {
    let file =
        "services: { a: { command: sleep 999 } }\nscripts: { b: [sh, -c, 'touch ~/a /data/b'] }";
    Project::new(file).expect("doctor", 0, &[]);
}
