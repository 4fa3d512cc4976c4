//! `starling-test`: tests any Linux service under seeded faults, from one YAML file.
//!
//! [`mod@file`] reads the file. [`run`] makes a simulation of it, for the commands of the harness.
//! The tutorial is `sim/docs/tutorial.md`.
#![forbid(unsafe_code)]

mod authority;
#[cfg_attr(
    not(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu")),
    expect(dead_code, reason = "only simulated runs use all of it")
)]
mod file;
mod location;
mod one_line;
#[cfg_attr(
    not(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu")),
    path = "unsupported.rs"
)]
mod run;

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use starling_harness::cli::{self, Commands, USAGE};
use starling_harness::output;
use starling_harness::subject::NoFlags;

use file::{File, Given, Problem};
use location::Location;
use one_line::OneLine;

/// What `--version` prints after the program's name. `build.rs` writes it.
const VERSION: &str = env!("STARLING_VERSION");

/// The most mistakes that are shown at once.
const PROBLEMS_MAX: usize = 50;

/// Runs the services in starling.yml or compose.yaml under seeded faults, and checks what their
/// clients see. `explore -- COMMAND` tests one command, and needs no file.
#[derive(Debug, Parser)]
#[command(version = VERSION, disable_help_subcommand = true)]
struct Arguments {
    #[command(flatten)]
    location: Location,
    /// Which images run; default: `current`, but for the named images that a plan has recorded.
    #[arg(long, global = true, display_order = 102)]
    images: Option<Images>,
    #[command(subcommand)]
    command: Command,
    #[arg(skip)]
    one_line: OneLine,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Writes a starling.yml with comments, to begin with.
    Init,
    /// Runs the services, the workload and the scripts twice without faults, and says what fails.
    Doctor {
        /// Only says whether this host replays the failures of others. It needs no file.
        #[arg(long)]
        host: bool,
        #[command(flatten)]
        limit: cli::Limit,
    },
    #[command(flatten)]
    Harness(Box<Commands<NoFlags>>),
    /// Prints the JSON Schema of the file, for editors.
    Schema,
    /// Prints the files as one, in JSON, with the values of their variables.
    Config,
    /// Pulls and builds the images, and prints their digests. Other commands fetch what is missing.
    Pull,
    /// Packs a plan and all that its run reads into one archive, which `replay` takes on any host.
    Bundle(BundleArguments),
}

impl Command {
    /// The seed or the path of the one plan that it runs.
    fn plan(&self) -> Option<&str> {
        match self {
            Self::Harness(own) => own.plan(),
            Self::Bundle(own) => Some(&own.what),
            Self::Init | Self::Doctor { .. } | Self::Schema | Self::Config | Self::Pull => None,
        }
    }
}

