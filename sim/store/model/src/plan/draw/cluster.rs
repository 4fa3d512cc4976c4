//! Draws the machines and their settings.

use starling_domain::knob;
use starling_harness::plan::draw::{links, signed};

use super::{FAULTS_MS, requests};
use crate::dice::{Dice, Die};
use crate::events;
use crate::machine::NodeNo;
use crate::plan::{
    ClusterPlan, Detector, EngineSettings, Founding, FoundingLoss, Length, Level, Link, Moment,
    NEVER_MS, NodePlan, Settings, VERSION,
};

pub(super) const OWNER: NodePlan =
    NodePlan { zone: 1, datacenter: 1, drift_ppm: 0, proxy: false, spare: false };

/// A plan without any feature.
pub(super) fn empty(seed: u64, has_clean_links: bool) -> ClusterPlan {
    let mut rng = Dice::new(seed).stream("nodes", 0, 0);
    let count = rng.weighted(&[(10, 3), (5, 4), (5, 5), (1, 6), (1, 7)]);
    ClusterPlan {
        version: VERSION,
        seed,
        length: Length { faults_ms: FAULTS_MS, total_ms: FAULTS_MS },
        nodes: owners(&mut rng, &[count]),
        settings: Settings { replicas: 1, ..Settings::default() },
        links: links(Dice::new(seed), has_clean_links),
        clients: vec![requests::PLAIN_CLIENT],
        ..ClusterPlan::default()
    }
}

/// So many storage nodes in each datacenter.
pub(super) fn owners(rng: &mut Die, counts: &[u32]) -> Vec<NodePlan> {
    let (zones, is_drifting, mut nodes) = (rng.within(1, 3) as u32, rng.chance(50), Vec::new());
    for (datacenter, count) in (1..).zip(counts) {
        for at in 0..*count {
            let drift_ppm = if is_drifting { signed(rng, 1, 200) } else { 0 };
            nodes.push(NodePlan { zone: 1 + at % zones, datacenter, drift_ppm, ..OWNER });
        }
    }
    nodes
}

impl ClusterPlan {
    pub(super) fn add_node(&mut self, node: NodePlan) -> NodeNo {
        self.nodes.push(node);
        NodeNo(self.nodes.len() as u32)
    }

    /// Those of `nodes` in `datacenter`, and the others.
    pub(super) fn split(&self, nodes: &[NodeNo], datacenter: u32) -> (Vec<NodeNo>, Vec<NodeNo>) {
        nodes.iter().partition(|node| self.nodes[node.index()].datacenter == datacenter)
    }

    pub(super) fn zones(&self) -> u32 {
        self.nodes.iter().map(|node| node.zone).max().unwrap_or(1)
    }
}

pub(super) fn many_nodes(plan: &mut ClusterPlan, rng: &mut Die) {
    let count = rng.within(11, 13) as u32;
    plan.nodes = owners(rng, &[count]);
}

pub(super) fn datacenters(plan: &mut ClusterPlan, rng: &mut Die) {
    let counts = rng.pick(&[&[3, 3][..], &[2, 3], &[2, 2], &[2, 2], &[2; 3], &[1, 1], &[1; 3]]);
    plan.nodes = owners(rng, counts);
    wan(plan, rng);
}

pub(super) fn large_datacenters(plan: &mut ClusterPlan, rng: &mut Die) {
    // With eight remote nodes, round trips that wait for each other take seconds.
    let remote = rng.pick(&[4, 5, 8, 8]);
    plan.nodes = owners(rng, &[4, remote]);
    wan(plan, rng);
}

pub(super) fn wan(plan: &mut ClusterPlan, rng: &mut Die) {
    let delay_min_us = rng.magnitude(5_000, 120_000);
    plan.links.across_datacenters = Some(Link {
        delay_min_us,
        delay_max_us: delay_min_us * 5 / 4,
        loss_ppm: if rng.chance(30) { rng.within(0, 5_000) as u32 } else { 0 },
        duplicate_ppm: 0,
        reorder_ppm: 0,
        bandwidth_bytes_per_s: None,
    });
}

/// A round-trip time of 250 to 340 ms.
pub(super) fn slow_wan(plan: &mut ClusterPlan, rng: &mut Die) {
    let Some(wan) = &mut plan.links.across_datacenters else { return };
    wan.delay_min_us = rng.within(125_000, 169_000);
    wan.delay_max_us = wan.delay_min_us + 1_000;
    // A request may need several round trips.
    plan.settings.request_timeout_ms = 2_000;
}

/// Among several datacenters, it may be in one without data.
pub(super) fn proxy(plan: &mut ClusterPlan, rng: &mut Die) {
    let last = plan.datacenters() + u32::from(plan.datacenters() > 1);
    let [zone, datacenter] = [plan.zones(), last].map(|most| rng.within(1, most.into()) as u32);
    plan.add_node(NodePlan { zone, datacenter, proxy: true, ..OWNER });
}

