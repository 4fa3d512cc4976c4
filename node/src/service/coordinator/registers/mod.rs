//! Commands on keys of linearizable buckets, and the recovery of their votes.

pub(super) mod register;
pub(super) mod voters;
pub(crate) mod worker;
