//! The faults that only Starling has: damaged files, snapshots, and copied or restored directories.
//! The harness injects all others.

mod copy;
mod folder;
mod restore;

use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_harness::run::{self, BoxFuture, OwnFaults};

use crate::history::{Disturbance, Effect};
use crate::machine::NodeNo;
use crate::plan::{Damage, FaultKind, Scenario};

use folder::Taken;
pub(super) use folder::{snapshot_folder, snapshot_name};

use super::cluster::{Cluster, Death};
use super::lock;

/// The pause between two steps of a fault that wait for each other.
const LOOK: Duration = Duration::from_millis(10);

/// The faults of a run.
pub(super) struct Faults {
    common: Arc<run::Faults>,
    plan: Arc<Scenario>,
    cluster: Arc<Cluster>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The nodes whose data was damaged, and when.
    damaged: Vec<(NodeNo, u64)>,
    /// Snapshots that were asked for.
    snapshots: Vec<Taken>,
    /// Sentences about what an operator found wrong.
    wrong: Vec<String>,
}

impl Deref for Faults {
    type Target = run::Faults;

    fn deref(&self) -> &Self::Target {
        &self.common
    }
}

impl Faults {
    pub(super) fn new(common: &Arc<run::Faults>, cluster: &Arc<Cluster>) -> Self {
        let (common, plan) = (Arc::clone(common), Arc::clone(&cluster.plan));
        Self { common, plan, cluster: Arc::clone(cluster), state: Mutex::default() }
    }

    /// The effects of all damage. Each lasts until now, when the replicas have exchanged
    /// everything.
    pub(super) fn damages(&self) -> Vec<Disturbance> {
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
        if let FaultKind::CopiedFolder { node, .. } = fault.what {
            self.end_copy(place, node, begins);
        } else if let FaultKind::DamagedTable { node, how } = fault.what {
            // A running process would go on reading the open file. One that starts anew misses it.
            if matches!(how, Damage::Cut | Damage::Gone) {
                self.set_down(place, &[node], Death::Kill, begins);
            }
            if begins {
                self.damage(fault.id, node, how);
            }
        } else if !begins {
            // The scripts of all others take their nodes down.
            self.set_down(place, &fault.what.nodes(), Death::Kill, false);
        }
    }

    fn play(&self, place: usize) -> BoxFuture<'_, ()> {
        let what = &self.plan.faults[place].what;
        Box::pin(async move {
            if let FaultKind::RestoredSnapshot { node } = what {
                let third = Duration::from_millis(self.plan.faults[place].for_ms / 3);
                self.restore(place, *node, third).await;
            } else if let FaultKind::ClusterRestore { nodes } = what {
                self.restore_cluster(place, nodes).await;
            } else if let FaultKind::CopiedFolder { node, apart } = what {
                let third = Duration::from_millis(self.plan.faults[place].for_ms / 3);
                self.copy_folder(place, *node, apart.then_some(third)).await;
            } else if let FaultKind::Snapshot { node, power_after_us } = what {
                self.take_snapshot(place, *node, power_after_us.map(Duration::from_micros)).await;
            } else if let FaultKind::DamagedFile { node, file, how } = what {
                self.damage_file(place, *node, *file, *how).await;
            }
        })
    }
}
