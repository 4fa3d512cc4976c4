//! The smallest plans for a race. Cuts rarely reach them, since each cut changes the timing.

use super::script::{Operation, Script};
use crate::plan::{Length, Link, Links};

const TRIES: u64 = 8;

/// Plans without faults, in which two operations of `plan` begin at once. Each message takes the
/// same long time, so the two go in step.
pub(crate) fn pairs(plan: &Script) -> Vec<Script> {
    let mut pairs =
        Vec::from_iter(plan.operations.windows(2).filter(|pair| pair[0].client != pair[1].client));
    pairs.sort_by_key(|pair| pair[0].at_ms.abs_diff(pair[1].at_ms));
    let link = Link {
        delay_min_us: 10_000,
        delay_max_us: 10_000,
        loss_ppm: 0,
        duplicate_ppm: 0,
        reorder_ppm: 0,
        bandwidth_bytes_per_s: None,
    };
    let alone = |(at_ms, pair): (u64, &&[Operation])| Script {
        operations: pair.iter().map(|one| Operation { at_ms, ..one.clone() }).collect(),
        faults: Vec::new(),
        length: Length { faults_ms: at_ms, total_ms: at_ms },
        links: Links { within_zone: link, across_zones: link, clients: link, ..plan.links },
        ..plan.clone()
    };
    (0..TRIES).map(|number| 100 * number).zip(pairs.iter().cycle()).map(alone).collect()
}
