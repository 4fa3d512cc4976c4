//! How services start and end, and what they see.

use std::os::unix::fs::{PermissionsExt as _, symlink};

use crate::Project;

#[test]
fn services_start_in_the_order_of_their_conditions() {
    let project = Project::new(
        "
services:
  app:
    command: [sh, -c, 'echo step app; exec sleep 9999']
    depends_on: { migrate: { condition: service_completed_successfully } }
  migrate:
    command: [sh, -c, 'sleep 1; echo step migrate; exit ${CODE:-0}']
    depends_on: { db: { condition: service_healthy } }
  db:
    replicas: 2
    pre_start: [{ command: echo step pre }]
    command: [sh, -c, 'sleep {{number}}{{number}}; echo step {{name}} | tee up; exec sleep 9999']
    healthcheck: { test: [CMD-SHELL, test -s up], start_interval: 4s, start_period: 10s }
    post_ready: [[sh, -c, 'sleep 10; echo step post']]
faults: none
",
    );
    let text = project.expect("replay 1 -v", 0, &[]);
    let steps: Vec<_> = text.lines().filter_map(|line| line.split(" step ").nth(1)).collect();
    assert_eq!(steps, ["pre", "pre", "db-1", "db-2", "post", "migrate", "app"]);
    project.expect("CODE=2 replay 1", 3, &["migrate-1 ends with exit code 2"]);
}

#[test]
fn a_program_sees_its_files_and_changes_no_real_one() {
    let project = Project::new(
        "
services:
  app:
    command: ./check.sh {{address}}
    volumes: ['../shared:/etc/ro:ro', './sub:/etc/rw', 'named:/var/lib/a']
    files: { own: '{{name}}' }
    ready: { command: test -e done }
faults: none
",
    );
    project.write(
        "check.sh",
        "#!/bin/sh -ex
        test $(pwd):$(cat sub/a link /etc/ro/b /etc/rw/a own) = /app:abbaapp-1
        grep \"$1 app-1\" /etc/hosts
        for new in sub/new /etc/rw/a /var/lib/a/new own; do echo > $new; done
        for real in sub/a /etc/ro/b /etc/ro/new; do if echo > $real; then exit 1; fi; done
        rm own
        test ! -e own -a -e target/built -a -z \"$(ls | grep target)\"
        touch done
        exec sleep 9999",
    );
    for (name, text) in
        [("sub/a", "a"), ("../shared/b", "b"), ("own", "real"), ("target/built", "")]
    {
        project.write(name, text);
    }
    symlink("../shared/b", project.path("link")).unwrap();
    project.expect("replay 1", 0, &[]);
    assert_eq!(std::fs::read_to_string(project.path("sub/a")).unwrap(), "a");
    assert!(!project.path("sub/new").exists() && project.path("own").exists());
}

#[test]
fn a_shim_of_a_version_manager_leads_to_its_program() {
    let project = Project::new("services: { app: { command: tool 9999 } }");
    for (name, line) in
        [("../.pyenv/shims/tool", "exit 1"), ("../.pyenv/bin/pyenv", "echo /bin/sleep")]
    {
        project.write(name, &format!("#!/bin/sh\n{line}\n"));
        std::fs::set_permissions(project.path(name), std::fs::Permissions::from_mode(0o755))
            .unwrap();
    }
    project.expect(
        &format!("'PATH={}' replay 1", project.path("../.pyenv/shims").display()),
        0,
        &[],
    );
}

#[test]
fn scripts_find_what_the_shell_finds() {
    let project = Project::new(
        "services: { a: { command: sh -c 'cd /; A=1 exec tool' },
                     b: { command: sh b.sh }, c: { command: ./c } }",
    );
    project.write("b.sh", "if true; then tool; fi");
    project.write("c", "#!/usr/bin/env tool\n");
    project.write("../env/bin/tool", "#!/bin/sh\nexec sleep 9999");
    let folder = project.path("../env/bin");
    std::fs::set_permissions(folder.join("tool"), std::fs::Permissions::from_mode(0o755)).unwrap();
    project.expect(&format!("'PATH={}' doctor", folder.display()), 0, &[]);
}

#[test]
fn restart_says_which_exits_are_fine() {
    let file =
        "services: { app: { command: sh -c 'sleep 15; exit $CODE', restart: $WHEN } }\nfaults: []";
    let project = Project::new(file);
    project.expect("WHEN=no CODE=1 replay 1", 3, &["app-1 ends with exit code 1."]);
    project.expect("WHEN=always CODE=0 replay 1 --counts", 0, &["node_ended"]);
    project.expect("WHEN=on-failure CODE=1 replay 1 --counts", 0, &["node_ended"]);
    project.expect("WHEN=on-failure CODE=0 replay 1", 3, &["leaves it down"]);
}

#[test]
fn faults_hit_their_service_and_as_many_processes_as_it_says() {
    let project = Project::new(
        "
services:
  calm: { command: [sh, -c, 'mkdir once && exec sleep 9999'], faults: [-crash] }
  hit: { command: [sh, -c, 'while :; do sleep 9999; done'], kill: $KILL }
faults: [crash]
",
    );
    project.expect("KILL=any sweep --seeds 1..9 -v", 0, &["process_kill_child"]);
    let text = project.expect("KILL=all sweep --seeds 1..9 -v", 0, &["process_kill "]);
    assert!(!text.contains("process_kill_child"));
}

#[test]
fn a_service_that_keeps_restarting_shows_its_output_before_the_run_ends() {
    let project = Project::new(
        "services:
  a: { command: [sh, -c, 'seq 9999999 > /dev/null; echo no config; exit 3'], restart: always, ready: 80 }
ready_timeout: 1h
faults: none",
    );
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_starling-test"));
    command.arg("doctor").current_dir(project.path("")).stderr(std::process::Stdio::piped());
    let mut child =
        std::os::unix::process::CommandExt::process_group(&mut command, 0).spawn().unwrap();
    let errors = std::io::BufReader::new(child.stderr.take().unwrap());
    let mut lines = std::io::BufRead::lines(errors).map(Result::unwrap);
    let has_output = lines.any(|line| line.contains("no config"));
    project.shell(&format!("kill -KILL -{}", child.id()));
    assert!(child.wait().unwrap().code().is_none() && has_output);
}
