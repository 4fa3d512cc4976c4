//! Marks the requests of a plan that must succeed, before it runs.
//!
//! A client's request may begin late, so a mark names a time and not an operation. A mark that is
//! missing costs coverage, and raises no alarm.
//!
//! A request is marked if its node is well, and its level can be met without the nodes of an
//! [incident](super::incidents). These are not marked:
//!
//! - a write that may be forwarded to a failing node, unless that has been silent for 2 s;
//! - a read or PATCH with a context while any storage node fails, which may hold its write;
//! - a request whose timeout is below its deadline, or whose batch has one that is not marked;
//! - all after a fault that is no incident: one of all nodes, or with a trigger or an aim;
//! - all in a plan whose links lose, reorder or queue packets, or that lowers limits.
//!
//! A deadline is 200 ms plus the time on links, or 20 ms once nothing has happened for 11 s. Each
//! failing node adds 230 ms to a read, and a write that needs fallbacks gets 1 s more.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::incidents::{Failure, GOSSIP_MS, Incident};
use super::{ClusterPlan, NodeNo};

/// The time in which a new cluster opens its last connections.
const START_MS: u64 = 250;

/// The time for which nodes still send requests to a silent one.
const SILENT_MS: u64 = 2_000;

/// An incident's mark begins this early, to have the requests that it interrupts.
const LEAD_MS: u64 = 200;

/// For so long after a fault, nodes may be busy with hints and repairs.
const BUSY_FOR_MS: u64 = 11_000;

/// The longest time that a request spends inside such nodes.
const BUSY_MS: u64 = 200;

/// What a failing replica costs a read: 50 ms for it, and 50 ms for its fallback. This and the next
/// bounds allow for a clock that is a tenth too slow.
const HEDGE_MS: u64 = 115;

/// The time until a write turns from a slow node to another one: 300 ms.
const SLOW_ACK_MS: u64 = 350;

/// What a failing fallback costs a write: 1.5 s.
const SLOW_FALLBACK_MS: u64 = 1_700;

/// What a proxy allows for a first connection over a WAN: 2.4 s.
const WAN_CONNECT_MS: u64 = 2_700;

/// Link crossings of a new connection: TCP, TLS and the first message.
const CONNECT: u64 = 6;

/// In this time, each request `at` these nodes must succeed whose level can be met `without` those.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Deadline {
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
    pub(crate) at: Vec<NodeNo>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) without: Vec<NodeNo>,
    /// True if their failure may be unnoticed. A write that may be forwarded there is not marked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unnoticed: bool,
    /// The longest time of a read, and of a write, in one datacenter.
    pub(crate) read_ms: u64,
    pub(crate) write_ms: u64,
    /// What a write may take more if it needs fallbacks.
    #[serde(default)]
    pub(crate) fallback_ms: u64,
    /// What a request may take more if it needs another datacenter.
    #[serde(default)]
    pub(crate) wan_ms: u64,
}

/// The longest delays of a plan's links.
pub(super) struct Delays {
    client_us: u64,
    near_us: u64,
    wan_us: u64,
}

impl Delays {
    pub(super) fn slowest_ms(&self) -> u64 {
        self.near_us.max(self.wan_us).div_ceil(1_000)
    }
}

impl ClusterPlan {
    /// The marks of the plan's file, and those that follow from its incidents.
    pub(crate) fn deadlines(&self) -> Vec<Deadline> {
        let mut all = self.deadlines.clone();
        let Some(incidents) = self.incidents() else { return all };
        let (owners, others) =
            self.node_numbers().into_iter().partition(|node| self.owners().contains(node));
        all.extend(self.marks(owners, self.connected_ms(), &incidents));
        // A node outside the ring learns from gossip who is up, and the others learn of it so.
        let gossip_ms = self.with_gossip(GOSSIP_MS) + 12 * self.delays().slowest_ms();
        let later = |one: Incident| Incident {
            recovered_ms: one.recovered_ms.max(one.span.end + gossip_ms),
            ..one
        };
        all.extend(self.marks(
            others,
            gossip_ms,
            &incidents.into_iter().map(later).collect::<Vec<_>>(),
        ));
        all
    }

    /// When the founders are connected. They may have lost their power just before time 0.
    pub fn connected_ms(&self) -> u64 {
        let had_faults = self.founding.as_ref().is_some_and(|all| !all.power_losses.is_empty());
        12 * self.delays().slowest_ms()
            + if had_faults { self.with_gossip(5_000) } else { START_MS }
    }

