//! Draws settings at the limits that `node/docs/configuration.md` gives them.

use crate::dice::Die;
use crate::plan::{Action, ClusterPlan, Context, Settings};

/// The most that `limits.pair_bytes` allows.
const PAIR_BYTES_MAX: u64 = 1 << 20;

const YEAR_S: u64 = 31_536_000;

/// One setting has its lowest or its highest value.
pub(super) fn setting_at_its_limit(plan: &mut ClusterPlan, rng: &mut Die) {
    let limits: &[fn(&mut Settings)] = &[
        |settings| settings.partitions = 1,
        |settings| settings.partitions = 2,
        |settings| settings.vnodes = 1,
        |settings| settings.vnodes = 4_096,
        |settings| settings.siblings_max = 1,
        |settings| settings.siblings_max = 10_000,
        |settings| settings.object_bytes_max = Some(1 << 10),
        |settings| settings.pruning = Some((2, 1)),
        |settings| settings.pruning = Some((10_000, YEAR_S)),
        |settings| settings.segment_bytes = 1 << 30,
        |settings| settings.gossip_interval_ms = Some(100),
        |settings| settings.hint_age_s = Some(1),
        |settings| settings.hint_age_s = Some(YEAR_S),
        |settings| settings.engine.iter_mut().for_each(|engine| engine.block_bytes = 1 << 20),
        |settings| settings.engine.iter_mut().for_each(|engine| engine.table_bytes = 1 << 30),
        |settings| settings.engine.iter_mut().for_each(|engine| engine.cache_bytes = 1 << 36),
    ];
    rng.pick(limits)(&mut plan.settings);
}

/// Each storage node has a replica of each key.
pub(super) fn all_are_replicas(plan: &mut ClusterPlan, _: &mut Die) {
    if plan.datacenters() == 1 && plan.settings.partitions <= 64 {
        plan.settings.replicas = plan.owners().len() as u32;
    }
}

/// A few writes have values of up to the highest limit. Many would take too much CPU time.
pub(super) fn large_values(plan: &mut ClusterPlan, rng: &mut Die) {
    // With such values, the time on slow links would exceed the timeouts of the plan.
    if !plan.has_fast_links() || plan.settings.is_tight() {
        return;
    }
    let pair = rng.pick(&[PAIR_BYTES_MAX, PAIR_BYTES_MAX, PAIR_BYTES_MAX / 8]);
    plan.settings.pair_bytes_max = pair;
    plan.settings.object_bytes_max = None;
    let mut writes = Vec::new();
    for (at, operation) in plan.operations.iter_mut().enumerate() {
        if let Action::Brim { .. } = operation.action {
            operation.action = Action::Put { bytes: 16, context: Context::None };
        }
        if let Action::Put { bytes: 1.., .. } = operation.action {
            writes.push(at);
        }
    }
    let count = writes.len().min(2 + rng.index(4));
    for at in rng.sample(&writes, count) {
        let bytes = rng.magnitude(pair / 32, pair - 1_000);
        plan.operations[at].action = rng.weighted(&[
            (4, Action::Put { bytes, context: Context::None }),
            (3, Action::Brim { over: 0 }),
            (1, Action::Brim { over: 1 }),
        ]);
    }
}

impl ClusterPlan {
    fn has_fast_links(&self) -> bool {
        let near = [self.links.within_zone, self.links.across_zones, self.links.clients];
        let is_wide = near.iter().all(|link| link.bandwidth_bytes_per_s.is_none());
        let is_clean = near.iter().all(|link| link.loss_ppm + link.reorder_ppm == 0);
        is_wide && is_clean && self.delays().slowest_ms() <= 5
    }
}
