//! Simulations as tests: what [`macro@crate::test`] expands to.
//!
//! A plain `cargo test` has no simulated world, and its runner has threads, from which no sweep can
//! fork. So a test runs in three steps, each in a new process:
//!
//! ```text
//! cargo test ──> cargo test with cfg(madsim) ──> that test alone ──> a fork per seed
//! ```
//!
//! The variable `STARLING_SIM` replaces the sweep by any other command, such as `replay 17 -v`.
//! `MADSIM_TEST_SEED` and `MADSIM_TEST_NUM` choose the seeds of the sweep.

use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::SystemTime;

use serde_json::Value;

use crate::cli::environment::MadsimVariables;
use crate::cli::program::{ARGUMENTS, Program};
use crate::cli::{self, USAGE};
use crate::subject::Subject;
use crate::system::describe::Sim;
use crate::text::WRONG_BUILD;
use crate::{output, sweep};

/// The variable that tells a process which step it is.
const STEP: &str = "STARLING_SIM_STEP";

/// The variable by which insta knows that several processes are one run of tests. Of the changed
/// snapshots in a file, `cargo insta review` shows only those of the last run.
const RUN_ID: &str = "NEXTEST_RUN_ID";

/// Its value for the processes that this one starts.
static OWN_RUN_ID: LazyLock<String> =
    LazyLock::new(|| std::env::var(RUN_ID).unwrap_or_else(|_| format!("{:?}", SystemTime::now())));

/// Stack of the thread that forks the runs. It parses and checks plans.
const STACK_BYTES: usize = 16 << 20;

/// The profile of the simulated build: quick to build, and quick enough to run. The packages that
/// are not optimized run once in a process, or once in a run.
const PROFILE: [&str; 9] = [
    "opt-level=1",
    "lto='off'",
    "package.'*'.debug='line-tables-only'",
    "package.'*'.incremental=false",
    "package.clap_builder.opt-level=0",
    "package.jiff.opt-level=0",
    "package.starling-harness.opt-level=0",
    "package.toml.opt-level=0",
    "package.tracing-subscriber.opt-level=0",
];

/// What the function of a [test](macro@crate::test) describes, such as a [`Sim`].
pub trait Simulation: Subject + Sized {
    /// The one that `describe` sets up.
    fn from_description(describe: impl FnOnce(&mut Self)) -> Self;

    /// Checks more, once its sweep has passed. It fails by panicking.
    fn after_sweep(&self) {}
}

impl Simulation for Sim {
    fn from_description(describe: impl FnOnce(&mut Self)) -> Self {
        Self::described(describe)
    }

    #[cfg(madsim)]
    fn after_sweep(&self) {
        if let Some(check) = self.snapshot {
            check(&self.transcript(1));
        }
    }
}

/// One simulation test.
#[derive(Clone, Copy, Debug)]
pub struct Test {
    /// The path of the function, with its crate.
    pub path: &'static str,
    /// The folder of its package.
    pub manifest_folder: &'static str,
    /// The number of seeds.
    pub seeds: u64,
}

impl Test {
    /// Runs the regression plans in `seeds/NAME/`, then the seeds.
    ///
    /// # Panics
    /// If a run fails, or the simulation cannot be built.
    pub fn run(self, describe: impl FnOnce(&mut Sim)) {
        self.run_any(describe);
    }

    /// The same for any kind of simulation.
    pub fn run_any<S: Simulation>(self, describe: impl FnOnce(&mut S)) {
        let sim = S::from_description(describe);
        let (target, name) = self.path.split_once("::").unwrap_or_default();
        let program = Program::Test(name.to_owned());
        let command = match (cfg!(madsim), std::env::var(STEP).as_deref()) {
            (true, Ok("alone")) => execute(&sim, program),
            (true, _) => self.alone(&program),
            (false, Ok(_)) => panic!("{WRONG_BUILD}"),
            (false, Err(_)) => self.simulated_build(target, name),
        };
        match command.and_then(relay) {
            Ok(true) => {}
            Ok(false) => panic!("the simulation {name} failed: see its output above"),
            Err(error) => panic!("the simulation {name} cannot run: {error}"),
        }
    }

    /// This test alone, in a process of its own.
    fn alone(self, program: &Program) -> io::Result<Command> {
        let has_plans = cli::case::plan_files(&program.corpus()).is_ok_and(|all| !all.is_empty());
        let variables = MadsimVariables::read().map_err(io::Error::other)?;
        // Who names a seed wants to see that run alone.
        let corpus = if has_plans && variables.base.is_none() { " --corpus" } else { "" };
        let base = variables.base.unwrap_or(1);
        let count = variables.count.unwrap_or(self.seeds);
        let sweep = format!("sweep --base {base} --count {count}{corpus}");
        crate::host::launch::choose_usual_layout();
        let mut command = program.process(&std::env::var(ARGUMENTS).unwrap_or(sweep))?;
        command.env(STEP, "alone").env("RUST_MIN_STACK", STACK_BYTES.to_string());
        command.env(RUN_ID, &*OWN_RUN_ID);
        Ok(command)
    }

