//! Compares a test suite that others wrote in a guest and on the real kernel.
//!
//! A runner prints `@@ begin TEST` and `@@ end TEST RESULT` for each test, and then `@@ done`.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};

/// In a process that simulates: the module, and the tests of it to run.
pub(crate) const WANTED: &str = "STARLING_SUITE_WANTED";

/// The result of each test: `ok`, or what went wrong.
type Results = BTreeMap<String, String>;

/// Prints a table, and asserts that `percent` of the tests pass. `runner` gives the command for a
/// module on the real kernel, which starts as root of a new network namespace.
pub(crate) fn compare(modules: &str, percent: usize, runner: fn(&str) -> Vec<String>) {
    let (mut passed, mut all) = (0, 0);
    for module in modules.split_whitespace() {
        let results = in_a_guest(module, on_the_kernel(module, runner(module)));
        let good = results.values().filter(|result| *result == "ok").count();
        println!("{module:16} {good:4} of {:4}", results.len());
        for (test, result) in results.iter().filter(|(_, result)| *result != "ok") {
            println!("    {test}: {result}");
        }
        (passed, all) = (passed + good, all + results.len());
    }
    println!("{passed} of {all} pass");
    assert!(passed * 100 >= all * percent);
}

/// The tests of `module` that pass. The list is kept until the build folder is cleaned.
fn on_the_kernel(module: &str, runner: Vec<String>) -> Vec<String> {
    let kept =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("suite-{}", module.replace('/', "-")));
    if !kept.exists() {
        let (folder, mut command) = (tempfile::tempdir().unwrap(), Command::new("unshare"));
        command.args(["--map-root-user", "--net"]).args(runner);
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
