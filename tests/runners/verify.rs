//! `cargo verify` runs all checks, quick ones first.
//!
//! CI runs it, and developers do before a commit. Each step is a cargo command. A failing step
//! prints its command and its output. `cargo verify NAME …` runs only these steps, and `cargo
//! verify --list` lists all steps. With `--keep-going`, a failing step does not end the run.
//!
//! A test that lacks a program prints `SKIPPED: ` and what to install. Each step lists these, and
//! with `CI=true` it fails.
#![expect(clippy::print_stdout, reason = "a command-line program")]

mod background;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, IsTerminal, Write};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use background::Background;

/// A step is stuck if it prints nothing and its processes hardly use the processor for this long. A
/// step that works may be silent for longer.
const STUCK_AFTER: Duration = Duration::from_secs(600);

/// Time between two checks whether a silent step uses the processor.
const CHECK_WORK_EVERY: Duration = Duration::from_secs(60);

/// Least processor time between two checks that counts as work. A hanging test uses less: its nodes
/// still send heartbeats. A process that shares a core with fifteen others gets more.
const WORK_S_MIN: f64 = 2.0;

/// Time between two checks whether a step has ended.
const CHECK_END_EVERY: Duration = Duration::from_millis(200);

/// One step of the verification.
struct Step {
    name: &'static str,
    what: &'static str,
    cargo: Vec<String>,
    check: Check,
}

impl Step {
    /// Makes its command report all failures, not only the first.
    fn keep_going(&mut self) {
        let (at, flag) = match (self.cargo[0].as_str(), self.name) {
            ("test" | "programs", _) => (1, "--no-fail-fast"),
            ("clippy" | "check" | "doc", _) => (1, "--keep-going"),
            (_, "sweep") => (self.cargo.len(), "--keep-going"),
            _ => return,
        };
        self.cargo.insert(at, flag.to_owned());
    }

    /// The command that builds for this step and runs nothing. `None` if it has nothing of its own
    /// to build, or builds in the usual folder, whose lock other steps need.
    fn build(&self) -> Option<Vec<String>> {
        let is_elsewhere = |word: &String| word.contains("target-dir") || word == "programs";
        let only_build = match self.cargo[0].as_str() {
            "test" | "programs" => Some("--no-run".to_owned()),
            "check" => None,
            _ => return None,
        };
        let words = self.cargo.iter().cloned().chain(only_build).collect();
        self.cargo.iter().any(is_elsewhere).then_some(words)
    }
}

/// What a step needs to pass, besides exit status 0.
enum Check {
    /// Nothing else.
    Succeeds,
    /// At least one test ran.
    CountsTests,
    /// The output names none of these packages.
    NamesNoneOf(&'static [&'static str]),
    /// Nothing else, and the output is shown.
    Shows,
}

/// Packages that must not be in the production build: the simulator, and sources of randomness or
/// time that the runtime facade does not control.
const NOT_IN_PRODUCTION: &[&str] = &[
    "madsim",
    "madsim-tokio",
    "starling-world",
    "turmoil",
    "turmoil-fs",
    "getrandom v0.2",
    "fastrand",
    "ahash",
    "async-std",
    "smol",
    "rayon",
];

/// The packages of the store. Those that are not named depend on one of these.
const STORE: &[&str] =
    &["starling-api", "starling-cryptography", "starling-domain", "starling-http1"];

/// Options of the alias `cargo sim`.
const SIM: [&str; 6] = [
    "--config",
    "build.rustflags=['--cfg','madsim']",
    "--config",
    "build.target-dir='target/sim'",
    "--profile",
    "sim",
];

/// Options for the crates that are no part of the workspace. They share their dependencies.
const OUTSIDE: &str = "--config build.rustflags=['--cfg','fuzzing'] --target-dir target/outside";

/// The step whose tests mostly wait for nodes. Later steps are built in the meantime.
const BUILD_AHEAD_FROM: &str = "test";

