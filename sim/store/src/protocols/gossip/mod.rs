//! Gossip and failure detection alone.

mod beliefs;
mod clusters;
mod identity;
mod net;

use starling::domain::membership::ClusterId;
use starling::domain::membership::Health::{Down, Stopped, Suspect, Unknown, Unreachable, Up};

use self::beliefs::Allowed;
use self::net::{Links, Net};
use super::journal::{Journal, Topic};
use super::{Episode, name};
use crate::dice::{Dice, Die};
use crate::oracle::{Check, Invariant};
use crate::plan::protocol::ProtocolPlan;

/// A silent member is marked down within 8 intervals, or 15 after other faults, or 45 across
/// datacenters. It stays so.
const DETECTION: Check = Check::liveness(Invariant::FailureDetection, "failure-detection");

/// Members that reach each other are up within 15 intervals, or 45 across datacenters.
const UP: Check = Check::liveness(Invariant::FailureDetection, "up-after-healing");

/// No member is marked down that runs and is reached, nor by a single witness, nor because its
/// whole datacenter is silent.
const FALSE_POSITIVE: Check = Check::safety(Invariant::FailureDetection, "false-positive");

/// A member that says goodbye is marked stopped.
const GOODBYE: Check = Check::liveness(Invariant::FailureDetection, "goodbye-heard");

/// A dead proxy is forgotten 60 intervals after it was marked.
const FORGOTTEN: Check = Check::liveness(Invariant::FailureDetection, "proxy-forgotten");

/// At rest, a member sends at most 12 datagrams in an interval on average.
const TRAFFIC: Check = Check::safety(Invariant::Bounds, "gossip-traffic");

/// The intervals after which detectors have forgotten all earlier faults.
const CALM_INTERVALS: u64 = 64;

const EPISODES: &[Episode<Net>] = &[
    (6, ("storm", storm)),
    (6, ("outage", outage)),
    (3, ("missed_death", missed_death)),
    (1, ("goodbye", goodbye)),
    (2, ("bad_links", bad_links)),
    (1, ("packet_loss", packet_loss)),
    (2, ("pauses", pauses)),
    (2, ("restart", identity::restart)),
    (1, ("news", identity::news)),
    (2, ("twin", identity::twin)),
    (1, ("stranger", clusters::stranger)),
    (1, ("displaced_directory", clusters::displaced_directory)),
    (1, ("founded_again", clusters::founded_again)),
    (1, ("configured_id", clusters::configured_id)),
];

/// Those that fill the lists of probes and suspicions. A large cluster has time for few episodes.
const LARGE_EPISODES: &[Episode<Net>] = &[(1, ("storm", storm)), (3, ("outage", outage))];
const LARGE: usize = 32;

pub(super) fn run(plan: &ProtocolPlan) -> Journal {
    let mut net = Net::new(plan);
    let mut die = Dice::new(plan.seed).stream("gossip start", 0, 0);
    for node in net.members() {
        net.start_in(node, ClusterId(1 << 63));
        net.run_for(net.options.interval * die.within(0, 2) as u32 / plan.members as u32);
    }
    heal(&mut net);
    super::play(plan, &mut net, if plan.members < LARGE { EPISODES } else { LARGE_EPISODES });
    net.journal
}

/// Any faults. Then some members stay out, and the others must find out which.
fn storm(net: &mut Net, die: &mut Die) {
    let members = net.members();
    let keeper = die.pick(&members);
    let longest = die.pick(&[1, 4, 12, 70]);
    for _ in 0..die.magnitude(1, 16) {
        let (node, other) = (die.pick(&members), die.pick(&members));
        match die.index(12) {
            0 => net.kill(node),
            1 => net.stop(node),
            // Some member keeps the cluster's id.
            2 if node != keeper => net.wipe(node),
            3 => net.pause(node),
            4 => split(net, die.subset(&members)),
            5 => cut(net, node, other),
            6 => {
                net.links.loss_percent = die.magnitude(1, 60);
                net.links.duplicate_percent = die.within(0, 20);
                net.links.extra_us = die.magnitude(1, net.options.interval.as_micros() as u64);
                net.journal.say(format!("links are slow and lose {} %", net.links.loss_percent));
            }
            7 => {
                for node in die.subset(&members) {
                    net.kill(node);
                    net.nodes[node].clock_error_ms = die.pick(&[0, -86_400_000, 86_400_000]);
                    net.start(node);
                }
            }
            _ => net.start(node),
        }
        net.run_for(net.options.interval * die.magnitude(1, 10 * longest) as u32 / 10);
    }
    let mut out: Vec<usize> =
        members.iter().copied().filter(|at| net.running(*at).is_none()).collect();
    out.retain(|node| *node != keeper);
    out.truncate((members.len() - 1) / 2);
    settle(net, &out, die);
}

