//! The program as its users run it, with shell scripts, Python and Redis as services.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod as_written;
mod bundles;
mod causes;
mod commands;
mod compose;
mod connections;
mod coverage;
mod debugging;
mod dependencies;
mod deploys;
mod disk_steps;
mod disks;
mod equivalence;
mod explore;
mod false_green;
mod futures;
mod hosts;
mod http;
mod images;
mod kernel;
mod limits;
mod logins;
mod models;
mod protocols;
mod pulls;
mod releases;
mod schedules;
mod scripts;
mod services;
mod starts;
mod strict;
mod substitutes;
mod tasks;
mod test_commands;
mod third_parties;
mod tiny;
mod verdicts;
mod volumes;
mod workloads;

use std::path::PathBuf;
use std::process::Command;

/// The folder `my app` with a file. Commands run in the folder above it.
struct Project(tempfile::TempDir);

impl Project {
    fn new(file: &str) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        project.write("starling.yml", file);
        project.write("service.py", include_str!("service.py"));
        project.write("client.py", include_str!("client.py"));
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("my app").join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), text).unwrap();
    }

    /// Runs `line`, which may begin with variables. Asserts the exit code and parts of the output.
    #[track_caller]
    fn expect(&self, line: &str, code: i32, parts: &[&str]) -> String {
        let words = shlex::split(line).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_starling-test"));
        command
            .env_clear()
            .env("PATH", "/usr/bin")
            .envs(words.iter().map_while(|word| word.split_once('=')));
        command.args(["-f", "my app"]).args(words.iter().skip_while(|word| word.contains('=')));
        let output = command.current_dir(&self.0).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "{line}:\n{text}");
        for part in parts {
            assert!(text.contains(part), "{line} lacks {part:?}:\n{text}");
        }
        text
    }
}
