//! What one node tells about itself.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::service::repair::hints::KeptHints;

/// What one node tells about itself. It crosses the wire as JSON, and each field may be missing:
/// the node may have another version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The members that it does not take for up, by name.
    pub doubts: BTreeMap<String, Doubt>,
    /// The hints that it keeps for others.
    pub hints: Vec<KeptHints>,
    /// Why its log takes no writes; `None`: it takes them.
    pub log_stalled: Option<String>,
    /// True while its data directory waits to be admitted to the ring.
    pub awaits_admission: bool,
    /// Partitions that it holds.
    pub held: u32,
    /// Those of them whose copy may lack writes.
    pub unverified: u32,
    /// Partitions that it still has to receive, since the ring changes.
    pub to_receive: u32,
    /// Partitions that it still has to give away.
    pub to_give: u32,
    /// Bytes that it received since it last had nothing to receive.
    pub received_bytes: u64,
    /// Bytes of its data.
    pub data_bytes: u64,
    /// Reads of single keys since its start, by the
    /// [time they took](crate::domain::histogram::BOUNDS_US).
    pub reads: Vec<u64>,
    /// Writes of single keys since its start, by the time they took.
    pub writes: Vec<u64>,
}

/// What a node thinks of a member that it does not take for up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Doubt {
    /// The [word](crate::domain::membership::Health::word) for it, such as "suspect".
    pub health: String,
    /// How long it has thought so.
    pub for_ms: u64,
}

impl Report {
    /// The bytes for other nodes.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("names, numbers and texts are valid JSON")
    }

    /// Reads what another node sent. `None`: it is damaged.
    pub fn from_json(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_of_another_version_is_understood() {
        let doubt = Doubt { health: "down".to_owned(), for_ms: 5 };
        let report = Report { held: 3, doubts: [("n2".into(), doubt)].into(), ..Report::default() };
        assert_eq!(Report::from_json(&report.to_json()), Some(report));
        let later = br#"{"held":3,"added_later":[1]}"#;
        assert_eq!(Report::from_json(later), Some(Report { held: 3, ..Report::default() }));
        assert_eq!(Report::from_json(b"{"), None);
    }
}
