//! The events of the simulated world and of the harness. They are declared here because pages read
//! them also where the world is not compiled.

pub mod disk;
pub mod network;
pub mod process;

pub use {disk::*, network::*, process::*};

/// All of them.
pub const ALL: [&[crate::Kind]; 3] = [disk::ALL, network::ALL, process::ALL];
