//! The command line: `sweep`, `replay`, `minimize`, `report` and others, for any [`Subject`].
//!
//! Exit codes: 0 all is well, 1 a wrong response or wrong data, 2 something did not happen in time,
//! 3 a panic or a run that did not end, 4 the harness itself (or the wrong build), 64 a wrong
//! command line.

mod arguments;
pub(crate) mod case;
mod ci_files;
mod demo;
pub(crate) mod environment;
mod explore;
pub(crate) mod gdb;
mod minimize;
mod mutants;
#[cfg(madsim)]
mod pcap;
pub(crate) mod program;
mod rate;
pub(crate) mod record;
mod replay;
mod report;
mod reseed;
mod screen;
mod searches;
mod shard;
mod sweep;
mod trace;
mod twins;
#[cfg(madsim)]
mod until;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::Parser;

use crate::catalog::{Catalog, Mutant};
use crate::output;
use crate::plan::{Plan as _, PlanError};
use crate::report::Verdict;
use crate::runner::{Runner, SearchError};
use crate::subject::Subject;
use crate::summary::findings::FailedRun;
use crate::sweep::Options;

pub use crate::text::WRONG_BUILD;
#[doc(hidden)]
pub use arguments::Limit;
pub use arguments::{parse_duration, parse_range};
pub use sweep::jobs;

use arguments::Command;
use program::Program;

/// The exit code for a wrong command line (`EX_USAGE` of sysexits.h).
pub const USAGE: u8 = 64;

/// Deterministic simulation testing: runs a system under seeded faults, checks its invariants.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true)]
struct Arguments<F: clap::Args> {
    #[command(subcommand)]
    command: Commands<F>,
}

/// The commands of the harness, for a program that has more of its own. `F` are the subject's
/// [flags](Subject::Flags).
#[derive(Debug, clap::Subcommand)]
#[expect(private_interfaces, reason = "only clap builds it, and only `execute` reads it")]
#[non_exhaustive]
pub enum Commands<F: clap::Args> {
    #[doc(hidden)]
    #[command(flatten)]
    Any(Command<F>),
}

impl<F: clap::Args> Commands<F> {
    /// Runs the command. `name` is what people type to run this program. Returns the exit code.
    pub fn execute(self, subject: &impl Subject<Flags = F>, name: &str) -> u8 {
        self.execute_as(subject, Program::Named(name.to_owned()))
    }

    /// Like [`execute`](Self::execute), for a program that has read `subject` from the file after
    /// `-f`. Plans and reports go beside that file. `options` make another process read the same.
    #[doc(hidden)]
    pub fn execute_file(
        self,
        subject: &impl Subject<Flags = F>,
        name: &str,
        file: &Path,
        options: Vec<OsString>,
    ) -> u8 {
        self.execute_as(
            subject,
            Program::File { name: name.to_owned(), file: file.to_owned(), options },
        )
    }

    /// The seed or the path of the one plan that the command runs.
    #[doc(hidden)]
    pub fn plan(&self) -> Option<&str> {
        let Self::Any(command) = self;
        match command {
            Command::Replay(arguments) => Some(&arguments.what),
            Command::Report(arguments) => Some(&arguments.what),
            Command::Minimize { what, .. } | Command::Plan { what } => Some(what),
            Command::Sweep(_)
            | Command::Explore(_)
            | Command::Corpus { .. }
            | Command::Twins(_)
            | Command::Demo { .. }
            | Command::Mutants(_) => None,
        }
    }

    /// Makes the command run the plan in `file`, in place of its [own](Self::plan).
    #[doc(hidden)]
    pub fn set_plan(&mut self, file: String) {
        let Self::Any(command) = self;
        if let Command::Replay(arguments::ReplayArguments { what, .. })
        | Command::Report(arguments::ReportArguments { what, .. })
        | Command::Minimize { what, .. }
        | Command::Plan { what } = command
        {
            *what = file;
        }
    }

    /// The folder that `explore` was given for its plans. It can also be set.
    #[doc(hidden)]
    pub const fn failures_of_explore(&mut self) -> Option<&mut Option<PathBuf>> {
        if let Self::Any(Command::Explore(own)) = self { Some(&mut own.failures) } else { None }
    }

