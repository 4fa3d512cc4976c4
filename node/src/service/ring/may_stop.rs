//! Says whether a node may be stopped without harm to clients, such as before its machine restarts.
//!
//! It may if each of its partitions keeps enough other replicas that are up, are complete and take
//! writes. Replication to them must complete: small messages can pass where values do not.
//! A replica that is moving counts only if that is true of every node that may hold it.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join;

use super::RingKeeper;
use super::condition::{Condition, OVERDUE};
use crate::domain::quorum::{Level, Need, Slots};
use crate::domain::register::tally::majorities;
use crate::domain::ring::{DatacenterId, PartitionId, Ring, RingNumber};
use crate::runtime::mutant;

impl RingKeeper {
    /// Says why the node called `name` must not be stopped now: for reads and writes of these
    /// levels in its datacenter, and for the majorities of linearizable buckets. `None`: it holds
    /// no data.
    pub(crate) async fn reasons_to_stay_for(
        &self,
        name: &str,
        (r, w): (Level, Level),
    ) -> Option<Vec<String>> {
        let has_registers = self.replica.has_registers() && !mutant("may-stop-ignores-majorities");
        let needs = |ring: &Ring, at| {
            let (record, at) = (ring.record(), Some(at));
            let majorities = if has_registers { majorities(record, at) } else { Vec::new() };
            [record.read_needs(r, at), record.write_needs(w, at), majorities].concat()
        };
        self.reasons(name, needs).await
    }

    async fn reasons(
        &self,
        name: &str,
        needs: impl FnOnce(&Ring, DatacenterId) -> Vec<Need>,
    ) -> Option<Vec<String>> {
        let view = self.view();
        let own = view.ring().number();
        let heard = self.gossip.newest_ring().filter(|(_, at)| self.gossip.live(at).is_some());
        if let Some(reason) = why_outdated(own, heard.map(|(ring, _)| ring)) {
            return Some(vec![reason]);
        }
        let node = view.ring().index_of(name).filter(|node| view.owners().contains(node))?;
        let mut reasons = Vec::new();
        let mut missing = BTreeSet::new();
        let names: Vec<&str> = view.owners().into_iter().map(|node| view.name(node)).collect();
        let (all, mut conditions) = join(self.all_moves(), self.conditions(names)).await;
        let newest = all.iter().filter_map(|(_, moves)| Some(moves.as_ref()?.ring)).max();
        if let Some(reason) = why_outdated(own, newest) {
            return Some(vec![reason]);
        }
        let mut lagging = lagging(&conditions, name);
        for (other, moves) in all.into_iter().filter(|(other, _)| other != name) {
            let unverified = moves.map(|moves| moves.unverified);
            let why = why_missing(unverified, conditions.remove(&other));
            let Some(why) = why.or(lagging.remove(&other)) else { continue };
            let counts = !mutant("may-stop-ignores-down-nodes");
            missing.extend(view.ring().index_of(&other).filter(|_| counts));
            reasons.push(format!("{other} {why}"));
        }
        let ring = view.ring();
        let datacenter = ring.record().datacenter(&ring.member(node).datacenter);
        let needs = needs(ring, datacenter.unwrap_or_default());
        let unmet = |partition| {
            let (mut own, mut staying) = (Slots::default(), Slots::default());
            for (slot, replica) in ring.record().replicas.iter().enumerate() {
                let holders = ring.candidates(PartitionId(partition), replica.id);
                if holders.contains(&node) {
                    own.insert(slot);
                } else if !holders.iter().any(|holder| missing.contains(holder)) {
                    staying.insert(slot);
                }
            }
            let affected = needs.iter().filter(|need| !need.of.and(own).is_empty());
            let unmet = affected.filter(|need| need.of.and(staying).len() < need.required);
            unmet.map(|need| need.required).max()
        };
        let unmet: Vec<u8> = (0..ring.partitions()).filter_map(unmet).collect();
        let Some(needed) = unmet.iter().max() else { return Some(Vec::new()) };
        let (short, all) = (unmet.len(), ring.partitions());
        reasons.push(format!(
            "without {name}, {short} of {all} partitions would have fewer than the {needed} replicas \
             that requests need"
        ));
        Some(reasons)
    }
}

