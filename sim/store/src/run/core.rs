//! The phase with a healthy core, after the liveness mode of TigerBeetle's VOPR.
//!
//! ```text
//! outages begin, all other faults end
//!   the core recovers, and marks the other nodes down
//!   an operator goes on without them, if a node of the core is not admitted
//!   each of its nodes serves requests whose quorums are in the core
//!   planted hints are delivered, planted writes are repaired, all keys converge
//!   with a contract: it acks writes for the other nodes, and keeps hints
//! outages end
//!   all nodes see each other as up, then get their hints and the planted writes
//!   when the ring is closed, all replicas get all keys of the phase
//! ```
//!
//! It writes only keys of its own, so it repairs nothing that the nodes must repair. The
//! [oracle](crate::oracle) compares each wait with its bound.
//!
//! After the plan's [grace](ClusterPlan::grace_ms), the core gets 11 s to recover, or the detection
//! bound if that is longer. A limit on hints ends after that, and gets the same time. The other
//! bounds are those of `node/docs/operations-reference.md#recovery-times`. Most get 20 link delays
//! more.

mod goal;
mod missed;
mod requests;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future;
use starling_harness::run::sleep_until;
use starling_world::process::MachineId;
use starling_world::{machine, time, trace};

use self::goal::Goal;
use super::budget;
use super::cluster::Cluster;
use super::cluster::nodes::Question;
use super::operator::admission::admit_core;
use super::operator::ring::Changes;
use crate::events::world;
use crate::evidence::Ring;
use crate::evidence::core::{Awaited, Core, Missing, Wait};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::plan::outage::How;

/// The bucket of the phase's keys.
pub(super) const BUCKET: &str = "core";

/// The number of planted writes, and of planted hints. Partitions take turns, so with this many
/// some write has to wait for most of a period.
const PLANTED: usize = 8;

/// How often the harness looks within one bound.
const LOOKS: u64 = 20;

/// The time between two looks after the bound.
const LATE_LOOK_NS: u64 = 500_000_000;

/// For how long the harness looks on after a bound. The run has failed by then, and its report can
/// tell a slow recovery from none.
const OVERTIME_NS: u64 = 60_000_000_000;

/// Lets a pause outside the core hold each process of its node, until the result is dropped.
pub(super) fn hold_pauses(cluster: &Cluster) -> Arc<()> {
    fn hold(machine: MachineId, outage: Weak<()>) {
        if outage.strong_count() > 0 {
            machine::pause(machine);
            trace::on(machine, world::ProcessStart::NAME, 1, move || hold(machine, outage));
        }
    }
    let lasting = Arc::new(());
    for outage in cluster.plan.outages.iter().filter(|outage| outage.how == How::Pause) {
        hold(cluster.node_machine(outage.node), Arc::downgrade(&lasting));
    }
    lasting
}

/// Waits until all nodes have found each other, as before the outages take their seed nodes away.
pub(super) async fn gather(cluster: &Cluster) -> Result<(), String> {
    let nodes = cluster.plan.node_numbers();
    let due_ns = settled_ns(&cluster.plan, starling_world::now());
    while let Err(missing) = Goal::AllUp.look(cluster, &nodes).await {
        if starling_world::now() > due_ns {
            return Err(format!("long after the last fault, {}", missing.text));
        }
        time::sleep(Duration::from_nanos(LATE_LOOK_NS)).await;
    }
    Ok(())
}

/// When nodes must have recovered from faults that ended at `from_ns`.
fn settled_ns(plan: &ClusterPlan, from_ns: u64) -> u64 {
    from_ns + plan.grace_ms() * 1_000_000 + budget::settle_ns(plan)
}

