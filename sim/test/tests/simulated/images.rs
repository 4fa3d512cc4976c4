//! Services that have a root of their own.

use std::process::{Command, Stdio};

use crate::Project;

/// A service that runs `script`, with more `keys`. A failing line of the script ends it.
fn scripted(keys: &str, script: &str) -> Option<Project> {
    let start = "services:\n  app:\n    image: oci:layout:tiny\n    command: sh -ex /run.sh\n    configs: [run.sh]\n";
    let project =
        Project::with_image(&format!("configs: {{ run.sh: {{ file: run.sh }} }}\n{start}{keys}"))?;
    project.write("run.sh", &format!("no() {{ ! \"$@\"; }}\n{script}"));
    Some(project)
}

#[test]
fn it_sees_its_image_and_its_mounts_and_nothing_of_the_host() {
    let keys = "
    one_shot: true
    user: app
    hostname: box
    environment: { TEXT: '{{name}}' }
    volumes: ['./site:/var/run/site:ro', './site:/etc/conf', /etc/conf/a, 'data:/data']
    secrets: [token]
secrets: { token: { environment: TOKEN } }
";
    let script = r#"
test "$(id -u) $(id -G) $HOME $COLOR $TEXT" = "70 71 50 /home/app red {{name}}"
test "$(echo /*)" = "/bin /data /dev /etc /home /proc /run /run.sh /sys /tmp /var"
test "$(hostname) $(hostname -i) $(stat -c %U ~)" = "box 127.1.0.1 app"
test "$(cat /run/secrets/token /data/seed)" = xdata/seed
cmp /run/site/users /etc/passwd
no cat /run/site/host
no cat /run/site/up
no touch /run/site/page
no touch /run/site/new
no touch /etc/passwd
no cat /etc/conf/b
echo more >> /etc/conf/page
test "$(echo $(cat /etc/conf/page /etc/conf/a /run/site/page))" = "page more etc/conf/a page"
echo "all is $COLOR" > /var/out
"#;
    let Some(project) = scripted(keys, script) else { return };
    project.shell(LINKS);
    project.expect("TOKEN=x replay 1 -v", 0, &["all is red"]);
    assert_eq!(project.shell("cat site/page"), "page\n");
    project.write("compose.override.yaml", "services: { app: { command: python3, user: nobody } }");
    project.expect(
        "TOKEN=x doctor",
        1,
        &["compose.override.yaml:1: cannot run `python3`: the image", "no user `nobody`"],
    );
}

const LINKS: &str = r#"mkdir site; echo page > site/page; echo private > ../private; cd site
ln -s /etc/passwd users; ln -s ../../private up; ln -s "$(realpath up)" host; ln -s page same"#;

#[test]
fn volumes_of_installed_programs_show_nothing_of_the_host_either() {
    let check = "cd /usr/share; grep guest users && cat same && ! cat host && ! cat up && ! ls doc";
    for mode in ["ro", "rw"] {
        let project = Project::new(&format!(
            "services:\n  a:\n    command: [sh, -c, '{check}']\n    one_shot: true\n    volumes: ['./site:/usr/share:{mode}']"
        ));
        project.shell(LINKS);
        project.expect("replay 1", 0, &[]);
    }
    Project::new("services: { a: { command: sh, volumes: ['.:/:ro'] } }").expect(
        "replay 1",
        64,
        &["cannot run `sh`"],
    );
}

#[test]
fn root_is_process_1_and_can_drop_its_rights() {
    let Some(project) = scripted("    one_shot: true\n    volumes: ['.:/app']", "exec /app/root")
    else {
        return;
    };
    project.write("root.c", include_str!("root.c"));
    project.shell("cc -static -o root root.c");
    project.expect("sweep --seeds 1..5", 0, &[]);
    // Only root could do this on Linux, so only then is the simulation to blame.
    project.write("run.sh", "chroot /tmp true");
    for (user, code) in [("root", 4), ("app", 3)] {
        project.write(
            "compose.override.yaml",
            &format!("services: {{ app: {{ user: {user}, one_shot: no }} }}"),
        );
        project.expect("replay 1", code, &["not permitted"]);
    }
}

