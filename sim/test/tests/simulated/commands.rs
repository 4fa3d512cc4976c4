//! `init`, `doctor`, and the harness's commands from another folder.

use starling_tests::needs;

use crate::Project;

#[test]
fn init_writes_a_file_that_works_and_overwrites_none() {
    let project = Project::new("mine");
    project.expect("init", 64, &["exists"]);
    assert_eq!(std::fs::read_to_string(project.path("starling.yml")).unwrap(), "mine");
    project.expect("sweep", 64, &["my app/starling.yml:1: "]);
    std::fs::remove_file(project.path("starling.yml")).unwrap();
    project.expect("sweep", 64, &["init` writes one"]);
    project.expect("init", 0, &[]);
    if !needs::SYSTEM_PYTHON.is_missing() {
        project.expect("doctor", 0, &["ok         workload"]);
    }
    let schema: serde_json::Value =
        serde_json::from_str(&project.expect("schema", 0, &[])).unwrap();
    assert_eq!(schema["properties"]["workload"]["additionalProperties"], false);
}

#[test]
fn doctor_says_all_that_is_in_the_way() {
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let project = Project::new(
        "
services:
  absent: { command: no-such-program }
  exits: { command: [sh, -c, 'echo bad config; exit 1'] }
  loops: { command: [sh, -c, 'echo once more; sleep 0.5'], restart: always }
  local: { command: python3 service.py, environment: [HOST=127.0.0.1], ready: 80 }
  sick: { command: python3 service.py, ready: 'http://localhost/read/none' }
  schema: { command: sleep 9999, post_ready: cat schema.sql }
  waits: { command: sleep 9999, depends_on: { sick: { condition: service_healthy } } }
  fine: { command: python3 service.py, ready: { port: 80, http: /read/set } }
scripts: { test: ./none.sh }
ready_timeout: 3s
",
    );
    let told = [
        "starling.yml:3: cannot run `no-such-program`",
        "bad config",
        "once more",
        "bind it to 0.0.0.0",
        "GET /read/none has status 404",
        "schema.sql: No such file",
        "service waits: it depends on sick",
        "ok         service fine",
        "cannot run `./none.sh`",
        "7 to fix",
    ];
    project.expect("doctor", 1, &told);
}

#[test]
fn plans_and_reports_go_beside_the_file_and_replay_elsewhere() {
    let file = "services: { app: { command: [sh, -c, 'ls; mkdir once && exec sleep 999'] } }\nfaults: [away]";
    let (project, moved) = (Project::new(file), Project::new(file));
    project.expect("sweep --seeds 1", 3, &["starling-test -f 'my app' replay 1 "]);
    moved.write(
        "../1.json",
        &std::fs::read_to_string(project.path("target/sim-failures/1.json")).unwrap(),
    );
    for name in ["junit.xml", "sweep.log", "__pycache__/a.pyc"] {
        moved.write(name, "");
    }
    moved.expect("replay 1.json", 3, &["this is the same run"]);
    project.expect("report 1", 3, &["my app/target/sim-failures/1.html"]);
    project.expect("minimize 1 --keep open/twice", 3, &["my app/seeds/open/twice.json"]);
    project.expect("corpus", 0, &["known "]);
    project.expect("check-determinism --seeds 1..3", 0, &["2 seeds: deterministic"]);
}

#[test]
fn names_from_a_program_stay_text_for_ci() {
    let project = Project::new(
        "services: { app: { command: sleep 999 } }\nscripts: { a: sh a.sh }\nfaults: none",
    );
    project.write(
        "a.sh",
        r#"echo '{"always": "`<img> [a](b) ##[error]", "condition": false}' > $STARLING_ASSERTIONS
echo '::error::forged'; echo '````'; exit 1"#,
    );
    let text = project.expect("sweep --seeds 1 -v --summary s.md", 1, &["error::forged"]);
    assert!(!text.contains("::error") && !text.contains("##["), "{text}");
    let page = std::fs::read_to_string(project.path("../s.md")).unwrap();
    assert!(page.contains("### `safety: '<img> [a](b) ##[error], a`\n\n`````\n"), "{page}");
}

#[test]
fn files_before_and_behind_the_command_add_up() {
    let project = Project::new("services: { first: { command: sleep 999 } }");
    project.write("../more.yml", "services: { second: { command: sleep 999 } }");
    project.expect("config -f more.yml", 0, &["first", "second"]);
}
