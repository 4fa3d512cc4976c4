//! Draws the faults of the contract `availability`: one incident at a time, on clean links. An
//! incident may have two faults.

use std::ops::Range;

use super::fault::of_kind;
use super::races::add_client;
use crate::dice::Die;
use crate::events::node::RareRivalProposer;
use crate::plan::extras::Stop;
use crate::plan::incidents::CUTS_MAX;
use crate::plan::{
    Action, At, ClusterPlan, Context, Level, NodeNo, Operation, RingChange, StoreFault,
};

/// Draws an incident of a node, which begins at one time and lasts for another.
type Draw = fn(&mut ClusterPlan, &mut Die, NodeNo, [u64; 2]);

/// A change of N has the most ways to fail a request, so these seeds have more of them.
pub(super) fn more_resizes(plan: &mut ClusterPlan, rng: &mut Die) {
    if plan.changes.is_empty() {
        super::ring::resize(plan, rng);
    }
}

/// Takes out what may fail a request at any time.
pub(super) fn clean_setup(plan: &mut ClusterPlan, _: &mut Die) {
    plan.links.across_datacenters.iter_mut().for_each(|wan| wan.loss_ppm = 0);
    plan.settings.requests_in_flight_max = None;
    let is_slow = plan.delays().slowest_ms() > 40 || !plan.changes.is_empty();
    plan.settings.request_timeout_ms = if is_slow { 4_000 } else { 2_000 };
    plan.rare.retain(|name| name != RareRivalProposer::NAME);
}

/// The first incident outlasts the detection bound. Later ones often hit the same node, and so meet
/// whatever the first has left in detectors and backoffs.
pub(super) fn incidents(plan: &mut ClusterPlan, rng: &mut Die) {
    let (interval_ms, mut node) = (plan.interval_ms(), rng.pick(&plan.owners()));
    // A new cluster needs all its replicas once.
    let mut at_ms =
        plan.connected_ms() + rng.within(3_250, 5_750) + 24 * plan.delays().slowest_ms();
    let mut for_ms = (rng.within(17, 26) * interval_ms).max(rng.within(4_000, 14_000));
    while at_ms + 2_000 < plan.length.faults_ms {
        let kinds: [(u64, Draw); 8] = [
            (10, silence),
            (3, trouble),
            (4, cut_links),
            (1, deafness),
            (2, several),
            (1, stutter),
            (3, maintenance),
            (12, two_at_once),
        ];
        let before = plan.clone();
        rng.weighted(&kinds)(plan, rng, node, [at_ms, for_ms]);
        if !plan.is_within_budget() {
            *plan = before;
            continue;
        }
        let last = plan.incidents().and_then(|mut all| all.pop());
        let recovered_ms = last.map_or(0, |last| last.recovered_ms).max(at_ms);
        // Clients that wait for the node would send few other requests.
        let mut others = plan.node_numbers();
        others.retain(|other| *other != node);
        for op in plan.operations.iter_mut().filter(|op| op.node == node) {
            if (at_ms..at_ms + for_ms).contains(&op.at_ms) && rng.chance(85) {
                op.node = rng.pick(&others);
            }
        }
        add_requests(plan, rng, at_ms..at_ms + 1_000, &others);
        add_requests(plan, rng, recovered_ms..recovered_ms + 1_000, &plan.node_numbers());

        at_ms = recovered_ms + rng.within(1_200, 3_000);
        for_ms = if rng.chance(70) {
            rng.within(17, 26) * interval_ms
        } else {
            rng.magnitude(100, 5_000)
        };
        if rng.chance(40) {
            node = rng.pick(&plan.node_numbers());
        }
    }
}

