//! The parts of Starling's simulation that need no node. The crate `starling-sim` runs the plans
//! and records the evidence.
//!
//! ```text
//! seed ──plan──> Plan ──run──> Evidence ──oracle──> Verdict ──page──> Story
//! ```
//!
//! | module | what it is |
//! |---|---|
//! | [`events`] | the events that nodes, clients and the operator note |
//! | [`plan`] | all that one run will do, as plain data; how seeds become plans |
//! | [`evidence`] | what clients saw and nodes did, as plain data |
//! | [`quality`] | the figures of the failure detector, from the evidence alone |
//! | [`oracle`] | what must hold, checked from the evidence alone |
//! | [`page`] | one run as a page that explains its failure |
//!
//! A module imports only from those above it. Of the node's crates, this one uses only
//! `starling-domain`, so an edit of another one does not compile it again. `tests/tidy.rs` checks
//! both rules.
#![expect(missing_docs, reason = "it is public only for the runs, and many fields need no words")]

use starling_harness::{dice, machine};

pub mod events;
pub mod evidence;
pub mod oracle;
pub mod page;
pub mod plan;
pub mod quality;
