//! Starling's simulation: whole clusters under seeded faults, judged by what their clients saw. It
//! is a [subject](starling_harness::subject) of the harness.
//!
//! ```text
//! seed ──plan──> Plan ──run──> Evidence ──oracle──> Verdict ──sweep──> Summary
//! ```
//!
//! | module | what it is |
//! |---|---|
//! | [`plan`] | all that one run will do, as plain data; how seeds become plans |
//! | `run` | the run itself: nodes, clients, faults, healing, evidence (simulated world only) |
//! | `protocols` | gossip, hinted handoff or anti-entropy alone (simulated world only) |
//! | `load` | small clusters under steady load (simulated world only) |
//! | [`events`] | the events that the node is known to note |
//! | `coverage` | which events of nodes met in many runs, and which never did |
//! | [`mutants`] | the bugs that are planted in the node, to measure what runs find |
//! | [`evidence`] | what clients saw and nodes did, as plain data |
//! | `oracle` | what must hold, judged from the evidence alone |
//! | `import` | plans from what nodes recorded in production |
//! | `report` | what one run measures |
//! | `shrink` | what can go from a plan that fails |
//! | `sweep` | the figures of many runs, and floors for the checks |
//! | `crash` | the storage engine at every point at which power can go (simulated world only) |
//! | [`measure`] | what is measured and not judged: detectors, stale reads, a large cluster |
//! | `page` | one run as a page that explains its failure |
//! | [`cli`] | `cargo sim …` |
//!
//! Only `run` and what [`cli`] does with it need the simulated world (`cfg(madsim)`); the rest is
//! compiled and tested in both.
#![cfg_attr(not(madsim), allow(unused, unreachable_pub, reason = "only runs use all of it"))]

use starling_harness::{dice, machine, output};

pub mod cli;
mod coverage;
#[cfg(madsim)]
pub mod crash;
pub mod events;
pub mod evidence;
mod import;
#[cfg(madsim)]
mod load;
pub mod measure;
pub mod mutants;
mod oracle;
#[cfg(any(madsim, test))]
mod page;
pub mod plan;
#[cfg(madsim)]
mod protocols;
mod report;
#[cfg(madsim)]
pub mod run;
mod searches;
mod shrink;
mod subject;
mod sweep;
