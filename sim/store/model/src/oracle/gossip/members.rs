//! Point 8: a node notices its own pauses, hears the goodbye of a member, and takes none for down
//! that it has just heard.
//!
//! **Accuses**
//!
//! 1. a node that takes a member for down less than [`SILENT_MIN`] intervals of gossip after it
//!    last heard of it;
//! 2. a process that stood still for [`LONG`] intervals, ran on, and did not notice;
//! 3. a node that was stopped properly, if none of the others notes that it stopped. They would
//!    find out, but only after they had missed it for a while.
//!
//! **Excuses** for 2 a process that was started, ended or paused once more at that time, and for 3
//! other faults of that node, and fewer than two others that knew it and had no fault then.
//!
//! Exemption `too-few-observers`: The stopped process had not met two undisturbed nodes. A goodbye
//! is one datagram, to the last address that this process has heard of. So after a move, they know
//! each other once the detection bound has passed and they have marked the moved node up again.

use std::collections::BTreeMap;

use super::super::story::seconds;
use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::network::Incident;
use crate::evidence::{
    Belief, Disturbance, Effect, Ending, Health, Membership, Note, Noted, Process, Target,
};
use crate::machine::{Machine, NodeNo};
use crate::oracle::steps::{Moment, concerns, faults, first_of, report};
use crate::oracle::{Check, Invariant, Ledger};

/// A member is marked down only after 2 gossip intervals of silence.
const JUST_HEARD: Check = Check::safety(Invariant::FailureDetection, "silent-before-down");
/// A node notices that it was paused or suspended for 4 gossip intervals.
const OWN_PAUSE: Check = Check::liveness(Invariant::FailureDetection, "own-pause-noticed");
/// Some node hears of each clean shutdown.
const GOODBYE: Check = Check::liveness(Invariant::FailureDetection, "goodbye-heard");
/// Between its ping and its suspicion, a node asks a member that is up to ping too.
const HELPED: Check = Check::safety(Invariant::FailureDetection, "indirect-ping");

/// A member that was heard within this many intervals is not down, whatever others report.
const SILENT_MIN: u64 = 2;
/// A pause of so many intervals makes a round of gossip late, whenever it began.
const LONG: u64 = 4;

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let Some(membership) = &evidence.membership else { return };
    if evidence.notes.is_empty() {
        return;
    }
    for step in &evidence.notes {
        let Noted::TakenForDown { member, silent_ns } = step.what else { continue };
        found.count(JUST_HEARD, None);
        if silent_ns < SILENT_MIN * membership.interval_ns {
            let words = format!(
                "takes {member} for down, and heard of it only {} before",
                seconds(silent_ns)
            );
            let concern = Concern::Member { observer: step.node, member };
            report(found, JUST_HEARD, step, &words).concerns(concern);
        }
    }
    for pause in evidence.disturbances.iter().filter(|d| d.fault.what == Effect::Paused) {
        let Target::Machine(Machine::Node(node)) = pause.fault.at else { continue };
        if pause.end_ns - pause.start_ns >= LONG * membership.interval_ns {
            own_pause(evidence, membership, node, pause, found);
        }
    }
    for process in &membership.processes {
        goodbye(evidence, membership, process, found);
    }
}

/// Checks the suspicions of one process.
pub(crate) fn check_pings(evidence: &Evidence, process: &[&Note], found: &mut Ledger) {
    let (Some(first), Some(last)) = (process.first(), process.last()) else { return };
    let beliefs = evidence.membership.iter().flat_map(|membership| &membership.beliefs);
    let own = beliefs
        .filter(|b| b.observer == first.node && (first.at_ns..=last.at_ns).contains(&b.at_ns));
    let mut up_since_ns = BTreeMap::new();
    for belief in own {
        up_since_ns.insert(belief.subject, (belief.state == Health::Up).then_some(belief.at_ns));
        let earlier = &process[..process.partition_point(|note| note.at_ns <= belief.at_ns)];
        if belief.state == Health::Suspect
            && let Some(at) = earlier.iter().rposition(|n| n.what == Noted::Probed(belief.subject))
            && up_since_ns.values().flatten().any(|ns| *ns < earlier[at].at_ns)
        {
            let is_helped = earlier[at..].iter().any(|note| {
                matches!(note.what, Noted::HelperAsked { member, .. } if member == belief.subject)
            });
            found.count(HELPED, None);
            if !is_helped {
                let Belief { observer, subject: member, at_ns, .. } = *belief;
                let words = format!("suspects {member}, and has asked no member to ping it");
                report(found, HELPED, Moment(observer, at_ns), &words)
                    .concerns(Concern::Member { observer, member });
            }
        }
    }
}