/// Sends requests while the first change of the ring takes its steps. Datacenters hear of each step
/// of a new N at different times, so there they go on.
pub(super) fn busy_change(plan: &mut ClusterPlan, rng: &mut Die) {
    let Some(from_ms) = plan.changes.first().map(RingChange::earliest_ms) else { return };
    let goes_on = plan.changes_copies() && plan.datacenters() > 1;
    let (clients, until_ms) = if goes_on { (4, u64::MAX) } else { (1, from_ms + 4_000) };
    for client in 0..clients {
        add_requests(plan, rng, from_ms + 25 * client..until_ms, &plan.owners());
    }
}

/// Repeats some of the plan's requests at `nodes`, ten a second. Half become
/// writes that wait for many replicas.
fn add_requests(plan: &mut ClusterPlan, rng: &mut Die, span: Range<u64>, nodes: &[NodeNo]) {
    if span.start >= plan.length.faults_ms {
        return;
    }
    let (client, has_wan) = (add_client(plan), plan.links.across_datacenters.is_some());
    let level = match plan.changes_copies() {
        true => (has_wan && plan.has_quorums()).then_some(Level::Each),
        false => Some(if has_wan { Level::Each } else { Level::All }),
    };
    for at_ms in (span.start..span.end.min(plan.length.faults_ms)).step_by(100) {
        let id = plan.operations.iter().map(|op| op.id + 1).max().unwrap_or(0);
        let (node, mut op) = (rng.pick(nodes), rng.pick(&plan.operations));
        if rng.chance(50) {
            op.action = Action::Put { bytes: 16, context: Context::None };
            (op.key, op.level, op.sloppy) =
                (format!("b/probe{}", rng.index(12)), level, Some(!has_wan || rng.chance(40)));
        }
        plan.operations.push(Operation { id, at_ms, client, node, after_ms: None, ..op });
    }
}

fn others(plan: &ClusterPlan, node: NodeNo) -> Vec<NodeNo> {
    plan.node_numbers().into_iter().filter(|other| *other != node).collect()
}

fn silence(plan: &mut ClusterPlan, rng: &mut Die, node: NodeNo, [at_ms, for_ms]: [u64; 2]) {
    if rng.chance(8) {
        return plan.add_suspend(at_ms, for_ms, node);
    }
    let isolate = StoreFault::Isolate { node, clients: rng.chance(50) };
    let what = rng.weighted(&[
        (2, StoreFault::Crash { node }),
        (2, StoreFault::PowerLoss { nodes: vec![node] }),
        (3, StoreFault::Pause { node }),
        (3, isolate),
        (1, StoreFault::OneWay { from: vec![node], to: others(plan, node) }),
        (1, StoreFault::WipedDisk { node }),
    ]);
    plan.add_fault(At::Ms(at_ms), for_ms, what);
}

/// The node runs, and does not do all its work.
fn trouble(plan: &mut ClusterPlan, rng: &mut Die, node: NodeNo, [at_ms, for_ms]: [u64; 2]) {
    let kind = rng.pick(&[
        "slow_disk",
        "slow_link",
        "disk_full",
        "failing_fsync",
        "failing_writes",
        "restored_snapshot",
        "damaged_table",
        "clock_step",
    ]);
    let stop = StoreFault::RollingRestart { nodes: vec![node], pause_ms: for_ms / 2 };
    let what = if rng.chance(15) { stop } else { of_kind(rng, plan, kind, node) };
    plan.add_fault(At::Ms(at_ms), for_ms, what);
}

/// Some nodes reach it only through others, and often that stays so. It may restart meanwhile.
fn cut_links(plan: &mut ClusterPlan, rng: &mut Die, node: NodeNo, [at_ms, for_ms]: [u64; 2]) {
    let others = others(plan, node);
    let most = (others.len() - 1).clamp(1, CUTS_MAX);
    let count = if rng.chance(70) { most } else { 1 + rng.index(most) };
    let (mut one, mut cut) = (vec![node], rng.sample(&others, count));
    if count == 1 && cut < one {
        std::mem::swap(&mut one, &mut cut);
    }
    let for_ms = if rng.chance(40) { plan.length.faults_ms } else { for_ms };
    let ways = [(one.clone(), cut.clone()), (cut, one.clone())];
    for (from, to) in ways[rng.pick(&[0..2, 0..2, 0..2, 0..1, 1..2])].iter().cloned() {
        plan.add_fault(At::Ms(at_ms), for_ms, StoreFault::OneWay { from, to });
    }
    if rng.chance(35) {
        plan.add_fault(
            At::Ms(at_ms + 50),
            rng.magnitude(100, 4_000),
            StoreFault::Crash { node: one[0] },
        );
    }
}

