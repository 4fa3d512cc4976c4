//! The part of a node's report that is about the network, and the findings about it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

use super::Finding;
use crate::runtime::mutant;
use crate::service::base::worker::listed;

/// What is wrong between one node and others.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Network {
    /// The live nodes with which it cannot exchange data, and for how many ms.
    pub(super) stuck_links: BTreeMap<String, u64>,
    /// The nodes of other clusters that it has refused lately, in words.
    pub(super) strangers: Vec<String>,
}

impl Network {
    /// The findings about the node called `name`.
    pub(super) fn findings(&self, name: &str) -> Vec<Finding> {
        let mut found = Vec::new();
        let others: Vec<&str> = self.stuck_links.keys().map(String::as_str).collect();
        if !others.is_empty() && !mutant("status-ignores-backlogs") {
            found.push(Finding {
                what: format!("{name} hears {}, but cannot exchange data", listed(&others)),
                since: self.stuck_links.values().max().copied().map(Duration::from_millis),
                todo: "Small packets pass. Check the MTU and the firewall for TCP between them."
                    .to_owned(),
            });
        }
        if !self.strangers.is_empty() {
            found.push(Finding {
                what: format!(
                    "{name} refuses nodes of another cluster: {}",
                    self.strangers.join(", ")
                ),
                since: None,
                todo: "After the reuse of an address this ends by itself. Otherwise check `seeds` \
                       and the data directories. If they are one cluster, give all nodes the same \
                       STARLING_CLUSTER_ID."
                    .to_owned(),
            });
        }
        found
    }
}
