//! What all services use, and what knows none of them: counters, budgets, secrets and workers.

pub mod governor;
pub mod metrics;
pub mod secrets;
pub(crate) mod turns;
pub mod worker;