fn steps() -> Vec<Step> {
    let step = |name, what, words: &str, check| Step {
        name,
        what,
        cargo: words.split_whitespace().map(str::to_owned).collect(),
        check,
    };
    let in_sim = |mut step: Step| {
        step.cargo.splice(1..1, SIM.map(str::to_owned));
        step
    };
    let outside = |name, what, folder: &str, options: &str| {
        let words =
            format!("check -q --manifest-path tests/{folder}/Cargo.toml {options} {OUTSIDE}");
        step(name, what, &words, Check::Succeeds)
    };
    vec![
        step("format", "rustfmt", "fmt --all --check", Check::Succeeds),
        step(
            "tree",
            "the production build holds no simulation code",
            "tree -p starling-node -e normal --prefix none",
            Check::NamesNoneOf(NOT_IN_PRODUCTION),
        ),
        step(
            "harness",
            "the harness holds no code of the store",
            "tree -p starling-harness -p starling-guest -p starling-test -e normal --prefix none \
             --config build.rustflags=['--cfg','madsim']",
            Check::NamesNoneOf(STORE),
        ),
        step(
            "lint",
            "clippy, real world, with the failure detectors for comparison",
            "clippy -q --workspace --all-targets --features starling-sim/compare -- -D warnings",
            Check::Succeeds,
        ),
        in_sim(step(
            "lint-sim",
            "clippy, simulated world",
            "clippy -q --workspace --all-targets -- -D warnings",
            Check::Succeeds,
        )),
        step("docs", "rustdoc, every link", "doc -q --workspace --no-deps", Check::Succeeds),
        step(
            "test",
            "unit tests, real sockets and files",
            "test --workspace --exclude starling-sim",
            Check::CountsTests,
        ),
        step(
            "no-world",
            "the simulator, built without its world",
            "test --workspace --test command",
            Check::CountsTests,
        ),
        step(
            "aws-lc",
            "encryption with the other cryptography",
            "test -p starling-cryptography -p starling-domain -p starling-rpc \
             --features starling-cryptography/aws-lc-rs --lib -- every_other_library tls:: seal",
            Check::CountsTests,
        ),
        in_sim(step(
            "test-sim",
            "tests in the simulated world",
            "test -p starling-world -p starling-harness -p starling-guest -p starling-sim \
             -p starling-test -p starling-tests",
            Check::CountsTests,
        )),
        step("corpus", "regression plans in seeds/", "sim corpus", Check::Shows),
        step(
            "mutants",
            "planted bugs are still found",
            "sim mutants --quick --seeds 64",
            Check::Shows,
        ),
        step("sweep", "seeds 1 to 200", "sim sweep --seeds 1..201 --floors", Check::Shows),
        step(
            "guests",
            "axum with SQLite, unmodified",
            "programs -p sqlite-example",
            Check::CountsTests,
        ),
        step(
            "shipped",
            "the program and its clients as guests",
            "shipped --smoke",
            Check::Succeeds,
        ),
        outside("fuzz", "the fuzz targets compile", "fuzz", "--no-default-features"),
        outside("engines", "the benchmark of engines compiles", "engine_bench", "--all-features"),
        outside("peers", "the benchmark of other stores compiles", "peer_bench", ""),
    ]
}

