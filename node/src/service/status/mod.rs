//! What a node tells operators about the cluster and its data. Nothing here changes either.

pub mod conflicts;
pub mod overview;