pub(super) fn settings(plan: &mut ClusterPlan, rng: &mut Die) {
    let owners = plan.split(&plan.owners(), 1).0.len() as u32;
    let quorums = [(8, Level::Quorum), (1, Level::One), (1, Level::All)];
    let pair = rng.pick(&[2 << 10, 10 << 10, 10 << 10]);
    let lww = rng.weighted(&[(12, &[][..]), (2, &["büro"]), (3, &["b"]), (1, &["b", "büro"])]);
    // Reads repair the replicas of their own datacenter alone.
    let never = (u64::from(plan.datacenters() == 1), Some(NEVER_MS));
    plan.settings = Settings {
        replicas: rng.weighted(&[(2, 1), (3, 2), (12, 3), (1, 4), (2, 5)]).min(owners),
        read_quorum: rng.weighted(&quorums),
        write_quorum: rng.weighted(&quorums),
        partitions: rng.pick(&[16, 16, 16, 32, 64]),
        vnodes: rng.pick(&[8, 8, 32, 32, 256]),
        sync_always: rng.chance(80),
        request_timeout_ms: rng.pick(&[500, 1_000, 2_000]),
        segment_bytes: rng.weighted(&[(5, 4 << 10), (5, 64 << 10), (1, 1 << 20), (1, 64 << 20)]),
        // So small that nearly every run flushes and compacts.
        engine: rng.chance(92).then(|| EngineSettings {
            memtable_bytes: rng.magnitude(1 << 10, 8 << 10),
            table_bytes: rng.magnitude(1 << 10, 64 << 10),
            block_bytes: rng.magnitude(256, 16 << 10),
            cache_bytes: rng.pick(&[0, 4 << 10, 1 << 20]),
        }),
        pair_bytes_max: pair,
        object_bytes_max: rng.chance(15).then(|| rng.within(pair / 2, 3 * pair)),
        siblings_max: rng.weighted(&[(1, 2), (2, 5), (2, 20), (4, 100)]),
        requests_in_flight_max: rng.weighted(&[(8, None), (1, Some(2)), (1, Some(4))]),
        gossip_interval_ms: Some(rng.pick(&[250, 500, 500, 1_000])),
        detector: rng.pick(&[None, Some(Detector::Phi), Some(Detector::Count)]),
        hint_age_s: rng.chance(30).then(|| rng.within(3, 9)),
        anti_entropy_ms: rng.weighted(&[(3, Some(2_000)), (3, Some(10_000)), (2, None), never]),
        last_write: lww.iter().map(|name| (*name).to_owned()).collect(),
        pruning: rng.chance(25).then(|| (rng.within(2, 6) as usize, rng.within(1, 8))),
        tls: rng.chance(4),
        ..Settings::default()
    };
}

/// As many as in production.
pub(super) fn many_partitions(plan: &mut ClusterPlan, _: &mut Die) {
    // With several datacenters, one seed would cost as much as ten.
    if plan.datacenters() > 1 {
        return;
    }
    let settings = &mut plan.settings;
    // The work of anti-entropy grows with the pairs of replicas.
    (settings.partitions, settings.replicas) = (1_024, settings.replicas.min(3));
    // The default period: a short one would compare thousands of trees a second.
    settings.anti_entropy_ms.take_if(|ms| *ms != NEVER_MS);
}

/// Then a read shows what any single replica lacks.
pub(super) fn read_one_write_all(plan: &mut ClusterPlan, _: &mut Die) {
    (plan.settings.read_quorum, plan.settings.write_quorum) = (Level::One, Level::All);
}

pub(super) fn tight_limits(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.settings.hint_bytes_max = rng.chance(15).then(|| rng.magnitude(300, 16 << 10));
    plan.settings.peer_queue_bytes = rng.chance(6).then(|| rng.magnitude(256, 8 << 10));
    plan.settings.http_idle_ms = rng.chance(6).then(|| rng.within(500, 3_000));
    plan.settings.peer_requests_max = rng.chance(6).then(|| rng.within(1, 4) as u32);
}

/// Only slow exchanges bring a replica what it has missed, so replicas differ for long.
pub(super) fn no_hints(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.settings.hint_bytes_max = Some(1);
    plan.settings.anti_entropy_ms = rng.pick(&[Some(10_000), None]);
}

pub(super) fn rare_paths(plan: &mut ClusterPlan, rng: &mut Die) {
    plan.rare = events::RARE.iter().filter(|_| rng.chance(40)).map(|&name| name.into()).collect();
}

/// Small messages take more round trips than the documented times allow on slow or lossy links.
pub(super) fn fit_knobs(plan: &mut ClusterPlan, _: &mut Die) {
    if plan.delays().slowest_ms() > 3 || plan.links.within_zone.loss_ppm > 0 {
        plan.rare.retain(|name| knob::OF_MESSAGES.iter().all(|knob| knob.name != name));
    }
}

pub(super) fn founding(plan: &mut ClusterPlan, rng: &mut Die) {
    let owners = plan.owners();
    let seeds = 1 + rng.index(owners.len().min(3));
    let losers = if rng.chance(50) { 1 + rng.index(owners.len()) } else { 0 };
    let (seeds, losers) = (rng.sample(&owners, seeds), rng.sample(&owners, losers));
    let loss = |node| FoundingLoss {
        node,
        // The node writes no objects yet.
        event: rng.pick(&Moment::OF_DISKS),
        // A start takes about ten of each.
        count: rng.magnitude(1, 12),
        for_ms: rng.magnitude(10, 2_500),
    };
    plan.founding = Some(Founding { seeds, power_losses: losers.into_iter().map(loss).collect() });
}
