//! Evidence about clocks and damaged data.

/// What is known of clocks and damaged data.
#[derive(Clone, Debug, Default)]
pub(crate) struct Data {}
