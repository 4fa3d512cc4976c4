//! Adds PATCH requests: sessions with keep-alives and a logout, and keep-alives of other keys.

use crate::dice::Die;
use crate::machine::{ClientNo, NodeNo};

use super::super::{Action, ClusterPlan, Context, Level, Operation};

/// Times to live, in seconds: some end between two requests, and one outlasts the run.
const TTLS_S: [u32; 5] = [1, 3, 6, 15, 1_000];

pub(super) fn keep_alives(plan: &mut ClusterPlan, rng: &mut Die) {
    let mut added = Vec::new();
    let percent = rng.pick(&[0, 5, 20]);
    for operation in plan.operations.iter().filter(|operation| !operation.action.is_listing()) {
        if rng.chance(percent) {
            added.push(keep_alive(rng, plan, &operation.key, operation.at_ms));
        }
    }
    for number in 0..rng.within(1, 6) {
        added.extend(session(rng, plan, number));
    }
    added.retain(|operation| operation.at_ms < plan.length.faults_ms);
    let first_id = plan.operations.len() as u32;
    plan.operations.extend((first_id..).zip(added).map(|(id, op)| Operation { id, ..op }));
}

/// A login, keep-alives and reads, then a write with the login's context that races a keep-alive.
fn session(rng: &mut Die, plan: &ClusterPlan, number: u64) -> Vec<Operation> {
    let lww = plan.settings.last_write.first().filter(|_| rng.chance(50));
    let key = format!("{}/session{number}", lww.map_or("b", String::as_str));
    let mut at_ms = rng.within(0, plan.length.faults_ms / 2);
    let login = Operation {
        action: Action::Put { bytes: 30, context: Context::None },
        ttl_s: rng.pick(&[None, Some(3), Some(6)]),
        ..read(rng, plan, &key, at_ms)
    };
    let client = login.client;
    let mut operations = vec![login];
    for _ in 0..rng.within(1, 8) {
        at_ms += rng.magnitude(1, 2_000);
        let patch = keep_alive(rng, plan, &key, at_ms);
        at_ms += rng.pick(&[0, 300, 1_500, 3_500]);
        let check = Operation { client: patch.client, ..read(rng, plan, &key, at_ms) };
        operations.extend([patch, check]);
    }
    if rng.chance(70) {
        let context = Context::First;
        let action = rng.pick(&[Action::Delete { context }, Action::Put { bytes: 30, context }]);
        operations.push(keep_alive(rng, plan, &key, at_ms));
        operations.push(Operation { client, action, ..read(rng, plan, &key, at_ms) });
        operations.push(read(rng, plan, &key, at_ms + 500));
    }
    operations
}

fn keep_alive(rng: &mut Die, plan: &ClusterPlan, key: &str, at_ms: u64) -> Operation {
    let context = rng.pick(&[Context::None, Context::First, Context::Last]);
    Operation {
        action: Action::Put { bytes: 0, context },
        ttl_s: Some(rng.pick(&TTLS_S)),
        ..read(rng, plan, key, at_ms)
    }
}

/// A GET by any client at any node.
fn read(rng: &mut Die, plan: &ClusterPlan, key: &str, at_ms: u64) -> Operation {
    Operation {
        id: 0,
        at_ms,
        client: ClientNo(rng.within(1, plan.clients.len() as u64) as u32),
        node: NodeNo(rng.within(1, plan.nodes.len() as u64) as u32),
        key: key.to_owned(),
        action: Action::Get,
        ttl_s: None,
        level: rng.pick(&[None, None, None, Some(Level::One)]).filter(|_| !plan.changes_copies()),
        sloppy: rng.pick(&[None, Some(false)]),
        after_ms: None,
    }
}
