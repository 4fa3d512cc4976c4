//! Point 11: a power loss keeps all that a node has acked or relies on.

pub(super) mod log;
pub(super) mod promises;
