//! Names this build for `--version` and for bundles, which need the build that packed them.
//!
//! The name is a checksum of the sources, so two builds of the same sources have the same name,
//! with or without git. If these sources are committed, the version also names the commit.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crc32fast::Hasher;

/// The directories of our crates that this program is made of. A test of `cargo verify` compares
/// them with `cargo tree`.
const CRATES: [&str; 8] = [
    "node/events",
    "node/text",
    "sim/guest",
    "sim/harness",
    "sim/image",
    "sim/macros",
    "sim/test",
    "sim/world",
];

fn main() -> io::Result<()> {
    let sources = sources();
    let mut checksum = Hasher::new();
    for source in &sources {
        println!("cargo::rerun-if-changed={}", source.display());
        add(&mut checksum, source)?;
    }
    let build = format!("{:08x}", checksum.finalize());
    let commit = commit(&sources).map(|commit| format!(", commit {commit}")).unwrap_or_default();
    let version = env!("CARGO_PKG_VERSION");
    println!("cargo::rustc-env=STARLING_BUILD={build}");
    println!("cargo::rustc-env=STARLING_VERSION={version} (build {build}{commit})");
    Ok(())
}

/// The files and directories of the sources. A package from a registry has only its own.
fn sources() -> Vec<PathBuf> {
    let top = Path::new("../..");
    if !top.join("sim/test").is_dir() {
        return vec!["Cargo.toml".into(), "src".into()];
    }
    let mut sources = vec![top.join("Cargo.lock")];
    for directory in CRATES {
        sources.push(top.join(directory).join("Cargo.toml"));
        sources.push(top.join(directory).join("src"));
    }
    sources
}

/// Adds a file, or all files below a directory but for the hidden ones, such as those of editors.
fn add(checksum: &mut Hasher, path: &Path) -> io::Result<()> {
    checksum.update(path.as_os_str().as_encoded_bytes());
    if !path.is_dir() {
        checksum.update(&fs::read(path)?);
        return Ok(());
    }
    let mut names = Vec::new();
    for entry in fs::read_dir(path)? {
        names.push(entry?.file_name());
    }
    names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
    names.sort();
    for name in names {
        add(checksum, &path.join(name))?;
    }
    Ok(())
}

/// The current commit, if it has all `sources` as they are.
fn commit(sources: &[PathBuf]) -> Option<String> {
    let git = |arguments: &[&str], paths: &[PathBuf]| {
        let output = Command::new("git").args(arguments).args(paths).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    git(&["ls-files", "--error-unmatch", "--"], sources)?;
    let changes = git(&["--no-optional-locks", "status", "--porcelain", "--"], sources)?;
    if changes.is_empty() { git(&["rev-parse", "--short=8", "HEAD"], &[]) } else { None }
}
