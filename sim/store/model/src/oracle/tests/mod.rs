//! Tests the oracle with hand-written histories, and with a model store that is right, and then
//! broken in 18 ways.

mod after;
mod availability;
mod copies;
mod core;
mod crowd;
mod data;
mod engines;
mod faults;
mod gone;
mod membership;
mod model;
mod mutants;
mod notation;
mod object;
mod old_rings;
mod operator;
mod protocol;
mod pruned;
mod renewal;
mod steps;
mod tables;

use super::Violation;
use crate::evidence::Evidence;

fn violations(evidence: &Evidence) -> Vec<Violation> {
    let (ledger, _) = super::judge(evidence).unwrap_or_else(|e| panic!("{e}"));
    ledger.violations
}

/// The numbers of the invariants that `evidence` violates, each once.
fn points(evidence: &Evidence) -> Vec<u8> {
    let violations = violations(evidence);
    let mut points: Vec<u8> = violations.iter().map(|v| v.check.invariant.number()).collect();
    points.dedup();
    points
}
