//! The prepared disks with which all seeds of a simulation begin.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use starling_world::disk::Snapshot;

use super::role::Prepared;

/// The starts that this process knows, by the plans of their runs.
pub(crate) type Known = Mutex<BTreeMap<String, Arc<Start>>>;

/// What a preparation has left.
#[derive(Serialize, Deserialize)]
pub(crate) struct Start<D = Snapshot> {
    /// By the numbers of the nodes.
    pub(crate) kept: BTreeMap<u32, (Facts, D)>,
    pub(crate) inputs: crate::host::inputs::Inputs,
    pub(crate) leaks: Vec<String>,
    pub(crate) digest: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Facts {
    pub(crate) how: Prepared,
    pub(crate) took_ns: u64,
    pub(crate) output: Vec<String>,
}