#[derive(Debug, clap::Args)]
struct BundleArguments {
    /// A plan file or a seed.
    what: String,
    /// Where the archive is written; default: target/sim-failures/NAME.tar.gz.
    #[arg(short, long)]
    output: Option<PathBuf>,
    /// Also packs the files of images that the run does not open, such as tools for --exec.
    #[arg(long, overrides_with = "small")]
    whole_images: bool,
    /// Leaves those files out, which is the default.
    #[arg(long, overrides_with = "whole_images")]
    small: bool,
    #[command(flatten)]
    limit: cli::Limit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Images {
    /// What this machine has under their names. Only missing ones are pulled.
    Current,
    /// What their registries have now.
    Latest,
    /// Those of the plan, also for builds and archives.
    Recorded,
}

fn main() -> ExitCode {
    starling_harness::host::launch::restart_with_usual_layout();
    parse().map_or_else(|error| cli::refuse(&error), execute).into()
}

/// All commands and options. The harness knows none of those for a command.
fn grammar() -> clap::Command {
    Arguments::command().mut_subcommand("explore", OneLine::augment_args)
}

fn parse() -> Result<Arguments, clap::Error> {
    let matches = grammar().try_get_matches()?;
    let mut arguments = Arguments::from_arg_matches(&matches)?;
    if let Some(own) = matches.subcommand_matches("explore") {
        arguments.one_line = OneLine::from_arg_matches(own)?;
    }
    // To a parser that knows no command, all words from the command on are foreign.
    let options = Vec::from_iter(Arguments::command().get_arguments().cloned());
    let leading =
        clap::Command::new("starling-test").args(options).allow_external_subcommands(true);
    arguments.location.prepend(Location::from_arg_matches(&leading.try_get_matches()?)?);
    Ok(arguments)
}

fn execute(Arguments { mut location, images, mut command, one_line }: Arguments) -> u8 {
    if one_line.has_command() {
        match describe_command(&one_line, &location, &mut command) {
            Ok(saved) => location = saved,
            Err(code) => return code,
        }
    }
    location.follow_plan(command.plan());
    if let Some(bundle) = location.bundle(command.plan()) {
        return execute_bundle(&bundle, command).unwrap_or_else(|code| code);
    }
    // A new build might not fail.
    let packs_recorded =
        matches!(&command, Command::Bundle(own) if run::Handover::has_recorded_images(&own.what));
    let images = images.or(packs_recorded.then_some(Images::Recorded));
    let (name, paths) = (own_name(&location), location.paths());
    let (path, handover) = (&paths[0], run::Handover::received());
    let read = |wants_json| {
        let mut given =
            Given { profiles: location.profile.clone(), wants_json, ..Given::default() };
        if let Some(handover) = &handover {
            handover.add_to(&mut given).map_err(|why| output::notice(&why)).ok()?;
        }
        read(&paths, given, &name)
    };
    let is_interactive = matches!(&command, Command::Harness(own) if own.is_interactive());
    // With images, this returns only in the next program of the process.
    let prepared = |plan: Option<&str>| -> Result<&'static File, u8> {
        let file = read(false).ok_or(USAGE)?;
        if file.images.is_empty() || handover.is_some() {
            return Ok(file);
        }
        Err(run::Handover::fetch(file, path, images, plan)
            .map_or(USAGE, |next| next.restart(file, is_interactive)))
    };
    match command {
        Command::Init => init(&location.own(), &name),
        Command::Schema => {
            output::line(&format!("{:#}", file::schema()));
            0
        }
        Command::Config => {
            read(true).map(|file| output::line(&format!("{:#}", file.json))).map_or(USAGE, |()| 0)
        }
        Command::Pull => read(false)
            .and_then(|file| {
                run::Handover::fetch(file, path, images.or(Some(Images::Latest)), None)
            })
            .map_or(USAGE, |_| 0),
        Command::Doctor { host: true, .. } => (!run::check_host()).into(),
        Command::Doctor { limit, .. } => prepared(None)
            .map_or_else(|code| code, |file| run::doctor(file, path, &name, limit.seed_limit)),
        Command::Harness(command) => {
            match prepared(command.plan()).and_then(|file| complete(file, path)) {
                Ok(file) => run::execute(file, *command, path, &name, location.words()),
                Err(code) => code,
            }
        }
        Command::Bundle(arguments) => {
            starling_guest::host_files::record();
            match prepared(Some(&arguments.what)).and_then(|file| complete(file, path)) {
                Ok(file) => run::pack(file, &location, &name, &arguments),
                Err(code) => code,
            }
        }
    }
}

/// Saves the file that `one_line` stands for, and returns its location. The error is an exit code.
fn describe_command(
    one_line: &OneLine,
    location: &Location,
    command: &mut Command,
) -> Result<Location, u8> {
    let refuse = |why: &str| {
        output::notice(why);
        USAGE
    };
    if !location.words().is_empty() {
        return Err(refuse(
            "a command after `--` takes the place of a file: remove -f and --profile",
        ));
    } else if one_line.print_file {
        output::line(one_line.text().trim_end());
        return Err(0);
    }
    let failures =
        if let Command::Harness(own) = command { own.failures_of_explore() } else { None };
    let saved = one_line.save(failures.expect("only `explore` takes a command"));
    saved.map(Location::of).map_err(|why| refuse(&why))
}

/// Runs a command on the files of a bundle. Both results are exit codes.
fn execute_bundle(location: &Location, command: Command) -> Result<u8, u8> {
    let command = match command {
        Command::Harness(own) => Some(own),
        Command::Config => None,
        Command::Init
        | Command::Doctor { .. }
        | Command::Schema
        | Command::Pull
        | Command::Bundle(_) => {
            output::notice("this command does not take a bundle: try `replay` or `config`");
            return Err(USAGE);
        }
    };
    let is_interactive = command.as_ref().is_some_and(|own| own.is_interactive());
    let run::Bundle { plan, paths, given } = run::Bundle::open(&location.own(), is_interactive)?;
    let file = File::read(&paths, Given { wants_json: command.is_none(), ..given }).map_err(
        |problems| {
            tell(&paths[0], problems);
            USAGE
        },
    )?;
    let Some(mut command) = command else {
        output::line(&format!("{:#}", file.json));
        return Ok(0);
    };
    if command.plan() == location.own().to_str() {
        command.set_plan(plan.to_string_lossy().into_owned());
    }
    let file = complete(Box::leak(Box::new(file)), &paths[0])?;
    let beside = plan.with_file_name("starling.yml");
    Ok(run::execute(file, *command, &beside, &own_name(location), location.words()))
}

