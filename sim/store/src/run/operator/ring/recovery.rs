//! The operator's one procedure after a disaster: `node/docs/recovery.md#after-a-disaster`.
//!
//! Its steps for lost ring changes also follow a `--without` that has lost some.
//!
//! It goes by what the nodes show now, and needs no knowledge of what the faults have destroyed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use starling_harness::run::start_on;
use starling_world::{time, trace};

use super::{Refusal, State, plan_and_commit};
use crate::events;
use crate::evidence::disaster::RECOVERED;
use crate::evidence::operator::Placement;
use crate::evidence::{Health, Ring};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::run::cluster::Cluster;
use crate::run::cluster::encryption::client;
use crate::run::cluster::faults::Faults;
use crate::run::evidence::observe::wanted_ring;
use crate::run::lock;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A voter decides a change that it has accepted after 5 s. So a ring must last a little longer.
const STABLE_NS: u64 = 7_000_000_000;
/// So many repeated changes each get their own time. No plan needs as many.
const CHANGES_MAX: usize = 12;

/// Returns when the cluster is whole, and has the ring that the plan asks for.
pub(super) async fn follow(cluster: &Cluster, faults: &Faults, state: &Mutex<State>) {
    let recovered = repeat_changes(cluster, faults, state).await;
    lock(state).offset = RECOVERED;
    trace::add(recovered.pack());
}

/// [`follow`], without telling the checks that a disaster is over.
pub(super) async fn repeat_changes(
    cluster: &Cluster,
    faults: &Faults,
    state: &Mutex<State>,
) -> events::DisasterRecovered {
    let mut operator = Operator { cluster, faults, state, since: None, repeated: 0 };
    loop {
        match operator.look().await {
            Ok(recovered) => return recovered,
            Err(why) => lock(state).heard = format!("in the recovery, {why}"),
        }
        time::sleep(LOOK_EVERY).await;
    }
}

struct Operator<'a> {
    cluster: &'a Cluster,
    faults: &'a Faults,
    state: &'a Mutex<State>,
    /// The digest of the last ring that all nodes had, and since when.
    since: Option<(u64, u64)>,
    repeated: usize,
}

impl Operator<'_> {
    /// Takes the next step. The error says what is still missing.
    async fn look(&mut self) -> Result<events::DisasterRecovered, String> {
        let (cluster, since) = (self.cluster, self.since.take());
        let (digest, ring) = common_ring(cluster).await?;
        self.faults.have_recovered().await?;
        if !cluster.plan.changes.is_empty() {
            let now_ns = starling_world::now();
            let (_, since_ns) =
                since.filter(|(last, _)| *last == digest).unwrap_or((digest, now_ns));
            self.since = Some((digest, since_ns));
            let (owners, _) = cluster.owners().await?;
            if let Some(wish) = missing_change(&cluster.plan, &owners, &ring.holders[0].concat()) {
                commit(cluster, wish.clone())
                    .await
                    .map_err(|why| format!("{wish} fails: {why}"))?;
                trace::add(events::RingChangeRepeated.pack());
                self.repeated += 1;
                if self.repeated <= CHANGES_MAX {
                    lock(self.state).began_ns = starling_world::now();
                }
                return Err(format!("it has to ask for {wish} again"));
            } else if now_ns < since_ns + STABLE_NS {
                return Err("the ring keeps changing".to_owned());
            }
        }
        Ok(events::DisasterRecovered { ring: ring.number, digest })
    }
}

/// The closed ring that all nodes have, and its digest, once they see each other as up.
async fn common_ring(cluster: &Cluster) -> Result<(u64, Ring), String> {
    let digest = cluster.view(NodeNo(1)).await?.ring;
    let ring = cluster.ring_of(["any/key".to_owned()].into(), NodeNo(1), 0).await?;
    for node in cluster.plan.node_numbers().into_iter().rev() {
        let view = cluster.view(node).await?;
        let up = view.members.iter().filter(|member| member.health == Health::Up);
        if up.count() < cluster.plan.nodes.len() {
            return Err(format!("{node} does not see all nodes as up"));
        } else if view.ring != digest {
            return Err(format!("{node} has another ring than n1"));
        }
    }
    Ok((digest, ring.filter(|ring| ring.is_closed).ok_or("the ring does not close")?))
}

/// The next change that leads from the `present` storage nodes to those of the plan. `homes` are
/// the replicas of any key. Nodes join first and leave last, so that there are always enough.
fn missing_change(
    plan: &ClusterPlan,
    present: &BTreeMap<NodeNo, Placement>,
    homes: &[NodeNo],
) -> Option<Value> {
    let (wanted, factors) = (wanted_ring(plan), plan.copies_after(plan.changes.len()));
    let datacenter = |node: &NodeNo| plan.nodes[node.index()].datacenter;
    let copies = |at: u32| homes.iter().filter(|home| datacenter(home) == at).count() as u32;
    let absent = || wanted.keys().filter(|node| !present.contains_key(node));
    if let Some(at) = absent().next().map(datacenter) {
        let join: Vec<&NodeNo> = absent().filter(|node| datacenter(node) == at).collect();
        return Some(match copies(at) {
            0 => json!({"join": join, "copies": 1, "datacenter": format!("d{at}")}),
            _ => json!({"join": join}),
        });
    }
    // A datacenter gives all its replicas up only once the others have theirs.
    let differing = factors.into_iter().filter(|(at, n)| copies(*at) != *n);
    if let Some((at, n)) = differing.min_by_key(|(_, n)| *n == 0) {
        return Some(json!({"copies": n, "datacenter": format!("d{at}")}));
    }
    let leave: Vec<&NodeNo> = present.keys().filter(|node| !wanted.contains_key(node)).collect();
    if !leave.is_empty() {
        return Some(json!({"leave": leave}));
    }
    let (node, placement) = wanted.iter().find(|(node, placement)| present[node] != **placement)?;
    Some(match present[node].zone == placement.zone {
        true => json!({"weight": {node.to_string(): placement.vnodes}}),
        false => json!({"zone": {node.to_string(): format!("z{}", placement.zone)}}),
    })
}

async fn commit(cluster: &Cluster, mut wish: Value) -> Result<Value, Refusal> {
    let (plan, address) = (Arc::clone(&cluster.plan), cluster.http_address(NodeNo(1)));
    wish["fewer_zones"] = true.into();
    let work = async move { plan_and_commit(&mut client(&plan, address), wish).await };
    start_on(cluster.ring_operator(0), work).await.map_err(Refusal::because)?
}
