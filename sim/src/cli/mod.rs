//! `cargo sim …`: sweeps, replays and plans from the command line.
//!
//! Exit codes: 0 all is well, 1 a wrong answer or wrong data, 2 something did not happen in time, 3
//! a panic or a run that did not end, 4 the harness itself (or the wrong build), 64 a wrong command
//! line.

mod coverage;
mod crashes;
mod demo;
mod detectors;
mod guards;
mod import;
mod large;
mod minimize;
mod mixed;
mod mutants;
mod replay;
mod report;
mod staleness;
mod subject;
mod sweep;
mod twins;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::import::BundleError;
use crate::mutants::{self as planted, Mutant};
use crate::output;
use crate::plan::{self, Scenario};
use crate::report::Verdict;
use crate::system::System;

use subject::Subject;

/// The exit code for a wrong command line (EX_USAGE of sysexits.h).
const USAGE: u8 = 64;

/// What to do when the binary was built without the simulated world.
const WRONG_BUILD: &str = "\
this program was built without cfg(madsim): there is no simulated world in it.
`cargo sim` sets the cfg by `--config build.rustflags`, which RUSTFLAGS or CARGO_ENCODED_RUSTFLAGS in
the environment overrides. Unset them, or add the cfg: RUSTFLAGS=\"$RUSTFLAGS --cfg madsim\" cargo sim …";

/// Deterministic simulation testing: runs Starling clusters under seeded faults, checks invariants.
#[derive(Debug, Parser)]
#[command(name = "cargo sim", bin_name = "cargo sim", disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// Deterministic simulation testing: runs a server under seeded faults, checks its invariants.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true)]
struct OtherArguments {
    #[command(subcommand)]
    command: Common,
}

/// What can be done with any server.
#[derive(Debug, Subcommand)]
enum Common {
    /// Runs many seeds, a process each, and prints a verdict.
    Sweep(SweepArguments),
    /// Runs one seed, one plan file, or all plan files of a folder again.
    Replay {
        /// A seed, a plan file, or a folder of them.
        what: String,
        /// Prints the trace: each event with its time and machine.
        #[arg(short, long)]
        verbose: bool,
        /// Plants this bug in all nodes; `cargo sim mutants --list` shows the names.
        #[arg(long, value_parser = parse_mutant)]
        mutant: Option<Mutant>,
    },
    /// Minimizes a failing seed or plan file, and writes a page that explains the failure.
    Report(ReportArguments),
    /// Replays every plan in seeds/, and checks that each still reaches what it guards.
    Corpus {
        /// Where the plans are.
        #[arg(default_value = "seeds")]
        folder: PathBuf,
        /// Parallel runs; default: one for each core.
        #[arg(long, short)]
        jobs: Option<usize>,
        /// Rewrites each plan that misses its target with a seed that reaches it.
        #[arg(long)]
        reseed: bool,
        #[command(flatten)]
        outputs: OutputArguments,
    },
    /// Shrinks a failing plan by delta debugging, and writes the result beside it.
    ///
    /// A passing plan with `guards` is shrunk while they hold.
    Minimize {
        /// A seed or a plan file.
        what: String,
        /// Parallel runs; default: one for each core.
        #[arg(long, short)]
        jobs: Option<usize>,
        /// Keeps the result as seeds/NAME.json, with its story, as a test for when the bug is
        /// fixed.
        #[arg(long, value_name = "NAME")]
        keep: Option<String>,
        /// Ends the search after about so many runs.
        #[arg(long)]
        runs: Option<usize>,
    },
    /// Checks determinism: runs each seed in two environments, and names the first difference.
    #[command(visible_alias = "check-determinism")]
    Twins(TwinArguments),
    /// Prints a plan as JSON, one fault and one operation a line.
    Plan {
        /// A seed, or a plan file to be written anew.
        what: String,
    },
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Common(Common),
    /// Plants a bug, sweeps until a seed finds it, shrinks the plan and writes a report.
    Demo {
        /// The bug; `cargo sim mutants --list` shows the names.
        #[arg(default_value = demo::MUTANT, value_parser = parse_mutant)]
        mutant: Mutant,
    },
    /// Runs many seeds, and prints the pairs of events that never coincided on a node.
    Coverage(CoverageArguments),
    /// Crashes the storage engine at every point of short runs, and opens what is left.
    Crashes(CrashArguments),
    /// Measures the failure detector: detection times, false positives, traffic.
    ///
    /// The rows of foca and chitchat need a build with --features compare; see
    /// sim/docs/measurements.md.
    Detectors(DetectorArguments),
    /// Runs a large cluster of whole nodes at rest: all find each other, and none is taken for
    /// down.
    Large(LargeArguments),
    /// Measures how often a read with R+W<=N misses the last write, with delays that LinkedIn
    /// measured.
    Staleness(StalenessArguments),
    /// Tests rolling upgrades and downgrades: runs clusters of this version and an earlier one.
    Mixed(MixedArguments),
    /// Mutation testing: plants one bug at a time, and prints how many seeds it takes to find it.
    Mutants(MutantArguments),
    /// Makes a plan that replays an incident: `cargo sim import bundle.tar > incident.json`.
    Import(ImportArguments),
}