#[test]
fn changes_of_the_root_outlast_faults_and_a_tmpfs_does_not() {
    let script = r#"
test $$ = 1
mkdir /var/run/lock
if [ ! -e /moved ]; then
  exec 3< /data/seed
  echo new > /data/seed
  test "$(cat <&3)" = new
  no rmdir /etc/conf
  mv /etc/conf /moved; sed -i s/a/z/ /moved/a; rm /moved/b; chown -R app /moved
  rm -r /home; mkdir /home
else
  echo '{"sometimes": "it starts again", "condition": true}' >> $STARLING_ASSERTIONS
fi
echo '{"sometimes": "it starts again", "condition": false}' >> $STARLING_ASSERTIONS
test "$(echo $(cat /moved/* /data/seed; ls /home; stat -c %u /moved/a))" = "etc/conf/z new 70"
no ls /etc/conf
exec httpd -f
"#;
    let Some(project) = scripted(
        "    expose: [80]\n    tmpfs: /var/run\n    kill: all\nfaults: [restarts]",
        script,
    ) else {
        return;
    };
    project.expect("sweep --seeds 1..9 --branches 4", 0, &[]);
    project.expect("check-determinism --seeds 1..3", 0, &["deterministic"]);
    project.expect("replay 1 --until 5s --disks disks", 0, &[]);
    assert_eq!(project.shell("cat ../disks/app-1/moved/a"), "etc/conf/z\n");
    project.write("compose.override.yaml", "services: { app: { tmpfs: !reset } }");
    project.expect("sweep --seeds 1..9", 3, &["File exists"]);
    project.write("compose.override.yaml", "services: { app: { read_only: true } }");
    project.expect("replay 1", 3, &["/data/seed: Read-only"]);
}

#[test]
fn a_first_start_is_spared_unless_the_file_asks_for_it() {
    let script =
        "[ -e /begun ] || { touch /begun; sleep 1; echo a > /done; }; grep a /done; exec httpd -f";
    let Some(project) = scripted(
        "    expose: [80]\n    kill: all\nfaults: [crash, power_loss, '${MORE:-none}']",
        script,
    ) else {
        return;
    };
    project.expect("sweep --seeds 1..21", 0, &[]);
    project.expect("MORE=first_start sweep --seeds 1..21", 3, &["grep a /done"]);
}

#[test]
fn a_stop_sends_the_signal_of_the_image_which_process_1_must_handle() {
    let keys = "    stop_grace_period: 3s\n    init: ${INIT:-false}\n    stop_signal: ${SIGNAL:-}\n    scale: 2\nfaults: [rolling_restart]";
    let Some(project) = scripted(keys, "trap 'exit 7' USR1; sleep 999 & wait") else { return };
    project.shell("umoci config --image layout:tiny --config.stopsignal SIGUSR1");
    project.expect("replay 1 -v", 0, &["+ exit 7"]);
    for (variables, seconds) in [("SIGNAL=term", 3.0), ("SIGNAL=15 INIT=true", 0.0)] {
        let trace = project.expect(&format!("{variables} replay 1 -v"), 0, &[]);
        let [asked, ended] = ["process_stop_asked", "node_ended"].map(|event| -> f64 {
            let line = trace.lines().find(|line| line.contains(event)).unwrap();
            line.split_whitespace().next().unwrap().parse().unwrap()
        });
        assert!((ended - asked - seconds).abs() < 1.5, "{variables}: {asked} to {ended}");
    }
}

#[test]
fn a_port_of_the_image_must_open_again_only_if_it_ever_did() {
    let Some(project) = scripted("faults: [restarts]", "exec sleep 999") else { return };
    project.shell("umoci config --image layout:tiny --config.exposedports 80/tcp");
    project.expect("sweep --seeds 1..5", 0, &[]);
    project.write("run.sh", "mkdir /lock && exec httpd -f; exec sleep 999");
    project.expect("doctor", 0, &["ok         service app\n"]);
    project.expect("sweep --seeds 1..5", 2, &["[progress]", "File exists"]);
    project.write("compose.override.yaml", "services: { app: { ports: ['80:81'] } }");
    project.expect("doctor", 1, &["app-1:81"]);
}

#[test]
fn a_run_with_an_image_has_neither_other_files_nor_other_variables() {
    let Some(project) =
        Project::with_image("services: { app: { image: 'oci:layout', environment: [NAMED] } }")
    else {
        return;
    };
    // The simulated kernel follows this link, so only the real one can refuse it.
    project.shell(LINKS);
    let script = "scripts: { read: cat site/host }";
    project
        .write("starling.yml", &format!("services: {{ app: {{ command: sleep 999 }} }}\n{script}"));
    project.expect("replay 1", 0, &[]);
    project.write("starling.yml", &format!("include: compose.yaml\n{script}"));
    let has_landlock = !project.expect("plan 1", 0, &[]).contains("no Landlock");
    for line in ["replay 1", "sweep --seeds 1..2", "doctor"] {
        assert_eq!(
            project.expect(line, has_landlock.into(), &[]).contains("Permission denied"),
            has_landlock
        );
    }

    // It waits for its plan, which is a pipe.
    project.shell("mkfifo plan");
    let mut waiting = Command::new("sh")
        .args(["-c", "exec \"$0\" replay plan 9< ../private", env!("CARGO_BIN_EXE_starling-test")])
        .env_clear()
        .envs([("NAMED", "a"), ("PASSWORD", "b")])
        .current_dir(project.path(""))
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let seen = project
        .shell(&format!("exec 3> plan; cd /proc/{}; cat environ; readlink fd/*", waiting.id()));
    waiting.wait().unwrap();
    assert!(
        seen.contains("NAMED=a") && !seen.contains("PASSWORD") && !seen.contains("private"),
        "{seen}"
    );
}

