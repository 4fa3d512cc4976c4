//! How long things may take. The run and the oracle both use it, so "too late" means the same to
//! both.
//!
//! Each bound consists of constants and of the plan's settings. None is read from the node's code:
//! a node that gets slower must not move its own bound.

use std::collections::BTreeSet;
use std::time::Duration;

pub(super) use starling_harness::run::READY_MS;

use crate::evidence::{Hints, HintsLeft, Membership, Rules, View};
use crate::plan::{ClientPlan, ClusterPlan, Link, Links, Settings, StoreFault};

/// The longest time from an ack to its fsync with `sync: interval`.
const SYNC_LAG_NS: u64 = 10_000_000;

/// The time after any fault until background work has caught up. Requests must succeed earlier: the
/// availability check has a bound for each kind of fault.
const RECOVERY_NS: u64 = 11_000_000_000;

/// The longest time until the connection to a silent node is closed.
const DETECTION_NS: u64 = 4_000_000_000;

/// The longest time that a request spends on one node that does not respond.
const FAILOVER_NS: u64 = 1_525_000_000;

/// The longest time until a write turns from a slow home replica to a fallback.
const SLOW_ACK_NS: u64 = 300_000_000;

/// How much longer than the longest request a tombstone is kept.
const QUIET_MS: u64 = 10_000;

/// The documented default of `limits.object_bytes`.
const OBJECT_BYTES: u64 = (2 << 20) + (256 << 10);

/// The longest pause on a rare path of the node.
const PAUSE_NS: u64 = 1 << 15 << 10;

/// The node's default interval of gossip.
const GOSSIP_INTERVAL_MS: u64 = 1_000;

/// The node's default period of anti-entropy.
const ANTI_ENTROPY_MS: u64 = 60_000;

/// The node's default for the age of hints.
const HINT_AGE_S: u64 = 10_800;

/// The longest time of the final read of one key, all attempts together. It is longer than the
/// longest pause before a node reconnects to another.
pub(super) const FINAL_READ_MS: u64 = 20_000;

/// The least time from the last fault to the final reads. Nodes must have recovered by then, so a
/// run has requests that must succeed even if its faults never paused.
pub(super) const RECOVERED_MS: u64 = 7_000;

/// The longest time that read repair takes after an answer.
pub(super) const REPAIR_MS: u64 = 10_000;

/// The longest time until a node has removed data that is held elsewhere. It keeps the data of
/// replicas that are too many for 10 s, for requests that began before.
pub(super) const REMOVE_MS: u64 = 20_000;

/// The longest time from one change of the ring to the next, and from the last one until its data
/// has moved, once every node is ready.
pub(super) fn move_time(plan: &ClusterPlan) -> Duration {
    Duration::from_secs(60) + Duration::from_millis(plan.grace_ms())
}

/// The longest time until a change of the ring is made and its data has moved where no fault
/// happens, however much clients write.
pub(super) const CALM_MOVE_MS: u64 = 10_000;

/// The same if the change takes out a node that is dead or has a full disk. That includes the time
/// to find it dead.
pub(super) const RESCUE_MS: u64 = 25_000;

/// The interval at which replicas are compared while they become equal.
pub(super) const CONVERGE_LOOK_MS: u64 = 200;

/// The interval at which gauges are read.
pub(super) const SAMPLE_MS: u64 = 1_000;

/// The longest time until hints reach their owners after every member is up. The pause between two
/// attempts is a few seconds at the most.
pub(super) const DRAIN_MS: u64 = 30_000;

/// The period in which replicas compare what they hold.
pub(super) fn period_ms(plan: &ClusterPlan) -> u64 {
    plan.settings.anti_entropy_ms.unwrap_or(ANTI_ENTROPY_MS)
}

/// The longest time until replicas are equal after every node is ready. Each pair compares each
/// partition once in a period, after trees are built and hints are delivered.
pub(super) fn converge_ms(plan: &ClusterPlan) -> u64 {
    repair_steps(plan) * period_ms(plan) + DRAIN_MS
}

