//! The part of a node's report that counts the data it has set aside, and the findings about it.

use serde::{Deserialize, Serialize};

use super::outlook::Outlook;
use super::{Finding, Report};
use crate::service::replica::Replica;
use crate::service::ring::condition::Condition;

/// What no operator has acknowledged at one node.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Quarantined {
    quarantined_tables: u64,
    quarantined_values: u64,
    /// Partitions of an old directory that it has not handed off yet.
    old_partitions: u64,
    /// Partitions that it has rebuilt while another replica was away.
    incomplete_partitions: u64,
}

/// A report as it crosses the wire: one JSON object with the fields of all parts.
#[derive(Serialize)]
pub(super) struct FullReport {
    #[serde(flatten)]
    pub(super) report: Report,
    #[serde(flatten)]
    pub(super) quarantined: Quarantined,
    #[serde(flatten)]
    pub(super) condition: Condition,
    #[serde(flatten)]
    pub(super) outlook: Outlook,
    pub(super) strangers: Vec<String>,
}

impl Quarantined {
    pub(super) fn of(replica: &Replica) -> Self {
        let kept = replica.engine().quarantined();
        Self {
            quarantined_tables: kept.tables,
            quarantined_values: kept.values + kept.overflow,
            old_partitions: replica.old_partitions(),
            incomplete_partitions: replica.incomplete().len() as u64,
        }
    }

    /// The findings about the node called `name`.
    pub(super) fn findings(self, name: &str) -> Vec<Finding> {
        let tables = "Entries that could not be salvaged are lost unless another replica or a \
                      backup has them. Without another replica, reads of their range fail until \
                      you accept the loss.";
        let values = "They are from an older or damaged copy, and seem to be deleted or held \
                      elsewhere. Or they were acked under an outdated bucket policy, and their \
                      keys have other values. `starling quarantine export` prints them.";
        let kinds = [
            (self.quarantined_tables, "damaged table", tables),
            (self.quarantined_values, "value", values),
        ];
        let finding = |(count, noun, meaning): (u64, &str, &str)| {
            let plural = if count == 1 { "" } else { "s" };
            (count > 0).then(|| Finding {
                what: format!("{name} has quarantined {count} {noun}{plural}"),
                since: None,
                todo: format!(
                    "{meaning} `starling quarantine acknowledge` with the address of {name} ends \
                     this report."
                ),
            })
        };
        let hands_off = (self.old_partitions > 0).then(|| Finding {
            what: format!("{name} hands data of an old directory to its present replicas"),
            since: None,
            todo: format!(
                "{} partitions are left, and reads may miss their keys until then. It ends by \
                 itself, also after a restart: keep that directory.",
                self.old_partitions
            ),
        });
        let incomplete = (self.incomplete_partitions > 0).then(|| Finding {
            what: format!("{name} may lack writes: it got its data while a replica was away"),
            since: None,
            todo: format!(
                "Start or remove the nodes that are down. Until it was compared with them, {} of \
                 its partitions count in no backup or export.",
                self.incomplete_partitions
            ),
        });
        incomplete
            .into_iter()
            .chain(hands_off)
            .chain(kinds.into_iter().filter_map(finding))
            .collect()
    }
}
