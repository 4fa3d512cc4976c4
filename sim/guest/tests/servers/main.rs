//! Servers as their packages ship them. These take minutes, so only `--test servers` runs them.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../common/mod.rs"]
mod common;
#[macro_use]
#[path = "../common/programs.rs"]
mod programs;

mod etcd;
mod nginx;
mod postgresql;
mod valkey;

use starling_tests::needs;

/// The executable `name`. If there is none, it says that the test is skipped.
fn find(name: &str, package: &str) -> Option<std::path::PathBuf> {
    needs::guest(name).or_else(|| needs::skip(&format!("the package {package}")))
}