fn main() -> ExitCode {
    let mut names: Vec<String> = std::env::args().skip(1).collect();
    let keep_going = names.extract_if(.., |name| name == "--keep-going").count() > 0;
    let all = steps();
    if names.iter().any(|name| name == "--list") {
        for step in &all {
            println!("{:10} {}: cargo {}", step.name, step.what, step.cargo.join(" "));
        }
        return ExitCode::SUCCESS;
    }
    if let Some(unknown) = names.iter().find(|name| all.iter().all(|step| step.name != **name)) {
        println!("there is no step {unknown}: see cargo verify --list");
        return ExitCode::from(64);
    }
    let mut chosen: Vec<Step> =
        all.into_iter().filter(|s| names.is_empty() || names.iter().any(|n| n == s.name)).collect();
    if keep_going {
        chosen.iter_mut().for_each(Step::keep_going);
    }
    let started = Instant::now();
    let (passed, failed) = run_all(&chosen, keep_going);
    println!();
    for step in &failed {
        println!("{} failed. By hand: cargo {}", step.name, quoted(&step.cargo));
    }
    if failed.is_empty() {
        println!("verified in {} s", started.elapsed().as_secs());
    }
    println!("{passed} passed, {} failed", failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs the steps. Returns the number of tests that passed, and the steps that failed.
fn run_all(steps: &[Step], keep_going: bool) -> (u64, Vec<&Step>) {
    let (mut passed, mut failed) = (0, Vec::new());
    let mut _ahead = None;
    for (at, step) in steps.iter().enumerate() {
        if step.name == BUILD_AHEAD_FROM {
            _ahead = Some(Background::start(steps[at..].iter().filter_map(Step::build).collect()));
        }
        match run(step, at + 1, steps.len()) {
            Ok(tests) => passed += tests,
            Err(report) => {
                println!("{report}");
                failed.push(step);
                if !keep_going {
                    break;
                }
            }
        }
    }
    (passed, failed)
}

fn quoted(words: &[String]) -> String {
    let quote = |w: &String| if w.contains(['[', '\'']) { format!("\"{w}\"") } else { w.clone() };
    words.iter().map(quote).collect::<Vec<_>>().join(" ")
}

fn set_variables(cargo: &mut Command) {
    // RUSTFLAGS would override the simulator's flags.
    cargo.env_remove("RUSTFLAGS").env("INSTA_UPDATE", "no");
    cargo.env("RUSTDOCFLAGS", "-D warnings").env("CARGO_TERM_COLOR", "never");
}

/// Runs one step. Returns the number of tests that passed, or the output of a failed step.
fn run(step: &Step, at: usize, of: usize) -> Result<u64, String> {
    let head = format!("[{at}/{of}] {:9} {}", step.name, step.what);
    let shows = matches!(step.check, Check::Shows);
    print!("{head} … {}", if shows { "\n" } else { "" });
    flush();
    let started = Instant::now();
    let mut cargo = Command::new(env!("CARGO"));
    set_variables(cargo.args(&step.cargo));
    if shows {
        let status = cargo.status().map_err(|e| format!("cargo cannot be run: {e}"))?;
        let seconds = started.elapsed().as_secs();
        println!("{head}: {} ({seconds} s)", if status.success() { "ok" } else { "FAILED" });
        return if status.success() { Ok(0) } else { Err(String::new()) };
    }
    let (output, success) = capture(&mut cargo, &head)?;
    let seconds = started.elapsed().as_secs();
    let skipped = skips(&output);
    let is_ci = std::env::var_os("CI").is_some_and(|value| value == "true");
    let verdict = match success {
        true if is_ci && !skipped.is_empty() => Err("with CI=true, no test may skip".to_owned()),
        true => judge(step, &output),
        false => Err(output),
    };
    match &verdict {
        Ok(0) => println!("ok ({seconds} s)"),
        Ok(tests) => println!("ok, {tests} tests ({seconds} s)"),
        Err(_) => println!("FAILED ({seconds} s)"),
    }
    for why in skipped {
        println!("    skipped: {why}");
    }
    verdict
}

/// The reasons for which tests skipped, each once. Tests run at the same time, so one may begin in
/// the middle of a line.
fn skips(output: &str) -> BTreeSet<String> {
    output.lines().filter_map(|line| Some(line.split_once("SKIPPED: ")?.1.to_owned())).collect()
}

/// Runs a command and returns its output. On a terminal, shows its latest line meanwhile. Kills a
/// command that is stuck for [`STUCK_AFTER`]. Its output then shows which tests never ended.
fn capture(command: &mut Command, head: &str) -> Result<(String, bool), String> {
    let (reader, writer) = std::io::pipe().map_err(|e| format!("no pipe: {e}"))?;
    let second = writer.try_clone().map_err(|e| format!("no pipe: {e}"))?;
    let spawned = command.stdin(Stdio::null()).stdout(writer).stderr(second).spawn();
    let mut child = spawned.map_err(|e| format!("cargo cannot be run: {e}"))?;
    // Close the command's ends of the pipe. Else reading never ends.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let (sender, lines) = mpsc::channel();
    // Not joined: a process that runs longer than cargo may keep the pipe open.
    std::thread::spawn(move || {
        let mut lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
        lines.all(|line| sender.send(String::from_utf8_lossy(&line).into_owned()).is_ok())
    });
    let terminal = std::io::stdout().is_terminal();
    let mut output = String::new();
    let mut ended = None;
    let mut worked_at = Instant::now();
    let mut looked_at = worked_at;
    let mut work = BTreeMap::new();
    let status = loop {
        match lines.recv_timeout(CHECK_END_EVERY) {
            Ok(line) => {
                worked_at = Instant::now();
                if terminal && !line.trim().is_empty() {
                    let short: String = line.trim().chars().take(60).collect();
                    print!("\r\x1b[K{head} … {short}");
                    flush();
                }
                output.push_str(&line);
                output.push('\n');
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => {
                break child.wait().map_err(|e| format!("cargo was lost: {e}"))?;
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        if let Some(status) = ended {
            break status;
        }
        ended = child.try_wait().map_err(|e| format!("cargo was lost: {e}"))?;
        if looked_at.elapsed() >= CHECK_WORK_EVERY {
            looked_at = Instant::now();
            let now = descendants(&processes(), child.id());
            if is_work(&work, &now) {
                worked_at = looked_at;
            }
            work = now;
        }
        if worked_at.elapsed() >= STUCK_AFTER {
            output.push_str(&end_stuck(&mut child));
            worked_at = Instant::now();
        }
    };
    if terminal {
        print!("\r\x1b[K{head} … ");
    }
    Ok((output, status.success()))
}

/// Lists all processes of this machine, one a line: id, parent's id, processor time.
fn processes() -> String {
    let listed = Command::new("ps").args(["-A", "-o", "pid=,ppid=,time="]).output();
    listed.map(|listed| String::from_utf8_lossy(&listed.stdout).into_owned()).unwrap_or_default()
}

/// All descendants of the process `root`, with their processor time in seconds.
fn descendants(processes: &str, root: u32) -> BTreeMap<u32, f64> {
    let row = |line: &str| {
        let mut words = line.split_whitespace();
        let pid: u32 = words.next()?.parse().ok()?;
        let parent: u32 = words.next()?.parse().ok()?;
        Some((pid, parent, seconds(words.next()?)))
    };
    let rows: Vec<(u32, u32, f64)> = processes.lines().filter_map(row).collect();
    let mut found = BTreeMap::new();
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        for &(pid, _, worked_s) in rows.iter().filter(|row| row.1 == parent) {
            if found.insert(pid, worked_s).is_none() {
                parents.push(pid);
            }
        }
    }
    found
}

/// Parses a processor time: `1-02:03:04` (Linux) or `3:04.50` (macOS).
fn seconds(time: &str) -> f64 {
    let number = |text: &str| text.parse::<f64>().unwrap_or(0.0);
    let (days, clock) = time.split_once('-').unwrap_or(("0", time));
    let today = clock.split(':').fold(0.0, |sum, part| sum * 60.0 + number(part));
    number(days) * 86_400.0 + today
}

/// True if the processes of a step used the processor between two checks. Cargo without any process
/// waits for another cargo that has locked the folder. That does not count as stuck.
fn is_work(before: &BTreeMap<u32, f64>, now: &BTreeMap<u32, f64>) -> bool {
    let others = !before.keys().eq(now.keys());
    let worked = |(pid, worked_s): (&u32, &f64)| worked_s - before.get(pid).unwrap_or(&0.0);
    now.is_empty() || others || now.iter().map(worked).sum::<f64>() >= WORK_S_MIN
}

/// Kills the program that cargo waits for, so that cargo reports it and ends. If there is none,
/// kills cargo. Returns a line for the output.
fn end_stuck(cargo: &mut Child) -> String {
    let its_child = ["-KILL", "-P", &cargo.id().to_string()];
    let ended = Command::new("pkill").args(its_child).status().is_ok_and(|status| status.success());
    let killed = if ended { "its program was killed" } else { "cargo was killed" };
    if !ended {
        // Fails only if cargo has just ended.
        let _gone = cargo.kill();
    }
    format!(
        "\nstuck: no output and no work for {} minutes, so {killed}\n",
        STUCK_AFTER.as_secs() / 60
    )
}

fn judge(step: &Step, output: &str) -> Result<u64, String> {
    match &step.check {
        Check::Succeeds | Check::Shows => Ok(0),
        Check::CountsTests => {
            let count = |line: &str| {
                let rest = line.strip_prefix("test result: ok. ")?;
                rest.split_once(" passed")?.0.parse::<u64>().ok()
            };
            match output.lines().filter_map(count).sum() {
                0 => Err(format!("{output}\nno test ran")),
                tests => Ok(tests),
            }
        }
        Check::NamesNoneOf(banned) => {
            let named = |line: &str| {
                banned.iter().any(|ban| {
                    line == *ban
                        || line.starts_with(&format!("{ban} "))
                        || (ban.contains(' ') && line.starts_with(ban))
                })
            };
            let found: Vec<&str> = output.lines().filter(|line| named(line)).collect();
            if found.is_empty() { Ok(0) } else { Err(format!("not allowed here: {found:?}")) }
        }
    }
}

fn flush() {
    // The checks go on if the terminal is closed.
    let _closed = std::io::stdout().flush();
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = "
        1 0 9-00:00:00
       10 1 00:00:05
       11 10 00:01:00
       12 11 00:10:00
       20 1 05:00:00
    ";

    #[test]
    fn silent_step_works_while_its_processes_use_the_processor() {
        let check = |text: &str| descendants(text, 10);
        let before = check(BEFORE);
        assert_eq!(before, BTreeMap::from([(11, 60.0), (12, 600.0)]));
        assert!(
            !is_work(&before, &check(&BEFORE.replace("05:00:00", "05:01:00"))),
            "a process of another program"
        );
        assert!(!is_work(&before, &check(&BEFORE.replace("00:10:00", "00:10:01"))), "heartbeats");
        assert!(is_work(&before, &check(&BEFORE.replace("00:10:00", "00:10:04"))));
        assert!(is_work(&before, &check(&BEFORE.replace("12 11", "13 11"))), "the next program");
        assert!(is_work(&before, &check("10 1 00:00:05")), "cargo waits for a lock");
    }

    #[test]
    fn builds_ahead_run_no_test_and_leave_the_usual_folder_alone() {
        let ahead = |step: &Step| Some((step.name, step.build()?));
        let builds: BTreeMap<_, _> = steps().iter().filter_map(ahead).collect();
        assert!(builds.keys().eq(&["engines", "fuzz", "guests", "peers", "test-sim"]));
        for words in builds.values() {
            assert!(words[0] == "check" || words.ends_with(&["--no-run".to_owned()]), "{words:?}");
        }
    }

    #[test]
    fn keep_going_reports_each_failing_step() {
        let steps = ["--wrong", "--version", "--wrong-too"].map(|name| Step {
            name,
            what: "",
            cargo: vec![name.to_owned()],
            check: Check::Succeeds,
        });
        let failed =
            |keep_going| Vec::from_iter(run_all(&steps, keep_going).1.iter().map(|s| s.name));
        assert_eq!(failed(false), ["--wrong"]);
        assert_eq!(failed(true), ["--wrong", "--wrong-too"]);
    }

    #[test]
    fn each_reason_to_skip_is_listed_once() {
        let output =
            "test a ... ok\nSKIPPED: no nginx\ntest b ... SKIPPED: no npm\nSKIPPED: no nginx\n";
        assert_eq!(Vec::from_iter(skips(output)), ["no nginx", "no npm"]);
    }

    #[test]
    fn processor_times_of_linux_and_macos_are_parsed() {
        assert_eq!(["1-02:03:04", "3:04.50", "00:00:07"].map(seconds), [93_784.0, 184.5, 7.0]);
    }
}
