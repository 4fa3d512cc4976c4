//! What runners and tests share. It has no dependencies, so `cargo verify` starts at once.

pub mod needs;

/// Cargo's options for the packages whose tests run in the real world.
pub const REAL: &str = "--workspace --exclude starling-world --exclude starling-harness \
                        --exclude starling-guest --exclude starling-sim --exclude starling-test \
                        --exclude starling-image";
