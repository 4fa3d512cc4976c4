//! Stacks that were made for Antithesis.

use crate::Project;

const FILE: &str = r#"
x-all: &all { image: 'oci:layout:tiny' }
services:
  web: { <<: *all, command: httpd -f -h /data, expose: [80] }
  checker:
    <<: *all
    command: [sh, -c, 'sleep 5; ${ECHO:-echo} "$$READY" >> $$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; sleep ${STAY:-0}']
    environment: { READY: '{"antithesis_setup": {"status": "complete"}}' }
  client: { <<: *all, volumes: ['./v1:/opt/antithesis/test/v1:ro'], environment: [BROKEN], faults: ['${FAULT:-none}'] }
"#;

/// Each command fails if the rules for its kind are broken, or if it is the `BROKEN` one.
const COMMANDS: [(&str, &str); 12] = [
    ("main/first_a", "mkdir /first; test $(cut -d. -f1 /proc/uptime) -ge 15"),
    ("main/first_b", "mkdir /first; sleep 3; no ls /ran"),
    (
        "main/parallel_driver_a",
        "ls /first; no ls /single; touch /ran /p.$$; sleep 1; no ls /serial; rm /p.$$",
    ),
    (
        "main/serial_driver_a",
        "ls /first; no ls /single; mkdir /serial; touch /ran; sleep 1; rmdir /serial",
    ),
    (
        "main/singleton_driver_a",
        "ls /first; no ls /ran; mkdir /single; touch /ran; sleep 45; rmdir /single",
    ),
    ("main/anytime_a", "ls /first; no ls /last"),
    ("main/eventually_a", "ls /ran; mkdir /last; sleep 2; wget -qO- web/seed"),
    ("main/finally_a", "ls /ran; mkdir /last; no ls /single; no ls /serial; no ls /p.*"),
    ("main/helper_a", "false"),
    ("main/notes", "false"),
    ("other/parallel_driver_b", "no ls /first; touch /ran; sleep 3"),
    ("other/finally_b", "ls /ran; no ls /first"),
];

fn project() -> Option<Project> {
    let project = Project::with_image(FILE)?;
    for (name, body) in COMMANDS {
        let start = "#!/bin/sh -e\nno() { ! \"$@\" 2> /dev/null; }";
        project
            .write(&format!("v1/{name}"), &format!("{start}\n{body}\ntest \"$BROKEN\" != {name}"));
    }
    project.shell("chmod +x v1/*/*");
    Some(project)
}

#[test]
fn commands_run_by_the_rules_of_their_prefixes() {
    let Some(project) = project() else { return };
    let all = COMMANDS.map(|(name, _)| name);
    let names = Vec::from_iter(
        all.into_iter().filter(|name| !["main/helper_a", "main/notes"].contains(name)),
    );
    project.expect("sweep --seeds 1..31", 0, &names);
    project.expect("check-determinism --seeds 1..3", 0, &["deterministic"]);
    for name in ["main/first_b", "main/serial_driver_a", "main/finally_a"] {
        project.expect(&format!("BROKEN={name} sweep --seeds 1..31"), 1, &[&format!("[{name}]")]);
    }
    project.expect(
        "BROKEN=main/eventually_a doctor",
        1,
        &["FAILED     test commands main", "ok         test commands other"],
    );
    project.shell("chmod -x v1/other/finally_b");
    project.expect("doctor", 1, &["other/finally_b is not executable"]);
}

#[test]
fn a_command_is_exempt_only_if_its_service_goes_down_under_it() {
    let Some(project) = project() else { return };
    project.write("starling.yml", "include: compose.yaml\nantithesis: [other]\nfaults: none");
    let output = project.expect("FAULT=crash sweep --seeds 1..9", 0, &["killed", "after-killed"]);
    assert!(!output.contains("main/"), "{output}");
    project.expect("FAULT=crash BROKEN=other/parallel_driver_b sweep --seeds 1..9", 1, &[]);
    project.write(
        "v1/other/parallel_driver_b",
        "#!/bin/sh\ntouch /ran; timeout 2 wget -qO- web/seed || ${BROKEN:-true}",
    );
    project.write("starling.yml", "include: compose.yaml\nantithesis: [other]");
    project.expect("explore", 0, &["none fails"]);
    project.expect("BROKEN=false explore --fail-fast", 1, &["other/parallel_driver_b"]);
    project.write("starling.yml", "include: compose.yaml\nantithesis: [othre]");
    project.expect("doctor", 64, &["Did you mean `other`?"]);
}

#[test]
fn runs_wait_for_setup_complete_whose_sender_may_end_soon_after_it() {
    let Some(project) = project() else { return };
    project.expect("ECHO=true STAY=999 replay 1", 2, &["none sends `setup_complete`"]);
    project.expect("ECHO=true replay 1", 3, &["checker-1 ends with exit code 0"]);
    project.write("starling.yml", "include: compose.yaml\nfaults: none");
    project.expect("STAY=9 replay 1", 0, &[]);
    project.expect("STAY=11 replay 1", 3, &["checker-1 ends with exit code 0"]);
    project.write("starling.yml", "include: compose.yaml\nantithesis: false");
    project.expect("ECHO=true STAY=999 BROKEN=main/anytime_a sweep --seeds 1..4", 0, &[]);
}

/// A project without faults whose only template has these commands.
fn template(commands: &[(&str, &str)]) -> Option<Project> {
    let project = Project::with_image(&format!("{FILE}faults: none\nduration: 20s"))?;
    for (name, body) in commands {
        project.write(&format!("v1/t/{name}"), &format!("#!/bin/sh\n{body}"));
    }
    project.shell("chmod +x v1/*/*");
    Some(project)
}

#[test]
fn a_driver_must_end_in_some_run() {
    for last in ["finally_b", "eventually_b"] {
        let commands = [("parallel_driver_a", "sleep ${BROKEN:-9}"), (last, "true")];
        let Some(project) = template(&commands) else { return };
        project.expect("sweep --seeds 1..4", 0, &[]);
        project.expect("BROKEN=9999 sweep --seeds 1..4", 4, &["a result of: t/parallel_driver_a"]);
        project.expect("BROKEN=9999 explore", 1, &["takes more than"]);
    }
}

#[test]
fn a_last_command_runs_in_a_template_without_drivers() {
    let Some(project) = template(&[("anytime_a", "true"), ("finally_b", "false")]) else { return };
    project.expect("sweep --seeds 1..2", 1, &["[t/finally_b]"]);
}
