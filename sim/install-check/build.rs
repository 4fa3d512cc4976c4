//! Fails if cargo is installing a simulator that could not simulate, and says what to do instead.
//!
//! All other builds pass: those of a checkout, and those of programs that use our libraries. Cargo
//! does not tell a build script which command runs, so this one reads cargo's command line.

use std::env;
use std::process::Command;

/// Names the program in a `cargo install --path`, which reads its `.cargo/config.toml`.
const PROGRAM_OF_DIRECTORY: &str = "STARLING_PROGRAM_OF_DIRECTORY";

/// Options that may stand before cargo's subcommand, and take the next word as their value.
const OPTIONS_WITH_VALUE: [&str; 4] = ["--color", "--config", "-C", "-Z"];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // `cargo install --path` would reuse the result of an earlier `cargo build --release`.
    if variable("PROFILE") == "release" {
        println!("cargo::rerun-if-env-changed={PROGRAM_OF_DIRECTORY}");
    }
    let arguments = cargo_arguments();
    if subcommand(&arguments) != Some("install") {
        return;
    }
    let platform = ["OS", "ARCH", "ENV"].map(|part| variable(&format!("CARGO_CFG_TARGET_{part}")));
    let has_world = env::var_os("CARGO_CFG_MADSIM").is_some();
    let is_test = installs(&arguments, "starling-test");
    if is_test && platform != ["linux", "x86_64", "gnu"] {
        let target = variable("TARGET");
        println!("cargo::error=starling-test needs Linux on x86-64 with glibc, and not {target}.");
        println!("cargo::error=Read sim/docs/install.md#other-platforms in the manual.");
    } else if !has_world && (is_test || installs(&arguments, "starling-sim")) {
        println!("cargo::error=without `--cfg madsim`, this program could not simulate. Run:");
        println!("cargo::error={}", command_with_world(&arguments));
    }
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

/// The arguments of the cargo that runs this script, or none if the system does not tell them.
fn cargo_arguments() -> Vec<String> {
    #[cfg(unix)]
    let cargo = std::os::unix::process::parent_id();
    #[cfg(not(unix))]
    let cargo = 0;
    let line = match std::fs::read(format!("/proc/{cargo}/cmdline")) {
        Ok(line) => String::from_utf8_lossy(&line).into_owned(),
        Err(_) => {
            let listed =
                Command::new("ps").args(["-o", "args=", "-p", &cargo.to_string()]).output();
            let line = listed.map(|listed| listed.stdout).unwrap_or_default();
            String::from_utf8_lossy(&line).trim().replace(' ', "\0")
        }
    };
    line.split_terminator('\0').skip(1).map(str::to_owned).collect()
}

fn subcommand(arguments: &[String]) -> Option<&str> {
    let mut words = arguments.iter().map(String::as_str);
    while let Some(word) = words.next() {
        if OPTIONS_WITH_VALUE.contains(&word) {
            words.next();
        } else if !word.starts_with(['-', '+']) {
            return Some(word);
        }
    }
    None
}

/// True if an install with these `arguments` is one of `program`. They may name it as `NAME`,
/// `NAME@VERSION` or `--bin=NAME`.
fn installs(arguments: &[String], program: &str) -> bool {
    let names =
        |word: &String| word.trim_start_matches("--bin=").split('@').next() == Some(program);
    variable(PROGRAM_OF_DIRECTORY) == program || arguments.iter().any(names)
}

/// Cargo's command line with the missing flag. `RUSTFLAGS` takes the place of all other flags, so
/// it repeats them.
fn command_with_world(arguments: &[String]) -> String {
    let flags = variable("CARGO_ENCODED_RUSTFLAGS").replace('\x1f', " ") + " --cfg madsim";
    let flags = shlex::try_quote(flags.trim()).expect("no variable has a zero byte");
    let words = shlex::try_join(arguments.iter().map(String::as_str));
    format!("RUSTFLAGS={flags} cargo {}", words.expect("no argument has a zero byte"))
}
