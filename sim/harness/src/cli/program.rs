//! How the simulator was started, which decides the commands that it prints and where it writes.

use std::path::{Path, PathBuf};
use std::process::Command;

use starling_text::shell::quote;

/// The variable that gives a test its command line.
pub(crate) const ARGUMENTS: &str = "STARLING_SIM";

/// The variable with what people type in place of `cargo test`, such as an alias.
const TEST_COMMAND: &str = "STARLING_SIM_COMMAND";

/// How the simulator was started.
#[derive(Clone, Debug)]
pub(crate) enum Program {
    /// As a program. This is what people type to run it.
    Named(String),
    /// As the test with this name.
    Test(String),
    /// As a program that reads its simulation from a file. `name` has the `-f`, if it needs one.
    File { name: String, file: PathBuf, options: Vec<std::ffi::OsString> },
}

impl Program {
    /// What people type to run it with `arguments`.
    pub(super) fn line(&self, arguments: &[&str]) -> String {
        let arguments = arguments.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ");
        match self {
            Self::Named(name) | Self::File { name, .. } => format!("{name} {arguments}"),
            Self::Test(name) => {
                let command = std::env::var(TEST_COMMAND).unwrap_or("cargo test".to_owned());
                format!("{ARGUMENTS}={} {command} -- --exact {name} --nocapture", quote(&arguments))
            }
        }
    }

    /// Another process of it, with `arguments`.
    pub(crate) fn process(&self, arguments: &str) -> std::io::Result<Command> {
        let mut command = crate::host::launch::own_command()?;
        match self {
            Self::Named(_) => command.args(arguments.split(' ')),
            Self::File { options, .. } => command.args(options).args(arguments.split(' ')),
            Self::Test(name) => command
                .args([
                    "--exact",
                    name,
                    "--include-ignored",
                    "--nocapture",
                    "--test-threads=1",
                    "-q",
                ])
                .env(ARGUMENTS, arguments),
        };
        Ok(command)
    }

    /// The folder of the regression plans.
    pub(crate) fn corpus(&self) -> PathBuf {
        self.within("seeds")
    }

    /// The folder for the plans and pages of failing runs.
    pub(super) fn failures(&self) -> PathBuf {
        self.within("target/sim-failures")
    }

    fn within(&self, folder: &str) -> PathBuf {
        match self {
            Self::Named(_) => folder.into(),
            // Several files in one folder cannot run each other's plans.
            Self::File { file, .. } => match file.file_stem().filter(|stem| *stem != "starling") {
                Some(stem) => file.with_file_name(folder).join(stem),
                None => file.with_file_name(folder),
            },
            Self::Test(name) => Path::new(folder).join(name.replace("::", "-")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_command_keeps_a_file_name_whole() {
        let arguments = ["replay", "my plans/$x.json"];
        let line = Program::Named("cargo sim".to_owned()).line(&arguments);
        assert_eq!(shlex::split(&line).unwrap()[2..], arguments);
        let line = Program::Test("a::b".to_owned()).line(&arguments);
        let words = shlex::split(&line).unwrap();
        let value = words[0].strip_prefix("STARLING_SIM=").unwrap();
        assert_eq!(shlex::split(value).unwrap(), arguments);
    }
}