/// Runs the phase, which began at `from_ns`.
pub(super) async fn run(
    cluster: &Arc<Cluster>,
    changes: Option<&mut Changes>,
    from_ns: u64,
) -> Core {
    let (plan, nodes) = (&cluster.plan, cluster.plan.core());
    sleep_until(settled_ns(plan, from_ns)).await;
    if admit_core(cluster, &nodes, changes).await {
        // Its replicas begin their recovery only now.
        time::sleep(Duration::from_nanos(budget::settle_ns(plan))).await;
    }
    // A hint store that the plan has made too small is a fault too, and ends here.
    cluster.processes.lift_hint_limit();
    if plan.settings.hint_bytes_max.is_some() {
        // The holders of refused hints still pause.
        time::sleep(Duration::from_nanos(budget::settle_ns(plan))).await;
    }
    // If a hint's owner has given the key away, all its replicas must take it.
    let has_redirected = !plan.changes.is_empty()
        && goal::hints(cluster, &nodes).await.is_ok_and(|left| !left.is_empty());
    let mut waits = requests::send(cluster, &nodes).await;
    // The second hints come right after a turn of their holders, and so wait for a whole one.
    plant_hints(cluster, &nodes, planted("early")).await;
    let [early, _] = catch_up(cluster, &nodes, Vec::new(), 0).await;
    plant_hints(cluster, &nodes, planted("hint")).await;
    if plan.settings.has_anti_entropy() {
        plant_writes(cluster, &nodes, planted("write")).await;
    }
    let [hints, repair] =
        catch_up(cluster, &nodes, [plan.keys(), planted("write")].concat(), 0).await;
    let redirected = has_redirected.then_some("ring-change");
    waits
        .extend([early, hints].map(|wait| Wait { obstacle: wait.obstacle.or(redirected), ..wait }));
    waits.push(repair);
    let missed = match plan.contract {
        Some(_) => missed::write(cluster, &nodes).await,
        None => Vec::new(),
    };
    let outside = plan.outages.iter().map(|outage| outage.node).collect();
    Core { nodes, outside, from_ns, until_ns: starling_world::now(), waits, missed }
}

/// Watches the nodes outside the `core` come back.
pub(super) async fn reunite(cluster: &Cluster, core: &mut Core) {
    let (plan, nodes) = (&cluster.plan, cluster.plan.node_numbers());
    core.waits.push(Goal::AllUp.wait(cluster, &nodes, budget::down_within_ns(plan)).await);
    let catching_up = catch_up(cluster, &nodes, planted("write"), budget::resume_ns(plan));
    let (caught_up, arrived) =
        future::join(catching_up, missed::arrive(cluster, &core.missed)).await;
    core.waits.extend(caught_up.into_iter().chain(arrived));
    // They must stay up, too.
    sleep_until(core.until_ns + budget::calm_ns(plan)).await;
}

/// Waits until all replicas have all keys of the phase, once the cluster is healed and its ring is
/// closed. A planted hint reaches one replica, and the others only by anti-entropy.
pub(super) async fn spread(cluster: &Cluster, core: &mut Core) {
    let plan = &cluster.plan;
    let [_, repair] = catch_up(cluster, &plan.node_numbers(), keys(plan), 0).await;
    core.waits.push(repair);
}

/// All keys that the phase may write.
pub(super) fn keys(plan: &ClusterPlan) -> Vec<String> {
    let planted = ["early", "hint", "write"].map(planted).concat();
    [planted, missed::candidates(), requests::keys(plan, plan.core().len())].concat()
}

fn planted(kind: &str) -> Vec<String> {
    (0..PLANTED).map(|number| format!("{BUCKET}/{kind}{number}")).collect()
}

/// Gives nodes of the `core` hints for each other. They go out at their holders' next turns.
async fn plant_hints(cluster: &Cluster, core: &[NodeNo], keys: Vec<String>) {
    let Some(ring) = settled_ring(cluster, core, &keys).await else { return };
    for (at, (key, holders)) in keys.into_iter().zip(&ring.holders).enumerate() {
        let Some(home) = among(holders, core).into_iter().cycle().nth(at) else { continue };
        let is_holder = |node: &&NodeNo| {
            **node != home && core.contains(node) && are_near(cluster, home, **node)
        };
        let Some(holder) = ring.owners.iter().filter(is_holder).cycle().nth(at) else { continue };
        plant(cluster, *holder, key, Some(home)).await;
    }
}

/// Gives single replicas in the `core` writes that only anti-entropy can spread.
async fn plant_writes(cluster: &Cluster, core: &[NodeNo], keys: Vec<String>) {
    let Some(ring) = settled_ring(cluster, core, &keys).await else { return };
    for (at, (key, holders)) in keys.into_iter().zip(&ring.holders).enumerate() {
        let Some(home) = among(holders, core).into_iter().cycle().nth(at) else { continue };
        plant(cluster, home, key, None).await;
    }
}

async fn plant(cluster: &Cluster, node: NodeNo, key: String, owner: Option<NodeNo>) {
    // A node that does not answer is found by the next look.
    cluster.ask(node, |answer| Question::Plant(key, owner, answer)).await.ok();
}

