//! Clocks, deadlines and timers.

pub(crate) mod clocks;
pub(crate) mod formats;
pub(crate) mod timer;