/// A member dies for good while others cannot see it, or later forget it.
fn missed_death(net: &mut Net, die: &mut Die) {
    let mut others = net.members();
    if others.len() < 3 {
        return;
    }
    // Proxies come last.
    let dead =
        others.remove(if die.chance(50) { others.len() - 1 } else { die.index(others.len()) });
    let one = others.remove(die.index(others.len()));
    net.kill(dead);
    net.run_for(net.options.interval * die.magnitude(1, 100) as u32 / 10);
    match die.index(4) {
        0 => net.pause(one),
        1 => split(net, vec![one]),
        2 => net.kill(one),
        _ => {
            net.kill(one);
            for node in others {
                if die.chance(70) { net.wipe(node) } else { net.kill(node) }
            }
        }
    }
    net.run_intervals(die.pick(&[1, 10, 90]));
    settle(net, &[dead], die);
}

/// Ends all faults but those of the members that are `out`, and later theirs too.
fn settle(net: &mut Net, out: &[usize], die: &mut Die) {
    mend_links(net);
    for node in net.members().into_iter().filter(|node| !out.contains(node)) {
        net.start(node);
    }
    if !out.is_empty() {
        // A process on an empty directory first claims its name.
        if net.nodes.iter().any(|node| node.has_all_seeds) {
            net.run_intervals(10);
        }
        wait_for_recovery(net);
        net.demand(UP, reached_are_up);
        net.demand(DETECTION, silent_are_marked);
        net.run_intervals(die.magnitude(1, 80));
    }
    heal(net);
}

/// Some members fall silent at once, in a cluster that may have been calm for long.
fn outage(net: &mut Net, die: &mut Die) {
    let is_calm = die.chance(40);
    if is_calm {
        rest(net);
    }
    let members = net.members();
    let node = die.pick(&members);
    let out = match die.index(4) {
        _ if members.len() >= LARGE && die.chance(70) => die.subset(&members),
        0 => members.iter().copied().filter(|at| net.are_near(*at, node)).collect(),
        1 => die.subset(&members),
        _ => vec![node],
    };
    let is_single = out.len() == 1;
    match die.index(3) {
        0 => out.iter().for_each(|node| net.kill(*node)),
        1 => out.iter().for_each(|node| net.pause(*node)),
        _ => split(net, out),
    }
    net.demand(FALSE_POSITIVE, |net, observer, target| match witnesses(net, observer, target) {
        Witnesses::Reached => &[Up, Suspect, Unreachable],
        Witnesses::TooFew | Witnesses::OnlyFar => &[Suspect, Up, Unreachable],
        Witnesses::Enough => &[],
    });
    let quick = if is_calm && is_single { 8 } else { 15 };
    net.run_for(net.bound(quick));
    net.demand(DETECTION, |net, observer, target| {
        let near = side_of(net, observer).into_iter().filter(|at| net.are_near(*at, target));
        let is_local = net.are_near(observer, target) && near.count() > 1;
        if is_local || !net.has_datacenters() {
            silent_are_marked(net, observer, target)
        } else {
            &[]
        }
    });
    if net.has_datacenters() {
        net.run_intervals((45 - quick).into());
        net.demand(DETECTION, silent_are_marked);
    }
    if die.chance(20) {
        net.run_intervals(62);
        net.demand(FORGOTTEN, |net, observer, target| {
            let is_marked = witnesses(net, observer, target) == Witnesses::Enough;
            if is_marked && net.nodes[target].info.vnodes == 0 { &[Unknown] } else { &[] }
        });
    }
    net.run_intervals(die.magnitude(1, 40));
    heal(net);
}

fn goodbye(net: &mut Net, die: &mut Die) {
    let node = die.pick(&net.members());
    net.stop(node);
    wait_for_recovery(net);
    net.demand(GOODBYE, |_, _, target| if target == node { &[Stopped] } else { &[Up] });
    heal(net);
}

/// Two members reach each other only through others. One of them may restart meanwhile.
fn bad_links(net: &mut Net, die: &mut Die) {
    let mut members = net.members();
    members.retain(|node| net.are_near(*node, 0));
    if members.len() < 3 {
        return;
    }
    let ends = die.sample(&members, 2);
    cut(net, ends[0], ends[1]);
    if die.chance(70) {
        cut(net, ends[1], ends[0]);
    }
    if die.chance(30) {
        net.kill(ends[0]);
        net.start(ends[0]);
        wait_for_recovery(net);
    }
    net.demand(FALSE_POSITIVE, reached_are_up);
    net.run_intervals(die.within(10, 40));
    heal(net);
}