/// The run that is explained, and how.
#[derive(Debug, clap::Args)]
struct ReportArguments {
    /// A seed or a plan file.
    what: String,
    /// Where the page is written; default: target/sim-failures/NAME.html.
    #[arg(short, long, conflicts_with = "text")]
    output: Option<PathBuf>,
    /// Prints a summary, and writes no page.
    #[arg(long)]
    text: bool,
    /// Explains the whole plan, without minimizing it first. This takes seconds.
    #[arg(long)]
    whole: bool,
}

/// The seeds of a sweep, and how they run.
#[derive(Debug, clap::Args)]
struct SweepArguments {
    /// The seeds: A..B (without B), or one.
    #[arg(long, conflicts_with_all = ["count", "base"], value_parser = parse_range)]
    seeds: Option<std::ops::Range<u64>>,
    /// The number of seeds.
    #[arg(long, default_value_t = 200)]
    count: u64,
    /// The first seed; default: from the clock, and printed.
    #[arg(long)]
    base: Option<u64>,
    /// Parallel runs; default: one for each core.
    #[arg(long, short)]
    jobs: Option<usize>,
    /// Begins no further seed after this time, such as 60s, 10m, 1h.
    #[arg(long, value_parser = parse_duration)]
    time_budget: Option<Duration>,
    /// How long one seed may take.
    #[arg(long, default_value = "120s", value_parser = parse_duration)]
    seed_limit: Duration,
    /// Goes on after a failure.
    #[arg(long)]
    keep_going: bool,
    /// Gives every seed the smallest memtables and tables, so that each flushes and compacts.
    #[arg(long)]
    small_engine: bool,
    /// Plants this bug in all nodes; `cargo sim mutants --list` shows the names.
    #[arg(long, value_parser = parse_mutant)]
    mutant: Option<Mutant>,
    /// Runs the plans in seeds/ first.
    #[arg(long)]
    corpus: bool,
    /// Runs one part of all, such as 2/8: every eighth, from the second on.
    #[arg(long, default_value = "1/1", value_parser = parse_shard)]
    shard: Shard,
    /// Fails if a check exempts more of its cases than its floor allows. Needs 200 seeds or more.
    #[arg(long)]
    floors: bool,
    #[command(flatten)]
    outputs: OutputArguments,
}

/// One of several machines that share a sweep.
#[derive(Clone, Copy, Debug)]
struct Shard {
    /// From 1.
    number: u64,
    of: u64,
}

/// Where plans of failing runs are written.
const FAILURES: &str = "target/sim-failures";

/// What is written of runs.
#[derive(Debug, clap::Args)]
struct OutputArguments {
    /// Prints the digest of each run's trace.
    #[arg(long)]
    digests: bool,
    /// Prints all counters, checks and exemptions, and all violations of a failing run.
    #[arg(short, long)]
    verbose: bool,
    /// Where plans of failing seeds are written.
    #[arg(long, default_value = FAILURES)]
    failures: PathBuf,
    /// Minimizes the first failures, and groups them by what they need.
    #[arg(long)]
    minimize: bool,
    /// Writes all runs to this file, as JUnit XML.
    #[arg(long)]
    junit: Option<PathBuf>,
    /// Writes the failures and the counts of all checks to this file, as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Appends the failures to this file, as Markdown.
    #[arg(long)]
    summary: Option<PathBuf>,
}

impl Default for OutputArguments {
    fn default() -> Self {
        let (digests, verbose, minimize) = (false, false, false);
        let (junit, json, summary) = (None, None, None);
        Self { digests, verbose, failures: FAILURES.into(), minimize, junit, json, summary }
    }
}