    /// True if the command reads from the user's terminal.
    #[doc(hidden)]
    pub fn is_interactive(&self) -> bool {
        matches!(self, Self::Any(Command::Replay(own)) if own.gdb.is_some() || !own.exec.is_empty())
    }

    fn execute_as(self, subject: &impl Subject<Flags = F>, program: Program) -> u8 {
        let Self::Any(command) = self;
        let cli =
            Cli { subject, catalog: subject.catalog(), program, run_limit: command.run_limit() };
        cli.dispatch(command).unwrap_or_else(|error| {
            let (Program::Named(name) | Program::Test(name) | Program::File { name, .. }) =
                &cli.program;
            output::notice(&format!("{name}: {error}"));
            error.exit_code()
        })
    }
}

/// Runs the command on the process's command line. Returns the exit code.
pub fn main(subject: &impl Subject) -> u8 {
    let name = starling_text::shell::quote(
        &std::env::args_os().next().unwrap_or_default().to_string_lossy(),
    );
    parse_and_execute(subject, Program::Named(name), std::env::args_os())
}

/// Runs the command in `words`, of which the first is the program's name.
pub(crate) fn parse_and_execute<S: Subject>(
    subject: &S,
    program: Program,
    words: impl IntoIterator<Item = OsString>,
) -> u8 {
    match Arguments::<S::Flags>::try_parse_from(words) {
        Ok(arguments) => arguments.command.execute_as(subject, program),
        Err(error) => refuse(&error),
    }
}

/// Prints what clap has to say. Returns the exit code.
pub fn refuse(error: &clap::Error) -> u8 {
    // There is no way left to report an error of the terminal.
    drop(error.print());
    if error.use_stderr() { USAGE } else { 0 }
}

/// What all commands share.
struct Cli<'a, S> {
    subject: &'a S,
    catalog: Catalog,
    program: Program,
    run_limit: std::time::Duration,
}