/// Applies rule 3, if `process` was asked to stop and did. The goodbye leaves when it is asked.
fn goodbye(evidence: &Evidence, membership: &Membership, process: &Process, found: &mut Ledger) {
    let Process { node, start_ns: began_ns, end: Some((left_ns, Ending::Exit)) } = *process else {
        return;
    };
    let down = Effect::Down.on(node);
    let stops = evidence.disturbances.iter().filter(|d| d.fault == down).map(|d| d.start_ns);
    let Some(asked_ns) = stops.filter(|ns| (began_ns + 1..left_ns).contains(ns)).min() else {
        return;
    };
    let until_ns = left_ns + membership.interval_ns;
    let is_calm = |node: NodeNo| {
        let mut others = faults(evidence, asked_ns, until_ns).filter(|d| d.fault != down);
        !others.any(|d| d.fault.what != Effect::LinkRough && concerns(d.fault, node))
    };
    // What the process takes `subject` for, if it has heard of it at its present address.
    let known_state = |observer: &Process, subject: NodeNo| {
        let last = membership.beliefs.iter().rfind(|belief| {
            (belief.observer, belief.subject) == (observer.node, subject)
                && (observer.start_ns..asked_ns).contains(&belief.at_ns)
        })?;
        let moves = evidence.network.overlapping(Incident::Moved(subject), 0, until_ns);
        let Some((moved_ns, _)) = moves.last() else { return Some(last.state) };
        // Sooner, a late heartbeat from the old address may be what it has heard.
        let has_address = moved_ns + membership.down_within_ns <= asked_ns
            && last.state == Health::Up
            && last.at_ns > moved_ns;
        has_address.then_some(last.state)
    };
    let knew = |other: &&Process| {
        other.node != node
            && evidence.are_near(other.node, node)
            && other.end.is_none_or(|(end_ns, _)| end_ns > until_ns)
            && is_calm(other.node)
            && !evidence.link_disturbed(node, other.node, asked_ns, until_ns)
            && known_state(process, other.node).is_some()
            && known_state(other, node) == Some(Health::Up)
    };
    let is_known = membership.processes.iter().filter(knew).count() >= 2;
    let was_heard = membership.beliefs.iter().any(|belief| {
        belief.subject == node
            && belief.state == Health::Stopped
            && (began_ns..=until_ns).contains(&belief.at_ns)
    });
    let why = first_of([
        (until_ns >= membership.end_ns, "run-ended"),
        (!is_calm(node), "node-fault"),
        (!is_known, "too-few-observers"),
    ]);
    if found.count(GOODBYE, why) && !was_heard {
        let words = "stopped and said goodbye, and no other node notes that it stopped";
        let violation = report(found, GOODBYE, Moment(node, left_ns), words);
        if let Some(other) = membership.processes.iter().find(knew) {
            violation.concerns(Concern::Member { observer: other.node, member: node });
        }
    }
}

/// Applies rule 2.
fn own_pause(
    evidence: &Evidence,
    membership: &Membership,
    node: NodeNo,
    pause: &Disturbance,
    found: &mut Ledger,
) {
    let interval_ns = membership.interval_ns;
    // Clocks may be a tenth too slow.
    let until_ns = pause.end_ns + 2 * interval_ns;
    let around = (pause.start_ns.saturating_sub(2 * interval_ns), until_ns);
    let ran = membership.processes.iter().any(|process| {
        process.node == node
            && process.start_ns < around.0
            && process.end.is_none_or(|(end_ns, _)| end_ns > around.1)
    });
    let of_node = |d: &&Disturbance| d.fault.hits(Machine::Node(node)) && *d != pause;
    let mut others = evidence.disturbances.iter().filter(of_node);
    let noticed = |step: &Note| {
        let then = (pause.end_ns..=until_ns).contains(&step.at_ns);
        step.node == node && step.what == Noted::PauseNoticed && then
    };
    // Gossip, which notices pauses, begins at some point of the start.
    let ran = ran && !evidence.network.has(Incident::Starting(node), around.0, pause.start_ns);
    let why = first_of([
        (until_ns >= membership.end_ns, "run-ended"),
        (!ran || others.any(|d| d.overlaps(around.0, around.1)), "node-fault"),
    ]);
    if found.count(OWN_PAUSE, why) && !evidence.notes.iter().any(noticed) {
        let words = "ran on after a pause, and did not notice that its process had stood still";
        report(found, OWN_PAUSE, Moment(node, pause.end_ns), words);
    }
}