    pub(super) fn delays(&self) -> Delays {
        let links = self.links;
        let has_zones = self.nodes.iter().any(|node| node.zone != self.nodes[0].zone);
        let across_us = if has_zones { links.across_zones.delay_max_us } else { 0 };
        let near_us = links.within_zone.delay_max_us.max(across_us);
        Delays {
            client_us: links.clients.delay_max_us,
            near_us,
            wan_us: links.across_datacenters.map_or(near_us, |link| link.delay_max_us),
        }
    }

    /// The marks for requests at `nodes`, from `first_ms` until the faults end.
    fn marks(&self, nodes: Vec<NodeNo>, first_ms: u64, incidents: &[Incident]) -> Vec<Deadline> {
        let noticed = |one: &Incident| {
            one.steady.start + SILENT_MS + self.delays().slowest_ms()..one.steady.end
        };
        let felt = |one: &Incident| one.span.start.saturating_sub(LEAD_MS)..one.recovered_ms;
        let busy =
            |one: &Incident| felt(one).start..one.recovered_ms.max(one.span.end + BUSY_FOR_MS);
        let spans = incidents.iter().flat_map(|one| [noticed(one), felt(one), busy(one)]);
        let mut edges: BTreeSet<u64> = spans.flat_map(|span| [span.start, span.end]).collect();
        edges.extend(self.changes.iter().map(|change| change.earliest_ms()));
        edges.extend([first_ms, BUSY_FOR_MS, self.length.faults_ms]);
        edges.retain(|ms| (first_ms..=self.length.faults_ms).contains(ms));

        let mut marks: Vec<Deadline> = Vec::new();
        for (&from_ms, &to_ms) in edges.iter().zip(edges.iter().skip(1)) {
            let now = || incidents.iter().filter(|one| felt(one).contains(&from_ms));
            let without: BTreeSet<NodeNo> = now().flat_map(|one| one.nodes.clone()).collect();
            let is_noticed = |one: &Incident| {
                matches!(one.how, Failure::Silent | Failure::Deaf)
                    && noticed(one).contains(&from_ms)
            };
            let at = nodes.iter().copied().filter(|node| !without.contains(node)).collect();
            let (without, unnoticed) = (without.into_iter().collect(), !now().all(is_noticed));
            let is_busy =
                from_ms < BUSY_FOR_MS || incidents.iter().any(|one| busy(one).contains(&from_ms));
            let mark = self.timed(
                Deadline { from_ms, to_ms, at, without, unnoticed, ..Deadline::default() },
                is_busy,
            );
            match marks.last_mut() {
                Some(last) if mark == (Deadline { from_ms, to_ms, ..last.clone() }) => {
                    last.to_ms = to_ms
                }
                Some(_) | None => marks.push(mark),
            }
        }
        marks.retain(|mark| !mark.at.is_empty());
        marks
    }

