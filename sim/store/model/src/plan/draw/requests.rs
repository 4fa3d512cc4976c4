//! Draws the clients and their usual operations.

use super::FAULTS_MS;
use crate::dice::Die;
use crate::plan::{Action, ClientPlan, ClusterPlan, Context, Level, Operation};

/// The number of the first key with a tag.
const TAGGED: u64 = 7;

/// It sends each request once, by itself.
pub(super) const PLAIN_CLIENT: ClientPlan = ClientPlan {
    retries: 0,
    retry_pause_ms: 1,
    retry_elsewhere: false,
    patience_ms: 8_000,
    batch_max: None,
    pipeline_max: None,
};

pub(super) fn clients(plan: &mut ClusterPlan, rng: &mut Die) {
    let count = rng.within(1, 8);
    let client = |_| ClientPlan {
        retries: rng.pick(&[0, 0, 1, 3]),
        retry_pause_ms: rng.magnitude(1, 1_000),
        retry_elsewhere: rng.chance(60),
        patience_ms: plan.settings.request_timeout_ms * rng.pick(&[1, 2, 2, 4]) / 2,
        batch_max: rng.chance(20).then(|| rng.within(2, 20) as u32),
        pipeline_max: rng.chance(10).then(|| rng.within(2, 12) as u32),
    };
    plan.clients = (0..count).map(client).collect();
}

/// Draws the mix of a seed, and then each operation.
pub(super) fn operations(plan: &mut ClusterPlan, rng: &mut Die) {
    // Every seed reads and writes. Half of the seeds have each of the other actions.
    let mut weights = [100, 100, 50, 50, 50, 50]
        .map(|percent| if rng.chance(percent) { rng.magnitude(1, 16) } else { 0 });
    let keys = Keys::draw(rng);
    if keys.are_passing {
        // More deletes of what was read than values that stay.
        (weights[4], weights[2]) = (12, weights[2].min(4));
    }
    let (pair, levels) = (plan.settings.pair_bytes_max, levels(plan));
    let bytes_max = rng.magnitude(16, pair);
    let sloppy = rng.pick(&[&[None][..], &[Some(false)], &[None, Some(false), Some(true)]]);
    // Only a request with a level of its own waits for other datacenters.
    let least = if plan.datacenters() > 1 { 40 } else { 0 };
    let level_percent = if levels.is_empty() { 0 } else { rng.pick(&[least, 20, 80]) };
    let list_percent = rng.weighted(&[(5, 0), (2, 3), (1, 20)]);
    let ttl_percent = rng.weighted(&[(6, 0), (2, 10), (1, 60)]);
    let replace_percent = rng.pick(&[0, 0, 30, 90]);
    let (nodes, clients) = (plan.node_numbers(), plan.client_numbers());
    // Requests take most of the CPU time, and few bugs need many.
    let per_second = rng.weighted(&[(6, 3), (8, 6), (5, 12), (1, 40)]);
    for id in 0..FAULTS_MS as u32 / 1_000 * per_second {
        // Now and then a value is too large to be stored.
        let most = if rng.within(1, 200) == 1 { pair + 100 } else { bytes_max };
        let (bytes, at_ms) = (rng.magnitude(1, most), rng.within(0, FAULTS_MS - 1));
        let blind = if rng.chance(replace_percent) { Context::All } else { Context::None };
        let actions = [
            Action::Get,
            Action::Put { bytes, context: blind },
            Action::Put { bytes, context: Context::Last },
            Action::Update { bytes },
            Action::Delete { context: Context::Last },
            Action::Delete { context: Context::None },
        ];
        let mut action = rng.weighted(&weights.into_iter().zip(actions).collect::<Vec<_>>());
        let mut key = keys.at(rng, at_ms);
        if rng.chance(list_percent) {
            let of_tag = Action::List { limit: rng.within(1, 5), reverse: rng.chance(50) };
            let of_bucket = Action::ListBucket { limit: rng.within(5, 100) };
            (key, action) = (TAGGED, if rng.chance(20) { of_bucket } else { of_tag });
        } else if list_percent > 0 && !keys.are_passing && rng.chance(60) {
            // Where there are listings, there must be keys to list.
            key = 10 * key + TAGGED;
        }
        plan.operations.push(Operation {
            id,
            at_ms,
            client: rng.pick(&clients),
            node: rng.pick(&nodes),
            key: key_name(key),
            action,
            ttl_s: rng.chance(ttl_percent).then(|| rng.pick(&[1, 2, 5, 15, 1_000])),
            level: rng.chance(level_percent).then(|| rng.weighted(&levels)),
            sloppy: rng.pick(sloppy),
            after_ms: None,
        });
    }
}

