//! A healthy core makes progress while other nodes stay out, and these catch up afterwards.
//!
//! **Violation:** the harness saw something undone after its bound. Lost and late packets extend
//! the bound by the time that they took.
//!
//! **Exemptions:** what the harness saw in the way, a restart by an operator, and a limit that the
//! plan lowers.

use super::steps::first_of;
use super::story::seconds;
use super::{Check, Ledger, Violation};
use crate::history::{Disturbance, Effect};
use crate::observed::Observed;
use crate::observed::core::{Awaited, Core, LOSS_NS_MAX, Missed, Wait};
use crate::observed::network::Incident;
use crate::observed::protocol::{Note, Noted};
use crate::observed::registers::RegisterStep;

const SERVES: Check = Check::liveness(7, "core-serves");
const HINTS: Check = Check::liveness(9, "hint-time");
const HANDOFF: Check = Check::liveness(9, "hint-arrives");
const REPAIR: Check = Check::liveness(3, "repair-time");
const SPLIT_ENDS: Check = Check::liveness(8, "split-ends");

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    let Some(core) = &evidence.core else { return };
    for wait in &core.waits {
        let check = match wait.what {
            Awaited::Response | Awaited::Vote => SERVES,
            Awaited::Hints => HINTS,
            Awaited::Handoff(_) => HANDOFF,
            Awaited::Repair => REPAIR,
            Awaited::Reunion => SPLIT_ENDS,
        };
        let at_ns = wait.undone.as_ref().map_or(wait.from_ns, |(at_ns, _)| *at_ns);
        let bound_ns = wait.bound_ns + lost_ns(evidence, wait, at_ns);
        let late =
            wait.undone.as_ref().filter(|_| at_ns > wait.from_ns + bound_ns).map(|(_, missing)| {
                let [at, bound, from] = [at_ns, bound_ns, wait.from_ns].map(seconds);
                format!("at {at}, {missing}. That was due within {bound} from {from}")
            });
        if found.count(check, exemption(evidence, core, wait, at_ns))
            && let Some(wrong) = late.or_else(|| unhinted(evidence, core, wait))
        {
            let explanation = format!("{wrong}. {}", circumstances(core));
            let (ops, story) = (Vec::new(), Vec::new());
            found.report(
                check,
                Violation { point: check.point, key: None, ops, explanation, story },
            );
        }
    }
}

/// The write that `wait` is for, and what nodes have noted since it began.
fn missed<'a>(
    evidence: &'a Observed,
    core: &'a Core,
    wait: &Wait,
) -> Option<(&'a Missed, &'a [Note])> {
    let Awaited::Handoff(at) = wait.what else { return None };
    let (write, notes) = (&core.missed[at], &evidence.protocol.notes);
    Some((write, &notes[notes.partition_point(|note| note.at_ns < write.from_ns)..]))
}

/// Says so if no node kept a hint of that write. Anti-entropy may have hidden it.
fn unhinted(evidence: &Observed, core: &Core, wait: &Wait) -> Option<String> {
    let (write, notes) = missed(evidence, core, wait)?;
    let is_hint =
        |note: &Note| matches!(note.what, Noted::HintStored { token, .. } if token == write.token);
    let had_time = || {
        lost_ns(
            evidence,
            &Wait { from_ns: write.from_ns, nodes: core.nodes.clone(), ..wait.clone() },
            core.until_ns,
        ) == 0
    };
    (!notes.iter().any(is_hint) && had_time())
        .then(|| format!("no node kept a hint of {} for {}", write.key, write.owner))
}

/// A sentence about the phase, for a violation.
pub(super) fn circumstances(core: &Core) -> String {
    let outside: Vec<String> = core.outside.iter().map(ToString::to_string).collect();
    let (from, until) = (seconds(core.from_ns), seconds(core.until_ns));
    if outside.is_empty() {
        return format!("From {from} on, there was no fault until {until}.");
    }
    format!(
        "From {from} on, the only fault was the outage of {}, until {until}.",
        outside.join(", ")
    )
}

fn exemption(evidence: &Observed, core: &Core, wait: &Wait, to_ns: u64) -> Option<&'static str> {
    let missed = missed(evidence, core, wait);
    let from_ns = missed.map_or(wait.from_ns, |(write, _)| write.from_ns);
    let has_expired = missed.is_some_and(|(write, notes)| {
        let due_ns = wait.from_ns + wait.bound_ns;
        notes
            .iter()
            .any(|note| note.what == Noted::HintExpired(write.token) && note.at_ns <= due_ns)
    });
    let since_ns = from_ns.saturating_sub(evidence.rules.recovery_ns);
    let is_restarted = wait.nodes.iter().any(|node| {
        let mut faults = evidence.disturbances.iter().filter(|d| d.fault.silences((*node).into()));
        faults.any(|d| {
            d.end_ns != core.until_ns && d.end_ns > core.from_ns && d.overlaps(since_ns, to_ns)
        })
    });
    // A pause holds one process, not the next.
    let mut processes = evidence.membership.iter().flat_map(|members| &members.processes);
    let has_run = missed.is_some_and(|(write, _)| {
        let is_paused = |d: &Disturbance| {
            d.fault == Effect::Paused.on(write.owner) && d.end_ns == core.until_ns
        };
        evidence.disturbances.iter().any(is_paused)
            && processes.any(|own| {
                own.node == write.owner && (core.from_ns + 1..core.until_ns).contains(&own.start_ns)
            })
    });
    let is_limited = wait.what != Awaited::Reunion
        && wait.nodes.iter().any(|node| {
            evidence.limit_reached(*node, from_ns, to_ns)
                || evidence.network.has(Incident::UnverifiedBytes(*node), wait.from_ns, to_ns)
        });
    // A replica that lost its votes needs a helper from each majority, and a new one all others.
    let lacks_votes = wait.what == Awaited::Vote
        && wait.nodes.iter().any(|node| {
            let losses = [Effect::RolledBack, Effect::SilentLoss, Effect::Damaged]
                .map(|what| what.on(*node));
            let votes = Noted::Register(RegisterStep::VotesStored { missing: 0 });
            let mut earlier =
                evidence.protocol.notes.iter().take_while(|note| note.at_ns < wait.from_ns);
            let is_founder = evidence
                .network
                .layout
                .as_ref()
                .map(|all| &all.nodes[node.index()])
                .is_some_and(|plan| !plan.proxy && !plan.spare);
            evidence.disturbances.iter().any(|d| losses.contains(&d.fault))
                || is_founder && !earlier.any(|note| (note.node, note.what) == (*node, votes))
        });
    wait.obstacle.or(first_of([
        (is_restarted || has_run, "node-fault"),
        (lacks_votes, "unverified"),
        (is_limited || has_expired, "limit-reached"),
    ]))
}

/// The time for which packets were lost or late, on the worst link between the nodes of `wait`.
fn lost_ns(evidence: &Observed, wait: &Wait, to_ns: u64) -> u64 {
    let links =
        wait.nodes.iter().flat_map(|a| wait.nodes.iter().map(|b| ((*a).into(), (*b).into())));
    let lost = links.map(|(a, b)| {
        let incidents = [
            Incident::Loss(a, b),
            Incident::Loss(b, a),
            Incident::Delay(a, b),
            Incident::Delay(b, a),
        ];
        incidents.map(|one| evidence.network.covered_ns(one, wait.from_ns, to_ns)).iter().sum()
    });
    lost.max().unwrap_or(0).min(LOSS_NS_MAX)
}
