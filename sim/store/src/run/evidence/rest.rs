//! Looks for work that still counts as in flight when a run is over.

use std::time::Duration;

use starling_world::time;

use crate::evidence::Leftover;
use crate::run::budget;
use crate::run::cluster::Cluster;
use crate::run::cluster::nodes::Question;

/// Not a divisor of any period of the node, so that looks do not always meet the same work.
const LOOK: Duration = Duration::from_millis(137);

/// The lowest value of each count of each node. Background work may raise one for a moment.
pub(crate) async fn leftovers(cluster: &Cluster) -> Vec<Leftover> {
    let deadline = time::now() + Duration::from_millis(budget::DRAIN_MS);
    let mut all = Vec::new();
    for node in cluster.plan.node_numbers() {
        let mut lowest: Vec<Leftover> = Vec::new();
        loop {
            let Ok(counts) = cluster.ask(node, Question::InFlight).await else {
                // A process that has ended has no work.
                lowest.clear();
                break;
            };
            for (at, (what, count)) in counts.into_iter().enumerate() {
                match lowest.get_mut(at) {
                    Some(known) => known.count = known.count.min(count),
                    None => lowest.push(Leftover { node, what, count }),
                }
            }
            if lowest.iter().all(|one| one.count == 0) || time::now() >= deadline {
                break;
            }
            time::sleep(LOOK).await;
        }
        all.extend(lowest);
    }
    all
}
