//! Reads and writes of one key, by quorums.

pub(super) mod after;
mod background;
pub(super) mod before_write;
mod confirm;
mod copies;
mod far;
pub(super) mod forward;
pub(super) mod inspect;
pub(super) mod read;
mod renew;
mod replaced;
mod sending;
mod stamping;
mod watch;
pub(super) mod write;
