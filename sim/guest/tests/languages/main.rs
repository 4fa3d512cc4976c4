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

mod node;
mod python;
mod shell;

use programs::{assert_replays, find, serve_registers};
