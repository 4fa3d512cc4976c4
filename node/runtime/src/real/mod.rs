//! The real world: thin wrappers around tokio, `std::fs` and the operating system.

pub mod event;
pub mod fs;
pub(super) mod mutant;
pub mod net;
pub mod rare;
pub mod rng;
pub mod signal;
pub(super) mod task;
pub(super) mod time;
