//! Tests with real sockets and files: nodes in this process, called over HTTP.
//!
//! They wait for conditions, not for fixed times. Faults are tested in simulation.
#![cfg(not(madsim))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod access;
mod after;
mod cluster;
mod contract;
mod encryption;
mod errors;
mod founded;
mod hostile;
mod large;
mod many;
mod membership;
mod ports;
mod renewal;
mod repair;
mod requests;
mod server;
mod wait;
mod wire;
mod work;
