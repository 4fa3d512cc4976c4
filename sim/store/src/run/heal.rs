//! What happens after the faults: waits until the cluster is whole, and reads what it holds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starling::domain::codec::Decoder;
use starling::domain::object::{Content, Object};
use starling_harness::internal::Attempted;
use starling_harness::report::Finding;
use starling_harness::run::sleep_until;
use starling_world::{machine, time, trace};
use tokio::sync::oneshot;

use crate::events;
use crate::evidence::{
    FinalState, Got, Health, HintsLeft, KeyIndex, KeyInfo, OpId, Outcome, ReplicaCopy, Unrepaired,
    View,
};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

use super::budget;
use super::clients::client::Session;
use super::cluster::Cluster;
use super::cluster::nodes::Abilities;
use super::collection::Deadline;
use super::evidence::findings::about_key;
use super::evidence::recorder::Recorder;
use super::operator::ring::Changes;

/// What a healed cluster shows. A part is empty if the run did not get to it.
#[derive(Debug, Default)]
pub(super) struct Healed {
    pub(super) finals: Vec<FinalState>,
    /// What each node lists, once all agree or the time is over.
    pub(super) views: Vec<View>,
    /// The hints that are left, once there are none or the time is over.
    pub(super) hints_left: Option<Vec<HintsLeft>>,
    /// What home replicas hold when hints are delivered and no client has read anything yet.
    pub(super) unrepaired: Vec<Unrepaired>,
    /// The time from the last fault until all replicas were equal; `None`: they were not in time.
    pub(super) converged_ms: Option<u64>,
}

/// Heals the cluster, and reads it.
///
/// Waits until every node is ready, the home replicas of every key are equal, every member is up
/// everywhere, and every hint is delivered, as far as nodes have the `abilities`. Then takes the
/// replicas' copies, and only after that reads every key from all its home replicas. So no read
/// repairs what the nodes should have repaired. For nodes that do not heal, the copies are taken
/// after the reads.
///
/// Does nothing if `stuck` has a finding. Adds one for what did not happen in time.
pub(super) async fn heal(
    plan: &Arc<ClusterPlan>,
    cluster: &Arc<Cluster>,
    recorder: &Arc<Recorder>,
    (abilities, changes): (Abilities, &mut Option<Changes>),
    stuck: &mut Vec<Finding>,
) -> Healed {
    let mut healed = Healed::default();
    let since_ns = starling_world::now();
    if stuck.is_empty() {
        *stuck = cluster.late_nodes().await;
    }
    if !stuck.is_empty() {
        return healed;
    }
    if let Some(changes) = changes.as_mut().filter(|_| !plan.changes.is_empty())
        && let Err(why) = settle_ring(plan, cluster, recorder, changes).await
    {
        stuck.push(*why);
        return healed;
    }
    if let Err(why) = mend(plan, cluster, recorder, (abilities, since_ns), &mut healed).await {
        stuck.push(*why);
    }
    healed
}

/// Waits until the ring is closed. Then no node but the home replicas holds a key.
async fn settle_ring(
    plan: &ClusterPlan,
    cluster: &Cluster,
    recorder: &Recorder,
    changes: &mut Changes,
) -> Attempted {
    let ring = changes.settled(cluster).await?;
    recorder.set_homes(cluster.homes(&plan.keys()).await?, &ring.owners);
    let keys = recorder.keys();
    let deadline = time::now() + Duration::from_millis(budget::REMOVE_MS);
    for node in plan.node_numbers() {
        let foreign = keys.iter().filter(|key| !key.homes.contains(&node));
        let names: Vec<String> = foreign.map(|key| key.name.clone()).collect();
        loop {
            let copies = cluster.copies(node, names.clone()).await?;
            let Some((name, _)) = names.iter().zip(copies).find(|(_, copy)| copy.is_some()) else {
                break;
            };
            // Damage that is found late may bring removed data back.
            if time::now() >= deadline {
                return Err(about_key(
                    name,
                    format!("all data has moved, and {node} still holds {name}"),
                ));
            }
            time::sleep(Duration::from_millis(budget::CONVERGE_LOOK_MS)).await;
        }
    }
    Ok(())
}

