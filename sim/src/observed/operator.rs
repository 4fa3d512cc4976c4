//! Evidence about operators' commands and access.

use std::collections::BTreeSet;

use super::Observed;
use crate::history::{OpId, Operation};

/// What is known of operators' commands and access.
#[derive(Clone, Debug, Default)]
pub(crate) struct Operator {
    /// The requests at level `global`.
    pub(crate) global: BTreeSet<OpId>,
}

impl Observed {
    /// True if `op` has level `global`. Then its `need` and `n` count the replicas of all
    /// datacenters.
    pub(crate) fn is_global(&self, op: &Operation) -> bool {
        self.operator.global.contains(&op.id)
    }
}