/// The seeds.
#[derive(Debug, clap::Args)]
struct TwinArguments {
    /// The seeds: A..B (without B), or one.
    #[arg(long, default_value = "0..20", value_parser = parse_range)]
    seeds: std::ops::Range<u64>,
}

/// The earlier version, and what is run.
#[derive(Debug, clap::Args)]
struct MixedArguments {
    /// The earlier version: a commit or a tag; default: the last release.
    #[arg(long)]
    before: Option<String>,
    /// What is run, such as `sweep --count 1000` or `replay 17`; default: 100 seeds.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    rest: Vec<String>,
}

/// The mutants, and the plans that are tried with each.
#[derive(Debug, clap::Args)]
struct MutantArguments {
    /// The mutants; default: all.
    names: Vec<String>,
    /// The number of seeds that are tried before a mutant counts as not found.
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    base: u64,
    /// Tries the plans in seeds/ first.
    #[arg(long)]
    corpus: bool,
    /// Tries one mutant of each class that is easy to find, and fails if one is not found.
    #[arg(long, conflicts_with = "names")]
    quick: bool,
    /// Parallel runs; default: one for each core.
    #[arg(long, short)]
    jobs: Option<usize>,
    /// Begins no further run after this time, such as 60s, 10m, 1h.
    #[arg(long, value_parser = parse_duration)]
    time_budget: Option<Duration>,
    /// Writes the rows to the table in sim/docs/mutation-testing.md.
    #[arg(long)]
    write: bool,
    /// Prints the names of all mutants, and runs nothing.
    #[arg(long)]
    list: bool,
}

/// What nodes recorded, and how much of it is replayed.
#[derive(Debug, clap::Args)]
struct ImportArguments {
    /// The tar file of `starling debug`.
    bundle: PathBuf,
    /// The longest time before the last event that the plan has, such as 90s or 15m.
    #[arg(long, default_value = "15m", value_parser = parse_duration)]
    last: Duration,
}

/// The seeds.
#[derive(Debug, clap::Args)]
struct CoverageArguments {
    /// The seeds: A..B (without B), or one.
    #[arg(long, default_value = "0..1000", value_parser = parse_range)]
    seeds: std::ops::Range<u64>,
    /// Parallel runs; default: one for each core.
    #[arg(long, short)]
    jobs: Option<usize>,
}

/// The seeds.
#[derive(Debug, clap::Args)]
struct CrashArguments {
    /// The seeds: A..B (without B), or one.
    #[arg(long, default_value = "0..40", value_parser = parse_range)]
    seeds: std::ops::Range<u64>,
}

