//! Evidence about operators' commands and access.

/// What is known of operators' commands and access.
#[derive(Clone, Debug, Default)]
pub(crate) struct Operator {}
