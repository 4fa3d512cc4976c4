//! The faults that only Starling has: damaged files, snapshots, and copied or restored directories.
//! The harness injects all others.

mod copy;
mod folder;
mod refusal;
mod restore;

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_harness::report::Finding;
use starling_harness::run::{self, BoxFuture, OwnFaults};

use crate::evidence::{Disturbance, Effect, Target};
use crate::machine::{Machine, NodeNo};
use crate::plan::{ClusterPlan, Damage, StoreFault};

use folder::Taken;
pub(crate) use folder::{snapshot_folder, snapshot_name};

use super::{Cluster, Death};
use crate::run::lock;

/// The pause between two steps of a fault that wait for each other.
const LOOK: Duration = Duration::from_millis(10);

/// The faults of a run.
#[derive(Clone)]
pub(crate) struct Faults {
    common: Arc<run::Faults>,
    plan: Arc<ClusterPlan>,
    cluster: Arc<Cluster>,
    state: Arc<Mutex<State>>,
}

/// A step of a fault cannot apply, because of what other faults did.
struct Skipped;

#[derive(Default)]
struct State {
    /// The nodes whose data was damaged, and when.
    damaged: Vec<(NodeNo, u64)>,
    /// The nodes for whose refusal to start an operator waits.
    watched: BTreeSet<NodeNo>,
    /// The places of the faults whose steps are not done yet.
    unfinished: BTreeSet<usize>,
    /// Snapshots that were asked for.
    snapshots: Vec<Taken>,
    /// What an operator found wrong.
    wrong: Vec<Finding>,
}

impl Deref for Faults {
    type Target = run::Faults;

    fn deref(&self) -> &Self::Target {
        &self.common
    }
}

impl Faults {
    pub(crate) fn new(common: &Arc<run::Faults>, cluster: &Arc<Cluster>) -> Self {
        let (common, plan) = (Arc::clone(common), Arc::clone(&cluster.plan));
        Self { common, plan, cluster: Arc::clone(cluster), state: Arc::default() }
    }

    /// The effects that have lasted until `from_ns` or longer.
    pub(crate) fn effects_since(&self, from_ns: u64) -> Vec<Disturbance> {
        let mut effects = self.effects_so_far();
        effects.retain(|effect| effect.end_ns >= from_ns);
        effects
    }

    /// The nodes whose data a fault has replaced or damaged since `from_ns`, once for each time.
    fn losses_since(&self, from_ns: u64) -> Vec<NodeNo> {
        let damaged = lock(&self.state).damaged.clone();
        let damaged = damaged.into_iter().filter(|(_, at_ns)| *at_ns >= from_ns);
        damaged.map(|(node, _)| node).chain(self.replaced_since(from_ns)).collect()
    }

    /// The nodes that got another directory since `from_ns`, once for each time.
    pub(crate) fn replaced_since(&self, from_ns: u64) -> Vec<NodeNo> {
        let replaced = self.effects_since(from_ns).into_iter().filter_map(|effect| {
            let Target::Machine(Machine::Node(node)) = effect.fault.at else { return None };
            matches!(effect.fault.what, Effect::RolledBack | Effect::SilentLoss).then_some(node)
        });
        replaced.collect()
    }

    /// The effects of all damage. Each lasts until now, when the replicas have exchanged
    /// everything.
    pub(crate) fn damages(&self) -> Vec<Disturbance> {
        let end_ns = starling_world::now();
        let damaged = std::mem::take(&mut lock(&self.state).damaged);
        let effect = |(node, start_ns)| {
            let fault = Effect::Damaged.on(node);
            Disturbance { fault, start_ns, end_ns }
        };
        damaged.into_iter().map(effect).collect()
    }
}

impl OwnFaults for Faults {
    fn change(&self, place: usize, begins: bool) {
        let fault = &self.plan.faults[place];
        if let StoreFault::DamagedTable { node, how } = fault.what {
            // A running process would go on reading the open file. One that starts anew misses it.
            if matches!(how, Damage::Cut | Damage::Gone) {
                self.set_down(place, &[node], Death::Kill, begins);
            }
            if begins && self.damage(fault.id, node, how) == 0 {
                self.skip(place);
            }
        } else if begins {
            lock(&self.state).unfinished.insert(place);
        } else {
            // A snapshot that was cut short is checked all the same.
            let is_cut_short = lock(&self.state).unfinished.remove(&place);
            if is_cut_short && !matches!(fault.what, StoreFault::Snapshot { .. }) {
                self.skip(place);
            }
            if matches!(fault.what, StoreFault::CopiedFolder { .. }) {
                self.end_copy(place);
            }
            // The scripts of the others take their nodes down.
            self.set_down(place, &fault.what.nodes(), Death::Kill, false);
        }
    }

    fn play(&self, place: usize) -> BoxFuture<'_, ()> {
        let what = &self.plan.faults[place].what;
        let third = Duration::from_millis(self.plan.faults[place].for_ms / 3);
        Box::pin(async move {
            let done = if let StoreFault::RestoredSnapshot { node } = what {
                self.restore(place, *node, third).await
            } else if let StoreFault::ClusterRestore { nodes } = what {
                self.restore_cluster(place, nodes).await
            } else if let StoreFault::CopiedFolder { node, apart } = what {
                self.copy_folder(place, *node, apart.then_some(third)).await
            } else if let StoreFault::DamagedFile { node, file, how } = what {
                self.damage_file(place, *node, *file, *how).await
            } else if let StoreFault::Snapshot { node, power_after_us } = what {
                self.take_snapshot(place, *node, power_after_us.map(Duration::from_micros)).await;
                Ok(())
            } else {
                Ok(())
            };
            lock(&self.state).unfinished.remove(&place);
            if done.is_err() {
                self.skip(place);
            }
        })
    }
}
