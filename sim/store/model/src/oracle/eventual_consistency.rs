//! Points 1 to 6: no acked write is lost, nothing comes back or from nowhere, replicas converge,
//! and reads see what their quorums promise.

pub(super) mod acks;
pub(super) mod after;
pub(super) mod buckets;
pub(super) mod convergence;
pub(super) mod copies;
pub(super) mod engines;
pub(super) mod expiry;
pub(super) mod lost;
pub(super) mod not_found;
pub(super) mod objects;
pub(super) mod phantom;
pub(super) mod recovery;
pub(super) mod renewal;
pub(super) mod repairs;
pub(super) mod responses;
pub(super) mod resurrection;
pub(super) mod siblings;
pub(super) mod stale;
pub(super) mod stored;
pub(super) mod timestamps;
pub(super) mod tombstones;
pub(super) mod writes;