/// The levels that a request may name, with their weights.
fn levels(plan: &ClusterPlan) -> Vec<(u64, Level)> {
    let mut levels = Vec::new();
    if !plan.changes_copies() {
        levels.extend([(3, Level::Quorum), (2, Level::One), (1, Level::All)]);
        levels.extend([1, plan.settings.replicas].map(|count| (1, Level::Count(count))));
    }
    if plan.links.across_datacenters.is_some() && (plan.has_quorums() || !plan.changes_copies()) {
        levels.push((4, Level::Each));
    }
    levels
}

/// How a seed chooses keys.
struct Keys {
    count: u64,
    /// True: they are used one after the other and deleted, so that there is time to collect them.
    are_passing: bool,
    /// How many operations go to the first few keys, or back to those that are being collected.
    hot_percent: u64,
}

impl Keys {
    fn draw(rng: &mut Die) -> Self {
        let (count, are_passing) = (rng.magnitude(1, 80), rng.chance(40));
        let hot_percent = rng.pick(if are_passing { &[0, 25][..] } else { &[0, 50, 80] });
        Self { count: if are_passing { count.max(12) } else { count }, are_passing, hot_percent }
    }

    fn at(&self, rng: &mut Die, at_ms: u64) -> u64 {
        let (turn, few) = (self.count * at_ms / FAULTS_MS, (self.count / 8).max(1));
        match (self.are_passing, rng.chance(self.hot_percent)) {
            (false, false) => rng.within(1, self.count),
            (false, true) => rng.within(1, few),
            (true, false) => 1 + (turn + rng.within(0, few)) % self.count,
            (true, true) => 1 + rng.within(0, turn),
        }
    }
}

/// Clients use new keys all the time, and delete none. So a replica that was away lacks some.
pub(super) fn fresh_keys(plan: &mut ClusterPlan, rng: &mut Die) {
    for op in plan.operations.iter_mut().filter(|op| !op.action.is_listing()) {
        if let Action::Delete { .. } = op.action {
            op.action = Action::Put { bytes: 16, context: Context::None };
        }
        if rng.chance(60) {
            op.key = key_name(10 * (op.at_ms / 1_000 + rng.within(1, 2)) + TAGGED);
        }
    }
}

/// Some reads ask for all that their client has seen, and some of these wait for something newer.
pub(super) fn reads_after(plan: &mut ClusterPlan, rng: &mut Die) {
    let (percent, waits) = (rng.pick(&[20, 20, 80]), [(20, 0), (1, 300), (1, 2_000), (1, 4_000)]);
    for op in plan.operations.iter_mut().filter(|op| op.action == Action::Get) {
        op.after_ms = rng.chance(percent).then(|| rng.weighted(&waits));
    }
}

/// The name of a key. Most are plain; some are hard for paths, tags and encodings.
fn key_name(number: u64) -> String {
    match number % 10 {
        7 => format!("b/{{tag}}/k{number}"),
        8 => format!("büro/ä b%2F?&k{number}"),
        9 => format!("b/a//k{number}/"),
        _ => format!("b/k{number}"),
    }
}
