//! The clients of a run: what they ask for, and how they read the responses.

pub(super) mod answer;
pub(super) mod buckets;
pub(super) mod checkup;
pub(super) mod client;
pub(super) mod crowd;
pub(super) mod many;
pub(super) mod outsiders;
pub(super) mod pipeline;
pub(super) mod policies;
pub(super) mod probes;
pub(super) mod registers;
pub(super) mod used_keys;
