//! What runners and tests share. It has no dependencies, so `cargo verify` starts at once.

pub mod needs;

/// Cargo's options for the packages whose tests run in the real world.
pub const REAL: &str = "--workspace --exclude starling-world --exclude starling-harness \
                        --exclude starling-guest --exclude starling-sim --exclude starling-test \
                        --exclude starling-image --exclude starling-sim-model";

/// Options of the alias `cargo sim`.
pub const SIM: [&str; 6] = [
    "--config",
    "build.rustflags=['--cfg','madsim']",
    "--config",
    "build.target-dir='target/sim'",
    "--profile",
    "sim",
];

/// The packages whose tests run in the simulated world.
pub const SIMULATED: &str = "-p starling-world -p starling-harness -p starling-guest -p starling-sim \
                             -p starling-sim-model -p starling-image -p starling-test \
                             -p starling-tests";
