//! The commands and their flags.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;

use super::shard::Shard;

/// The commands of any system. `F` are its own flags of `sweep`.
#[derive(Debug, Subcommand)]
pub(super) enum Command<F: clap::Args> {
    /// Runs many seeds, a process each, and prints a verdict.
    Sweep(SweepArguments<F>),
    /// Runs the tests once, and then tries each fault at each step that they cause.
    Explore(ExploreArguments),
    /// Runs one seed, one plan file, or all plan files of a folder again.
    Replay(ReplayArguments),
    /// Minimizes a failing seed or plan file, and writes a page that explains the failure.
    Report(ReportArguments),
    /// Replays every plan in seeds/, and checks that each still reaches what it guards.
    ///
    /// The plans in seeds/open/ are known failures. Each must still fail as it says.
    Corpus {
        /// Where the plans are; default: seeds.
        folder: Option<PathBuf>,
        /// Parallel runs; default: one for each core.
        #[arg(long, short)]
        jobs: Option<usize>,
        /// Rewrites each plan that misses its target with a seed that reaches it.
        #[arg(long)]
        reseed: bool,
        #[command(flatten)]
        limit: Limit,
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
        /// fixed. With open/NAME, it is a known failure until then.
        #[arg(long, value_name = "NAME")]
        keep: Option<String>,
        /// Ends the search after about so many runs.
        #[arg(long)]
        runs: Option<usize>,
        #[command(flatten)]
        limit: Limit,
        /// Ends the search after this time, with the best plan so far; default: 5m.
        #[arg(long, value_parser = parse_duration)]
        time_budget: Option<Duration>,
    },
    /// Checks determinism: runs each seed in two environments, and names the first difference.
    #[command(visible_alias = "check-determinism")]
    Twins(TwinArguments),
    /// Prints a plan as JSON, one fault and one operation a line.
    Plan {
        /// A seed, or a plan file to be written anew.
        what: String,
    },
    /// Plants a bug, sweeps until a seed finds it, shrinks the plan and writes a report.
    Demo {
        /// The bug; `mutants --list` shows the names.
        mutant: Option<String>,
        #[command(flatten)]
        limit: Limit,
    },
    /// Mutation testing: plants one bug at a time, and prints how many seeds it takes to find it.
    Mutants(MutantArguments),
}

impl<F: clap::Args> Command<F> {
    /// The real time for each run that has a process of its own.
    pub(super) const fn run_limit(&self) -> Duration {
        match self {
            Self::Sweep(SweepArguments { limit, .. })
            | Self::Explore(ExploreArguments { limit, .. })
            | Self::Replay(ReplayArguments { limit, .. })
            | Self::Report(ReportArguments { limit, .. })
            | Self::Mutants(MutantArguments { limit, .. })
            | Self::Twins(TwinArguments { limit, .. })
            | Self::Corpus { limit, .. }
            | Self::Minimize { limit, .. }
            | Self::Demo { limit, .. } => limit.seed_limit,
            Self::Plan { .. } => Duration::MAX,
        }
    }
}

/// The limit of real time.
#[derive(Clone, Copy, Debug, clap::Args)]
#[non_exhaustive]
pub struct Limit {
    /// How long one of several runs may take, in real time.
    #[arg(long, default_value = "120s", value_parser = parse_duration)]
    pub seed_limit: Duration,
}

