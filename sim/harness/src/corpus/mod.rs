//! The rules for saved plans: a regression plan reaches its target, and a known failure fails.

pub(crate) mod guards;
pub(crate) mod known;
