//! `cargo example NAME -- ARGUMENTS` builds an example in the simulated world, and runs it.
//!
//! `cargo run --example` would look for it only in one package, or in the default members.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use starling_runners::{SIM, SIMULATED};

fn main() -> io::Result<ExitCode> {
    let words: Vec<_> = std::env::args_os().skip(1).collect();
    let mut parts = words.splitn(2, |word| word == "--");
    let for_cargo = parts.next().unwrap_or_default();
    // As with `cargo run`, the dashes can be left out before a word that is no flag.
    let (for_cargo, arguments) = match parts.next() {
        Some(arguments) => (for_cargo, arguments),
        None => words.split_at(words.len().min(1)),
    };
    let mut cargo = Command::new(env!("CARGO"));
    cargo.arg("build").args(SIM).args(SIMULATED.split_whitespace());
    cargo.args(["--target-dir", "target/sim", "--example"]).args(for_cargo);
    // Without a name, cargo lists the examples and fails.
    let is_built = cargo.status()?.success();
    let Some(name) = for_cargo.first().filter(|_| is_built) else { return Ok(ExitCode::FAILURE) };
    Err(Command::new(Path::new("target/sim/sim/examples").join(name)).args(arguments).exec())
}
