//! Power losses while the cluster is founded: before there are clients, and before a plan's times
//! begin.

use std::sync::Arc;
use std::time::Duration;

use starling_world::{task, time, trace};
use tokio::sync::oneshot;

use crate::events;
use crate::evidence::{Disturbance, Effect};
use crate::plan::FoundingLoss;

use super::{Cluster, Death};
use crate::run::lock;

/// The state of the founding.
#[derive(Default)]
pub(crate) struct Founding {
    /// True once every node was ready. Later losses are skipped.
    over: bool,
    /// The number of losses so far.
    losses: u32,
    /// The number of nodes without power now.
    without_power: u32,
}

impl Cluster {
    /// Prepares each power loss of the plan. Must be called before nodes start.
    pub(crate) fn disturb_founding(self: &Arc<Self>) {
        let losses = self.plan.founding.iter().flat_map(|founding| &founding.power_losses);
        for loss in losses.copied() {
            let (tell, happened) = oneshot::channel();
            let cluster = Arc::clone(self);
            trace::on(self.node_machine(loss.node), loss.event.name(), loss.count, move || {
                tell.send(cluster.cut_power(loss)).ok();
            });
            let cluster = Arc::clone(self);
            task::spawn(async move {
                // An error says that the run ended before the event came.
                if let Ok(true) = happened.await {
                    cluster.restore_power(loss).await;
                }
            });
        }
    }

    /// Cuts the power of a node. False: the founding is over, and nothing happened.
    fn cut_power(&self, loss: FoundingLoss) -> bool {
        {
            let mut founding = lock(&self.founding);
            if founding.over {
                return false;
            }
            founding.losses += 1;
            founding.without_power += 1;
        }
        trace::add(events::FounderLostPower { node: loss.node }.pack());
        self.hold_down(loss.node, Death::Power);
        true
    }

    async fn restore_power(self: &Arc<Self>, loss: FoundingLoss) {
        let start_ns = starling_world::now();
        time::sleep(Duration::from_millis(loss.for_ms)).await;
        self.release(loss.node);
        let fault = Effect::PowerLoss.on(loss.node);
        let end_ns = starling_world::now();
        self.log(Disturbance { fault, start_ns, end_ns });
        lock(&self.founding).without_power -= 1;
    }

    /// Ends the founding, and waits until every node has its power back. True if any had lost it.
    pub(crate) async fn end_founding(&self) -> bool {
        lock(&self.founding).over = true;
        while lock(&self.founding).without_power > 0 {
            time::sleep(Duration::from_millis(10)).await;
        }
        lock(&self.founding).losses > 0
    }
}
