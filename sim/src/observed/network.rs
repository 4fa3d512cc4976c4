//! Evidence about packets and limits.

/// What is known of packets and limits.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {}