/// The run that is repeated, and how.
#[derive(Debug, clap::Args)]
pub(super) struct ReplayArguments {
    /// A seed, a plan file, or a folder of them. `starling-test` also takes a bundle.
    pub(super) what: String,
    #[command(flatten)]
    pub(super) trace: TraceArguments,
    /// Prints how often each fault and event occurred, and the cases of each check.
    #[arg(long)]
    pub(super) counts: bool,
    /// Plants these comma-separated bugs in all nodes; `mutants --list` shows the names.
    #[arg(long)]
    pub(super) mutant: Option<String>,
    /// Stops at this time of the trace, such as 12.5s, or at the `end`. Writes each machine's disk
    /// to a folder.
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    pub(super) until: Option<Duration>,
    /// A new or empty folder for those disks; default: a new one in target/sim-failures.
    #[arg(long, value_name = "FOLDER", requires = "until")]
    pub(super) disks: Option<PathBuf>,
    /// Runs a command on that machine at that time, in place of writing the disks; default: sh. All
    /// further words belong to the command.
    #[arg(long, value_names = ["MACHINE", "COMMAND"], num_args = 1.., allow_hyphen_values = true)]
    #[arg(requires = "until", conflicts_with = "disks")]
    pub(super) exec: Vec<String>,
    /// Writes all packets to this file, for Wireshark or tcpdump.
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub(super) pcap: Option<PathBuf>,
    /// Starts gdb, with the symbols of this machine's programs. It stops at a crash.
    #[arg(long, value_name = "MACHINE", conflicts_with_all = ["seeds", "exec"])]
    pub(super) gdb: Option<String>,
    #[command(flatten)]
    limit: Limit,
    /// Runs the plan once with each of these seeds, A..B (without B), and prints its failure rate.
    #[arg(long, conflicts_with_all = ["until", "counts", "TraceArguments"], value_parser = parse_range)]
    pub(super) seeds: Option<std::ops::Range<u64>>,
    /// If the plan of a failure passes, tries it with up to this many other schedules.
    #[arg(long, value_name = "COUNT", default_value_t = 50, conflicts_with = "seeds")]
    pub(super) schedules: u32,
    /// Begins no further seed or schedule after this time, such as 10m; default: 60s for schedules.
    #[arg(long, value_parser = parse_duration)]
    pub(super) time_budget: Option<Duration>,
    /// Parallel runs; default: one for each core.
    #[arg(long, short)]
    pub(super) jobs: Option<usize>,
}

/// The lines of the trace that are printed.
#[derive(Debug, clap::Args)]
pub(super) struct TraceArguments {
    /// Prints the trace: what each machine does, and when. -vv adds packets, disk calls, debug
    /// logs, and the names and numbers of events.
    #[arg(short, long, action = clap::ArgAction::Count)]
    pub(super) verbose: u8,
    /// Prints only the trace of these comma-separated machines or roles, and their faults.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(super) node: Vec<String>,
    /// Prints only the lines of the trace that name this key. Can be repeated.
    #[arg(long)]
    pub(super) key: Vec<String>,
    /// Prints only the trace of this time, such as 10..12.5s, 40s.. or ..800ms.
    #[arg(long, value_name = "FROM..TO", value_parser = parse_period)]
    pub(super) time: Option<RangeInclusive<Duration>>,
}

/// The run that is explained, and how.
#[derive(Debug, clap::Args)]
pub(super) struct ReportArguments {
    /// A seed or a plan file.
    pub(super) what: String,
    /// Where the page is written; default: target/sim-failures/NAME.html.
    #[arg(short, long, conflicts_with = "text")]
    pub(super) output: Option<PathBuf>,
    /// Prints a summary, and writes no page.
    #[arg(long)]
    pub(super) text: bool,
    /// Explains the whole plan, without minimizing it first. This takes seconds.
    #[arg(long)]
    pub(super) whole: bool,
    /// Reruns the failure with other futures from many moments, and shows when it became likely.
    #[arg(long)]
    pub(super) causality: bool,
    #[command(flatten)]
    pub(super) limit: Limit,
    /// Ends the search after this time, with the best plan so far; default: 5m. `--causality` gets
    /// the same time again.
    #[arg(long, value_parser = parse_duration)]
    pub(super) time_budget: Option<Duration>,
}

/// The seeds of a sweep, and how they run.
#[derive(Debug, clap::Args)]
pub(super) struct SweepArguments<F: clap::Args> {
    /// The seeds: A..B (without B), or one.
    #[arg(long, conflicts_with_all = ["count", "base"], value_parser = parse_range)]
    pub(super) seeds: Option<std::ops::Range<u64>>,
    /// The number of seeds; default: MADSIM_TEST_NUM, or 1 with MADSIM_TEST_SEED, or else 200.
    #[arg(long)]
    pub(super) count: Option<u64>,
    /// The first seed; default: MADSIM_TEST_SEED, or else from the clock, and printed.
    #[arg(long)]
    pub(super) base: Option<u64>,
    /// Parallel runs; default: one for each core.
    #[arg(long, short)]
    pub(super) jobs: Option<usize>,
    /// Begins no further seed after this time, such as 60s, 10m, 1h.
    #[arg(long, value_parser = parse_duration)]
    pub(super) time_budget: Option<Duration>,
    #[command(flatten)]
    pub(super) limit: Limit,
    /// Goes on after a failure.
    #[arg(long)]
    pub(super) keep_going: bool,
    #[command(flatten)]
    pub(super) own: F,
    /// Plants these comma-separated bugs in all nodes; `mutants --list` shows the names.
    #[arg(long)]
    pub(super) mutant: Option<String>,
    /// Lets so many seeds share one start of the nodes; default: 8 in starling-test, else 1.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=256))]
    pub(super) branches: Option<u64>,
    /// Runs only these comma-separated searches, if the system has more than `main`.
    #[arg(long, value_delimiter = ',')]
    pub(super) search: Vec<String>,
    /// Runs the plans in seeds/ first.
    #[arg(long)]
    pub(super) corpus: bool,
    /// Runs one part of all, such as 2/8: every eighth, from the second on.
    #[arg(long, default_value = "1/1")]
    pub(super) shard: Shard,
    /// Fails if a check has checked too few cases. Needs 200 seeds or more.
    #[arg(long)]
    pub(super) floors: bool,
    #[command(flatten)]
    pub(super) outputs: OutputArguments,
}