/// What is measured, and how it is printed.
#[derive(Debug, clap::Args)]
struct DetectorArguments {
    /// The seed of every draw.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// A shorter measurement, which takes seconds.
    #[arg(long)]
    quick: bool,
    /// The sizes of cluster, such as 3,10; default: all.
    #[arg(long, value_delimiter = ',', value_parser = parse_members)]
    members: Vec<usize>,
    /// The subjects, such as "starling count,foca"; default: all that are built in, but for the
    /// plain rule.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

/// The size and length of the run.
#[derive(Debug, clap::Args)]
struct LargeArguments {
    /// Nodes.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(3..=4_000))]
    nodes: u32,
    /// Those of them that own data; the others are proxies.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(3..=1_024))]
    owners: u32,
    /// Simulated seconds, from the moment when all start.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// The seed of all random draws.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// The size of the measurement.
#[derive(Debug, clap::Args)]
struct StalenessArguments {
    /// Writes for each pause between the ack of a write and its read.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    writes: u32,
    /// The seed of all random draws.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Runs the command on the process's command line. Returns the exit code.
pub fn main() -> u8 {
    match Arguments::try_parse() {
        Ok(arguments) => end("cargo sim", dispatch(arguments.command)),
        Err(error) => refuse(&error),
    }
}

/// The same for another server than Starling.
pub(crate) fn main_for(system: impl System) -> u8 {
    let subject = Subject::other(system);
    match OtherArguments::try_parse() {
        Ok(arguments) => end(&subject.command, common(&subject, arguments.command)),
        Err(error) => refuse(&error),
    }
}

/// The same for a cluster of two versions: Starling as it is, and as `before` boots it.
#[cfg(madsim)]
pub fn main_mixed(
    before: impl Fn(starling::config::Config) -> std::pin::Pin<Box<dyn Future<Output = String> + Send>>
    + Send
    + Sync
    + 'static,
) -> u8 {
    let subject = Subject::mixed(std::sync::Arc::new(before));
    match OtherArguments::try_parse() {
        Ok(arguments) => end(&subject.command, common(&subject, arguments.command)),
        Err(error) => refuse(&error),
    }
}

fn refuse(error: &clap::Error) -> u8 {
    // There is no way left to report an error of the terminal.
    drop(error.print());
    if error.use_stderr() { USAGE } else { 0 }
}

fn end(program: &str, done: Result<u8, CommandError>) -> u8 {
    done.unwrap_or_else(|error| {
        output::notice(&format!("{program}: {error}"));
        error.exit_code()
    })
}

fn dispatch(command: Command) -> Result<u8, CommandError> {
    let any_world =
        matches!(command, Command::Common(_) | Command::Detectors(_) | Command::Import(_));
    if !cfg!(madsim) && !any_world {
        return Err(CommandError::WrongBuild);
    }
    match command {
        Command::Common(command) => common(&Subject::starling(), command),
        Command::Demo { mutant } => demo::demo(mutant),
        Command::Coverage(arguments) => coverage::coverage(&arguments),
        Command::Crashes(arguments) => Ok(crashes::crashes(&arguments)),
        Command::Large(arguments) => Ok(large::large(&arguments)),
        Command::Staleness(arguments) => Ok(staleness::staleness(&arguments)),
        Command::Detectors(arguments) => Ok(detectors::detectors(&arguments)),
        Command::Mixed(arguments) => mixed::mixed(&arguments),
        Command::Mutants(arguments) => mutants::mutants(&arguments),
        Command::Import(arguments) => import::run(&arguments),
    }
}

fn common(subject: &Subject, command: Common) -> Result<u8, CommandError> {
    if !cfg!(madsim) && !matches!(command, Common::Plan { .. }) {
        return Err(CommandError::WrongBuild);
    }
    match command {
        Common::Sweep(arguments) => sweep::seeds(subject, &arguments),
        Common::Corpus { folder, jobs, reseed, outputs } => {
            if reseed {
                guards::reseed(subject, &folder, sweep::jobs(jobs))?;
            }
            sweep::corpus(subject, &folder, jobs, &outputs)
        }
        Common::Replay { what, verbose, mutant } => replay::replay(subject, &what, verbose, mutant),
        Common::Report(arguments) => report::report(subject, &arguments),
        Common::Minimize { what, jobs, keep, runs } => {
            minimize::minimize(subject, &what, minimize::Effort { jobs, runs }, keep)
        }
        Common::Twins(arguments) => twins::twins(&arguments),
        Common::Plan { what } => plan_of(subject, &what).map(|plan| {
            output::line(plan.to_json().trim_end());
            0
        }),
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
    Plan(PathBuf, plan::PlanError),
    #[error("{0}: {1}")]
    Bundle(PathBuf, BundleError),
    #[error("no plan in {0}: a folder of plans holds files named *.json")]
    NoPlans(PathBuf),
    #[error("{0} does not fail, so there is nothing to minimize")]
    NoFailure(String),
    #[error("{0} misses what it guards, so it cannot be minimized: try `corpus --reseed`")]
    LostGuard(String),
    #[error("--floors is for the invariants of Starling, in runs of one version")]
    NoFloors,
    #[error("cannot run a sweep: {0}")]
    System(std::io::Error),
    #[error("{0}")]
    Mutant(String),
    #[error("git knows no version {0} here. Name another one with --before, or fetch all commits")]
    NoVersion(String),
    #[error("cannot write the table to {0}: {1}")]
    Page(&'static str, String),
    #[error("cannot write the plan of a failing run to {0}: {1}")]
    Failure(PathBuf, std::io::Error),
    #[error("cannot write to {0}: {1}")]
    Output(PathBuf, std::io::Error),
    #[error("cannot write the page to {0}: {1}. Name another file with --output")]
    Report(PathBuf, std::io::Error),
}

impl CommandError {
    const fn exit_code(&self) -> u8 {
        match self {
            CommandError::NotFound(..)
            | CommandError::Plan(..)
            | CommandError::Bundle(..)
            | CommandError::NoPlans(_)
            | CommandError::Mutant(_)
            | CommandError::NoVersion(_)
            | CommandError::LostGuard(_)
            | CommandError::NoFloors
            | CommandError::NoFailure(_) => USAGE,
            CommandError::System(_)
            | CommandError::WrongBuild
            | CommandError::Page(..)
            | CommandError::Failure(..)
            | CommandError::Output(..)
            | CommandError::Report(..) => Verdict::Harness.exit_code(),
        }
    }
}

/// The plan of a seed, or the plan in a file.
fn plan_of(subject: &Subject, what: &str) -> Result<Scenario, CommandError> {
    match what.parse() {
        Ok(seed) => Ok(subject.draw(seed)),
        Err(_) => read_plan(std::path::Path::new(what)),
    }
}

fn read_plan(path: &std::path::Path) -> Result<Scenario, CommandError> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| CommandError::NotFound(path.display().to_string(), error))?;
    Scenario::from_json(&text).map_err(|error| CommandError::Plan(path.to_owned(), error))
}

fn parse_members(text: &str) -> Result<usize, String> {
    // Two members are the least that can watch each other. More than 1,000 would take all night.
    match text.parse() {
        Ok(members) if (2..=1_000).contains(&members) => Ok(members),
        Ok(_) | Err(_) => Err(format!("\"{text}\" is not a number of members from 2 to 1000")),
    }
}

fn parse_mutant(text: &str) -> Result<Mutant, String> {
    planted::find(text)
}

fn parse_shard(text: &str) -> Result<Shard, String> {
    let parts = text.split_once('/').and_then(|(n, of)| Some((n.parse().ok()?, of.parse().ok()?)));
    match parts {
        Some((number, of)) if (1..=of).contains(&number) => Ok(Shard { number, of }),
        _ => Err(format!("\"{text}\" is not a part: use 1/8 to 8/8 for eight machines")),
    }
}

fn parse_range(text: &str) -> Result<std::ops::Range<u64>, String> {
    let number = |part: &str| {
        part.parse::<u64>().map_err(|_| format!("\"{part}\" is not a seed: use 17 or 17..42"))
    };
    let (from, to) = match text.split_once("..") {
        Some((from, to)) => (number(from)?, number(to)?),
        None => {
            let only = number(text)?;
            (only, only.checked_add(1).ok_or("the last seed is one too large")?)
        }
    };
    if from >= to {
        return Err(format!("{from}..{to} holds no seed: the end is not part of the range"));
    }
    Ok(from..to)
}

fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("\"{text}\" is not a time: use 90s, 10m or 1h");
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let number: u64 = digits.parse().map_err(|_| wrong())?;
    let seconds = match &text[digits.len()..] {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        _ => return Err(wrong()),
    };
    number.checked_mul(seconds).map(Duration::from_secs).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory as _;
        Arguments::command().debug_assert();
    }

