//! Objects that were collected a moment ago.
//!
//! The home replicas of a key collect an object one after the other. An exchange or a read in
//! between finds that one of them still has it and the others lack it, and would give it back to
//! them. Then it would have to be found and proven once more. So for a short time a replica takes
//! no object back that it has just collected. That loses nothing: it was proven that nothing needs
//! the object.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::domain::key::Token;
use crate::runtime::time::{self, Instant};

/// How long an object is not taken back.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// The most objects that are remembered.
const COUNT_MAX: usize = 32_768;

/// Objects by their keys' tokens and their digests.
#[derive(Debug, Default)]
pub(super) struct Collected {
    until: BTreeMap<(Token, u64), Instant>,
    /// In order of time.
    order: VecDeque<(Token, u64)>,
}

impl Collected {
    pub(super) fn add(&mut self, token: Token, digest: u64) {
        if self.order.len() == COUNT_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.until.remove(&oldest);
        }
        if self.until.insert((token, digest), time::now() + KEPT_FOR).is_none() {
            self.order.push_back((token, digest));
        }
    }

    /// True if this object was collected a moment ago.
    pub(super) fn contains(&self, token: Token, digest: u64) -> bool {
        self.until.get(&(token, digest)).is_some_and(|until| time::now() < *until)
    }
}
