//! Aims some seeds at short windows that random times rarely hit.
//!
//! Each aim widens its window with a fault, and sends requests throughout it. Those come from a
//! client of their own, so that other operations do not delay them.

use super::super::{
    Action, At, ClientPlan, Context, Directory, Fault, FaultKind, Level, Moment, Operation, Plan,
    Trigger,
};
use super::{Shape, restore};
use crate::dice::{Dice, Die};
use crate::machine::{ClientNo, NodeNo};

/// A tombstone is collected this long after the longest request timeout, at the earliest.
const QUIET_MS: u64 = 10_000;
/// Requests race a collection or a hand-over for this long.
const WINDOW_MS: u64 = 8_000;
/// The keys that are deleted and written again.
const REVIVED_KEYS: u64 = 24;

/// Adds at most one aim to `plan`.
pub(in crate::plan) fn aim(plan: &mut Plan) {
    let dice = Dice::new(plan.seed);
    let mut rng = dice.stream("races", 0, 0);
    if !rng.chance(25) {
        return;
    }
    if restore::is_restored(dice) {
        restore_one_image(&mut rng, plan);
    } else if Shape::draw(dice) == Shape::Mixed {
        if plan.changes.is_empty() {
            race_collection(&mut rng, plan);
        } else {
            race_hand_over(&mut rng, plan);
        }
        plan.operations.sort_by_key(|op| (op.at_ms, op.id));
    }
}

/// All nodes restart, the last one on an old disk image. Only what the others saved can tell it so.
fn restore_one_image(rng: &mut Die, plan: &mut Plan) {
    let old = rng.pick(&plan.owners());
    for fault in &mut plan.faults {
        let FaultKind::ClusterRestore { nodes } = &mut fault.what else { continue };
        nodes.sort_by_key(|comeback| comeback.node == old);
        for comeback in nodes {
            comeback.damage = None;
            comeback.directory =
                if comeback.node == old { Directory::Image(0) } else { Directory::Own };
        }
    }
}

/// Deletes keys, and writes them again around their collection: first with a context from before
/// the delete, then through the node that minted that context.
fn race_collection(rng: &mut Die, plan: &mut Plan) {
    // A collection needs all nodes.
    plan.faults.truncate(rng.index(3));
    let client = add_client(plan);
    let timeouts = plan.clients.iter().map(|client| client.patience_ms);
    let from_ms = QUIET_MS + timeouts.max().unwrap_or(0) + 1_000;
    let put = |context| Action::Put { bytes: 16, context };
    for number in 0..REVIVED_KEYS {
        let nodes = rng.sample(&plan.owners(), 2);
        let again_ms = from_ms + number * WINDOW_MS / REVIVED_KEYS;
        for (at_ms, node, action) in [
            (0, nodes[0], put(Context::None)),
            (0, nodes[0], Action::Delete { context: Context::Last }),
            (again_ms, nodes[1], put(Context::First)),
            (again_ms + 1_000, nodes[0], put(Context::None)),
        ] {
            let key = format!("b/revived{number}");
            add_operation(plan, (at_ms, client, node), key, action, Level::One);
        }
    }
    let nodes = rng.sample(&plan.owners(), 2);
    let slow = FaultKind::SlowLink { from: nodes[0], to: nodes[1], extra_ms: rng.within(100, 500) };
    add_fault(plan, At::Ms(from_ms), WINDOW_MS, slow);
}

/// Slows down the disk of a node that receives replicas, and silences it once it has taken some.
fn race_hand_over(rng: &mut Die, plan: &mut Plan) {
    let change = &plan.changes[0];
    let mut staying = plan.owners();
    staying.retain(|node| !change.leave.contains(node));
    let node = rng.pick(if change.join.is_empty() { &staying } else { &change.join });
    let from_ms = change.at_ms;
    let for_ms = WINDOW_MS.min(plan.length.faults_ms - from_ms);
    let slow = FaultKind::SlowDisk { node, factor: rng.within(20, 100) as u32 };
    add_fault(plan, At::Ms(from_ms), for_ms, slow);
    let [_, event, ..] = Moment::OF_RINGS;
    let taken = Trigger { event, machine: node.into(), count: rng.magnitude(1, 8), after_us: 0 };
    let silent =
        rng.pick(&[FaultKind::Pause { node }, FaultKind::Isolate { node, clients: false }]);
    add_fault(plan, At::On(taken), rng.within(1_500, 5_000), silent);
    let (client, keys) = (add_client(plan), plan.keys());
    for at_ms in (from_ms..from_ms + for_ms / 2).step_by(40) {
        let asked = rng.pick(&plan.node_numbers());
        add_operation(plan, (at_ms, client, asked), rng.pick(&keys), Action::Get, Level::All);
    }
}

fn add_client(plan: &mut Plan) -> ClientNo {
    plan.clients.push(ClientPlan {
        retries: 0,
        retry_pause_ms: 1,
        retry_elsewhere: false,
        patience_ms: plan.settings.request_timeout_ms,
        batch_max: None,
        pipeline_max: None,
    });
    ClientNo(plan.clients.len() as u32)
}

fn add_fault(plan: &mut Plan, at: At, for_ms: u64, what: FaultKind) {
    let id = plan.faults.iter().map(|fault| fault.id + 1).max().unwrap_or(0);
    plan.faults.push(Fault { id, at, for_ms, what });
}

fn add_operation(
    plan: &mut Plan,
    (at_ms, client, node): (u64, ClientNo, NodeNo),
    key: String,
    action: Action,
    level: Level,
) {
    let id = plan.operations.iter().map(|op| op.id + 1).max().unwrap_or(0);
    let (level, sloppy) = (Some(level), Some(false));
    plan.operations.push(Operation {
        id,
        at_ms,
        client,
        node,
        key,
        action,
        ttl_s: None,
        level,
        sloppy,
        after_ms: None,
    });
}
