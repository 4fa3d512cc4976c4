//! Evidence about the steps of nodes.

/// What is known of the steps of nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Protocol {}