impl<'a, S: Subject> Cli<'a, S> {
    const fn runner(&self) -> Runner<'a, S> {
        Runner { subject: self.subject, limit: self.run_limit }
    }

    /// The options of a sweep that goes on after a failure.
    fn options(
        &self,
        wanted_jobs: Option<usize>,
        time_budget: Option<std::time::Duration>,
    ) -> Options {
        Options { time_budget, ..self.runner().options(jobs(wanted_jobs)) }
    }

    fn dispatch(&self, command: Command<S::Flags>) -> Result<u8, CommandError> {
        if !cfg!(madsim) && !matches!(command, Command::Plan { .. }) {
            return Err(CommandError::WrongBuild);
        }
        // The other commands try many plans that their reader never sees.
        if matches!(command, Command::Sweep(_) | Command::Replay(_) | Command::Corpus { .. }) {
            environment::follow_rust_log().map_err(CommandError::Flag)?;
        }
        match command {
            Command::Sweep(arguments) => self.seeds(&arguments),
            Command::Explore(arguments) => self.explore(&arguments),
            Command::Corpus { folder, jobs, reseed, outputs, .. } => {
                let folder = folder.unwrap_or_else(|| self.program.corpus());
                if reseed {
                    self.reseed(&folder, sweep::jobs(jobs))?;
                }
                self.corpus(&folder, jobs, &outputs)
            }
            Command::Replay(arguments) => self.replay(&arguments),
            Command::Report(arguments) => self.report(&arguments),
            Command::Minimize { what, jobs, keep, runs, time_budget, .. } => {
                self.minimize(&what, minimize::Effort { jobs, runs, time: time_budget }, keep)
            }
            Command::Twins(arguments) => twins::twins(&self.program, &arguments),
            Command::Plan { what } => self.plan_of(&what).map(|plan| {
                output::line(plan.to_json().trim_end());
                0
            }),
            Command::Demo { mutant, .. } => self.demo(mutant.as_deref()),
            Command::Mutants(arguments) => self.mutants(&arguments),
        }
    }

    /// The plan of a seed, or the plan in a file.
    fn plan_of(&self, what: &str) -> Result<S::Plan, CommandError> {
        let plan = match what.parse() {
            Ok(seed) => self.subject.draw(seed),
            Err(_) => self.plan_of_run(what).map_or_else(|| self.read_plan(Path::new(what)), Ok)?,
        };
        for input in self.subject.missing_inputs(&plan) {
            output::notice(&format!("missing    {input}, with which this plan was saved"));
        }
        Ok(plan)
    }

    fn read_plan(&self, path: &Path) -> Result<S::Plan, CommandError> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| CommandError::NotFound(path.display().to_string(), error))?;
        self.subject.read(&text).map_err(|error| CommandError::Plan(path.to_owned(), error))
    }

    /// The mutant called `name`.
    fn mutant(&self, name: &str) -> Result<Mutant, CommandError> {
        let found = self.catalog.mutants.iter().find(|mutant| mutant.name == name);
        found.copied().ok_or_else(|| {
            let list = self.program.line(&["mutants", "--list"]);
            CommandError::Mutant(format!("there is no mutant \"{name}\": `{list}` shows all"))
        })
    }

    /// Checks that all of these comma-separated mutants exist.
    fn check_mutants(&self, names: &str) -> Result<(), CommandError> {
        if self.mutant(names).is_ok() {
            return Ok(());
        }
        names.split(',').try_for_each(|name| self.mutant(name).map(drop))
    }

    /// The failure of a whole `command`. Without it, the files for CI would show a green search.
    fn failed_search(&self, command: &str, why: String) -> FailedRun {
        let (run, again) = (command.to_owned(), self.program.line(&[command]));
        let report = crate::report::Report::broken(Verdict::Harness, why);
        FailedRun { run, plan: PathBuf::new(), again, report, minimal: None }
    }

    /// The command that replays the plan in `file`.
    fn replay_line(&self, file: &Path) -> String {
        self.program.line(&["replay", &file.to_string_lossy()])
    }
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("{WRONG_BUILD}")]
    WrongBuild,
    #[error("{0} is neither a seed nor a readable file or folder: {1}")]
    NotFound(String, std::io::Error),
    #[error("{0}: {1}")]
    Plan(PathBuf, PlanError),
    #[error("no plan in {0}: a folder of plans holds files named *.json")]
    NoPlans(PathBuf),
    #[error("{0} does not fail, so there is nothing to minimize")]
    NoFailure(String),
    #[error("{0} misses what it guards, so it cannot be minimized: try `corpus --reseed`")]
    LostGuard(String),
    #[error("--floors needs floors for the checks, and these runs have none")]
    NoFloors,
    #[error("cannot run a sweep: {0}")]
    System(std::io::Error),
    #[error("the {which} twin did not finish seed {seed}, so nothing was compared:\n{output}")]
    NoTwin { which: &'static str, seed: u64, output: String },
    #[error("{0}")]
    Mutant(String),
    #[error("{0}")]
    Flag(String),
    #[error("cannot write the table to {0}: {1}")]
    Page(&'static str, String),
    #[error("cannot write the plan of a failing run to {0}: {1}")]
    Failure(PathBuf, std::io::Error),
    #[error("cannot write to {0}: {1}")]
    Output(PathBuf, std::io::Error),
    #[error("cannot write the page to {0}: {1}. Name another file with --output")]
    Report(PathBuf, std::io::Error),
}

impl From<SearchError> for CommandError {
    fn from(error: SearchError) -> Self {
        match error {
            SearchError::System(error) => Self::System(error),
            SearchError::Plan(name, error) => Self::Plan(name, error),
            SearchError::Failure(file, error) => Self::Failure(file, error),
        }
    }
}

impl CommandError {
    const fn exit_code(&self) -> u8 {
        match self {
            CommandError::NotFound(..)
            | CommandError::Plan(..)
            | CommandError::NoPlans(_)
            | CommandError::Mutant(_)
            | CommandError::Flag(_)
            | CommandError::LostGuard(_)
            | CommandError::NoFloors
            | CommandError::NoFailure(_) => USAGE,
            CommandError::System(_)
            | CommandError::WrongBuild
            | CommandError::NoTwin { .. }
            | CommandError::Page(..)
            | CommandError::Failure(..)
            | CommandError::Output(..)
            | CommandError::Report(..) => Verdict::Harness.exit_code(),
        }
    }
}