    #[test]
    fn the_guide_lists_every_command() {
        use clap::CommandFactory as _;
        let guide = include_str!("../../docs/guide.md");
        for command in Arguments::command().get_subcommands() {
            for name in command.get_name_and_visible_aliases() {
                assert!(guide.contains(&format!("`{name}`")), "sim/docs/guide.md lacks {name}");
            }
        }
    }

    #[test]
    fn the_commands_in_the_manual_are_valid() {
        let sim = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let pages = std::fs::read_dir(sim.join("docs")).unwrap().map(|page| page.unwrap().path());
        let pages = pages.chain([sim.join("../README.md"), sim.join("README.md")]);
        let mut checked = 0;
        for page in pages.filter(|page| page.extension().is_some_and(|e| e == "md")) {
            let text = std::fs::read_to_string(&page).unwrap().replace("\\\n", " ");
            for line in text.lines().filter(|line| line.starts_with("cargo sim ")) {
                let words = line.split(['#', '>']).next().unwrap().split_whitespace().skip(1);
                if let Err(error) = Arguments::try_parse_from(words) {
                    panic!("{}: {line}: {error}", page.display());
                }
                checked += 1;
            }
        }
        assert!(checked > 20, "only {checked} commands were found");
    }

    #[test]
    fn ranges_and_times_are_read_or_refused() {
        assert_eq!(parse_range("17"), Ok(17..18));
        assert_eq!(parse_range("0..200"), Ok(0..200));
        assert!(parse_range("5..5").is_err());
        assert!(parse_range("5..x").is_err());
        assert!(parse_range("18446744073709551615").is_err());
        assert_eq!(parse_duration("60s"), Ok(Duration::from_secs(60)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        assert!(parse_duration("60").is_err());
        assert!(parse_duration("s").is_err());
        assert!(parse_duration("99999999999999999999h").is_err());
    }
}
