//! `cargo verify` runs the lints and tests, quick ones first.
//!
//! CI runs it, and developers do before a commit. Each step is a cargo command. A failing step
//! prints its command and its output. [`USAGE`] has the options.
//!
//! It begins by naming the programs that are missing, and with `CI=true` it fails there. A test
//! that lacks something prints `SKIPPED: ` and the reason. Each step lists these, and with
//! `CI=true` it fails.

mod background;
mod choice;
mod cpu;
mod preflight;
mod progress;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use starling_runners::needs;

use background::Background;
use choice::{Choice, USAGE};
use preflight::Preflight;
use progress::Progress;
use steps::{Check, Step, Tier, steps};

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

/// `.ci/run` sets this, since `--rest` follows `--quick` there. Both then share one build.
const REST_FOLLOWS: &str = "VERIFY_REST_FOLLOWS";

fn main() -> ExitCode {
    let choice = match Choice::parse(std::env::args().skip(1)) {
        Ok(choice) => choice,
        Err(problem) => {
            println!("{problem}\n{USAGE}");
            return ExitCode::from(64);
        }
    };
    let mut steps = steps();
    if choice.helps {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    if choice.lists {
        for step in &steps {
            let when = match step.tier {
                Tier::Quick => " (also with --quick)",
                Tier::Usual => "",
                Tier::Extra => " (with --all)",
            };
            println!("{:10} {}{when}: cargo {}", step.name, step.what, quoted(&step.cargo));
        }
        return ExitCode::SUCCESS;
    }
    steps.retain(|step| choice.has(step));
    if choice.keep_going {
        steps.iter_mut().for_each(Step::keep_going);
    }
    if choice.is_quick && std::env::var_os(REST_FOLLOWS).is_none() {
        steps.iter_mut().for_each(Step::shorten_build);
    }
    verify(steps, &choice)
}

/// Says what will be skipped, and runs the rest.
fn verify(mut steps: Vec<Step>, choice: &Choice) -> ExitCode {
    let started = Instant::now();
    let preflight = Preflight::of(&steps, needs::HAS_GUESTS, |need| (need.search)().is_some());
    if let Some(advice) = preflight.advice() {
        println!("{advice}");
        if is_ci() {
            println!("with CI=true, no test may skip");
            return ExitCode::FAILURE;
        }
    }
    let chosen = steps.len();
    steps.retain(|step| {
        let obstacle = preflight.obstacle(step);
        obstacle.inspect(|what| println!("skipped: the step {} needs {what}", step.name)).is_none()
    });
    let (tests, failed) = run_all(&steps, choice.keep_going);
    println!();
    if choice.is_quick {
        println!("The full `cargo verify` adds:");
        for step in steps::steps().iter().filter(|step| step.tier == Tier::Usual) {
            println!("  {:9} {}", step.name, step.what);
        }
        println!();
    }
    if let Some(cpu::Used { by_steps_s, in_background_s }) = cpu::used() {
        let all_s = by_steps_s + in_background_s;
        println!("{all_s} CPU s, of which {in_background_s} built later steps in the background");
    }
    for step in &failed {
        println!("{} failed. By hand: cargo {}", step.name, quoted(&step.cargo));
    }
    let skipped = tests.skipped + (chosen - steps.len()) as u64;
    if failed.is_empty() {
        let but = if skipped > 0 { ", except for what was skipped" } else { "" };
        println!("verified in {} s{but}", started.elapsed().as_secs());
    }
    let skipped = if skipped > 0 { format!(", {skipped} skipped") } else { String::new() };
    println!("{} passed, {} failed{skipped}", tests.passed, failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn is_ci() -> bool {
    std::env::var_os("CI").is_some_and(|value| value == "true")
}

/// Numbers of tests. One that skips a part has not passed.
#[derive(Debug, Default, PartialEq)]
struct Tests {
    passed: u64,
    skipped: u64,
}

impl Tests {
    /// `ended` tests did not fail, and printed these `skips`.
    fn of(ended: u64, skips: &BTreeSet<String>) -> Self {
        let names = BTreeSet::from_iter(skips.iter().map(|why| why.split(" needs ").next()));
        Self { passed: ended.saturating_sub(names.len() as u64), skipped: names.len() as u64 }
    }
}

/// Runs the steps. Returns the tests of those that passed, and those that failed.
fn run_all(steps: &[Step], keep_going: bool) -> (Tests, Vec<&Step>) {
    let (mut all, mut failed) = (Tests::default(), Vec::new());
    let mut ahead = None;
    for (at, step) in steps.iter().enumerate() {
        if step.waits_often() && ahead.is_none() {
            ahead = Some(Background::start(steps[at..].iter().filter_map(Step::build).collect()));
        }
        match run(step, at + 1, steps.len()) {
            Ok(tests) => {
                all.passed += tests.passed;
                all.skipped += tests.skipped;
            }
            Err(report) => {
                println!("{report}");
                failed.push(step);
                if !keep_going {
                    break;
                }
            }
        }
    }
    (all, failed)
}

fn quoted(words: &[String]) -> String {
    let quote =
        |w: &String| if w.contains(['[', '\'', '*']) { format!("\"{w}\"") } else { w.clone() };
    words.iter().map(quote).collect::<Vec<_>>().join(" ")
}

fn set_variables(cargo: &mut Command) {
    // RUSTFLAGS would override the simulator's flags.
    cargo.env_remove("RUSTFLAGS").env("INSTA_UPDATE", "no");
    cargo.env("RUSTDOCFLAGS", "-D warnings").env("CARGO_TERM_COLOR", "never");
}

/// Runs one step. Returns its tests, or the output of a failed step.
fn run(step: &Step, at: usize, of: usize) -> Result<Tests, String> {
    let head = format!("[{at}/{of}] {:9} {}", step.name, step.what);
    let shows = matches!(step.check, Check::Shows);
    let mut progress = Progress::start(&head, shows);
    let (started, used_before) = (Instant::now(), cpu::used());
    let took = || {
        let cpu_s =
            cpu::used().zip(used_before).map(|(now, then)| now.by_steps_s - then.by_steps_s);
        let cpu = cpu_s.map(|seconds| format!(", {seconds} CPU s")).unwrap_or_default();
        format!("{} s{cpu}", started.elapsed().as_secs())
    };
    let mut cargo = Command::new(env!("CARGO"));
    set_variables(cargo.args(&step.cargo));
    if step.tier == Tier::Quick {
        cargo.env(needs::FORBIDDEN, "1");
    }
    if step.waits_often() && std::env::var_os("RUST_TEST_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        cargo.env("RUST_TEST_THREADS", (cores + 2).to_string());
    }
    if shows {
        let success = watch(&mut cargo, &mut progress)?;
        progress.end(&format!("{} ({})", if success { "ok" } else { "FAILED" }, took()));
        return if success { Ok(Tests::default()) } else { Err(String::new()) };
    }
    let (output, success) = capture(&mut cargo, &mut progress)?;
    let took = took();
    let skipped = skips(&output);
    let verdict = match success {
        true if is_ci() && !skipped.is_empty() => Err("with CI=true, no test may skip".to_owned()),
        true => judge(step, &output).map(|ended| Tests::of(ended, &skipped)),
        false => Err(output),
    };
    progress.end(&match verdict.as_ref().map(|tests| tests.passed) {
        Ok(0) => format!("ok ({took})"),
        Ok(tests) => format!("ok, {tests} tests ({took})"),
        Err(_) => format!("FAILED ({took})"),
    });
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

/// Runs a command whose output is shown. True if it succeeds.
fn watch(command: &mut Command, progress: &mut Progress) -> Result<bool, String> {
    let mut child = command.spawn().map_err(|e| format!("cargo cannot be run: {e}"))?;
    loop {
        if let Some(status) = child.try_wait().map_err(|e| format!("cargo was lost: {e}"))? {
            return Ok(status.success());
        }
        progress.tick();
        std::thread::sleep(CHECK_END_EVERY);
    }
}

/// Runs a command and returns its output. Shows its latest line meanwhile. Kills a command that is
/// stuck for [`STUCK_AFTER`]. Its output then shows which tests never ended.
fn capture(command: &mut Command, progress: &mut Progress) -> Result<(String, bool), String> {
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
    let mut output = String::new();
    let mut ended = None;
    let mut worked_at = Instant::now();
    let mut looked_at = worked_at;
    let mut work = BTreeMap::new();
    let status = loop {
        progress.tick();
        match lines.recv_timeout(CHECK_END_EVERY) {
            Ok(line) => {
                worked_at = Instant::now();
                progress.note(&line);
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
        Check::CountsTests => count_tests(output),
        Check::RunsEach(names) => {
            match names.iter().find(|name| !output.contains(&format!("test {name} ..."))) {
                Some(name) => Err(format!("there is no test {name}: correct tests/runners/*.txt")),
                None => count_tests(output),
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

fn count_tests(output: &str) -> Result<u64, String> {
    let count = |line: &str| {
        let rest = line.strip_prefix("test result: ok. ")?;
        rest.split_once(" passed")?.0.parse::<u64>().ok()
    };
    match output.lines().filter_map(count).sum() {
        0 => Err(format!("{output}\nno test ran")),
        tests => Ok(tests),
    }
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
    fn keep_going_reports_each_failing_step() {
        let steps = ["--wrong", "--version", "--wrong-too"]
            .map(|name| Step::new(name, "", name, Check::Succeeds));
        let failed =
            |keep_going| Vec::from_iter(run_all(&steps, keep_going).1.iter().map(|s| s.name));
        assert_eq!(failed(false), ["--wrong"]);
        assert_eq!(failed(true), ["--wrong", "--wrong-too"]);
    }

    #[test]
    fn a_listed_test_that_no_longer_exists_fails_its_step() {
        let output = "test a::one ... ok\ntest result: ok. 1 passed; 0 failed";
        let judged = |names| judge(&Step::new("", "", "test", Check::RunsEach(names)), output);
        assert_eq!(judged(vec!["a::one"]), Ok(1));
        assert!(judged(vec!["a::one", "a::on"]).unwrap_err().contains("no test a::on:"));
    }

    #[test]
    fn each_reason_to_skip_is_listed_once() {
        let output =
            "test a ... ok\nSKIPPED: no nginx\ntest b ... SKIPPED: no npm\nSKIPPED: no nginx\n";
        assert_eq!(Vec::from_iter(skips(output)), ["no nginx", "no npm"]);
    }

    #[test]
    fn test_that_skips_has_not_passed() {
        let skips = skips("SKIPPED: a needs curl\nSKIPPED: a needs nginx\nSKIPPED: b needs curl\n");
        assert_eq!(Tests::of(5, &skips), Tests { passed: 3, skipped: 2 });
    }

    #[test]
    fn processor_times_of_linux_and_macos_are_parsed() {
        assert_eq!(["1-02:03:04", "3:04.50", "00:00:07"].map(seconds), [93_784.0, 184.5, 7.0]);
    }
}
