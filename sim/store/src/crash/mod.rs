//! Tests the storage engine at every point at which power can be lost.
//!
//! ```text
//! seed ──> options, steps ──process──> a copy of the disk after every call that changed it
//!                                         │ what a crash there may leave, by the disk's rules
//!                                         ▼
//!                          reopen ──> what is found ──> compared with what was written
//! ```
//!
//! A [`process`] opens the engine in the folder that the one before left, does some dozen steps
//! (writes, hints, snapshots, damage, restarts), and ends. The options are so small that each
//! process flushes and compacts. The disk is copied after every call that changed it, those of
//! opening included. For each copy
//!
//! - **power is lost**: of the unsynced changes, all survive, none, or a part. Every possible part
//!   is tried where they are few, else some that are drawn;
//! - **the process is killed**: all changes survive, but none became durable by that.
//!
//! Then the engine is opened again and must hold what [`expected`] says. During some of these
//! openings, power is lost once more. The next process continues from one of the outcomes.
//!
//! All of it follows from the seed. Not tested here: disks that fail (see [`plan`](crate::plan)),
//! and more than one folder.
//!
//! The method is that of Pillai et al., "All File Systems Are Not Created Equal" (OSDI 2014).

mod expected;
mod points;
mod process;
mod steps;

use std::collections::BTreeMap;

pub use points::explore;

/// The numbers of what was tried.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Processes that ran.
    pub processes: u64,
    /// Moments between two changes of a disk.
    pub moments: u64,
    /// Openings after a power loss, without repetitions.
    pub power_losses: u64,
    /// Openings after the process was killed.
    pub kills: u64,
    /// Openings after power was lost during an opening.
    pub second_crashes: u64,
    /// The number of each kind of event, in processes and openings.
    pub events: BTreeMap<&'static str, u64>,
}

impl Tally {
    /// Openings after any crash.
    pub fn points(&self) -> u64 {
        self.power_losses + self.kills + self.second_crashes
    }

    /// Adds the numbers of another run.
    pub fn add(&mut self, other: &Tally) {
        self.processes += other.processes;
        self.moments += other.moments;
        self.power_losses += other.power_losses;
        self.kills += other.kills;
        self.second_crashes += other.second_crashes;
        for (kind, count) in &other.events {
            *self.events.entry(kind).or_default() += count;
        }
    }

    /// The number of events of this kind.
    pub fn count(&self, kind: &str) -> u64 {
        self.events.get(kind).copied().unwrap_or(0)
    }
}

/// A crash after which the engine did not open, or held the wrong data.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "seed {seed}, process {process}, after change {moment} of the disk ({doing}), {crash}: {wrong}"
)]
pub struct Finding {
    /// The seed.
    pub seed: u64,
    /// The number of the process, from 0.
    pub process: usize,
    /// The number of the change of the disk, from 1; 0: the process itself saw something wrong.
    pub moment: usize,
    /// The step that was under way.
    pub doing: String,
    /// The kind of crash, and what survived.
    pub crash: String,
    /// What was wrong.
    pub wrong: String,
}