/// `file`, if all its programs are there. Else it names the others, and returns an exit code.
fn complete(file: &'static File, path: &Path) -> Result<&'static File, u8> {
    if file.missing().is_empty() {
        return Ok(file);
    }
    tell(path, file.missing());
    Err(USAGE)
}

/// What people type to run this program on the same file.
fn own_name(location: &Location) -> String {
    let is_alias = std::env::var_os("CARGO_PKG_NAME").is_some_and(|name| name == "starling-test");
    let typed = std::env::args_os().next().unwrap_or_default();
    let mut words = if is_alias {
        vec!["cargo".into(), "starling-test".into()]
    } else {
        vec![typed.to_string_lossy()]
    };
    words.extend(location.words().iter().map(|word| word.to_string_lossy().into_owned().into()));
    shlex::try_join(words.iter().map(AsRef::as_ref)).expect("no argument has a zero byte")
}

/// Reads the file, which then lives as long as the process. `None`: it has said what is wrong.
fn read(paths: &[PathBuf], given: Given, name: &str) -> Option<&'static File> {
    let (path, is_first) = (&paths[0], given.images.is_empty());
    if path.try_exists().is_ok_and(|exists| !exists) {
        output::notice(&format!(
            "there is no {}: `{name} init` writes one. To test a command without one, put it behind \
             `explore --`",
            path.display()
        ));
        return None;
    }
    let shell = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let file = File::read(paths, Given { shell: shell.collect(), ..given })
        .map_err(|problems| tell(path, problems))
        .ok()?;
    if is_first {
        tell(path, file.warnings.clone());
    }
    if is_first && !file.inherited.is_empty() {
        let names = file.inherited.join(", ");
        output::notice(&format!("variables  {names} from the shell: a replay needs the same"));
    }
    Some(Box::leak(Box::new(file)))
}

fn tell(path: &Path, mut problems: Vec<Problem>) {
    problems.sort();
    problems.dedup();
    for problem in problems.iter().take(PROBLEMS_MAX) {
        // Nobody has written that file, so its lines say nothing.
        let is_saved = path.ends_with(one_line::FILE);
        output::notice(&if is_saved { problem.text().to_owned() } else { problem.in_file(path) });
    }
    if problems.len() > PROBLEMS_MAX {
        output::notice(&format!("and {} more", problems.len() - PROBLEMS_MAX));
    }
}

fn init(path: &Path, name: &str) -> u8 {
    let folder = path.with_file_name("");
    let names = Vec::from_iter(
        location::compose_files(&folder)
            .iter()
            .map(|one| one.strip_prefix(&folder).unwrap_or(one).to_string_lossy().into_owned()),
    );
    let text =
        if names.is_empty() { include_str!("init.yml") } else { include_str!("init-compose.yml") };
    let text = text
        .replace("FILES", &serde_json::json!(names).to_string())
        .replace("TOMORROW", &starling_harness::internal::Date::tomorrow());
    let written =
        std::fs::File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes()));
    let path = path.display();
    match &written {
        Ok(()) => output::line(&format!(
            "wrote {path}. Describe your service there, and run `{name} doctor`"
        )),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            output::notice(&format!("{path} exists, and is unchanged. Name another file with -f"));
        }
        Err(error) => output::notice(&format!("cannot write {path}: {error}")),
    }
    written.map_or(USAGE, |()| 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_in_the_manual_are_valid() {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
        let pages = docs.read_dir().unwrap().map(|page| page.unwrap().path());
        let pages = pages.chain([docs.join("../../README.md")]);
        let mut checked = 0;
        for page in pages.filter(|page| page.extension().is_some_and(|e| e == "md")) {
            let text = std::fs::read_to_string(&page).unwrap().replace("\\\n", "");
            for line in text.split("```").skip(1).step_by(2).flat_map(str::lines) {
                let Some(at) = line.find("starling-test ").filter(|_| !line.contains("again:"))
                else {
                    continue;
                };
                let parsed = grammar().try_get_matches_from(shlex::split(&line[at..]).unwrap());
                assert!(parsed.is_ok(), "{}: {line}: {parsed:?}", page.display());
                checked += 1;
            }
        }
        assert!(checked > 20, "only {checked} commands were found");
    }
}
