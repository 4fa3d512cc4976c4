//! The fields of a plan file that [`Plan`](super::Plan) has no place for.

use serde::{Deserialize, Serialize};

use super::Plan;

/// Each field is a top-level field of the plan file. Its default means "not used".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Extras {}

impl Extras {
    /// Draws the extras of `plan`, and fits the plan to them.
    pub(super) fn draw(_plan: &mut Plan) -> Self {
        Self {}
    }

    /// Says what is impossible with `plan`.
    pub(super) fn check(&self, _plan: &Plan) -> Result<(), String> {
        Ok(())
    }
}
