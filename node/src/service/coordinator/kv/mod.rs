//! Reads and writes of one key, by quorums.

pub(super) mod after;
pub(super) mod background;
pub(super) mod before_write;
pub(super) mod confirm;
pub(super) mod copies;
pub(super) mod far;
pub(super) mod forward;
pub(super) mod inspect;
pub(super) mod read;
pub(super) mod renew;
pub(super) mod replaced;
pub(super) mod sending;
pub(super) mod stamping;
pub(super) mod watch;
pub(super) mod write;
