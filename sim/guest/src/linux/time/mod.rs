//! Clocks, deadlines and timers.

pub(crate) mod clocks;