#[test]
fn explore_forks_a_confined_run() {
    let keys = "workload: { protocol: http, target: 'app:80', requests: { get: GET /data/seed } }";
    let Some(project) = scripted(keys, "exec httpd -f -h /") else { return };
    project.expect(
        "explore -v",
        0,
        &["app dies before the response", " 0 inconclusive, 0 left out"],
    );
}

#[test]
fn modes_sockets_input_and_times_are_as_in_docker() {
    let keys = "    one_shot: true\n    stdin_open: true\n    stop_grace_period: '0'\n    volumes: ['./keys:/keys']";
    let script = r#"
test "$(echo $(stat -c %a /keys /keys/*))" = "700 600 640 644 755 666"
timeout 2 cat && exit 1
touch /now; test /now -nt /bin/busybox
httpd -p 127.0.0.1:81; httpd -p 82; sleep 9 | nc 127.0.0.1 81 &
sleep 1
grep ' 0100007F:0051 00000000:0000 0A ' /proc/net/tcp
grep ' 0100007F:0051 0100007F:.... 01 ' /proc/self/net/tcp
netstat -ltn | grep ':::82 .*LISTEN'
no grep :0052 /proc/net/tcp /proc/net/udp /proc/net/udp6 /proc/net/unix
"#;
    let Some(project) = scripted(keys, script) else { return };
    project.shell("mkdir -m 700 keys; for mode in 600 640 664 775 666; do install -m $mode /dev/null keys/$((n = ${n:-0} + 1)); done");
    project.expect("replay 1", 0, &[]);
    project.write("compose.override.yaml", "date: 2020-01-01");
    project.expect("replay 1", 3, &["test /now -nt"]);
}

#[test]
fn hooks_run_at_starts_and_stops_but_not_at_crashes() {
    let keys = r#"    user: app
    kill: all
    post_start:
      - { command: 'sh -c "chown app . && echo post_start $$HOME $$A $$PWD"', user: root, working_dir: /data, environment: [A=a] }
      - command: ${MORE:-true}
    pre_stop: [{ command: [sh, -c, 'sleep 2; touch /data/drained; echo pre_stop'] }, { command: 'false' }]
faults: ['${FAULT}']"#;
    let script = "set +x; trap 'rm /data/drained && echo stopped; exit' TERM; echo started; sleep 999 & wait";
    let Some(project) = scripted(keys, script) else { return };
    let counts = |fault: &str| {
        let trace = project.expect(&format!("FAULT={fault} replay 2 -v"), 0, &[]);
        [
            " started\n",
            " post_start /root a /data\n",
            " pre_stop\n",
            "`pre_stop` ends with exit code 1",
            " stopped\n",
        ]
        .map(|line| trace.matches(line).count())
    };
    let [starts, rest @ ..] = counts("crash");
    assert!(starts > 1 && rest == [1, 0, 0, 0], "{starts} {rest:?}");
    let [starts, rest @ ..] = counts("rolling_restart");
    assert!(
        starts > 1 && rest == [starts, starts - 1, starts - 1, starts - 1],
        "{starts} {rest:?}"
    );
    project.expect(
        "FAULT=none MORE=false doctor",
        1,
        &["`post_start` in line 11 ends with exit code 1"],
    );
    // It fails from the second start on.
    let line = "FAULT=rolling_restart MORE='mkdir /data/once' replay 2";
    project.expect(line, 2, &["[progress]", "`post_start` in line 11", "File exists"]);
}

#[test]
fn the_line_of_the_error_leaves_out_a_service_that_needs_the_engine() {
    let Some(project) = Project::with_image(
        "services:
  proxy: { image: none, volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro'], deploy: { replicas: 1 } }
  app: { image: 'oci:layout', depends_on: [proxy] }",
    ) else {
        return;
    };
    let error = project.expect("doctor", 64, &["compose.yaml:2: `proxy` needs the socket"]);
    project.write("compose.override.yaml", error.split_once("file: ").unwrap().1);
    project.expect("doctor", 0, &["ok         service app"]);
}
