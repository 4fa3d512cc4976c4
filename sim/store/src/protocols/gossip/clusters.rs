//! The episodes about the cluster id: a cluster's own directories come back, and others stay out.

use starling::domain::membership::{ClusterId, Machine};

use super::super::journal::Topic;
use super::super::name;
use super::identity::impersonate;
use super::net::Net;
use super::{FALSE_POSITIVE, heal, reached_are_up, wait_for_recovery};
use crate::dice::Die;
use crate::oracle::{Check, Invariant};

/// A node of another cluster hears no member.
const CLUSTERS_APART: Check = Check::safety(Invariant::Agreement, "clusters-apart");

/// A cluster takes a configured id once all its storage nodes have it, and no sooner.
const CONFIGURED_ID: Check = Check::safety(Invariant::Agreement, "configured-id");

/// A node of another cluster calls the members: one with the same names, or a copy of a member.
pub(super) fn stranger(net: &mut Net, die: &mut Die) {
    let (node, stranger) = (die.pick(&net.members()), net.intruder());
    impersonate(net, node);
    if die.chance(50) {
        net.start_in(stranger, new_id(die));
        net.demand(FALSE_POSITIVE, reached_are_up);
    } else {
        net.stop(node);
        net.journal.say(format!("{} gets a copy of its directory, and its own id", name(stranger)));
        net.nodes[stranger].ids = net.nodes[node].ids.clone();
        net.nodes[stranger].remembered = net.nodes[node].remembered.clone();
        net.nodes[stranger].configured_id = Some(new_id(die));
        net.nodes[stranger].has_other_seeds = true;
        net.start(stranger);
    }
    check_stays_out(net, stranger);
    heal(net);
}

/// A member starts on the directory of a cluster that has other seeds.
pub(super) fn displaced_directory(net: &mut Net, die: &mut Die) {
    let node = die.pick(&net.members());
    net.wipe(node);
    net.nodes[node].configured_id = None;
    net.nodes[node].has_other_seeds = true;
    net.start_in(node, new_id(die));
    net.kill(node);
    net.nodes[node].has_other_seeds = false;
    net.start(node);
    check_stays_out(net, node);
    net.wipe(node);
    heal(net);
}

/// Some members begin a cluster on empty directories. Later, some get their old ones back.
pub(super) fn founded_again(net: &mut Net, die: &mut Die) {
    let (id, mut returning) = (new_id(die), Vec::new());
    for node in net.members() {
        // All are deployed from the same files.
        let seeds = net.seeds_of(node);
        net.call(node, |machine, _| machine.set_seeds(seeds));
        // With a configured id, they would make no other one.
        if net.nodes[node].configured_id.take().is_some() || die.chance(30) {
            net.kill(node);
        }
    }
    for node in die.subset(&net.members()) {
        net.kill(node);
        if die.chance(50) {
            returning.push((node, net.nodes[node].ids.clone()));
        }
        net.wipe(node);
        net.nodes[node].has_all_seeds = false;
        net.start_in(node, id);
    }
    heal(net);
    for (node, ids) in returning {
        net.kill(node);
        net.journal.say(format!("{} has its old cluster id again", name(node)));
        net.nodes[node].ids = ids;
    }
    heal(net);
}

/// A rolling restart gives the members a configured id. The operator may take it back midway.
pub(super) fn configured_id(net: &mut Net, die: &mut Die) {
    let (members, old, new) = (net.members(), id_of(net, 0), new_id(die));
    let mut owners = members.clone();
    owners.retain(|node| net.nodes[*node].info.vnodes > 0);
    for &node in &members {
        if net.nodes[node].configured_id.is_some() {
            restart_with(net, node, None, &owners);
        }
    }
    heal(net);
    let count = if die.chance(60) { members.len() } else { 1 + die.index(members.len()) };
    let restarted = die.sample(&members, count);
    for &node in &restarted {
        restart_with(net, node, Some(new), &owners);
        let is_heard = net.running(node).is_some_and(|machine| hears_a_member(net, machine));
        net.journal.check(CONFIGURED_ID, Topic::General, is_heard, || {
            format!("{} hears no member after its restart with a configured id", name(node))
        });
    }
    heal(net);
    net.demand(FALSE_POSITIVE, reached_are_up);
    settle_configurations(net, &owners);
    wait_for_recovery(net);
    let expected = if owners.iter().all(|node| restarted.contains(node)) { new } else { old };
    for node in members {
        let id = id_of(net, node);
        net.journal.check(CONFIGURED_ID, Topic::General, id == expected, || {
            format!("{} has the cluster id {id}, not {expected}", name(node))
        });
    }
    net.release();
    // On an empty directory, a node with a wrong variable would rightly stay out.
    for node in restarted.into_iter().filter(|_| expected == old) {
        restart_with(net, node, None, &owners);
    }
    heal(net);
}

/// The id of a member after healing.
pub(super) fn id_of(net: &Net, node: usize) -> ClusterId {
    net.running(node).and_then(Machine::cluster_id).unwrap_or(ClusterId(0))
}

fn restart_with(net: &mut Net, node: usize, id: Option<ClusterId>, owners: &[usize]) {
    net.stop(node);
    net.journal.say(format!("{} {} the variable", name(node), id.map_or("loses", |_| "gets")));
    net.nodes[node].configured_id = id;
    net.start(node);
    settle_configurations(net, owners);
}

/// Does for a few intervals what a task of each node does.
fn settle_configurations(net: &mut Net, owners: &[usize]) {
    let names: Vec<String> = owners.iter().copied().map(name).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for _ in 0..3 {
        for node in net.members() {
            net.call(node, |machine, out| machine.settle_configuration(&names, out));
        }
        net.run_for(net.bound(1));
    }
}

fn check_stays_out(net: &mut Net, node: usize) {
    net.run_intervals(10);
    let is_inside = net.running(node).is_some_and(|machine| hears_a_member(net, machine));
    net.journal.check(CLUSTERS_APART, Topic::General, !is_inside, || {
        format!("{} is of another cluster, and has heard of a member", name(node))
    });
}

/// A member that is only remembered has no incarnation.
fn hears_a_member(net: &Net, machine: &Machine) -> bool {
    machine.members(net.journal.now()).iter().any(|view| !view.is_self && view.incarnation > 0)
}

fn new_id(die: &mut Die) -> ClusterId {
    ClusterId(die.within(1, u64::MAX))
}
