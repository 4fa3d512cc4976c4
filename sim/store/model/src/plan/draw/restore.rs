//! Draws plans that restore the whole cluster from a mix of data directories. Clients begin when
//! the restore is over, so they show that the cluster keeps its promises afterwards.

use super::super::restore::ROUNDS;
use super::super::{At, ClusterPlan, Comeback, Directory, StoreFault, TableDamage};
use crate::dice::Die;

/// Time for the writes, the collection of tombstones, and the checks.
const RESTORE_MS: u64 = 70_000;
/// Clients run for this long afterwards.
const CLIENTS_MS: u64 = 10_000;

/// Puts a restore in front of the operations.
pub(super) fn cluster_restore(plan: &mut ClusterPlan, die: &mut Die) {
    let mut left = plan.node_numbers();
    // The weight of nodes that keep their own directory: none, some, or most.
    let own = die.pick(&[0, 0, 4, 16]);
    let mut nodes = Vec::new();
    while !left.is_empty() {
        nodes.push(Comeback {
            node: left.swap_remove(die.index(left.len())),
            directory: draw_directory(die, own),
            damage: die.chance(20).then(|| die.pick(&[TableDamage::Footers, TableDamage::Blocks])),
            // The longest is past the time for which a new process expects the other members.
            after_ms: die.weighted(&[(3, 0), (2, 300), (2, 2_000), (2, 14_000)]),
        });
    }
    if die.chance(25) {
        // Only the last node has an old image, and only what the others saved can tell it so.
        let old = die.pick(&plan.owners());
        nodes.sort_by_key(|one| one.node == old);
        for one in &mut nodes {
            one.damage = None;
            one.directory = if one.node == old { Directory::Image(0) } else { Directory::Own };
        }
    }
    let for_ms = RESTORE_MS + nodes.iter().map(|node| node.after_ms).sum::<u64>();
    // Other faults and moves often leave it unknown what each directory holds.
    if die.chance(50) {
        plan.faults.clear();
        plan.changes.clear();
        plan.change_options.clear();
    }
    // What a backup holds is known only if every acked write is on the disk.
    plan.settings.sync_always = true;
    plan.operations.retain(|operation| operation.at_ms < CLIENTS_MS);
    for (id, operation) in (0..).zip(&mut plan.operations) {
        (operation.id, operation.at_ms) = (id, operation.at_ms + for_ms);
    }
    plan.length.faults_ms = for_ms + CLIENTS_MS;
    plan.length.total_ms = plan.length.faults_ms;
    plan.add_fault(At::Ms(0), for_ms, StoreFault::ClusterRestore { nodes });
}

fn draw_directory(die: &mut Die, own: u64) -> Directory {
    let round = die.index(ROUNDS.into()) as u8;
    die.weighted(&[
        (own, Directory::Own),
        (3, Directory::Snapshot(round)),
        (3, Directory::Image(round)),
        (2, Directory::Empty),
    ])
}
