//! Finds a fork, which is two different rings with one number, and lets a later ring replace both.
//!
//! Voters on empty or old directories have forgotten their votes, so after a disaster they can
//! decide a number again. Gossip carries only numbers, and would leave both rings in use for ever.
//!
//! So each node fetches the ring of the next storage node by name that has its number. If any two
//! rings differ, so do those of two such neighbors. The node then proposes its own ring under the
//! next number. The first one that is decided spreads like any newer ring.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;

use super::RingKeeper;
use crate::domain::event;
use crate::domain::membership::MemberInfo;
use crate::domain::ring::{Ring, RingNumber, RingRecord};
use crate::runtime::{mutant, rng, time};

/// Time between two looks for a neighbor to compare with.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The longest pause before a proposal. If both sides decide at once, the next number forks too.
const PAUSE_MAX_MS: u64 = 4_000;

/// A ring number and a process. A process never has two rings with one number.
type Compared = (RingNumber, u64);

impl RingKeeper {
    /// Ends each fork of the ring that this node finds. Never returns.
    pub(super) async fn end_forks(self: Arc<Self>) {
        let mut equal = None;
        loop {
            time::sleep(LOOK_EVERY).await;
            self.replace_if_forked(&mut equal).await;
        }
    }

    /// Compares this node's ring with that of its neighbor, unless they were `equal` before.
    async fn replace_if_forked(&self, equal: &mut Option<Compared>) {
        let view = self.view();
        let number = view.ring().number();
        // The first ring follows from the configuration, and not from a vote.
        if number == RingNumber::FIRST || mutant("forked-rings-stay") {
            return;
        }
        let Some(neighbor) = self.neighbor_with(number) else { return };
        if *equal == Some((number, neighbor.process)) {
            return;
        }
        let Ok(Some(record)) = self.ring_of(&neighbor.name).await else { return };
        if !is_fork(view.ring(), &record) {
            *equal = (record.number == number).then_some((number, neighbor.process));
            return;
        }
        event::RingForked { ring: number }.note();
        tracing::warn!(
            %number,
            member = %neighbor.name,
            "another node has a different ring with this number: one will replace the other"
        );
        let pause_ms = rng::fork("ring-fork-pause").random_range(0..=PAUSE_MAX_MS);
        time::sleep(Duration::from_millis(pause_ms)).await;
        if self.view().ring().number() != number {
            return;
        }
        let next = RingRecord { number: number.next(), ..view.ring().record().clone() };
        if let Err(error) = self.decide(next, self.may_begin_anew()).await {
            tracing::debug!(%error, "cannot replace the forked rings: trying again");
        }
    }

    /// The next member by name that can store data, is up, and was heard to have the ring `number`.
    fn neighbor_with(&self, number: RingNumber) -> Option<MemberInfo> {
        let names = in_turn_after(self.cluster.name(), self.gossip.having_ring(number));
        names.iter().filter_map(|name| self.gossip.live(name)).find(|info| info.vnodes > 0)
    }
}

/// `names` in a circle that begins after `own`.
fn in_turn_after(own: &str, mut names: Vec<Arc<str>>) -> Vec<Arc<str>> {
    names.sort_unstable();
    let before = names.partition_point(|name| **name < *own);
    names.rotate_left(before);
    names
}

/// True if `record` has the number of `own`, and was decided in another vote.
fn is_fork(own: &Ring, record: &RingRecord) -> bool {
    let differs = record != own.record();
    // Rings with other partitions are of different clusters, and cannot replace each other.
    differs && record.number == own.number() && record.partitions == own.partitions()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::catalog::{BucketPolicy, Catalog};
    use crate::domain::ring::Member;

    fn ring(names: &[&str], partitions: u32) -> Ring {
        let member = |name: &&str| Member {
            name: (*name).to_owned(),
            zone: String::new(),
            datacenter: String::new(),
            vnodes: 8,
        };
        Ring::build(&Vec::from_iter(names.iter().map(member)), partitions, 1).unwrap()
    }

    #[test]
    fn the_last_node_is_followed_by_the_first() {
        for (own, expected) in [("a", "bdf"), ("c", "dfb"), ("g", "bdf")] {
            let names = ["f", "b", "d"].map(Arc::from).to_vec();
            assert_eq!(in_turn_after(own, names).concat(), expected);
        }
    }

    #[test]
    fn only_different_rings_of_one_number_and_cluster_are_a_fork() {
        let own = ring(&["a", "b"], 16);
        let other = ring(&["a", "c"], 16).record().clone();
        assert!(is_fork(&own, &other));
        assert!(!is_fork(&own, own.record()));
        let catalog = Catalog::default().begin(1, "b", BucketPolicy::Lww);
        assert!(is_fork(&own, &RingRecord { catalog, ..own.record().clone() }));
        assert!(!is_fork(&own, ring(&["a", "c"], 32).record()));
        assert!(!is_fork(&own, &RingRecord { number: other.number.next(), ..other }));
    }
}
