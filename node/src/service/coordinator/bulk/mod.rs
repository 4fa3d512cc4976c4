//! Writes of restores and imports.

pub(super) mod floor;
pub(super) mod restore;