    /// `mark` with the times that its requests may take.
    fn timed(&self, mark: Deadline, is_busy: bool) -> Deadline {
        let Delays { client_us, near_us, wan_us } = self.delays();
        let is_begun = |at_ms: u64| at_ms < mark.to_ms || self.autojoin_s.is_some();
        let changes = || self.changes.iter().filter(|change| is_begun(change.earliest_ms()));
        let (moves, failing) = (changes().next().is_some(), mark.without.len() as u64);
        let is_proxy = mark.at.iter().any(|node| self.nodes[node.index()].proxy);
        // A request that meets a step of a change of N begins again.
        let attempts = if changes().any(|change| change.copies.is_some()) { 3 } else { 1 };
        let call = 2 + if is_proxy || moves { CONNECT } else { 0 };
        // Up to three calls in a row, and the wait for a hand-over.
        let near = attempts * (3 * call + if moves { 14 } else { 0 });
        let links_ms = (CONNECT * client_us + near * near_us).div_ceil(1_000);
        // Less than 20 syncs of a millisecond, and two pauses at buggify points.
        let idle_ms = if self.rare.is_empty() { 20 } else { 87 };
        let base_ms = links_ms + if is_busy || moves { BUSY_MS } else { idle_ms };
        // A proxy finds a node down by trying to connect.
        let tries = if is_proxy { failing } else { 0 };
        let call_ms = (call * wan_us).div_ceil(1_000);
        // After a wrong clock, a write may wait for other clocks or for a read.
        let has_wrong_clock = self
            .faults
            .iter()
            .any(|fault| matches!(fault.what.name(), "clock_step" | "clock_drift" | "hours_pass"));
        let clocks_ms = if has_wrong_clock { SLOW_ACK_MS + links_ms } else { 0 };
        Deadline {
            read_ms: base_ms + 2 * failing * HEDGE_MS + clocks_ms,
            write_ms: base_ms + tries * (SLOW_ACK_MS + links_ms) + clocks_ms,
            fallback_ms: 3 * SLOW_ACK_MS
                + links_ms
                + if mark.unnoticed || is_proxy {
                    failing.saturating_sub(1) * SLOW_FALLBACK_MS
                } else {
                    0
                },
            // A relay that waits for more acks than are needed gets a hedged request.
            wan_ms: attempts * call_ms
                + failing.min(1) * (SLOW_ACK_MS + 3 * call_ms)
                + tries * WAN_CONNECT_MS,
            ..mark
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::contract::Contract;
    use super::super::{At, Founding, FoundingLoss, Moment, PlannedFault, StoreFault};
    use super::*;

    /// Three nodes on links without delay, with faults from one time to another.
    fn plan(faults: &[(u64, u64, StoreFault)]) -> ClusterPlan {
        let mut plan = ClusterPlan::from_json(include_str!("canonical.json")).unwrap();
        let fault = |(from_ms, to_ms, what): (u64, u64, _)| {
            PlannedFault::new(0, At::Ms(from_ms), to_ms - from_ms, what)
        };
        plan.faults = faults.iter().cloned().map(fault).collect();
        plan.links = starling_harness::plan::draw::links(crate::dice::Dice::new(1), true);
        plan.links.within_zone.delay_max_us = 0;
        plan.links.across_zones.delay_max_us = 0;
        plan.length.faults_ms = 40_000;
        plan
    }

    /// The numbers of the nodes that requests do without at `ms`, and whether that is unnoticed.
    fn marked(plan: &ClusterPlan, ms: u64) -> Option<(Vec<u32>, bool)> {
        let mark =
            plan.deadlines().into_iter().find(|mark| (mark.from_ms..mark.to_ms).contains(&ms))?;
        Some((mark.without.iter().map(|node| node.0).collect(), mark.unnoticed))
    }

    #[test]
    fn each_kind_of_fault_has_its_recovery_time() {
        let node = NodeNo(2);
        for (what, is_silent, recovery_ms) in [
            (StoreFault::Crash { node }, true, 3_000),
            (StoreFault::Pause { node }, true, 3_000),
            (StoreFault::Isolate { node, clients: false }, true, 5_000),
            (StoreFault::DiskFull { node, room_bytes: 0 }, false, 6_000),
            (StoreFault::WipedDisk { node }, true, 10_000),
        ] {
            let plan = plan(&[(5_000, 15_000, what)]);
            assert_eq!(marked(&plan, 6_999), Some((vec![2], true)));
            assert_eq!(marked(&plan, 7_000), Some((vec![2], !is_silent)));
            assert_eq!(marked(&plan, 14_999 + recovery_ms), Some((vec![2], true)));
            assert_eq!(marked(&plan, 15_000 + recovery_ms), Some((vec![], false)));
        }
    }

    #[test]
    fn faults_without_time_to_recover_are_one_incident() {
        let crash = |node| StoreFault::Crash { node: NodeNo(node) };
        let both = |from_ms| plan(&[(1_000, 2_000, crash(1)), (from_ms, 20_000, crash(2))]);
        assert_eq!(marked(&both(5_000), 19_000), Some((vec![2], false)));
        assert_eq!(marked(&both(4_999), 19_000), Some((vec![1, 2], true)));
    }

    #[test]
    fn a_power_loss_during_the_founding_has_its_recovery_time_too() {
        let mut plan = plan(&[]);
        assert!(marked(&plan, 249).is_none() && marked(&plan, 250).is_some());
        let loss = FoundingLoss { node: NodeNo(1), event: Moment::DISK_SYNC, count: 1, for_ms: 1 };
        plan.founding = Some(Founding { seeds: vec![NodeNo(1)], power_losses: vec![loss] });
        assert!(marked(&plan, 4_999).is_none() && marked(&plan, 5_000).is_some());
    }

    #[test]
    fn nothing_is_marked_where_anything_may_fail() {
        let mut split = plan(&[(9_000, 9_500, StoreFault::ZoneSplit { zone: 1 })]);
        assert!(marked(&split, 8_000).is_some() && marked(&split, 30_000).is_none());
        split.contract = Some(Contract::Safety);
        assert_eq!(split.deadlines(), []);
        let mut lossy = plan(&[]);
        lossy.links.clients.loss_ppm = 1;
        assert_eq!(lossy.deadlines(), []);
    }
}
