//! Aims some seeds at short windows that random times rarely hit.
//!
//! Each aim widens its window with a fault, and sends requests throughout it. Those come from a
//! client of their own, so that other operations do not delay them.

use starling_harness::plan::draw::signed;

use super::super::{
    Action, At, ClientPlan, ClusterPlan, Context, Level, Moment, Operation, StoreFault, Trigger,
};
use super::requests::PLAIN_CLIENT;
use crate::dice::Die;
use crate::machine::{ClientNo, NodeNo};

/// A tombstone is collected this long after the longest request timeout, at the earliest.
const QUIET_MS: u64 = 10_000;
/// Requests race background work for this long.
const WINDOW_MS: u64 = 8_000;
/// The keys that are deleted and written again.
const REVIVED_KEYS: u64 = 24;

/// Deletes keys, and writes them again around their collection: first with a context from before
/// the delete, then through the node that minted that context.
pub(super) fn race_collection(plan: &mut ClusterPlan, rng: &mut Die) {
    let Some((slow, others)) = pick_owner(rng, plan) else { return };
    let client = add_client(plan);
    let timeouts = plan.clients.iter().map(|client| client.patience_ms);
    let is_missed = rng.chance(35);
    let from_ms = QUIET_MS + timeouts.max().unwrap_or(0) + if is_missed { 7_000 } else { 1_000 };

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
    for &to in &others {
        plan.add_fault(
            At::Ms(from_ms),
            WINDOW_MS,
            StoreFault::SlowLink { from: slow, to, extra_ms },
        );
    }
    if is_missed {
        // One replica misses the deletes, and nothing tells it of them soon.
        (plan.settings.hint_bytes_max, plan.settings.anti_entropy_ms) = (Some(1), None);
        plan.add_fault(At::Ms(0), 4_000, StoreFault::Crash { node: slow });
    } else if plan.owners().len() > plan.copies_max() as usize {
        // It gets the deletes by anti-entropy, while a fallback cannot deliver its hints of them.
        let from = rng.sample(&others, 1);
        plan.add_fault(At::Ms(0), 2_000, StoreFault::Crash { node: slow });
        plan.add_fault(
            At::Ms(0),
            from_ms + 2 * WINDOW_MS,
            StoreFault::OneWay { from, to: vec![slow] },
        );
    }
}

/// Pauses coordinators in the middle of requests.
pub(super) fn interrupt_requests(plan: &mut ClusterPlan, rng: &mut Die) {
    let (client, rival) = (add_client(plan), add_client(plan));
    let timeout_ms = plan.settings.request_timeout_ms;
    let (put, all) = (Action::Put { bytes: 16, context: Context::None }, Some(Level::All));
    for at_ms in [1_000, 12_000, 23_000, 34_000] {
        let Some((node, others)) = pick_owner(rng, plan) else { return };
        let (replica, key) = (rng.pick(&others), format!("b/interrupted{at_ms}"));
        // This opens the connections.
        add_operation(plan, (at_ms - 500, client, node), key.clone(), put, all);
        if rng.chance(50) {
            // The write begins just before its client disconnects, and a replica does not ack it.
            let for_ms = timeout_ms * 5 / 4 - rng.within(10, 200);
            plan.add_fault(At::Ms(at_ms), for_ms, StoreFault::Pause { node });
            plan.add_fault(At::Ms(at_ms + for_ms - 5), 3_000, StoreFault::Pause { node: replica });
            add_operation(plan, (at_ms + 1, client, node), key, put, all);
        } else {
            // The replies to a read differ, and wait until its deadline has passed.
            let slow = StoreFault::SlowLink { from: node, to: replica, extra_ms: 150 };
            plan.add_fault(At::Ms(at_ms), 100, slow);
            plan.add_fault(At::Ms(at_ms + 80), timeout_ms, StoreFault::Pause { node });
            add_operation(plan, (at_ms + 1, client, node), key.clone(), Action::Get, all);
            add_operation(plan, (at_ms + 50, rival, replica), key, put, Some(Level::One));
        }
    }
}

