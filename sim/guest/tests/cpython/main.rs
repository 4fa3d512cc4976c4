//! CPython's own tests of files, sockets, threads and processes. Nearly all that pass on the real
//! kernel must pass in a guest. It takes minutes, so `cargo test` leaves it out:
//!
//! ```sh
//! RUSTFLAGS='--cfg madsim' cargo test -p starling-guest --test cpython -- --nocapture
//! ```
//!
//! It needs Debian's `libpython3.11-testsuite` for `/usr/bin/python3`, and `unshare`: on the real
//! kernel the tests run in a network namespace that has only loopback. `STARLING_CPYTHON` may name
//! some of the modules.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::print_stdout, reason = "it prints a table")]

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use starling_guest::{Guests as _, Program};
use starling_harness::Faults;
use starling_harness::testing::Test;

const PYTHON: &str = "/usr/bin/python3";
const RUNNER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cpython/runner.py");

const MODULES: &str = "test_epoll test_fcntl test_file test_fileio test_glob test_mmap test_os \
    test_pathlib test_poll test_posix test_posixpath test_select test_selectors test_shutil \
    test_socket test_stat test_subprocess test_tempfile test_thread test_threading \
    test_time";

const PASSING_PERCENT_MIN: usize = 97;

/// In a process that simulates: the module, and the tests of it to run.
const WANTED: &str = "STARLING_CPYTHON_WANTED";

/// The result of each test: `ok`, or what went wrong.
type Results = BTreeMap<String, String>;

#[test]
fn tests_that_pass_on_the_kernel_pass_in_a_guest() {
    if let Ok(wanted) = std::env::var(WANTED) {
        return simulate(wanted);
    }
    let (mut passed, mut all) = (0, 0);
    for module in std::env::var("STARLING_CPYTHON").unwrap_or(MODULES.into()).split_whitespace() {
        let results = in_a_guest(module, on_the_kernel(module));
        let good = results.values().filter(|result| *result == "ok").count();
        println!("{module:16} {good:4} of {:4}", results.len());
        for (test, result) in results.iter().filter(|(_, result)| *result != "ok") {
            println!("    {test}: {result}");
        }
        (passed, all) = (passed + good, all + results.len());
    }
    println!("{passed} of {all} pass");
    assert!(passed * 100 >= all * PASSING_PERCENT_MIN);
}

fn simulate(wanted: String) {
    let path = concat!(module_path!(), "::tests_that_pass_on_the_kernel_pass_in_a_guest");
    Test { path, manifest_folder: env!("CARGO_MANIFEST_DIR"), seeds: 1 }.run(|sim| {
        let (module, tests) = wanted.split_once(' ').unwrap();
        let program = Program::new(PYTHON).file("/app/runner.py", include_str!("runner.py"));
        let program =
            program.file("/app/tests", tests).args(["/app/runner.py", module, "/app/tests"]);
        // Tests crash their children on purpose.
        sim.program("python", 1, move |_| program.clone().env("LANG", "C.UTF-8").may_exit());
        sim.faults(Faults::none());
        sim.length(Duration::from_secs(3_600));
    });
}

/// The tests of `module` that pass. The list is kept until the build folder is cleaned.
fn on_the_kernel(module: &str) -> Vec<String> {
    let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("cpython-{module}"));
    if !kept.exists() {
        let (folder, mut command) = (tempfile::tempdir().unwrap(), Command::new("unshare"));
        command.args(["--map-root-user", "--net", PYTHON, RUNNER, "--isolated", module]);
        command.env_clear().env("PATH", "/usr/bin:/bin").env("LANG", "C.UTF-8");
        let output = command.current_dir(folder.path()).stdin(Stdio::null()).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let passed = results(&text, "").into_iter().filter(|(_, result)| result == "ok");
        let passed: Vec<String> = passed.map(|(test, _)| test).collect();
        assert!(text.contains("@@ done") && !passed.is_empty(), "{module} on the kernel:\n{text}");
        std::fs::write(&kept, passed.join(" ")).unwrap();
    }
    std::fs::read_to_string(kept).unwrap().split(' ').map(str::to_owned).collect()
}

/// A test that ends the run fails, and a new run goes on with the others.
fn in_a_guest(module: &str, mut left: Vec<String>) -> Results {
    let mut all = Results::new();
    while !left.is_empty() {
        let (folder, program) = (tempfile::tempdir().unwrap(), std::env::current_exe().unwrap());
        let mut command = Command::new(program);
        command.arg("--nocapture").env(WANTED, format!("{module} {}", left.join(" ")));
        let output = command.env("STARLING_SIM", "replay 1 -v").current_dir(folder.path()).output();
        let text = String::from_utf8_lossy(&output.unwrap().stdout).into_owned();
        let verdict = text.lines().skip_while(|line| !line.starts_with("1: ")).nth(2);
        let end = format!("the run ends: {}", verdict.unwrap_or("the process is gone").trim());
        let mut found = results(&text, &end);
        found.retain(|test, _| left.contains(test));
        if found.is_empty() || text.contains("@@ done") {
            let why = if text.contains("@@ done") { "it is not run" } else { &end };
            all.extend(left.drain(..).map(|test| (test, why.to_owned())));
        }
        left.retain(|test| !found.contains_key(test));
        all.extend(found);
    }
    all
}

/// What the runner has printed. A test that has begun and not ended has the result `unfinished`.
fn results(text: &str, unfinished: &str) -> Results {
    let mut results = Results::new();
    for (_, line) in text.lines().filter_map(|line| line.split_once("@@ ")) {
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["begin", test] => results.insert(test.to_owned(), unfinished.to_owned()),
            ["end", test, result] => results.insert(test.to_owned(), result.to_owned()),
            _ => None,
        };
    }
    results
}
