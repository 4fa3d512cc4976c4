//! Listings of keys, and counts of buckets.

pub(super) mod buckets;
pub(super) mod census;
pub(super) mod complete;
pub(super) mod list;