/// A node misses writes, and gets requests for their keys as it returns. Its clock may be wrong by
/// then, or those of all others meanwhile.
pub(super) fn race_return(plan: &mut ClusterPlan, rng: &mut Die) {
    let Some((node, others)) = pick_owner(rng, plan) else { return };
    let (from_ms, for_ms) = (rng.within(2_000, 18_000), rng.within(2_000, 14_000));
    let isolate = StoreFault::Isolate { node, clients: false };
    match rng.pick(&[None, Some(StoreFault::Crash { node }), Some(isolate)]) {
        Some(what) => plan.add_fault(At::Ms(from_ms), for_ms, what),
        None => plan.add_suspend(from_ms, for_ms, node),
    }
    let ms = signed(rng, 60_000, 100_000_000);
    let own = (vec![node], for_ms + WINDOW_MS, ms);
    let (wrong, wrong_ms, ms) =
        rng.pick(&[(vec![], 0, 0), own, (others.clone(), for_ms / 3, ms.abs())]);
    for node in wrong {
        plan.add_fault(At::Ms(from_ms), wrong_ms, StoreFault::ClockStep { node, ms });
    }
    plan.settings.last_write.push("timed".to_owned());
    let (clients, put) =
        ([(); 6].map(|()| add_client(plan)), |context| Action::Put { bytes: 16, context });
    for (number, client) in (0..24_u64).zip(clients.into_iter().cycle()) {
        let key = format!("{}/missed{number}", rng.pick(&["b", "timed", "timed"]));
        let back_ms = from_ms + for_ms - 20 + 40 * (number / 6).pow(3);
        let context = rng.weighted(&[(4, Context::None), (1, Context::Last), (1, Context::All)]);
        let (action, ttl_s) = rng.weighted(&[
            (3, (put(context), None)),
            (4, (put(context), Some(3))),
            (1, (Action::Delete { context }, None)),
        ]);
        for (at_ms, node, action, ttl_s) in [
            (from_ms + 1_200, rng.pick(&others), put(Context::None), None),
            (back_ms, node, action, ttl_s),
            (from_ms + for_ms + 1_500, rng.pick(&others), Action::Get, None),
        ] {
            add_operation(plan, (at_ms, client, node), key.clone(), action, None);
            plan.operations.last_mut().into_iter().for_each(|op| op.ttl_s = ttl_s);
        }
    }
}