/// All links lose a few datagrams, and repeat others.
fn packet_loss(net: &mut Net, die: &mut Die) {
    net.links.loss_percent = die.within(1, 5);
    net.links.duplicate_percent = die.within(0, 20);
    net.journal.say(format!("links lose {} %", net.links.loss_percent));
    net.demand(FALSE_POSITIVE, |_, _, _| &[Up, Suspect, Unreachable]);
    net.run_intervals(die.within(20, 100));
    heal(net);
}

/// A member is paused again and again. It blames no other, and a short pause goes unnoticed.
fn pauses(net: &mut Net, die: &mut Die) {
    let (node, intervals) = (die.pick(&net.members()), die.magnitude(1, 20));
    net.demand(
        FALSE_POSITIVE,
        |_, _, target| {
            if target == node && intervals > 2 { &[] } else { &[Up, Suspect] }
        },
    );
    for _ in 0..die.magnitude(1, 8) {
        net.pause(node);
        net.run_intervals(intervals);
        net.start(node);
        net.run_intervals(die.within(2, 6));
    }
    heal(net);
}

/// Nothing happens, until the cluster is calm.
fn rest(net: &mut Net) {
    let sent = |net: &Net| -> u64 {
        net.members().iter().filter_map(|at| net.running(*at)).map(|one| one.counters().sent).sum()
    };
    let before = sent(net);
    net.demand(FALSE_POSITIVE, reached_are_up);
    net.run_intervals(CALM_INTERVALS);
    net.release();
    let each = (sent(net) - before) / CALM_INTERVALS / net.members().len() as u64;
    net.journal.check(TRAFFIC, Topic::General, each <= 12, || {
        format!("a member at rest sends {each} datagrams in an interval")
    });
}

/// Ends all faults and demands. All members must then find each other.
fn heal(net: &mut Net) {
    net.release();
    mend_links(net);
    net.kill(net.intruder());
    for node in net.members() {
        net.start(node);
    }
    wait_for_recovery(net);
    net.demand(UP, reached_are_up);
    net.release();
    identity::check_records(net);
    net.nodes.iter_mut().for_each(|node| node.has_all_seeds = false);
}

fn wait_for_recovery(net: &mut Net) {
    net.run_for(net.bound(if net.has_datacenters() { 45 } else { 15 }));
}

fn split(net: &mut Net, side: Vec<usize>) {
    let names: Vec<String> = side.iter().copied().map(name).collect();
    net.journal.say(format!("a partition cuts off [{}]", names.join(", ")));
    net.links.apart = side;
}

fn cut(net: &mut Net, from: usize, to: usize) {
    net.journal.say(format!("nothing passes from {} to {}", name(from), name(to)));
    net.links.cuts.insert((from, to));
}

fn mend_links(net: &mut Net) {
    net.journal.say("all links are well".to_owned());
    net.links = Links::default();
}

/// Who can tell an observer that a member is silent.
#[derive(PartialEq, Eq)]
enum Witnesses {
    /// It is not silent.
    Reached,
    Enough,
    /// Only the observer itself.
    TooFew,
    /// No member of its datacenter.
    OnlyFar,
}

/// The running members on the side of `observer`.
fn side_of(net: &Net, observer: usize) -> Vec<usize> {
    let (mut side, apart) = (net.members(), &net.links.apart);
    side.retain(|at| net.running(*at).is_some() && apart.contains(at) == apart.contains(&observer));
    side
}

fn witnesses(net: &Net, observer: usize, target: usize) -> Witnesses {
    let side = side_of(net, observer);
    if side.contains(&target) {
        Witnesses::Reached
    } else if !side.iter().any(|at| net.are_near(*at, target)) {
        Witnesses::OnlyFar
    } else if side.len() < 2 && net.members().len() > 2 {
        Witnesses::TooFew
    } else {
        Witnesses::Enough
    }
}

fn reached_are_up(net: &Net, observer: usize, target: usize) -> Allowed {
    if witnesses(net, observer, target) == Witnesses::Reached { &[Up] } else { &[] }
}

fn silent_are_marked(net: &Net, observer: usize, target: usize) -> Allowed {
    let is_proxy = net.nodes[target].info.vnodes == 0;
    match witnesses(net, observer, target) {
        Witnesses::Reached => &[],
        Witnesses::Enough if is_proxy => &[Down, Stopped, Unknown],
        Witnesses::Enough => &[Down, Stopped],
        Witnesses::TooFew => &[Suspect],
        Witnesses::OnlyFar if is_proxy => &[Unreachable, Down, Stopped, Unknown],
        Witnesses::OnlyFar => &[Unreachable, Down, Stopped],
    }
}
