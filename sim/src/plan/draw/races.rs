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
/// Requests race background work for this long.
const WINDOW_MS: u64 = 8_000;
/// The keys that are deleted and written again.
const REVIVED_KEYS: u64 = 24;

/// Adds at most one aim to `plan`.
pub(in crate::plan) fn aim(plan: &mut Plan) {
    let dice = Dice::new(plan.seed);
    let mut rng = dice.stream("races", 0, 0);
    let (shape, percentile) = (Shape::draw(dice), rng.within(0, 99));
    if restore::is_restored(dice) {
        if percentile < 25 {
            restore_one_image(&mut rng, plan);
        }
        return;
    }
    match (shape, percentile) {
        (Shape::Mixed, 0..30) if plan.changes.is_empty() => race_collection(&mut rng, plan),
        (Shape::Mixed, 0..30) => race_hand_over(&mut rng, plan),
        (Shape::Mixed, 30..45) => interrupt_requests(&mut rng, plan),
        (Shape::Resized, 0..60) => race_resize(&mut rng, plan),
        (Shape::Datacenters, 0..30) if plan.settings.replicas > 1 => {
            interrupt_refill(&mut rng, plan)
        }
        _ => return,
    }
    plan.operations.sort_by_key(|op| (op.at_ms, op.id));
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
    let is_missed = rng.chance(35);
    let from_ms = QUIET_MS + timeouts.max().unwrap_or(0) + if is_missed { 7_000 } else { 1_000 };
    let (slow, others) = pick_owner(rng, plan);
    let put = |context| Action::Put { bytes: 16, context };
    for number in 0..REVIVED_KEYS {
        let nodes = rng.sample(&others, 2);
        let again_ms = from_ms + number * WINDOW_MS / 2 / REVIVED_KEYS;
        for (at_ms, node, action) in [
            (0, nodes[0], put(Context::None)),
            (0, nodes[0], Action::Delete { context: Context::Last }),
            (again_ms, nodes[1], put(Context::First)),
            (again_ms + WINDOW_MS, nodes[0], put(Context::None)),
        ] {
            let key = format!("b/revived{number}");
            add_operation(plan, (at_ms, client, node), key, action, Some(Level::One));
        }
    }
    let extra_ms = rng.within(100, 500);
    for to in others {
        add_fault(
            plan,
            At::Ms(from_ms),
            WINDOW_MS,
            FaultKind::SlowLink { from: slow, to, extra_ms },
        );
    }
    if is_missed {
        // One replica misses the deletes, and nothing tells it of them soon.
        (plan.settings.hint_bytes_max, plan.settings.anti_entropy_ms) = (Some(1), None);
        add_fault(plan, At::Ms(0), 4_000, FaultKind::Crash { node: slow });
    }
}

/// Pauses coordinators in the middle of requests.
fn interrupt_requests(rng: &mut Die, plan: &mut Plan) {
    let (client, rival) = (add_client(plan), add_client(plan));
    let timeout_ms = plan.settings.request_timeout_ms;
    let (put, all) = (Action::Put { bytes: 16, context: Context::None }, Some(Level::All));
    for at_ms in [1_000, 12_000, 23_000, 34_000] {
        let (node, others) = pick_owner(rng, plan);
        let (replica, key) = (rng.pick(&others), format!("b/interrupted{at_ms}"));
        // This opens the connections.
        add_operation(plan, (at_ms - 500, client, node), key.clone(), put, all);
        if rng.chance(50) {
            // The write begins just before its client disconnects, and a replica does not ack it.
            let for_ms = timeout_ms * 5 / 4 - rng.within(10, 200);
            add_fault(plan, At::Ms(at_ms), for_ms, FaultKind::Pause { node });
            add_fault(plan, At::Ms(at_ms + for_ms - 5), 3_000, FaultKind::Pause { node: replica });
            add_operation(plan, (at_ms + 1, client, node), key, put, all);
        } else {
            // The replies to a read differ, and wait until its deadline has passed.
            let slow = FaultKind::SlowLink { from: node, to: replica, extra_ms: 150 };
            add_fault(plan, At::Ms(at_ms), 100, slow);
            add_fault(plan, At::Ms(at_ms + 80), timeout_ms, FaultKind::Pause { node });
            add_operation(plan, (at_ms + 1, client, node), key.clone(), Action::Get, all);
            add_operation(plan, (at_ms + 50, rival, replica), key, put, Some(Level::One));
        }
    }
}