async fn mend(
    plan: &Arc<ClusterPlan>,
    cluster: &Arc<Cluster>,
    recorder: &Arc<Recorder>,
    (abilities, since_ns): (Abilities, u64),
    healed: &mut Healed,
) -> Attempted {
    // Without anti-entropy, only hints bring home replicas what they lack before the final reads,
    // and read repair brings the rest. So `copies` and `convergence` judge those two alone.
    let heals = abilities.heals && plan.settings.has_anti_entropy();
    if heals {
        (healed.converged_ms, _) = converged(plan, cluster, recorder, since_ns).await?;
        let in_time = healed.converged_ms.is_some();
        trace::add(
            events::ConvergenceProbed { in_time, bound_ms: budget::converge_ms(plan) }.pack(),
        );
    }
    // A write of the load that arrived after the copies were taken would look like a loss.
    let stragglers_ns = budget::straggler_ms(plan).max(budget::RECOVERED_MS) * 1_000_000;
    sleep_until(since_ns + stragglers_ns).await;
    if abilities.gossips {
        healed.views = settled_views(plan, cluster).await?;
    }
    if abilities.hints {
        healed.hints_left = Some(drained_hints(plan, cluster).await?);
        healed.unrepaired = unrepaired(cluster, recorder).await?;
    }
    // In every other plan, deleted keys must be collected before the final reads. In the others,
    // the final reads still see the tombstones.
    if heals && plan.seed % 2 == 1 {
        all_collected(cluster, recorder, Deadline::new(plan, 0)).await?;
    }
    let keys = recorder.keys();
    let (reads, copies) = if heals {
        hold_trees_against_data(plan, cluster).await?;
        // The scan finds damage that a cache hid before. That must be repaired too.
        let (_, copies) = converged(plan, cluster, recorder, since_ns).await?;
        (read_everything(plan, cluster, recorder).await?, copies)
    } else {
        still_copies(cluster, &keys).await?;
        let reads = read_everything(plan, cluster, recorder).await?;
        (reads, settled_copies(cluster, &keys).await?)
    };
    healed.finals = finals(&keys, &reads, copies);
    Ok(())
}

/// What each node lists, once all list the same members as up or the time is over.
async fn settled_views(plan: &ClusterPlan, cluster: &Cluster) -> Result<Vec<View>, String> {
    let within = Duration::from_nanos(budget::agree_within_ns(plan));
    let (half, deadline) = (time::now() + within / 2, time::now() + within);
    let mut earlier = Vec::new();
    loop {
        let mut views = Vec::with_capacity(plan.nodes.len());
        for node in plan.node_numbers() {
            views.push(cluster.view(node).await?);
        }
        let whole = |view: &View| view.members.iter().all(|row| row.health == Health::Up);
        let same =
            |pair: &[View]| (&pair[0].members, pair[0].ring) == (&pair[1].members, pair[1].ring);
        if views.iter().all(whole) && views.windows(2).all(same) {
            return Ok(views);
        } else if time::now() >= deadline {
            return Ok(without_news(views, &earlier));
        } else if time::now() < half {
            earlier = views;
        }
        time::sleep(Duration::from_millis(200)).await;
    }
}

/// Lowers each incarnation to the highest one in the `earlier` views. Each round of tombstone
/// collection raises them, so the newest may be on their way. Those known earlier must have spread.
fn without_news(mut views: Vec<View>, earlier: &[View]) -> Vec<View> {
    for row in views.iter_mut().flat_map(|view| &mut view.members) {
        let known =
            earlier.iter().flat_map(|view| &view.members).filter(|old| old.name == row.name);
        let highest = known.map(|old| old.incarnation).max();
        row.incarnation = row.incarnation.min(highest.unwrap_or(u64::MAX));
    }
    views
}

/// The hints that are left, once there are none or the time is over.
async fn drained_hints(plan: &ClusterPlan, cluster: &Cluster) -> Result<Vec<HintsLeft>, String> {
    let deadline = time::now() + Duration::from_millis(budget::DRAIN_MS);
    loop {
        let mut left = Vec::new();
        for node in plan.node_numbers() {
            left.extend(cluster.hints_left(node).await?);
        }
        left.retain(|row| row.count > 0);
        if left.is_empty() || time::now() >= deadline {
            return Ok(left);
        }
        time::sleep(Duration::from_millis(200)).await;
    }
}

/// What each home replica of each key would show by itself.
async fn unrepaired(cluster: &Cluster, recorder: &Recorder) -> Result<Vec<Unrepaired>, String> {
    let keys = recorder.keys();
    let all: Vec<KeyIndex> = (0..keys.len() as u32).map(KeyIndex).collect();
    let mut shown = Vec::new();
    for (key, copies) in copies(cluster, &keys, &all).await? {
        for ReplicaCopy { node, bytes } in copies {
            shown.push(Unrepaired { node, key, got: show(bytes.as_deref(), recorder)? });
        }
    }
    Ok(shown)
}

