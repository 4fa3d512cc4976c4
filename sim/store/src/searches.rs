//! The searches that run beside the main one, whose seeds are large clusters.

use std::num::NonZeroU64;

use starling_harness::subject::Search;

use crate::plan::any::AnyPlan;
use crate::plan::load::LoadPlan;
use crate::plan::protocol::{Protocol, ProtocolPlan};
use crate::plan::{ClusterPlan, SMALL_SEEDS};
use crate::sweep::floors::HEADLINES;

pub(crate) const ALL: &[Search<AnyPlan>] = &[
    protocol(Protocol::AntiEntropy, HEADLINES[0].0, |seed| alone(Protocol::AntiEntropy, seed)),
    protocol(Protocol::Handoff, HEADLINES[1].0, |seed| alone(Protocol::Handoff, seed)),
    protocol(Protocol::Gossip, HEADLINES[2].0, |seed| alone(Protocol::Gossip, seed)),
    protocol(Protocol::Ring, HEADLINES[0].0, |seed| alone(Protocol::Ring, seed)),
    protocol(Protocol::Replicas, HEADLINES[0].0, |seed| alone(Protocol::Replicas, seed)),
    Search {
        name: "small",
        headline: "",
        in_sweep: 0,
        in_explore: SMALL_SEEDS,
        per_main_seed: 6,
        draw: |seed| AnyPlan::Cluster(ClusterPlan::draw_small(seed)),
    },
    Search {
        name: "compound",
        headline: HEADLINES[0].0,
        in_sweep: 100,
        in_explore: 0,
        per_main_seed: 1,
        draw: |seed| AnyPlan::Cluster(ClusterPlan::draw_compound(seed)),
    },
    Search {
        name: "disaster",
        headline: HEADLINES[0].0,
        in_sweep: 28,
        in_explore: 0,
        per_main_seed: 1,
        draw: |seed| AnyPlan::Cluster(ClusterPlan::draw_disaster(seed)),
    },
    load(BACKLOG, |seed| AnyPlan::Load(LoadPlan::draw_backlog(seed))),
    load(SICKNESS, |seed| AnyPlan::Load(LoadPlan::draw_sickness(seed))),
];

const BACKLOG: &str = "backlog";
const SICKNESS: &str = "sickness";

/// A run under load costs as much as several seeds of the main search.
pub(crate) fn main_seeds_per_turn(search: &str) -> NonZeroU64 {
    const UNDER_LOAD: NonZeroU64 = NonZeroU64::new(8).unwrap();
    if matches!(search, BACKLOG | SICKNESS) { UNDER_LOAD } else { NonZeroU64::MIN }
}

const fn load(name: &'static str, draw: fn(u64) -> AnyPlan) -> Search<AnyPlan> {
    Search { name, headline: "", in_sweep: 0, in_explore: 0, per_main_seed: 1, draw }
}

const fn protocol(
    protocol: Protocol,
    headline: &'static str,
    draw: fn(u64) -> AnyPlan,
) -> Search<AnyPlan> {
    Search { name: protocol.name(), headline, in_sweep: 100, in_explore: 0, per_main_seed: 1, draw }
}

fn alone(protocol: Protocol, seed: u64) -> AnyPlan {
    AnyPlan::Protocol(ProtocolPlan::draw(protocol, seed))
}
