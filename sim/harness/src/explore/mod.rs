//! Systematic search: each fault at each step.
//!
//! ```text
//! trial without faults ──> steps ──choices──> a branch for each fault at each step ──> coverage
//! ```
//!
//! A *trial* is a short plan: clients do their work once, and the time for faults ends as soon as
//! the system is quiet. The driver notes its steps. Each branch is the trial with one more fault,
//! so it is an ordinary plan.
//!
//! The idea is that of Rainmaker (Chen et al., NSDI 2023), Sieve (Sun et al., OSDI 2022) and
//! ACIDRain (Warszawski and Bailis, SIGMOD 2017).

mod alike;
pub(crate) mod choices;
pub(crate) mod coverage;
mod equivalence;
pub(crate) mod first_start;
pub(crate) mod gaps;
pub(crate) mod sample;
pub(crate) mod search;

use crate::plan::step::Step;
use crate::report::steps::Taken;

/// Of the `later` steps after a fault at `hit`, those that the fault has caused: new ones, retries,
/// and those that come more often than in the `calm` trial.
pub(crate) fn caused(mut later: Vec<Taken>, hit: &Step, calm: &[Taken]) -> Vec<Taken> {
    later.retain(|taken| {
        let is_usual =
            |known: &Taken| known.shape == taken.shape && known.shape_times >= taken.shape_times;
        taken.step.name == hit.name || !calm.iter().any(is_usual)
    });
    later
}
