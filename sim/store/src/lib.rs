//! Starling's simulation: whole clusters under seeded faults, judged by what their clients saw. It
//! is a [subject](starling_harness::subject) of the harness. Plans, evidence, the oracle and pages
//! are in [`starling_sim_model`].
//!
//! ```text
//! seed ──plan──> Plan ──run──> Evidence ──oracle──> Verdict ──sweep──> Summary
//! ```
//!
//! | module | what it is |
//! |---|---|
//! | `run` | the run itself: nodes, clients, faults, healing, evidence (simulated world only) |
//! | `protocols` | gossip, hinted handoff or anti-entropy alone (simulated world only) |
//! | `load` | small clusters under steady load (simulated world only) |
//! | `coverage` | which events of nodes met in many runs, and which never did |
//! | [`mutants`] | the bugs that are planted in the node, to measure what runs find |
//! | `import` | plans from what nodes recorded in production |
//! | `report` | what one run measures |
//! | `shrink` | what can go from a plan that fails |
//! | `sweep` | the figures of many runs, and floors for the checks |
//! | `crash` | the storage engine at every point at which power can go (simulated world only) |
//! | [`measure`] | what is measured and not judged: detectors, stale reads, a large cluster |
//! | [`cli`] | `cargo sim …` |
//!
//! Only `run` and what [`cli`] does with it need the simulated world (`cfg(madsim)`); the rest is
//! compiled and tested in both.
#![cfg_attr(not(madsim), allow(unused, unreachable_pub, reason = "only runs use all of it"))]

use starling_harness::{dice, machine, output};
use starling_sim_model::{events, evidence, oracle, page, plan, quality};

pub mod cli;
mod coverage;
#[cfg(madsim)]
pub mod crash;
mod import;
#[cfg(madsim)]
mod load;
pub mod measure;
pub mod mutants;
#[cfg(madsim)]
mod protocols;
mod report;
#[cfg(madsim)]
pub mod run;
mod searches;
mod shrink;
mod subject;
mod sweep;
