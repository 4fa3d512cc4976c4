//! A small server in each language, run by the language's own unmodified runtime.
//!
//! Each keeps registers on its disk, and serves them over HTTP on port 8080. `GET /KEY` responds
//! with the value or `none`, and `PUT /KEY/VALUE` with `ok`. A line break ends each response.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../common/mod.rs"]
mod common;
#[macro_use]
#[path = "../common/programs.rs"]
mod programs;

mod go;
mod java;
mod node;
mod python;
mod shell;

use std::path::{Path, PathBuf};

use programs::{assert_replays, serve_registers};

/// Compiles a source file, unless that was done before. Returns the folder with the result.
fn built((name, text): (&str, &str), compiler: &Path, arguments: &[&str]) -> PathBuf {
    use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((text, compiler));
    let all = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let folder = all.join(format!("{name}-{hash:x}"));
    if !folder.exists() {
        // Another test may do the same meanwhile. The first rename counts.
        let own = tempfile::tempdir_in(all).unwrap();
        std::fs::write(own.path().join(name), text).unwrap();
        let mut command = std::process::Command::new(compiler);
        assert!(command.args(arguments).arg(name).current_dir(&own).status().unwrap().success());
        std::fs::rename(&own, &folder).ok();
    }
    folder
}
