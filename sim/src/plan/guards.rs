//! What a regression plan guards. A plan that passes proves nothing unless it reaches its target.

use serde::{Deserialize, Serialize};

/// The field `guards` of a plan file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Guards {
    /// The mutant with which the plan must fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mutant: Option<String>,
    /// The events and faults that a run without a mutant must reach.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) events: Vec<String>,
}

impl Guards {
    /// True if the plan guards nothing.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
