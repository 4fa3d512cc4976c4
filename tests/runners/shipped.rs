//! `cargo shipped` builds the store and `starling-test`, and runs the files in `tests/shipped`.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use starling_runners::{REAL, needs};

const USAGE: &str = "usage: cargo shipped [--starling PATH] [FILE]... COMMAND [OPTION]...
       cargo shipped --smoke

Runs a command of starling-test, such as `sweep --time-budget 1m`, for each FILE, or for all.
--starling PATH  tests that program in place of today's
--smoke          runs one short seed of each file, with the debug build";

const FILES: [&str; 8] =
    ["operator", "backup", "register", "counter", "repeats", "lock", "set", "bulk"];

const BUILD_QUICK: &str = "build --profile quick -p starling-node -p starling-shipped";
const BUILD_TESTER: &str =
    "build --config build.rustflags=['--cfg','madsim'] --profile sim -p starling-test";

fn main() -> ExitCode {
    run().unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(64)
    })
}

fn run() -> Result<ExitCode, Box<dyn Error>> {
    let mut words = std::env::args().skip(1).peekable();
    let is_smoke = words.next_if_eq("--smoke").is_some();
    let given = words.next_if_eq("--starling").and_then(|_| words.next());
    let find = |path| fs::canonicalize(&path).map_err(|error| format!("{path}: {error}"));
    let given = given.map(find).transpose()?;
    let is_file = |word: &String| FILES.contains(&word.trim_end_matches(".yml"));
    let named: Vec<String> = std::iter::from_fn(|| words.next_if(is_file)).collect();
    let command: Vec<String> = words.collect();
    if is_smoke != command.is_empty() || command.first().is_some_and(|word| word.starts_with('-')) {
        return Err(format!("{USAGE}\nFILE             one of {}", FILES.join(", ")).into());
    }
    if !needs::HAS_GUESTS {
        return Err(format!("guests need {}", needs::GUEST_PLATFORM).into());
    }
    let ledger = root().join("tests/shipped/test_ledger.py");
    if is_smoke
        && !Command::new("python3").arg("-B").arg(ledger).status().is_ok_and(|end| end.success())
    {
        return Err("python3 tests/shipped/test_ledger.py failed".into());
    }
    prepare(is_smoke, given)?;
    let files = FILES
        .into_iter()
        .filter(|file| named.is_empty() || named.iter().any(|name| name.starts_with(file)));
    let files: Vec<&str> = files.collect();
    let mut worst = 0;
    // A sweep uses all cores by itself.
    for files in files.chunks(if is_smoke { 4 } else { 1 }) {
        println!("== {}", files.join(", "));
        let start = |file| {
            let mut tester = Command::new(root().join("target/sim/sim/starling-test"));
            tester.arg("-f").arg(root().join(format!("tests/shipped/{file}.yml"))).args(&command);
            if is_smoke {
                tester.args(["replay", "1", "--counts"]).env("DURATION", "20s");
            }
            tester.spawn()
        };
        for (file, child) in files.iter().zip(Vec::from_iter(files.iter().map(start))) {
            let code = child?.wait()?.code().unwrap_or(1);
            if code != 0 {
                println!("{file}.yml: exit code {code}");
            }
            worst = worst.max(code);
        }
    }
    Ok(ExitCode::from(u8::try_from(worst)?))
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this is tests/runners")
}

/// Builds the programs, and puts the guests where the files look for them.
fn prepare(is_debug: bool, starling: Option<PathBuf>) -> Result<(), Box<dyn Error>> {
    // With the examples it has the features of the tests, so it finds their build done.
    let debug = format!("build {REAL} --bins --examples");
    let (build, profile) = if is_debug { (&*debug, "debug") } else { (BUILD_QUICK, "quick") };
    for (line, target) in [(build, "target"), (BUILD_TESTER, "target/sim")] {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(line.split(' ')).args(["--target-dir", target]).env_remove("RUSTFLAGS");
        if !cargo.current_dir(root()).status()?.success() {
            return Err(format!("cargo {line} failed").into());
        }
    }
    let (built, folder) = (root().join("target").join(profile), root().join("target/shipped"));
    fs::create_dir_all(&folder)?;
    let starling = starling.unwrap_or(built.join("starling"));
    for (source, name) in [(starling, "starling"), (built.join("shipped-client"), "shipped-client")]
    {
        // Another sweep may be running the old file, and `source` may be that file.
        let new = root().join("target/shipped.new");
        fs::copy(&source, &new).map_err(|error| format!("{}: {error}", source.display()))?;
        fs::rename(new, folder.join(name))?;
    }
    Ok(())
}