/// Waits until the home replicas of every key are equal, nothing is unverified and no hint is left.
///
/// Returns how long that took since `since_ns` (`None`: longer than allowed), and the copies.
/// Taking the copies reads them, so it also finds damage.
async fn converged(
    plan: &ClusterPlan,
    cluster: &Cluster,
    recorder: &Recorder,
    since_ns: u64,
) -> Result<(Option<u64>, BTreeMap<KeyIndex, Vec<ReplicaCopy>>), String> {
    let keys = recorder.keys();
    let all: Vec<KeyIndex> = (0..keys.len() as u32).map(KeyIndex).collect();
    let deadline = time::now() + Duration::from_millis(budget::converge_ms(plan));
    loop {
        let at_ns = starling_world::now();
        let mut whole = true;
        for node in plan.node_numbers() {
            whole &=
                !cluster.has_unverified(node).await? && cluster.hints_left(node).await?.is_empty();
        }
        let copies = copies(cluster, &keys, &all).await?;
        let equal = |copies: &Vec<ReplicaCopy>| {
            copies.windows(2).all(|pair| pair[0].bytes == pair[1].bytes)
        };
        if whole && copies.values().all(equal) {
            return Ok((Some((at_ns - since_ns) / 1_000_000), copies));
        }
        if time::now() >= deadline {
            return Ok((None, copies));
        }
        time::sleep(Duration::from_millis(budget::CONVERGE_LOOK_MS)).await;
    }
}

/// Waits until no home replica holds a collectable key.
async fn all_collected(
    cluster: &Cluster,
    recorder: &Recorder,
    mut deadline: Deadline,
) -> Result<(), String> {
    let keys = recorder.keys();
    let all: Vec<KeyIndex> = (0..keys.len() as u32).map(KeyIndex).collect();
    loop {
        let copies = copies(cluster, &keys, &all).await?;
        let is_collectable = |copy: &ReplicaCopy| {
            let bytes = copy.bytes.as_deref().unwrap_or_default();
            let object = Object::decode(&mut Decoder::new(bytes)).ok();
            object.and_then(|object| object.collectable_at_ms()) == Some(0)
        };
        let left = copies.iter().find(|(_, copies)| copies.iter().any(is_collectable));
        let count = copies.values().flatten().filter(|copy| is_collectable(copy)).count();
        if left.is_none() || deadline.has_passed(count) {
            let bound_ms = deadline.within_ms;
            trace::add(
                events::CollectionProbed { left: left.map(|(key, _)| key.0), bound_ms }.pack(),
            );
            return Ok(());
        }
        time::sleep(Duration::from_millis(500)).await;
    }
}

/// Checks that every tree is built, and is the one that a scan of the data gives.
async fn hold_trees_against_data(plan: &ClusterPlan, cluster: &Cluster) -> Result<(), String> {
    let deadline = time::now() + Duration::from_millis(budget::REPAIR_MS);
    for node in plan.node_numbers() {
        loop {
            let trees = cluster.trees(node).await?;
            if trees.unready == 0 || !trees.wrong.is_empty() {
                let wrong = trees.wrong.first().copied();
                trace::add(events::TreesProbed { wrong, node }.pack());
                break;
            }
            if time::now() >= deadline {
                return Err(format!("{} trees of {node} are not built in time", trees.unready));
            }
            time::sleep(Duration::from_millis(budget::CONVERGE_LOOK_MS)).await;
        }
    }
    Ok(())
}

/// What a client would be shown of an encoded object.
pub(super) fn show(bytes: Option<&[u8]>, recorder: &Recorder) -> Result<Got, String> {
    let Some(bytes) = bytes else { return Ok(Got::default()) };
    let object = Object::decode(&mut Decoder::new(bytes))
        .map_err(|error| format!("what a replica holds is no object: {error}"))?;
    let mut got = Got { context: true, ..Got::default() };
    for sibling in object.siblings() {
        match &sibling.content {
            Content::Tombstone => got.deleted_shown = true,
            Content::Value(value) => match recorder.recognise(value) {
                Some(value) => got.values.push(value),
                None => got.strange.push(String::from_utf8_lossy(value).chars().take(40).collect()),
            },
        }
    }
    Ok(got)
}

/// Reads every key with `r=all` as the observer, each from the next node, until it has an answer.
/// Returns the answered reads in the order of the keys.
async fn read_everything(
    plan: &Arc<ClusterPlan>,
    cluster: &Arc<Cluster>,
    recorder: &Arc<Recorder>,
) -> Attempted<Vec<OpId>> {
    let observer = plan.observer();
    let mut session = Session::new(plan, cluster, recorder, observer);
    let (answer, answered) = oneshot::channel();
    let plan = Arc::clone(plan);
    machine::start(cluster.observer(), move || async move {
        // An error says that the harness has given up waiting.
        answer.send(read_each(&plan, &mut session).await).ok();
    });
    answered.await.expect("the observer's machine is never stopped")
}

async fn read_each(plan: &ClusterPlan, session: &mut Session) -> Attempted<Vec<OpId>> {
    let mut reads = Vec::new();
    for (place, key) in plan.keys().iter().enumerate() {
        let node = NodeNo::at_index(place % plan.nodes.len());
        reads.push(read_one(session, key, node).await?);
    }
    Ok(reads)
}