/// How far a search goes, and what it writes.
#[derive(Debug, clap::Args)]
pub(super) struct ExploreArguments {
    /// With 2, each fault is followed by a second one, at each step that it has caused.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    pub(super) depth: u8,
    /// Runs each fault at each step. By default one fault stands for those between the same two
    /// effects or with the same state, and many calls on disks are sampled.
    #[arg(long)]
    pub(super) all_steps: bool,
    /// Decides the operations, the delays of packets and the order of threads.
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
    /// Parallel runs; default: one for each core.
    #[arg(long, short)]
    pub(super) jobs: Option<usize>,
    /// Tries no further fault after this time, such as 60s, 10m, 1h.
    #[arg(long, value_parser = parse_duration)]
    pub(super) time_budget: Option<Duration>,
    #[command(flatten)]
    limit: Limit,
    /// Stops at the first failure.
    #[arg(long)]
    pub(super) fail_fast: bool,
    /// Plants these comma-separated bugs in all nodes; `mutants --list` shows the names.
    #[arg(long)]
    pub(super) mutant: Option<String>,
    /// Tries one part of the faults, such as 2/8: every eighth, from the second on.
    #[arg(long, default_value = "1/1")]
    pub(super) shard: Shard,
    /// Prints each step, and each fault with its verdict.
    #[arg(short, long)]
    pub(super) verbose: bool,
    /// Where the page and the plans of failures are written; default: target/sim-failures.
    #[arg(long)]
    pub(super) failures: Option<PathBuf>,
    /// Writes all faults to this file, as JUnit XML. Those without a verdict are skipped tests.
    #[arg(long)]
    pub(super) junit: Option<PathBuf>,
    /// Writes the failures, the counts and what was left out to this file, as JSON.
    #[arg(long)]
    pub(super) json: Option<PathBuf>,
    /// Appends the failures and what was left out to this file, as Markdown.
    #[arg(long)]
    pub(super) summary: Option<PathBuf>,
}

impl ExploreArguments {
    pub(super) fn outputs(&self) -> OutputArguments {
        OutputArguments {
            verbose: self.verbose,
            failures: self.failures.clone(),
            junit: self.junit.clone(),
            json: self.json.clone(),
            summary: self.summary.clone(),
            ..OutputArguments::default()
        }
    }
}

/// What is written of runs.
#[derive(Debug, Default, clap::Args)]
pub(super) struct OutputArguments {
    /// Prints the digest of each run's trace.
    #[arg(long)]
    pub(super) digests: bool,
    /// Prints all counters, checks and exemptions, and all violations of a failing run.
    #[arg(short, long)]
    pub(super) verbose: bool,
    /// Where plans of failing seeds are written; default: target/sim-failures.
    #[arg(long)]
    pub(super) failures: Option<PathBuf>,
    /// Minimizes one failure of each group, and says what it needs.
    #[arg(long)]
    pub(super) minimize: bool,
    /// Writes all runs to this file, as JUnit XML.
    #[arg(long)]
    pub(super) junit: Option<PathBuf>,
    /// Writes the failures and the counts of all checks to this file, as JSON.
    #[arg(long)]
    pub(super) json: Option<PathBuf>,
    /// Appends the failures to this file, as Markdown.
    #[arg(long)]
    pub(super) summary: Option<PathBuf>,
}

