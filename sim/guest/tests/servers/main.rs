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
