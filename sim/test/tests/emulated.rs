//! Runs under qemu-user have their native digests. `QEMU_USER` is the path of `qemu-x86_64`. The
//! job `emulated` of the nightly workflow installs it, and the other packages.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::process::Command;
use std::time::Instant;

const PROGRAM: &str = env!("CARGO_BIN_EXE_starling-test");
const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");

/// Asserts the exit code of a shell's `line`, and returns its output. `$TEST` is the program.
fn run(folder: &Path, line: &str, code: i32) -> String {
    let mut shell = Command::new("sh");
    let output =
        shell.args(["-euc", line]).env("TEST", PROGRAM).current_dir(folder).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}:\n{text}");
    text
}

/// Runs the program with `arguments` natively and emulated. Prints what the emulator costs.
fn both(name: &str, folder: &Path, arguments: &str, code: i32) -> [String; 2] {
    let started = Instant::now();
    let native = run(folder, &format!(r#""$TEST" {arguments}"#), code);
    let native_time = started.elapsed();
    let emulated = run(folder, &format!(r#""$QEMU_USER" "$TEST" {arguments}"#), code);
    let ratio = (started.elapsed() - native_time).div_duration_f64(native_time);
    eprintln!("{name}: {native_time:.1?} natively, {ratio:.0} times that emulated");
    [native, emulated]
}

#[test]
fn the_doctor_accepts_the_emulator() {
    let [_, emulated] = both("doctor", PACKAGE.as_ref(), "doctor --host", 0);
    assert!(emulated.contains("other hosts (qemu-user)"), "{emulated}");
}

#[test]
fn servers_in_each_language_have_their_native_digests() {
    const FILE: &str = "
services:
  app: { command: COMMAND, working_dir: /data, volumes: ['JAVA:JAVA:ro'] }
workload:
  model: register
  protocol: http
  target: app:8080
  rate: 3
  requests: { read: 'GET /{{key}}', write: 'PUT /{{key}}/{{value}}' }
duration: 20s
faults: [crash, pause]";
    let file = FILE.replace("JAVA", run(PACKAGE.as_ref(), "ls -d /etc/java-*-openjdk", 0).trim());
    for (source, build, command) in [
        ("server.py", "", "/usr/bin/python3 /app/server.py FULL"),
        ("server.go", "go build server.go", "/app/server"),
        ("server.mjs", "", "node /app/server.mjs"),
        ("Server.java", "javac Server.java", "java -cp /app Server"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let write = |name, text: String| std::fs::write(folder.path().join(name), text).unwrap();
        let text = std::fs::read_to_string(format!("{PACKAGE}/../guest/tests/languages/{source}"));
        // To this workload, an empty body means that there is no value.
        write(source, text.unwrap().replace("\"none\"", "\"\""));
        write("starling.yml", file.replace("COMMAND", command));
        run(folder.path(), build, 0);
        let sweep = "sweep --seeds 1..7 -j1 --digests --seed-limit 20m";
        let [native, emulated] = both(source, folder.path(), sweep, 0).map(|text| {
            let is_digest = |line: &&str| line.len() == 34 && line.starts_with(char::is_numeric);
            Vec::from_iter(text.lines().filter(is_digest).map(str::to_owned))
        });
        assert_eq!(native.len(), 6, "{source}");
        assert_eq!(native, emulated, "{source}");
    }
}

/// PostgreSQL and nginx fork.
#[test]
fn the_failure_of_a_compose_stack_replays_from_its_bundle() {
    let [ci, laptop] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    run(ci.path(), &format!("cp '{PACKAGE}'/examples/compose/*.* .; ./images.sh"), 0);
    run(ci.path(), r#"STARLING_CACHE=cache "$TEST" sweep --seeds 1..31 -j1"#, 1);
    run(ci.path(), r#"STARLING_CACHE=cache "$TEST" bundle target/sim-failures/*.json -o a"#, 0);
    std::fs::rename(ci.path().join("a"), laptop.path().join("a.tar.gz")).unwrap();
    drop(ci);
    run(laptop.path(), r#""$TEST" plan a.tar.gz"#, 0);
    for text in both("compose", laptop.path(), "replay a.tar.gz", 1) {
        assert!(text.contains("as recorded, so this is the same run"), "{text}");
    }
}

#[test]
fn an_endless_loop_fails_after_ten_times_its_limit() {
    let folder = tempfile::tempdir().unwrap();
    let file = "services: { app: { command: [sh, -c, 'while :; do :; done'], spin_limit: 1s } }";
    std::fs::write(folder.path().join("starling.yml"), file).unwrap();
    let started = Instant::now();
    let text = run(folder.path(), r#""$QEMU_USER" "$TEST" replay 1"#, 3);
    assert!(text.contains("spin_limit") && started.elapsed().as_secs() >= 10, "{text}");
}