    /// The command that builds this test with the simulated world, and runs it.
    fn simulated_build(self, target: &str, name: &str) -> io::Result<Command> {
        let cargo = || {
            let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
            cargo.current_dir(self.manifest_folder);
            cargo
        };
        let metadata = cargo().args(["metadata", "--no-deps", "--format-version=1"]).output()?;
        if !metadata.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&metadata.stderr)));
        }
        let metadata: Value = serde_json::from_slice(&metadata.stdout)?;
        let selection = selection(&metadata, Path::new(self.manifest_folder), target)
            .ok_or_else(|| io::Error::other(format!("cargo knows no target called {target}")))?;
        let folder = Path::new(metadata["target_directory"].as_str().unwrap_or("target"));
        let mut command = cargo();
        command.arg("test").args(selection).arg("--target-dir").arg(folder.join("sim"));
        command.env(STEP, "built").env(RUN_ID, &*OWN_RUN_ID);
        for setting in PROFILE {
            command.arg("--config").arg(format!("profile.test.{setting}"));
        }
        // Cargo takes its flags from the first of these that is set.
        match (std::env::var("CARGO_ENCODED_RUSTFLAGS"), std::env::var("RUSTFLAGS")) {
            (Ok(flags), _) if !flags.is_empty() => {
                command.env("CARGO_ENCODED_RUSTFLAGS", flags + "\x1f--cfg=madsim")
            }
            (Ok(_), _) => command.env("CARGO_ENCODED_RUSTFLAGS", "--cfg=madsim"),
            (_, Ok(flags)) => command.env("RUSTFLAGS", flags + " --cfg madsim"),
            _ => command.args(["--config", "build.rustflags=['--cfg','madsim']"]),
        };
        command.args(["--", "--exact", name, "--include-ignored", "--nocapture", "-q"]);
        Ok(command)
    }
}

/// Runs the command that this process was given, and ends the process with its exit code.
fn execute(sim: &impl Simulation, program: Program) -> ! {
    let line = std::env::var(ARGUMENTS).unwrap_or_default();
    let Some(words) = shlex::split(&line) else {
        output::notice(&format!("{ARGUMENTS} has a quote that is not closed: {line}"));
        std::process::exit(USAGE.into());
    };
    let is_sweep = words.first().is_some_and(|word| word == "sweep");
    let words = std::iter::once(ARGUMENTS.to_owned()).chain(words).map(OsString::from);
    let code = sweep::single_threaded(|| cli::parse_and_execute(sim, program, words));
    let code = code.expect("a test can fork");
    if is_sweep && code == 0 {
        sim.after_sweep();
    }
    std::process::exit(code.into())
}

/// The flags of `cargo test` that select the crate `target` of the package in `folder`.
fn selection(metadata: &Value, folder: &Path, target: &str) -> Option<Vec<String>> {
    let packages = metadata["packages"].as_array()?;
    let is_here = |package: &&Value| {
        package["manifest_path"]
            .as_str()
            .is_some_and(|file| Path::new(file).parent() == Some(folder))
    };
    let targets = packages.iter().find(is_here)?["targets"].as_array()?;
    let flags = targets.iter().filter_map(|found| {
        let name = found["name"].as_str().filter(|name| name.replace('-', "_") == target)?;
        Some(match found["kind"][0].as_str()? {
            kind @ ("bin" | "test" | "example" | "bench") => format!("--{kind}={name}"),
            _ => "--lib".to_owned(),
        })
    });
    Some(flags.collect::<Vec<_>>()).filter(|flags| !flags.is_empty())
}

/// Runs `command`, and prints its output as the test's own. True if it succeeded.
#[expect(clippy::print_stdout, reason = "the test runner captures only this macro")]
fn relay(mut command: Command) -> io::Result<bool> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let output = child.stdout.take().map(BufReader::new);
    for line in output.into_iter().flat_map(|output| output.split(b'\n')) {
        println!("{}", String::from_utf8_lossy(&line?));
    }
    Ok(child.wait()?.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_of_a_test_is_found_by_its_crate_name() {
        let target = |name: &str, kind: &str| serde_json::json!({ "name": name, "kind": [kind] });
        let metadata = serde_json::json!({ "packages": [
            { "manifest_path": "/other/Cargo.toml", "targets": [target("my_db", "test")] },
            { "manifest_path": "/db/Cargo.toml", "targets": [
                target("my_db", "rlib"), target("my-db", "bin"), target("under-faults", "test"),
            ]},
        ]});
        let select = |name| selection(&metadata, Path::new("/db"), name);
        assert_eq!(select("under_faults").unwrap(), ["--test=under-faults"]);
        assert_eq!(select("my_db").unwrap(), ["--lib", "--bin=my-db"]);
        assert_eq!(select("none"), None);
    }
}
