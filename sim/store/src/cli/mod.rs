//! `cargo sim …`: sweeps, replays and plans from the command line.
//!
//! Exit codes: 0 all is well, 1 a wrong answer or wrong data, 2 something did not happen in time, 3
//! a panic or a run that did not end, 4 the harness itself (or the wrong build), 64 a wrong command
//! line.

#[cfg(madsim)]
mod coverage;
#[cfg(madsim)]
mod crashes;
mod detectors;
mod import;
#[cfg(madsim)]
mod large;
mod mixed;
#[cfg(madsim)]
mod staleness;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};
use starling_harness::cli::{self, Commands, USAGE, WRONG_BUILD, parse_duration, parse_range};
#[cfg(madsim)]
use starling_world::spin;

use crate::import::BundleError;
use crate::output;
use crate::subject::{Store, StoreFlags};
use starling_harness::report::Verdict;

/// What people type to run this program: the alias in a checkout, else the program's name.
fn name() -> &'static str {
    if std::env::var_os("CARGO_MANIFEST_DIR").is_some() { "cargo sim" } else { "starling-sim" }
}

/// Deterministic simulation testing: runs Starling clusters under seeded faults, checks invariants.
#[derive(Debug, Parser)]
#[command(name = name(), bin_name = name(), version, disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Common(Box<Commands<StoreFlags>>),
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
    /// Makes a plan that replays an incident: `cargo sim import bundle.tar > incident.json`.
    Import(ImportArguments),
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
        Ok(arguments) => dispatch(arguments.command).unwrap_or_else(|error| {
            output::notice(&format!("{}: {error}", name()));
            error.exit_code()
        }),
        Err(error) => cli::refuse(&error),
    }
}

/// The same for a cluster of two versions: Starling as it is, and as `before` boots it.
#[cfg(madsim)]
pub fn main_mixed(before: crate::run::Boot) -> u8 {
    spin::limit(spin::Limits::default());
    cli::main(&Store { before: Some(before) })
}

fn dispatch(command: Command) -> Result<u8, CommandError> {
    // The other commands measure, and a thousand nodes do much at one moment.
    #[cfg(madsim)]
    if matches!(command, Command::Common(_) | Command::Coverage(_)) {
        spin::limit(spin::Limits::default());
    }
    match command {
        Command::Common(command) => Ok(command.execute(&Store::default(), name())),
        Command::Detectors(arguments) => Ok(detectors::detectors(&arguments)),
        Command::Import(arguments) => import::run(&arguments),
        Command::Mixed(arguments) if cfg!(madsim) => mixed::mixed(&arguments),
        Command::Mixed(_) => Err(CommandError::WrongBuild),
        #[cfg(madsim)]
        Command::Coverage(arguments) => coverage::coverage(&arguments),
        #[cfg(madsim)]
        Command::Crashes(arguments) => Ok(crashes::crashes(&arguments)),
        #[cfg(madsim)]
        Command::Large(arguments) => Ok(large::large(&arguments)),
        #[cfg(madsim)]
        Command::Staleness(arguments) => Ok(staleness::staleness(&arguments)),
        #[cfg(not(madsim))]
        Command::Coverage(_) | Command::Crashes(_) | Command::Large(_) | Command::Staleness(_) => {
            Err(CommandError::WrongBuild)
        }
    }
}

/// Why one of Starling's own commands failed.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("{WRONG_BUILD}")]
    WrongBuild,
    #[error("cannot read {0}: {1}")]
    NotFound(String, std::io::Error),
    #[error("{0}: {1}")]
    Bundle(PathBuf, BundleError),
    #[error("cannot run a sweep: {0}")]
    System(std::io::Error),
    #[error("git knows no version {0} here. Name another one with --before, or fetch all commits")]
    NoVersion(String),
}

impl CommandError {
    const fn exit_code(&self) -> u8 {
        match self {
            Self::NotFound(..) | Self::Bundle(..) | Self::NoVersion(_) => USAGE,
            Self::System(_) | Self::WrongBuild => Verdict::Harness.exit_code(),
        }
    }
}

fn parse_members(text: &str) -> Result<usize, String> {
    // Two members are the least that can watch each other. More than 1,000 would take all night.
    match text.parse() {
        Ok(members) if (2..=1_000).contains(&members) => Ok(members),
        Ok(_) | Err(_) => Err(format!("\"{text}\" is not a number of members from 2 to 1000")),
    }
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
        let guide = include_str!("../../../docs/guide.md");
        for command in Arguments::command().get_subcommands() {
            for name in command.get_name_and_visible_aliases() {
                assert!(guide.contains(&format!("`{name}`")), "sim/docs/guide.md lacks {name}");
            }
        }
    }

    #[test]
    fn the_commands_in_the_manual_are_valid() {
        let sim = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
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
}
