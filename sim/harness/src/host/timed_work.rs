//! The moments at which the speed of the host has advanced a guest's clock.
//!
//! A guest that times ever more work gets simulated time once that work is long in real time. The
//! plan of a failure records when that was, and a replay follows it on a host of any speed.

use std::sync::Mutex;

use crate::sync::lock;

use serde::{Deserialize, Serialize};

/// Time that passes before a guest reads its clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimedWork {
    /// The number of earlier readings in the run.
    pub reading: u64,
    /// The simulated time. It tells the readings of a shared start from those of the run.
    pub at_ns: u64,
    /// How much passes.
    pub seconds: u32,
}

static FOLLOWED: Mutex<Option<Vec<TimedWork>>> = Mutex::new(None);

/// Makes later runs of this process and its children follow a recording. `None`: the host decides.
pub(crate) fn follow(recording: Option<Vec<TimedWork>>) {
    *lock(&FOLLOWED) = recording;
}

/// The recording that this run follows.
pub fn followed() -> Option<Vec<TimedWork>> {
    lock(&FOLLOWED).clone()
}
