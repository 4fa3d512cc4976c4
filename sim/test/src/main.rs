//! `starling-test`: tests any Linux service under seeded faults, from one YAML file.
//!
//! [`mod@file`] reads the file. [`run`] makes a simulation of it, for the commands of the harness.
//! The tutorial is `sim/docs/tutorial.md`.
#![forbid(unsafe_code)]

#[cfg_attr(
    not(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu")),
    expect(dead_code, reason = "only simulated runs use all of it")
)]
mod file;
#[cfg_attr(
    not(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu")),
    path = "unsupported.rs"
)]
mod run;

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use starling_harness::cli::{self, Commands, USAGE};
use starling_harness::output;
use starling_harness::subject::NoFlags;

use file::{File, Problem};

/// The names that the file may have without `-f`.
const NAMES: [&str; 2] = ["starling.yml", "starling.yaml"];

/// The most mistakes that are shown at once.
const PROBLEMS_MAX: usize = 50;

/// Runs the services in starling.yml under seeded faults, and checks what their clients see.
#[derive(Debug, Parser)]
#[command(version, disable_help_subcommand = true)]
struct Arguments {
    /// The file, or its folder; default: starling.yml. Plans and reports go beside it.
    #[arg(short, long, global = true, display_order = 100)]
    file: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Writes a starling.yml with comments, to begin with.
    Init,
    /// Runs the services, the workload and the scripts twice without faults, and says what fails.
    Doctor(cli::Limit),
    #[command(flatten)]
    Harness(Box<Commands<NoFlags>>),
    /// Prints the JSON Schema of the file, for editors.
    Schema,
}

fn main() -> ExitCode {
    Arguments::try_parse().map_or_else(|error| cli::refuse(&error), execute).into()
}

fn execute(Arguments { file, command }: Arguments) -> u8 {
    let name = own_name(file.as_deref());
    let path = file.clone().filter(|path| !path.is_dir()).unwrap_or_else(|| {
        let [usual, other] = NAMES.map(|name| file.clone().unwrap_or_default().join(name));
        if other.exists() && !usual.exists() { other } else { usual }
    });
    match command {
        Command::Init => init(&path, &name),
        Command::Schema => {
            output::line(&format!("{:#}", file::schema()));
            0
        }
        Command::Doctor(limit) => read(&path, &name)
            .map_or(USAGE, |file| run::doctor(file, &path, &name, limit.seed_limit)),
        Command::Harness(command) => match read(&path, &name) {
            Some(file) if file.missing().is_empty() => run::execute(file, *command, &path, &name),
            file => {
                file.inspect(|file| tell(&path, file.missing()));
                USAGE
            }
        },
    }
}

/// What people type to run this program on the same file.
fn own_name(file: Option<&Path>) -> String {
    let is_alias = std::env::var_os("CARGO_PKG_NAME").is_some_and(|name| name == "starling-test");
    let typed = std::env::args_os().next().unwrap_or_default();
    let mut words = if is_alias {
        vec!["cargo".into(), "starling-test".into()]
    } else {
        vec![typed.to_string_lossy()]
    };
    words.extend(file.into_iter().flat_map(|file| ["-f".into(), file.to_string_lossy()]));
    shlex::try_join(words.iter().map(AsRef::as_ref)).expect("no argument has a zero byte")
}

/// Reads the file, which then lives as long as the process. `None`: it has said what is wrong.
fn read(path: &Path, name: &str) -> Option<&'static File> {
    if path.try_exists().is_ok_and(|exists| !exists) {
        output::notice(&format!("there is no {}: `{name} init` writes one", path.display()));
        return None;
    }
    let shell = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let file = File::read(path, shell.collect()).map_err(|problems| tell(path, problems)).ok()?;
    tell(path, file.warnings.clone());
    if !file.inherited.is_empty() {
        let names = file.inherited.join(", ");
        output::notice(&format!("variables  {names} from the shell: a replay needs the same"));
    }
    Some(Box::leak(Box::new(file)))
}

fn tell(path: &Path, mut problems: Vec<Problem>) {
    problems.sort();
    problems.dedup();
    problems.iter().take(PROBLEMS_MAX).for_each(|problem| output::notice(&problem.in_file(path)));
    if problems.len() > PROBLEMS_MAX {
        output::notice(&format!("and {} more", problems.len() - PROBLEMS_MAX));
    }
}

fn init(path: &Path, name: &str) -> u8 {
    let text =
        include_str!("init.yml").replace("TOMORROW", &starling_harness::internal::Date::tomorrow());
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
