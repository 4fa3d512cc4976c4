//! The episodes about who a member is: its record, its directory and its name.

use starling::domain::membership::{JoinState, MemberInfo};

use super::super::journal::Topic;
use super::super::name;
use super::net::Net;
use super::{FALSE_POSITIVE, heal, mend_links, reached_are_up, split, wait_for_recovery};
use crate::dice::Die;
use crate::oracle::{Check, Invariant};

/// After healing, each member has the present record of each other one.
const AGREEMENT: Check = Check::liveness(Invariant::Agreement, "agreement");

/// A process notices that its directory is an older image, and takes no other one for that.
const OLDER_DIRECTORY: Check = Check::safety(Invariant::StaleRead, "older-directory");

/// A second process does not get or keep the name of a live member.
const ONE_PROCESS: Check = Check::safety(Invariant::Agreement, "one-process-per-name");

pub(super) fn check_records(net: &mut Net) {
    for target in net.members() {
        let member = name(target);
        for observer in net.members().into_iter().filter(|observer| *observer != target) {
            let known = net.running(observer).and_then(|machine| machine.info(&member));
            let is_same = known == net.running(target).map(|machine| machine.own());
            net.journal.check(AGREEMENT, Topic::Belief(observer, target), is_same, || {
                format!("{} has an outdated record of {member}", name(observer))
            });
        }
    }
}

/// A member restarts: perhaps at another address, with a wrong clock, or on an older image.
pub(super) fn restart(net: &mut Net, die: &mut Die) {
    let node = die.pick(&net.members());
    if die.chance(50) {
        net.kill(node)
    } else {
        net.stop(node)
    }
    net.run_for(net.options.interval * die.magnitude(1, 200) as u32 / 10);
    let is_older = die.chance(30);
    let own = &mut net.nodes[node];
    let directory = own.info.node;
    own.info.generation -= u64::from(is_older);
    own.clock_error_ms = die.pick(&[0, 0, -86_400_000, 86_400_000]);
    if die.chance(30) {
        own.info.gossip.set_port(own.info.gossip.port() + 1);
        net.journal.say(format!("{} gets another address", name(node)));
        for other in net.members() {
            let seeds = net.seeds_of(other);
            net.call(other, |machine, _| machine.set_seeds(seeds));
        }
    }
    heal(net);
    // A process that has announced itself before the first response takes its past for a rival.
    let has_noticed = net.running(node).is_some_and(|machine| {
        machine.own().node != directory || machine.rival_generation().is_some()
    });
    net.journal.check(
        OLDER_DIRECTORY,
        Topic::General,
        has_noticed == is_older,
        || match is_older {
            true => format!("{} trusts an older image of its directory", name(node)),
            false => format!("{} takes its intact directory for an older image", name(node)),
        },
    );
}

/// Members change their records while they run.
pub(super) fn news(net: &mut Net, die: &mut Die) {
    net.demand(FALSE_POSITIVE, reached_are_up);
    for _ in 0..die.within(1, 6) {
        let (node, port) = (die.pick(&net.members()), die.within(1, 9_999));
        net.journal.say(format!("{} changes its record", name(node)));
        net.call(node, |machine, _| match die.chance(50) {
            true => machine.update_own(|own| own.http = format!("host:{port}").into()),
            false => machine.raise_generation(machine.own().generation + 1),
        });
        net.run_intervals(die.within(0, 2));
    }
    heal(net);
}

/// A second process starts under the name of a member. It may be cut off at first.
pub(super) fn twin(net: &mut Net, die: &mut Die) {
    let (node, twin) = (die.pick(&net.members()), net.intruder());
    impersonate(net, node);
    let state = |net: &Net, node| net.running(node).map(|machine| machine.join_state());
    let is_apart = die.chance(30);
    net.start_in(twin, super::clusters::id_of(net, node));
    if is_apart {
        split(net, vec![twin]);
        net.run_intervals(die.within(2, 10));
        mend_links(net);
        wait_for_recovery(net);
    } else {
        net.demand(FALSE_POSITIVE, reached_are_up);
    }
    for _ in 0..20 {
        net.run_intervals(1);
        let is_kept = state(net, node) == Some(JoinState::Member)
            && state(net, twin) != Some(JoinState::Member);
        net.journal.check(ONE_PROCESS, Topic::General, is_kept, || {
            format!("{} has taken the name of {}", name(twin), name(node))
        });
    }
    heal(net);
}

/// Gives the intruder the name and the clock of `node`, and an empty directory.
pub(super) fn impersonate(net: &mut Net, node: usize) {
    let intruder = net.intruder();
    net.journal.say(format!("{} calls itself {}", name(intruder), name(node)));
    let gossip = net.nodes[intruder].info.gossip;
    net.nodes[intruder].info = MemberInfo { gossip, ..net.nodes[node].info.clone() };
    net.nodes[intruder].clock_error_ms = net.nodes[node].clock_error_ms;
    net.wipe(intruder);
    net.nodes[intruder].configured_id = None;
    net.nodes[intruder].has_other_seeds = false;
}
