//! Restarts an empty node that a seed's old address has led into the second cluster.
//!
//! The manual names this gap: without an id, a node must believe its seeds. No check could judge
//! what follows, so the process is killed in that instant, before it has stored the id.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use starling_world::{task, time, trace};
use tokio::sync::mpsc;

use crate::events;
use crate::history::{Disturbance, Effect};
use crate::machine::NodeNo;
use crate::run::cluster::{Cluster, Death};
use crate::run::exits::Process;

const RESTART: Duration = Duration::from_secs(1);

struct Watch {
    cluster: Arc<Cluster>,
    displaced: NodeNo,
    reused_ns: u64,
    foreign_id: Arc<OnceLock<u64>>,
    /// Takes each node that was killed, and the time.
    killed: mpsc::UnboundedSender<(NodeNo, u64)>,
}

/// Watches all nodes. The cluster with `foreign_id` just took the old address of `displaced`.
pub(super) fn watch(cluster: &Arc<Cluster>, displaced: NodeNo, foreign_id: Arc<OnceLock<u64>>) {
    let (killed, mut to_restart) = mpsc::unbounded_channel();
    let reused_ns = starling_world::now();
    let watch =
        Arc::new(Watch { cluster: Arc::clone(cluster), displaced, reused_ns, foreign_id, killed });
    for node in cluster.plan.node_numbers() {
        Arc::clone(&watch).at_each_id(node);
    }
    task::spawn(async move {
        while let Some((node, start_ns)) = to_restart.recv().await {
            trace::add(events::SkippedMisledStart { node }.pack());
            time::sleep_until(time::Instant::from_nanos(start_ns) + RESTART).await;
            watch.cluster.release(node);
            let (fault, end_ns) = (Effect::Down.on(node), starling_world::now());
            watch.cluster.log(Disturbance { fault, start_ns, end_ns });
        }
    });
}

impl Watch {
    fn at_each_id(self: Arc<Self>, node: NodeNo) {
        let machine = self.cluster.node_machine(node);
        trace::on(machine, events::node::ClusterIdTaken::NAME, 1, move || {
            let displaced = self.cluster.node_machine(self.displaced);
            if let Some(id) = self.foreign_id.get()
                && Process::latest(machine).was_misled(*id, displaced, self.reused_ns)
            {
                self.cluster.hold_down(node, Death::Kill);
                // An error says that the run is over.
                self.killed.send((node, starling_world::now())).ok();
            }
            self.at_each_id(node);
        });
    }
}