/// The longest time until a write that one replica has is on all that are up. An exchange skips the
/// writes of the last 2 s, and a node looks at its schedule once a second.
pub(super) fn repair_ns(plan: &ClusterPlan) -> u64 {
    repair_steps(plan) * ((period_ms(plan) + 3_000) * 1_000_000 + links_ns(plan))
}

/// The longest time until `count` hints have reached owners that are up and connected. Their holder
/// looks once a second. It then sends at least one for each round trip, or 200 a second.
pub(super) fn hints_ns(plan: &ClusterPlan, count: u64) -> u64 {
    1_250_000_000 + links_ns(plan) + count * (2 * slowest_us(plan) * 1_000 + work_ns(plan))
}

/// The longest time from an ack until there is a hint for a replica that is down.
pub(super) fn hinted_ns(plan: &ClusterPlan) -> u64 {
    500_000_000 + links_ns(plan) / 4
}

/// The longest time until a node is connected to one that it sees as up: an attempt that was under
/// way fails, and the next one follows a pause. A hint that needs several nodes has failed while
/// one was down, and pauses for up to 5 s.
pub(super) fn resume_ns(plan: &ClusterPlan) -> u64 {
    if plan.changes.is_empty() && repair_steps(plan) == 1 { 3_000_000_000 } else { 8_000_000_000 }
}

/// The longest time in which a request to a healthy core may fail, however often it is repeated.
pub(super) fn response_ns(plan: &ClusterPlan) -> u64 {
    2_000_000_000 + links_ns(plan)
}

/// The longest time of one among many requests for a key, if disks are so many times as `slow`. It
/// does not depend on their number: they share syncs and proposals.
pub(super) fn crowd_ns(plan: &ClusterPlan, slow: u64) -> u64 {
    work_ns(plan)
        + 20 * slow * 1_000_000
        + links_ns(plan)
        + 8 * plan.links.clients.delay_max_us * 1_000
}

/// The time after the last fault in which a core recovers, and finds the other nodes down.
pub(super) fn settle_ns(plan: &ClusterPlan) -> u64 {
    let recovery_ns = RECOVERY_NS + held_up_ms(plan) * 1_000_000 + links_ns(plan);
    calm_ns(plan).max(recovery_ns)
}

/// The time after the last fault from which on all beliefs about members must be right.
pub(super) fn calm_ns(plan: &ClusterPlan) -> u64 {
    down_within_ns(plan) + held_up_ms(plan) * 1_000_000 + links_ns(plan)
}

/// The time that a new connection and a few calls spend on links.
fn links_ns(plan: &ClusterPlan) -> u64 {
    20 * slowest_us(plan) * 1_000
}

/// The number of exchanges in a row that bring a write to all replicas.
fn repair_steps(plan: &ClusterPlan) -> u64 {
    // With several datacenters: inside one, to the next, and inside that.
    let joined = plan.changes.iter().flat_map(|change| change.join.iter().copied());
    let nodes = plan.owners().into_iter().chain(joined);
    let datacenters: BTreeSet<u32> =
        nodes.map(|node| plan.nodes[node.index()].datacenter).collect();
    if datacenters.len() > 1 { 3 } else { 1 }
}

/// The longest time that a client of the plan waits. Nodes let no request take longer, so the quiet
/// time of a tombstone follows from it.
pub(super) fn request_max_ms(plan: &ClusterPlan) -> u64 {
    let patience = plan.clients.iter().map(|client| client.patience_ms);
    patience.chain([plan.settings.request_timeout_ms]).max().unwrap_or(1_000)
}

/// The settings of the observer. It waits as long as nodes allow.
pub(super) fn observer(plan: &ClusterPlan) -> ClientPlan {
    let patience_ms = request_max_ms(plan);
    ClientPlan {
        retries: 0,
        retry_pause_ms: 0,
        retry_elsewhere: false,
        patience_ms,
        batch_max: None,
        pipeline_max: None,
    }
}