/// While N changes, reads each write back through a node that lags: a proxy, which has an old ring,
/// or an owner behind slow links.
pub(super) fn race_resize(plan: &mut ClusterPlan, rng: &mut Die) {
    let Some(change) = plan.changes.iter().find(|one| one.copies.is_some()) else { return };
    let (from_ms, copies, mut reader) = (change.at_ms, change.copies, rng.pick(&plan.owners()));
    let (proxies, mut writers): (Vec<NodeNo>, Vec<NodeNo>) =
        plan.node_numbers().into_iter().partition(|node| plan.nodes[node.index()].proxy);
    writers.retain(|node| *node != reader);
    if plan.settings.hint_bytes_max == Some(1) {
        // It lacks what the others have written, and their copies may go.
        let (node, at_ms) = (reader, from_ms.saturating_sub(rng.within(5_000, 10_000)));
        plan.add_fault(
            At::Ms(at_ms),
            from_ms - at_ms,
            StoreFault::Isolate { node, clients: false },
        );
    }
    if let Some(proxy) = proxies.first().filter(|_| copies < Some(plan.settings.replicas)) {
        // Its hedged reads reach the replicas that are retired.
        let slow = StoreFault::SlowLink { from: *proxy, to: reader, extra_ms: 100 };
        reader = *proxy;
        if plan.links.across_datacenters.is_none() {
            (plan.settings.read_quorum, plan.settings.write_quorum) = (Level::One, Level::All);
        }
        plan.add_fault(At::Ms(from_ms), WINDOW_MS, slow);
        let full = StoreFault::DiskFull { node: reader, room_bytes: 0 };
        plan.add_fault(At::Ms(from_ms), plan.length.faults_ms - from_ms, full);
    } else {
        for from in writers.iter().copied() {
            let slow = StoreFault::SlowLink { from, to: reader, extra_ms: rng.within(100, 250) };
            plan.add_fault(At::Ms(from_ms), WINDOW_MS, slow);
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
pub(super) fn interrupt_refill(plan: &mut ClusterPlan, rng: &mut Die) {
    let (lost, remote) = plan.split(&plan.owners(), 1);
    if remote.len() < 2 {
        return;
    }
    let (at_ms, source) = (rng.within(3_000, 12_000), vec![rng.pick(&remote)]);

    for node in lost.iter().copied() {
        plan.add_fault(At::Ms(at_ms), 1_000, StoreFault::WipedDisk { node });
    }
    plan.add_fault(At::Ms(at_ms), 24_000, StoreFault::OneWay { from: lost, to: source.clone() });
    let stop = StoreFault::RollingRestart { nodes: source, pause_ms: 4_000 };
    plan.add_fault(At::Ms(at_ms + rng.within(8_000, 16_000)), 8_000, stop);
}

/// Slows down the disk of a node that receives replicas, and silences it once it has taken some.
pub(super) fn race_hand_over(plan: &mut ClusterPlan, rng: &mut Die) {
    let Some(change) = plan.changes.first() else { return };
    let staying = plan.owners_after(1);
    let node = rng.pick(if change.join.is_empty() { &staying } else { &change.join });
    let from_ms = change.at_ms;
    let for_ms = WINDOW_MS.min(plan.length.faults_ms - from_ms);
    let slow = StoreFault::SlowDisk { node, factor: rng.within(20, 100) as u32 };
    plan.add_fault(At::Ms(from_ms), for_ms, slow);
    let [_, event, ..] = Moment::OF_RINGS;
    let taken = Trigger {
        event: event.name().to_owned(),
        machine: node.into(),
        count: rng.magnitude(1, 8),
        after_us: 0,
    };
    let silent =
        rng.pick(&[StoreFault::Pause { node }, StoreFault::Isolate { node, clients: false }]);
    plan.add_fault(At::On(taken), rng.within(1_500, 5_000), silent);
    let (client, keys) = (add_client(plan), plan.keys());
    for at_ms in (from_ms..from_ms + for_ms / 2).step_by(40) {
        let asked = rng.pick(&plan.node_numbers());
        add_operation(plan, (at_ms, client, asked), rng.pick(&keys), Action::Get, Some(Level::All));
    }
}

/// A node gets an older or an empty directory while replicas move. It stays within the budget,
/// since a disaster would exempt the reads that it makes stale.
pub(super) fn replace_in_hand_over(plan: &mut ClusterPlan, rng: &mut Die) {
    if plan.changes.is_empty() {
        return;
    }
    let place = rng.index(plan.changes.len());
    let node = rng.pick(&plan.owners_after(place));
    let at = match rng.chance(50) {
        true => At::Ms(plan.changes[place].earliest_ms() + rng.within(0, 300)),
        false => At::On(Trigger {
            event: rng.pick(&Moment::OF_HAND_OVERS).name().to_owned(),
            machine: node.into(),
            count: rng.magnitude(1, 8),
            after_us: rng.within(0, 3_000),
        }),
    };
    let image = StoreFault::RolledBackDisk { node, restarted: rng.chance(50) };
    let what = rng.weighted(&[(3, image), (1, StoreFault::WipedDisk { node })]);
    let before = plan.faults.clone();
    plan.add_fault(at, rng.magnitude(100, 5_000), what);
    if !plan.is_within_budget() {
        plan.faults = before;
    }
}

/// One owner, and the others; `None`: there are fewer than three.
fn pick_owner(rng: &mut Die, plan: &ClusterPlan) -> Option<(NodeNo, Vec<NodeNo>)> {
    let mut owners = plan.owners();
    (owners.len() > 2).then(|| (owners.remove(rng.index(owners.len())), owners))
}

pub(super) fn add_client(plan: &mut ClusterPlan) -> ClientNo {
    plan.clients.push(ClientPlan { patience_ms: plan.settings.request_timeout_ms, ..PLAIN_CLIENT });
    ClientNo(plan.clients.len() as u32)
}

fn add_operation(
    plan: &mut ClusterPlan,
    (at_ms, client, node): (u64, ClientNo, NodeNo),
    key: String,
    action: Action,
    level: Option<Level>,
) {
    let id = plan.operations.len() as u32;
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