/// Why this node cannot tell who holds data, if the `newest` ring of the others is not its `own`.
fn why_outdated(own: RingNumber, newest: Option<RingNumber>) -> Option<String> {
    let newer = newest.filter(|newest| *newest > own)?;
    Some(format!("the node that was asked lacks ring {newer}: try again, or ask another one"))
}

/// The nodes to which replication does not complete, each with the reason. Stuck links of the node
/// that is `stopping` do not count: it may be the cause.
fn lagging(conditions: &BTreeMap<String, Condition>, stopping: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for (name, condition) in conditions.iter().filter(|_| !mutant("may-stop-ignores-backlogs")) {
        for other in condition.stuck_links.keys().filter(|_| name != stopping) {
            found.insert(other.clone(), format!("cannot exchange data with {name}"));
        }
        for kept in &condition.hints {
            if u128::from(kept.oldest_ms) >= OVERDUE.as_millis() {
                found.insert(kept.owner.clone(), format!("lacks writes that wait on {name}"));
            }
        }
    }
    found
}

/// Why a node does not count as a replica, by its two reports. `None`: it counts.
fn why_missing(unverified: Option<u32>, condition: Option<Condition>) -> Option<String> {
    let Some((unverified, condition)) = unverified.zip(condition) else {
        return Some("is unavailable".to_owned());
    };
    match (unverified, condition.why_no_writes()) {
        _ if condition.is_stopping => Some("is stopping".to_owned()),
        (_, Some(_)) if mutant("may-stop-ignores-full-disks") => None,
        (_, Some(reason)) => Some(format!("takes no writes: {reason}")),
        (0, None) => None,
        (count, None) => Some(format!("still compares {count} partitions with others")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_counts_only_with_both_reports_and_room_on_its_disk() {
        let with = |free_bytes| Some(Condition { free_bytes, ..Condition::default() });
        for (unverified, condition, expected) in [
            (Some(0), with(Some(1 << 20)), None),
            (Some(0), with(None), None),
            (Some(0), with(Some((1 << 20) - 1)), Some("takes no writes: its disk is full")),
            (Some(0), None, Some("is unavailable")),
            (None, with(None), Some("is unavailable")),
            (Some(2), with(None), Some("still compares 2 partitions with others")),
        ] {
            assert_eq!(why_missing(unverified, condition).as_deref(), expected);
        }
    }

    #[test]
    fn a_node_lags_with_overdue_hints_or_a_stuck_link_to_one_that_stays() {
        for (report, stopping, expected) in [
            (r#"{"hints":[{"owner":"n3","oldest_ms":4999}]}"#, "n2", None),
            (
                r#"{"hints":[{"owner":"n3","oldest_ms":5000}]}"#,
                "n1",
                Some("lacks writes that wait on n1"),
            ),
            (r#"{"stuck_links":{"n3":5000}}"#, "n2", Some("cannot exchange data with n1")),
            (r#"{"stuck_links":{"n3":5000}}"#, "n1", None),
        ] {
            let conditions = [("n1".to_owned(), serde_json::from_str(report).unwrap())].into();
            assert_eq!(
                lagging(&conditions, stopping).remove("n3").as_deref(),
                expected,
                "{report}"
            );
        }
    }

    #[test]
    fn only_a_newer_ring_elsewhere_makes_the_answer_unknown() {
        let own = RingNumber::FIRST.next();
        for newest in [None, Some(RingNumber::FIRST), Some(own)] {
            assert_eq!(why_outdated(own, newest), None);
        }
        assert!(why_outdated(own, Some(own.next())).unwrap().contains("lacks ring 3"));
    }
}
