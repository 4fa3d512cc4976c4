//! `explore -- COMMAND`: writes the file for a command, and saves it beside the plans.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use starling_harness::dice::fnv1a;
use starling_harness::internal::Date;

/// The name of the saved file. A plan that lies beside it needs no `-f`.
pub(crate) const FILE: &str = "explore-command.yml";

// The options of `explore` that describe a command.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Options for a command")]
pub(crate) struct OneLine {
    /// Tests this command on a simulated copy of the current directory, and reads no starling.yml.
    #[arg(last = true)]
    command: Vec<String>,
    /// A line for sh that must succeed after each fault; default: a comparison with the undisturbed
    /// run.
    #[arg(long, value_name = "LINE", requires = "command")]
    check: Option<String>,
    /// The files and directories that it may change. It can read the rest; default: all.
    #[arg(long, value_name = "PATH", num_args = 1.., requires = "command")]
    files: Vec<String>,
    /// Passes a variable to it: NAME=value, or NAME for that of your shell.
    #[arg(long, short, value_name = "VARIABLE", requires = "command")]
    env: Vec<String>,
    /// Tries only these comma-separated faults; default: all.
    #[arg(long, value_delimiter = ',', requires = "command")]
    faults: Vec<Class>,
    /// Prints the starling.yml that means the same, and runs nothing.
    #[arg(long, requires = "command")]
    pub(crate) print_file: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Class {
    /// SIGKILL, SIGINT and SIGTERM.
    Kill,
    /// A full disk, a short write, an I/O error, and a failing sync.
    Error,
    /// A power loss.
    #[value(alias = "power_loss")]
    PowerLoss,
}

impl Class {
    const fn kinds(self) -> &'static str {
        match self {
            Self::Kill => "crash, signal",
            Self::Error => "disk_full, failing_writes, failing_fsync",
            Self::PowerLoss => "power_loss",
        }
    }
}

impl OneLine {
    pub(crate) const fn has_command(&self) -> bool {
        !self.command.is_empty()
    }

    /// The file, as it would stand in the current directory.
    pub(crate) fn text(&self) -> String {
        // No file is from the future then.
        format!("{}date: {}\n", self.without_date(), Date::tomorrow())
    }

    fn without_date(&self) -> String {
        let mut lines = vec!["services:".to_owned(), "  task:".to_owned()];
        lines.push(format!("    command: {}", list(&self.command)));
        if !self.env.is_empty() {
            lines.push(format!("    environment: {}", list(&self.env)));
        }
        let is_plain = self.files.is_empty() && self.check.is_none();
        lines.push(if is_plain { "    task: true" } else { "    task:" }.to_owned());
        if !self.files.is_empty() {
            lines.push(format!("      files: {}", list(&self.files)));
        }
        lines.extend(self.check.iter().map(|line| format!("      check: {}", value(line))));
        let all = [Class::Kill, Class::Error, Class::PowerLoss];
        let classes = if self.faults.is_empty() { &all } else { &self.faults[..] };
        let kinds = Vec::from_iter(classes.iter().map(|class| class.kinds()));
        lines.push(format!("faults: [{}]\n", kinds.join(", ")));
        lines.join("\n")
    }

    /// Saves the file in `failures`, or else in a folder of its own outside of the current
    /// directory, to which it then sets `failures`. Returns the path of the file.
    pub(crate) fn save(&self, failures: &mut Option<PathBuf>) -> Result<PathBuf, String> {
        let here = std::env::current_dir()
            .map_err(|error| format!("cannot read the current directory: {error}"))?;
        let name = here.to_str().ok_or("the name of the current directory is not UTF-8")?;
        let head = format!("project_directory: {}\n", escaped(&name.replace('$', "$$")));
        let text = format!("{head}{}", self.text());
        if let Some(folder) = failures {
            return write(folder, &text)
                .map_err(|error| format!("cannot write to {}: {error}", folder.display()));
        }
        let own = format!("{:08x}", fnv1a(&(head + &self.without_date())) as u32);
        let cached = cache_folder().filter(|cache| is_outside(cache, &here));
        let cached =
            cached.and_then(|cache| write(&cache.join("starling/commands").join(own), &text).ok());
        let file = cached.or_else(|| write(&temporary_folder(&here)?, &text).ok()).ok_or(
            "there is no place for the plans outside of this directory: name one with --failures",
        )?;
        *failures = file.parent().map(Path::to_owned);
        Ok(file)
    }
}

fn cache_folder() -> Option<PathBuf> {
    let named = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    named("XDG_CACHE_HOME").or_else(|| Some(named("HOME")?.join(".cache")))
}

/// A new folder outside of `here`. Nobody else can have prepared it.
fn temporary_folder(here: &Path) -> Option<PathBuf> {
    const TRIES_MAX: u32 = 100;
    let above = [std::env::temp_dir(), "/var/tmp".into()].into_iter();
    let above = above.into_iter().find(|folder| is_outside(folder, here))?;
    let named = |number| above.join(format!("starling-{}-{number}", std::process::id()));
    (0..TRIES_MAX).map(named).find(|folder| std::fs::create_dir(folder).is_ok())
}

/// True if `folder`, which need not exist, is not in `here`.
fn is_outside(folder: &Path, here: &Path) -> bool {
    let real = folder.ancestors().find_map(|above| above.canonicalize().ok());
    real.is_some_and(|real| !real.starts_with(here))
}

/// Replaces the file in `folder` at once, since other shards may be reading it.
fn write(folder: &Path, text: &str) -> io::Result<PathBuf> {
    std::fs::create_dir_all(folder)?;
    let (file, new) = (folder.join(FILE), folder.join(format!("{FILE}.{}", std::process::id())));
    std::fs::File::create(&new)?.write_all(text.as_bytes())?;
    std::fs::rename(new, &file).map(|()| file)
}

fn list(words: &[String]) -> String {
    format!("[{}]", Vec::from_iter(words.iter().map(|word| value(word))).join(", "))
}

/// `text` as a value in which the file sees no variable and no placeholder.
fn value(text: &str) -> String {
    escaped(&text.replace('$', "$$").replace("{{", "\\{{"))
}

/// `text` as a string of YAML.
fn escaped(text: &str) -> String {
    let mut quoted = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' => quoted.extend(['\\', letter]),
            ' '..='~' => quoted.push(letter),
            _ if letter.is_alphanumeric() => quoted.push(letter),
            _ => quoted += &format!("\\U{:08x}", u32::from(letter)),
        }
    }
    quoted + "\""
}