/// The seeds.
#[derive(Debug, clap::Args)]
pub(super) struct TwinArguments {
    /// The seeds: A..B (without B), or one.
    #[arg(long, default_value = "0..20", value_parser = parse_range)]
    pub(super) seeds: std::ops::Range<u64>,
    /// Parallel runs; default: one for each core.
    #[arg(long, short)]
    pub(super) jobs: Option<usize>,
    #[command(flatten)]
    pub(super) limit: Limit,
}

/// The mutants, and the plans that are tried with each.
#[derive(Debug, clap::Args)]
pub(super) struct MutantArguments {
    /// The mutants; default: all.
    pub(super) names: Vec<String>,
    /// The number of seeds that are tried before a mutant counts as not found.
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    pub(super) base: u64,
    /// Runs only these comma-separated searches, if the system has more than `main`.
    #[arg(long, value_delimiter = ',')]
    pub(super) search: Vec<String>,
    /// Tries the plans in seeds/ first.
    #[arg(long)]
    pub(super) corpus: bool,
    /// Tries one mutant of each class that is easy to find, and fails if one is not found.
    #[arg(long, conflicts_with = "names")]
    pub(super) quick: bool,
    #[command(flatten)]
    limit: Limit,
    /// Parallel runs; default: one for each core.
    #[arg(long, short)]
    pub(super) jobs: Option<usize>,
    /// Begins no further run after this time, such as 60s, 10m, 1h.
    #[arg(long, value_parser = parse_duration)]
    pub(super) time_budget: Option<Duration>,
    /// Writes the rows to the table in the system's manual.
    #[arg(long)]
    pub(super) write: bool,
    /// Prints the names of all mutants, and runs nothing.
    #[arg(long)]
    pub(super) list: bool,
}

/// A number without a unit counts seconds, as in a trace.
fn parse_moment(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text).or_else(|_| parse_duration(&format!("{text}s"))).ok();
    time.or((text == "end").then_some(Duration::MAX))
        .ok_or_else(|| format!("\"{text}\" is not a time of the run: use 12.5s, 800ms or end"))
}

/// Parses `FROM..TO`, of which either may be left out.
fn parse_period(text: &str) -> Result<RangeInclusive<Duration>, String> {
    let Some((from, to)) = text.split_once("..") else {
        return Err(format!("\"{text}\" is not a period: use 10..12.5s, 40s.. or ..800ms"));
    };
    let from = if from.is_empty() { Duration::ZERO } else { parse_moment(from)? };
    let to = if to.is_empty() { Duration::MAX } else { parse_moment(to)? };
    if from > to {
        return Err(format!("{text} ends before it begins"));
    }
    Ok(from..=to)
}

/// Parses seeds: `A..B` (without B), or one.
///
/// # Errors
/// A sentence for the user.
pub fn parse_range(text: &str) -> Result<std::ops::Range<u64>, String> {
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

/// Parses a time with its unit, such as `90s`, `10m` or `1h30m`.
///
/// # Errors
/// A sentence for the user.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let time = text.parse::<jiff::SignedDuration>().and_then(Duration::try_from);
    time.map_err(|_| format!("\"{text}\" is not a time: use 90s, 10m or 1h"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_times_are_read_or_refused() {
        assert_eq!(parse_range("17"), Ok(17..18));
        assert_eq!(parse_range("0..200"), Ok(0..200));
        assert!(parse_range("5..5").is_err());
        assert!(parse_range("5..x").is_err());
        assert!(parse_range("18446744073709551615").is_err());
        assert_eq!(parse_duration("60s"), Ok(Duration::from_secs(60)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        assert!(parse_duration("-1s").is_err());
        assert!(parse_duration("60").is_err());
        assert!(parse_duration("s").is_err());
        for text in ["1.5", "1.5s", "1.500 s", "1500ms"] {
            assert_eq!(parse_moment(text), Ok(Duration::from_millis(1_500)));
        }
        assert!(parse_moment("-1").is_err() && parse_moment("").is_err());
        let seconds = Duration::from_secs_f64;
        assert_eq!(parse_period("10..12.5s"), Ok(seconds(10.0)..=seconds(12.5)));
        assert_eq!(parse_period("0.5.."), Ok(seconds(0.5)..=Duration::MAX));
        assert_eq!(parse_period("..800ms"), Ok(Duration::ZERO..=seconds(0.8)));
        assert!(parse_period("12").is_err() && parse_period("3..2").is_err());
        assert!(parse_duration("99999999999999999999h").is_err());
    }
}