/// While N changes, reads each write back through a node that lags: a proxy, which has an old ring,
/// or an owner behind slow links.
fn race_resize(rng: &mut Die, plan: &mut Plan) {
    let (from_ms, copies) = (plan.changes[0].at_ms, plan.changes[0].copies);
    let (mut reader, _) = pick_owner(rng, plan);
    let (proxies, mut writers): (Vec<NodeNo>, Vec<NodeNo>) =
        plan.node_numbers().into_iter().partition(|node| plan.nodes[node.index()].proxy);
    writers.retain(|node| *node != reader);
    if let Some(proxy) = proxies.first().filter(|_| copies < Some(plan.settings.replicas)) {
        // Its hedged reads reach the replicas that are retired.
        let slow = FaultKind::SlowLink { from: *proxy, to: reader, extra_ms: 100 };
        reader = *proxy;
        (plan.settings.read_quorum, plan.settings.write_quorum) = (Level::One, Level::All);
        // The change needs all owners.
        plan.faults.clear();
        plan.changes.truncate(1);
        add_fault(plan, At::Ms(from_ms), WINDOW_MS, slow);
        let full = FaultKind::DiskFull { node: reader, room_bytes: 0 };
        add_fault(plan, At::Ms(from_ms), plan.length.faults_ms - from_ms, full);
    } else {
        for from in writers.iter().copied() {
            let slow = FaultKind::SlowLink { from, to: reader, extra_ms: rng.within(100, 250) };
            add_fault(plan, At::Ms(from_ms), WINDOW_MS, slow);
        }
    }
    let client = add_client(plan);
    let put = Action::Put { bytes: 16, context: Context::Last };
    for at_ms in (from_ms..from_ms + WINDOW_MS).step_by(100) {
        let key = format!("b/resized{}", rng.index(8));
        add_operation(plan, (at_ms, client, rng.pick(&writers)), key.clone(), put, None);
        add_operation(plan, (at_ms, client, reader), key, Action::Get, None);
    }
}

/// A datacenter loses all disks. A remote node that it cannot reach stops while it refills.
fn interrupt_refill(rng: &mut Die, plan: &mut Plan) {
    let (lost, remote): (Vec<NodeNo>, Vec<NodeNo>) =
        plan.owners().into_iter().partition(|node| plan.nodes[node.index()].datacenter == 1);
    let (at_ms, source) = (rng.within(3_000, 12_000), vec![rng.pick(&remote)]);
    plan.faults.clear();
    for node in lost.iter().copied() {
        add_fault(plan, At::Ms(at_ms), 1_000, FaultKind::WipedDisk { node });
    }
    add_fault(plan, At::Ms(at_ms), 24_000, FaultKind::OneWay { from: lost, to: source.clone() });
    let stop = FaultKind::RollingRestart { nodes: source, pause_ms: 4_000 };
    add_fault(plan, At::Ms(at_ms + rng.within(8_000, 16_000)), 8_000, stop);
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
        add_operation(plan, (at_ms, client, asked), rng.pick(&keys), Action::Get, Some(Level::All));
    }
}

/// One owner, and the others.
fn pick_owner(rng: &mut Die, plan: &Plan) -> (NodeNo, Vec<NodeNo>) {
    let mut owners = plan.owners();
    (owners.remove(rng.index(owners.len())), owners)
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
    level: Option<Level>,
) {
    let id = plan.operations.iter().map(|op| op.id + 1).max().unwrap_or(0);
    let sloppy = Some(false);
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
