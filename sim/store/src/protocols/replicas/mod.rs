//! Versions and time alone: siblings, last-write-wins, TTLs, renewals and tombstone collection.
//!
//! Each member is a replica of one key, and a proxy has no copy. Each episode has a new key. Beside
//! each object and each token, the [promises] keep which writes it has seen, and between which true
//! times a value may expire. At most half of the replicas have wrong clocks at a time.
//!
//! There are no quorums, hints or pruning: any node takes a request, and copies follow by chance.

mod clients;
mod clocks;
mod cluster;
mod collection;
mod promises;

use starling::domain::policy::Policy;

use self::cluster::{Cluster, Stall};
use super::Episode;
use super::journal::Journal;
use crate::dice::Die;
use crate::plan::protocol::ProtocolPlan;

const EPISODES: &[Episode<Cluster>] = &[
    (1, ("siblings", |cluster, die| history(cluster, die, Policy::Siblings))),
    (1, ("last_write", |cluster, die| history(cluster, die, Policy::LastWrite))),
];

/// One thing that may happen at a node.
type Action = fn(&mut Cluster, usize, &mut Die);

/// Each episode has these, with their weights.
const USUAL: &[(u64, Action)] = &[(6, Cluster::put), (6, Cluster::get), (5, Cluster::send_copy)];

/// Each episode has some of these.
const OPTIONAL: &[(u64, Action)] = &[
    (3, Cluster::delete),
    (2, Cluster::delete_all),
    (6, Cluster::patch),
    (2, Cluster::set_clock),
    (1, Cluster::move_wrong_clock),
    (2, Cluster::cut_links),
    (1, Cluster::restart),
    (1, |cluster, node, die| cluster.stall(node, Stall::Suspend, die)),
    (1, |cluster, node, die| cluster.stall(node, Stall::Pause, die)),
    (2, |cluster, _, _| cluster.begin_round()),
    (2, |cluster, _, _| cluster.exchange()),
];

pub(super) fn run(plan: &ProtocolPlan) -> Journal {
    let mut cluster = Cluster::new(plan);
    super::play(plan, &mut cluster, EPISODES);
    cluster.journal
}

/// Requests and faults in any order. Then the replicas converge, and a dead key is collected.
fn history(cluster: &mut Cluster, die: &mut Die, policy: Policy) {
    cluster.begin_episode(policy, die);
    let actions = [USUAL, &die.subset(OPTIONAL)].concat();
    // Without a pause, timestamps are equal.
    let pause_percent = die.pick(&[10, 50, 90]);
    let pause_max_ms = die.pick(&[3, 1_500, 1_500, 15_000]);
    for _ in 0..die.magnitude(5, 80) {
        let node = die.index(cluster.nodes.len());
        if cluster.nodes[node].stalled.is_none() {
            die.weighted(&actions)(cluster, node, die);
        }
        if die.chance(pause_percent) {
            cluster.run_for(die.magnitude(1, pause_max_ms));
        }
    }
    cluster.heal();
    cluster.check_convergence();
    cluster.check_collection();
}
