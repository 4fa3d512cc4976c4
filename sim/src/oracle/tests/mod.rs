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

use super::judge;
use crate::history::Evidence;

#[test]
fn the_promises_are_those_of_the_manual() {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/invariants.md");
    let page = std::fs::read_to_string(path).unwrap().replace('`', "");
    for point in 1..=13 {
        let promise = format!("| {point} | {} |", super::promise(point).replacen(": ", " | ", 1));
        assert!(page.contains(&promise), "sim/docs/invariants.md lacks {promise}");
    }
}

/// The points that `evidence` violates, each once.
fn points(evidence: &Evidence) -> Vec<u8> {
    let violations = judge(evidence).unwrap_or_else(|e| panic!("{e}"));
    let mut points: Vec<u8> = violations.iter().map(|v| v.point).collect();
    points.dedup();
    points
}
