//! Says whether a node may be stopped without harm to clients, such as before its machine restarts.
//!
//! It may if each of its partitions keeps enough other replicas that are up and complete.

use std::collections::BTreeMap;

use super::RingKeeper;
use crate::domain::ring::{Home, PartitionId};

impl RingKeeper {
    /// Says why the node called `name` must not be stopped now, if a partition needs so many
    /// replicas. `None`: it holds no data.
    pub async fn reasons_to_stay(&self, name: &str, needed: usize) -> Option<Vec<String>> {
        let view = self.view();
        let node = view.ring().index_of(name).filter(|node| view.owners().contains(node))?;
        let mut reasons = Vec::new();
        let mut missing = BTreeMap::new();
        for (other, moves) in self.all_moves().await {
            let unverified = moves.map(|moves| moves.unverified);
            if other != name && unverified != Some(0) {
                missing.insert(view.ring().index_of(&other), unverified);
                reasons.push(match unverified {
                    None => format!("{other} is unavailable"),
                    Some(count) => format!("{other} still compares {count} partitions with others"),
                });
            }
        }
        let is_short = |partition: &u32| {
            let homes = view.homes(PartitionId(*partition));
            let Some(home) = homes.of_node(Some(node)) else { return false };
            // Requests need replicas of one datacenter.
            let datacenter = view.ring().datacenter_of(home.replica).unwrap_or_default();
            let near = &homes[view.ring().homes_part(datacenter)];
            let stays = |home: &&Home| home.node != node && !missing.contains_key(&Some(home.node));
            near.iter().filter(stays).count() < needed.min(near.len())
        };
        let short = (0..view.ring().partitions()).filter(is_short).count();
        if short == 0 {
            return Some(Vec::new());
        }
        let all = view.ring().partitions();
        reasons.push(format!(
            "without {name}, {short} of {all} partitions would have fewer than the {needed} replicas \
             that requests need"
        ));
        Some(reasons)
    }
}
