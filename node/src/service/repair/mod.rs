//! Work that makes replicas equal: hinted handoff, anti-entropy and tombstone collection.

pub mod anti_entropy;
pub mod hints;
pub mod tombstones;