/// The longest time until all deleted keys are collected, once every member is up and no hint is
/// left. A tombstone must be found, wait for the round before, and then for its own quiet time.
pub(super) fn collect_ms(plan: &ClusterPlan) -> u64 {
    quiet_ms(plan) * 5 / 2 + 10_000
}

/// The time within which all requests and messages that are under way have ended.
pub(super) fn quiet_ms(plan: &ClusterPlan) -> u64 {
    request_max_ms(plan) + QUIET_MS
}

/// When a client gives up. It sends its patience as the deadline. The rest is the time in which the
/// node's "deadline passed" can arrive.
pub(super) const fn give_up_ms(patience_ms: u64) -> u64 {
    patience_ms + patience_ms / 4
}

/// The durations and limits that the oracle uses.
pub(super) fn rules(plan: &ClusterPlan) -> Rules {
    Rules {
        sync_always: plan.settings.sync_always,
        sync_lag_ns: SYNC_LAG_NS,
        recovery_ns: RECOVERY_NS,
        detection_ns: DETECTION_NS,
        failover_ns: FAILOVER_NS,
        // Connect, ask, forward, replicate, answer: a request and its new connections cross a link
        // 20 times at the most, and each fsync waits for others.
        service_ns: 20 * slowest_us(plan) * 1_000 + 200_000_000,
        fallback_ns: SLOW_ACK_NS + 20 * slowest_us(plan) * 1_000 + 200_000_000,
        answer_ns: answer_ns(plan),
        // As many crossings as between two nodes.
        far_ns: plan.links.across_datacenters.map_or(0, |link| 10 * link.delay_max_us * 1_000),
        in_flight_max: plan.settings.requests_in_flight_max.map_or(u64::MAX, u64::from),
        tight: plan.settings.is_tight(),
        n_changes: plan.changes_copies(),
        siblings_max: Some(plan.settings.siblings_max.min(fewest_siblings_too_large(plan))),
        no_exchanges: !plan.settings.has_anti_entropy(),
    }
}

/// The longest time of one request that waits for no other.
///
/// The client connects and asks: 4 crossings of its link. The node forwards, the home replica asks
/// the others, and asks once more if the answers differ: 6 crossings between nodes. A new
/// connection takes 2 more, and so does the read with which a write begins that replaces all. On a
/// disk, a write waits for the batch before it, for its own, and at times for a flush: less than 20
/// syncs of a millisecond.
///
/// Where the ring changes, a write may wait for a hand-over: its next holder asks for the last
/// writes and for the replica, and then the request goes there: 14 more crossings, and 10 more
/// syncs.
fn answer_ns(plan: &ClusterPlan) -> u64 {
    let Links { within_zone, across_zones, clients, .. } = plan.links;
    let apart = plan.nodes.iter().any(|node| node.zone != plan.nodes[0].zone);
    let between_us = if apart { across_zones.delay_max_us } else { 0 };
    let nodes_us = within_zone.delay_max_us.max(between_us);
    let crossings = if plan.changes.is_empty() { 10 } else { 24 };
    (4 * clients.delay_max_us + crossings * nodes_us) * 1_000 + work_ns(plan)
}

/// The part of [`answer_ns`] that is not spent on links.
pub(super) fn work_ns(plan: &ClusterPlan) -> u64 {
    let syncs = if plan.changes.is_empty() { 20 } else { 30 };
    // A copy, and the flush that makes room for it, may each pause on a rare path.
    let pauses = if plan.rare.is_empty() { 0 } else { 2 };
    syncs * 1_000_000 + pauses * PAUSE_NS
}

/// The least number of siblings that can be too large together.
fn fewest_siblings_too_large(plan: &ClusterPlan) -> u32 {
    // The most bytes that an object needs for a sibling beside its value.
    const BESIDE: u64 = 59;
    let Settings { pair_bytes_max, object_bytes_max, .. } = plan.settings;
    let limit = object_bytes_max.unwrap_or(OBJECT_BYTES);
    let beside = limit.saturating_sub(pair_bytes_max) / (pair_bytes_max + BESIDE);
    u32::try_from(beside + 1).unwrap_or(u32::MAX)
}

