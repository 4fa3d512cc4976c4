//! Access tokens, and the edits of the secret file that revoke one and rotate the secret.

use serde::{Deserialize, Serialize};
use starling_harness::plan::{Cause, Fault, Plan as _};

use super::ClusterPlan;
use crate::machine::NodeNo;

/// An edit of the secret file reaches the nodes in four groups, this far apart.
const GROUP_MS: u64 = 500;
/// The time between two steps of a rotation: the manual says to edit all files and wait 10 s.
const STEP_MS: u64 = 3 * GROUP_MS + 10_000;

/// Faults under which the operator cannot edit a node's secret file on time.
const DELAYING: [&str; 5] =
    ["slow_disk", "disk_full", "failing_reads", "failing_writes", "failing_fsync"];

/// Faults that delay an edit by their length.
const PAUSES: [&str; 4] = ["pause", "pause_many", "long_pause", "suspend"];
/// A node that is paused for this long in all still reloads its file before the next step.
const PAUSED_MS_MAX: u64 = 4_000;

/// What happens to access tokens. Times count from the first boot, as a token's expiry must.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Access {
    /// When one token expires.
    pub expire_s: u32,
    /// When the operator revokes another one; `None`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) revoke_ms: Option<u32>,
    /// When the operator begins a secret rotation; `None`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotate_ms: Option<u32>,
}

/// An edit of the secret file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edit {
    Revoke,
    AddSecret,
    SwapSecrets,
    RemoveSecret,
}

impl Edit {
    pub const ALL: [Self; 4] =
        [Self::Revoke, Self::AddSecret, Self::SwapSecrets, Self::RemoveSecret];
}

impl Access {
    /// When the file of `node` gets `edit`; `None`: never.
    pub fn edited_ns(self, node: NodeNo, edit: Edit) -> Option<u64> {
        let (begin_ms, steps) = match edit {
            Edit::Revoke => (self.revoke_ms?, 0),
            Edit::AddSecret => (self.rotate_ms?, 0),
            Edit::SwapSecrets => (self.rotate_ms?, 1),
            Edit::RemoveSecret => (self.rotate_ms?, 2),
        };
        let group = node.index() as u64 % 4;
        Some((u64::from(begin_ms) + steps * STEP_MS + group * GROUP_MS) * 1_000_000)
    }

    /// True if the secret file changes.
    pub const fn has_edits(self) -> bool {
        self.revoke_ms.is_some() || self.rotate_ms.is_some()
    }

    /// Says what is impossible with `plan`.
    pub(super) fn check(self, plan: &ClusterPlan) -> Result<(), String> {
        if !plan.settings.tls {
            return Err("`access` needs a cluster secret: set \"tls\": true in `settings`".into());
        }
        let mut paused_ms = 0_u64;
        let delays = |fault: &&Fault<Cause>| {
            if PAUSES.contains(&fault.what.name()) {
                paused_ms = paused_ms.saturating_add(fault.for_ms);
            }
            paused_ms > PAUSED_MS_MAX || DELAYING.contains(&fault.what.name())
        };
        match plan.faults().iter().find(delays) {
            Some(fault) if self.has_edits() => Err(format!(
                "fault {} would delay edits of the secret file: remove it, or `revoke_ms` and \
                 `rotate_ms`",
                fault.id
            )),
            Some(_) | None => Ok(()),
        }
    }
}