/// Waits until `nodes` have no hints for each other, and equal copies of `keys`.
async fn catch_up(
    cluster: &Cluster,
    nodes: &[NodeNo],
    keys: Vec<String>,
    resume_ns: u64,
) -> [Wait; 2] {
    let (plan, ring) = (&cluster.plan, settled_ring(cluster, nodes, &keys).await);
    let wait = |goal: Goal, bound_ns: u64, obstacle: Option<&'static str>| {
        let (ring, keys) = (&ring, &keys);
        async move {
            if let Some(why) = obstacle.or(ring.is_none().then_some("ring-change")) {
                return exempt(goal.awaited(), why);
            }
            let wait = goal.wait(cluster, nodes, resume_ns + bound_ns).await;
            let has_changed = settled_ring(cluster, nodes, keys).await != *ring;
            Wait { obstacle: has_changed.then_some("ring-change"), ..wait }
        }
    };
    let hints_ns = goal::hints_ns(cluster, nodes).await;
    let homes = ring.iter().flat_map(|ring| &ring.holders).map(|holders| among(holders, nodes));
    let equal = Goal::Equal(keys.iter().cloned().zip(homes).collect());
    let mut holders = ring.iter().flat_map(|ring| &ring.holders);
    let is_apart = holders.any(|holders| lacks_a_datacenter(cluster, nodes, holders));
    let obstacle = match plan.settings.has_anti_entropy() {
        true => (is_apart && any_unverified(cluster, nodes).await).then_some("unverified"),
        false => Some("no-anti-entropy"),
    };
    future::join(
        wait(Goal::NoHints(None), hints_ns, None),
        wait(equal, budget::repair_ns(plan), obstacle),
    )
    .await
    .into()
}

/// The one closed ring that all `nodes` have which serve; `None`: it is being changed.
async fn settled_ring(cluster: &Cluster, nodes: &[NodeNo], keys: &[String]) -> Option<Ring> {
    common_ring(cluster, nodes, keys).await.filter(|ring| ring.is_closed)
}

/// The same, but it may be open.
async fn common_ring(cluster: &Cluster, nodes: &[NodeNo], keys: &[String]) -> Option<Ring> {
    let mut rings = Vec::new();
    for node in nodes {
        let ring = cluster.ring_of(keys.into(), *node, 0).await.ok().flatten();
        // A new bucket raises the number, and moves nothing.
        rings.extend(ring.map(|ring| Ring { number: 0, ..ring }));
    }
    rings.dedup();
    rings.pop().filter(|_| rings.is_empty())
}

/// The home replicas of a key that are among `nodes`.
fn among(holders: &[Vec<NodeNo>], nodes: &[NodeNo]) -> Vec<NodeNo> {
    holders.iter().flatten().copied().filter(|home| nodes.contains(home)).collect()
}

/// True if a datacenter of these `holders` has none of `nodes`. Copies that lost data wait for it.
fn lacks_a_datacenter(cluster: &Cluster, nodes: &[NodeNo], holders: &[Vec<NodeNo>]) -> bool {
    holders.iter().flatten().any(|home| !nodes.iter().any(|node| are_near(cluster, *node, *home)))
}

async fn any_unverified(cluster: &Cluster, nodes: &[NodeNo]) -> bool {
    future::join_all(nodes.iter().map(|node| cluster.has_unverified(*node)))
        .await
        .contains(&Ok(true))
}

fn are_near(cluster: &Cluster, one: NodeNo, other: NodeNo) -> bool {
    cluster.plan.nodes[one.index()].datacenter == cluster.plan.nodes[other.index()].datacenter
}

/// A wait that begins now.
fn begin(what: Awaited, nodes: &[NodeNo], bound_ns: u64) -> Wait {
    let (nodes, from_ns) = (nodes.to_vec(), starling_world::now());
    Wait { what, nodes, from_ns, bound_ns, undone: None, obstacle: None }
}

/// A wait that would make no sense.
fn exempt(what: Awaited, why: &'static str) -> Wait {
    Wait { obstacle: Some(why), ..begin(what, &[], 0) }
}

/// Notes what was `missing` at `at_ns`, and pauses. Returns false if it is too late by any measure.
async fn goes_on(wait: &mut Wait, at_ns: u64, missing: Missing) -> bool {
    wait.undone = Some((at_ns, missing));
    let due_ns = wait.from_ns + wait.bound_ns;
    let pause_ns = if at_ns <= due_ns { wait.bound_ns / LOOKS } else { LATE_LOOK_NS };
    time::sleep(Duration::from_nanos(pause_ns)).await;
    at_ns <= due_ns + OVERTIME_NS
}