/// The longest time until a node that is gone is down at every other that is well.
///
/// In intervals of gossip: its last heartbeat may still spread for 2. Its silence is suspicious
/// after
/// 5. Asking it, directly and through two others, takes 2. The second reporter's suspicion reaches
///    every node in 2, and a tick acts on it in 1. That is 12. A quarter more allows for clocks
///    that are a tenth too slow and for jitter. Datagrams cross a link 10 times.
///
/// With several datacenters it may take three times as long. A node that is alone with a dead one
/// needs the suspicion of a node elsewhere, which probes it much later.
pub(super) fn down_within_ns(plan: &ClusterPlan) -> u64 {
    let interval_ms = plan.settings.gossip_interval_ms.unwrap_or(GOSSIP_INTERVAL_MS);
    let has_far = plan.nodes.iter().any(|node| node.datacenter != plan.nodes[0].datacenter);
    let factor = if has_far || plan.links.across_datacenters.is_some() { 3 } else { 1 };
    15 * factor * interval_ms * 1_000_000 + 10 * slowest_us(plan) * 1_000
}

/// The longest time until all members are up everywhere after healing: the time to notice that one
/// is gone, and the longest pause before a node that is down is asked again.
pub(super) fn agree_within_ns(plan: &ClusterPlan) -> u64 {
    2 * down_within_ns(plan)
}

/// What the oracle needs to judge beliefs. The trace has the rest.
pub(super) fn membership(plan: &ClusterPlan, views: Vec<View>) -> Membership {
    Membership {
        views,
        members: plan.nodes.len() as u32,
        end_ns: starling_world::now(),
        down_within_ns: down_within_ns(plan),
        late_ns: held_up_ms(plan) * 1_000_000 + slowest_us(plan) * 1_000,
        interval_ns: plan.settings.gossip_interval_ms.unwrap_or(GOSSIP_INTERVAL_MS) * 1_000_000,
        ..Membership::default()
    }
}

/// How long a request may still change something after its client gave up. It may wait on a slow
/// link, and a node then works on it until its deadline.
pub(super) fn straggler_ms(plan: &ClusterPlan) -> u64 {
    held_up_ms(plan) + request_max_ms(plan)
}

/// The longest delay that a slow link of the plan adds; 0: no link is slow.
fn held_up_ms(plan: &ClusterPlan) -> u64 {
    let slow = plan.faults.iter().filter_map(|fault| {
        let StoreFault::SlowLink { extra_ms, .. } = fault.what else { return None };
        Some(2 * extra_ms)
    });
    slow.max().unwrap_or(0)
}

/// What the oracle needs to judge hints. The trace has the rest.
pub(super) fn hints(plan: &ClusterPlan, left: Option<Vec<HintsLeft>>) -> Hints {
    Hints {
        left,
        age_ns: plan.settings.hint_age_s.unwrap_or(HINT_AGE_S) * 1_000_000_000,
        // The log waits for more records, writes and syncs.
        durable_ns: 200_000_000,
        ..Hints::default()
    }
}

/// The longest delay of a packet on a link without a fault.
fn slowest_us(plan: &ClusterPlan) -> u64 {
    let links = [plan.links.within_zone, plan.links.across_zones, plan.links.clients];
    links
        .iter()
        .chain(&plan.links.across_datacenters)
        .map(|link: &Link| link.delay_max_us)
        .max()
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_datacenter_that_joins_counts_for_convergence() {
        let adds_second = |plan: &ClusterPlan| {
            let mut joined = plan.changes.iter().flat_map(|change| &change.join);
            plan.datacenters() == 1 && joined.any(|node| plan.nodes[node.index()].datacenter == 2)
        };
        let mut plan = (1..1_000).map(ClusterPlan::draw).find(adds_second).expect("such a seed");
        assert_eq!(converge_ms(&plan), 3 * period_ms(&plan) + DRAIN_MS);
        plan.changes.clear();
        assert_eq!(converge_ms(&plan), period_ms(&plan) + DRAIN_MS);
    }
}
