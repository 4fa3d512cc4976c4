//! Tests with real sockets and files: nodes in this process, called over HTTP.
//!
//! They wait for conditions, not for fixed times. Faults are tested in simulation.

mod access;
mod after;
mod alone;
mod cluster;
mod contract;
mod encryption;
mod errors;
mod founded;
mod hostile;
mod large;
mod many;
mod membership;
mod renewal;
mod repair;
mod requests;
mod routes;
mod server;
mod wire;
mod work;

use super::{ports, wait};
