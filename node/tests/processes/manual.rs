//! Keeps the manual true: its references match the program, and its examples work.

use std::path::{Path, PathBuf};
use std::process::Command;

mod examples;
mod reference;

/// Resolves a path that is relative to the top of the repository.
fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name)
}

fn read(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

/// Runs `starling` with the words of `line`, and returns its stdout.
fn starling(line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    let done = command.args(line.split_whitespace()).env_clear().output().unwrap();
    assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

/// Returns the rows below `heading` in a help text: each name with its description.
fn help_rows(help: &str, heading: &str) -> Vec<(String, String)> {
    let mut rows: Vec<(String, String)> = Vec::new();
    let below = help.lines().skip_while(|line| *line != heading).skip(1);
    for line in below.take_while(|line| line.starts_with(' ')) {
        // clap puts a description on a line of its own if names are long.
        if line.starts_with("        ") {
            rows.last_mut().unwrap().1.push_str(line.trim());
        } else {
            let (name, about) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
            rows.push((name.to_owned(), about.trim().to_owned()));
        }
    }
    rows.retain(|(name, _)| name != "help" && name != "-h, --help");
    rows
}

/// Returns each subcommand below `parent`, such as `cluster plan`, with its help text.
fn commands(parent: &str) -> Vec<(String, String)> {
    let help = starling(&format!("{parent} -h"));
    let children = help_rows(&help, "Commands:");
    let mut all = if parent.is_empty() { Vec::new() } else { vec![(parent.to_owned(), help)] };
    for (name, _) in children {
        all.extend(commands(format!("{parent} {name}").trim()));
    }
    all
}