/// It is silent until the others have marked it down. A second fault begins meanwhile, and outlasts
/// its return by the detection bound.
fn two_at_once(plan: &mut ClusterPlan, rng: &mut Die, node: NodeNo, [at_ms, for_ms]: [u64; 2]) {
    let silent_ms = rng.within(9, 14) * plan.interval_ms();
    silence(plan, rng, node, [at_ms, silent_ms]);
    let second_ms = at_ms + rng.within(0, silent_ms);
    let left_ms = at_ms + silent_ms - second_ms + for_ms;
    let other = rng.pick(&others(plan, node));
    let seconds: [(u64, (Draw, NodeNo)); 3] =
        [(3, (cut_links, node)), (1, (cut_links, other)), (2, (silence, other))];
    let (second, at) = rng.weighted(&seconds);
    second(plan, rng, at, [second_ms, left_ms]);
}

/// An operator wants to stop a storage node, while this one may be down or have a full disk.
fn maintenance(plan: &mut ClusterPlan, rng: &mut Die, node: NodeNo, [at_ms, for_ms]: [u64; 2]) {
    let full = StoreFault::DiskFull { node, room_bytes: 0 };
    if let Some(what) =
        rng.weighted(&[(2, None), (3, Some(full)), (1, Some(StoreFault::Crash { node }))])
    {
        // The log notices a full disk when it needs another segment.
        plan.settings.segment_bytes = 4 << 10;
        plan.add_fault(At::Ms(at_ms), for_ms, what);
    }
    let [node, asked] = [(); 2].map(|()| rng.pick(&others(plan, node)));
    let stop =
        Stop { at_ms: at_ms + for_ms * 3 / 4, node, asked, for_ms: rng.magnitude(500, 4_000) };
    plan.attempt(|plan| plan.stops.push(stop));
}

fn deafness(plan: &mut ClusterPlan, _: &mut Die, node: NodeNo, [at_ms, for_ms]: [u64; 2]) {
    plan.add_fault(
        At::Ms(at_ms),
        for_ms,
        StoreFault::OneWay { from: others(plan, node), to: vec![node] },
    );
}

/// Its datacenter fails, or as many nodes as may be all home replicas of a key.
fn several(plan: &mut ClusterPlan, rng: &mut Die, node: NodeNo, [at_ms, for_ms]: [u64; 2]) {
    let (mut nodes, rest) = plan.split(&plan.node_numbers(), plan.nodes[node.index()].datacenter);
    if rest.is_empty() {
        let count = rng.index((plan.settings.replicas as usize).min(nodes.len() - 2)) + 1;
        nodes = [vec![node], rng.sample(&others(plan, node), count)].concat();
    }
    let what =
        rng.pick(&[StoreFault::Partition { side: nodes.clone() }, StoreFault::PowerLoss { nodes }]);
    plan.add_fault(At::Ms(at_ms), for_ms, what);
}

/// It is paused again and again, each time for long enough to notice.
fn stutter(plan: &mut ClusterPlan, rng: &mut Die, node: NodeNo, [at_ms, _]: [u64; 2]) {
    let interval_ms = plan.interval_ms();
    for turn in 0..rng.within(3, 5) {
        let at_ms = at_ms + 3 * turn * interval_ms;
        if at_ms < plan.length.faults_ms {
            plan.add_fault(At::Ms(at_ms), interval_ms * 5 / 2, StoreFault::Pause { node });
        }
    }
}