async fn read_one(session: &mut Session, key: &str, node: NodeNo) -> Attempted<OpId> {
    let deadline = time::now() + Duration::from_millis(budget::FINAL_READ_MS);
    loop {
        match session.read_all(key, node).await {
            (id, Outcome::Got(_)) => return Ok(id),
            (_, outcome) if time::now() >= deadline => {
                let text = format!(
                    "a read of key {key} with r=all, asked of {node} after every fault had ended \
                     and every node was ready, still fails after {} s: {outcome:?}",
                    budget::FINAL_READ_MS / 1_000
                );
                return Err(about_key(key, text));
            }
            (_, _) => time::sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Waits until no copy changes any more. A replica with a slow disk still works on writes of the
/// load, and nothing would compare the result after the final reads.
async fn still_copies(cluster: &Cluster, keys: &[KeyInfo]) -> Result<(), String> {
    let deadline = time::now() + Duration::from_millis(budget::REPAIR_MS);
    let all: Vec<KeyIndex> = (0..keys.len() as u32).map(KeyIndex).collect();
    let mut before = copies(cluster, keys, &all).await?;
    while time::now() < deadline {
        time::sleep(Duration::from_millis(500)).await;
        let now = copies(cluster, keys, &all).await?;
        if now == before {
            break;
        }
        before = now;
    }
    Ok(())
}

/// The copies of each key, once they are equal or read repair has had its time.
async fn settled_copies(
    cluster: &Cluster,
    keys: &[KeyInfo],
) -> Result<BTreeMap<KeyIndex, Vec<ReplicaCopy>>, String> {
    let deadline = time::now() + Duration::from_millis(budget::REPAIR_MS);
    let mut settled = BTreeMap::new();
    let mut open: Vec<KeyIndex> = (0..keys.len() as u32).map(KeyIndex).collect();
    loop {
        let copies = copies(cluster, keys, &open).await?;
        let over = time::now() >= deadline;
        for (key, copies) in copies {
            let equal = copies.windows(2).all(|pair| pair[0].bytes == pair[1].bytes);
            if equal || over {
                settled.insert(key, copies);
            }
        }
        open.retain(|key| !settled.contains_key(key));
        if open.is_empty() {
            return Ok(settled);
        }
        time::sleep(Duration::from_millis(500)).await;
    }
}

/// The present copies of the `wanted` keys, with one question to each node.
async fn copies(
    cluster: &Cluster,
    keys: &[KeyInfo],
    wanted: &[KeyIndex],
) -> Result<BTreeMap<KeyIndex, Vec<ReplicaCopy>>, String> {
    let mut held: BTreeMap<NodeNo, Vec<KeyIndex>> = BTreeMap::new();
    for key in wanted {
        for home in &keys[key.0 as usize].homes {
            held.entry(*home).or_default().push(*key);
        }
    }
    let mut copies: BTreeMap<KeyIndex, Vec<ReplicaCopy>> = BTreeMap::new();
    for (node, of) in held {
        let names = of.iter().map(|key| keys[key.0 as usize].name.clone()).collect();
        let found = cluster.copies(node, names).await?;
        for (key, bytes) in of.into_iter().zip(found) {
            copies.entry(key).or_default().push(ReplicaCopy { node, bytes });
        }
    }
    Ok(copies)
}

fn finals(
    keys: &[KeyInfo],
    reads: &[OpId],
    mut copies: BTreeMap<KeyIndex, Vec<ReplicaCopy>>,
) -> Vec<FinalState> {
    let mut finals = Vec::with_capacity(keys.len());
    for (place, read) in reads.iter().enumerate() {
        let key = KeyIndex(place as u32);
        let copies = copies.remove(&key).unwrap_or_default();
        for copy in &copies {
            let digest = copy.bytes.as_deref().map_or(0, crate::dice::fnv1a_bytes);
            trace::add(events::FinalCopy { copy: (key.0, copy.node.0), digest }.pack());
        }
        finals.push(FinalState { key, read: *read, copies });
    }
    finals
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::Listed;
    use crate::machine::NodeNo;

    #[test]
    fn an_incarnation_may_lag_only_behind_what_is_new() {
        let views = |incarnations: [u64; 2]| {
            let row =
                |incarnation| Listed { name: "n1".to_owned(), health: Health::Up, incarnation };
            incarnations
                .map(|known| View { node: NodeNo(1), members: vec![row(known)], ring: 1 })
                .to_vec()
        };
        assert_eq!(without_news(views([9, 7]), &views([7, 6])), views([7, 7]));
        assert_eq!(without_news(views([9, 6]), &views([7, 6])), views([7, 6]));
        assert_eq!(without_news(views([9, 6]), &[]), views([9, 6]));
    }
}
