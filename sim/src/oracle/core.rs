//! A healthy core makes progress while other nodes stay out, and these catch up afterwards.
//!
//! **Violation:** the harness saw something undone after its bound. Lost and late packets extend
//! the bound by the time that they took.
//!
//! Exemption `ring-change`: The ring is open or changes meanwhile. It cannot close without all
//! storage nodes. During the outages, `hint-time` is also exempt if hints from before a ring change
//! are left. A hint whose owner gave the key away needs all its replicas.
//!
//! Exemption `unverified`: An unverified copy waits for a datacenter outside the core. A read is
//! also exempt if the core has no other replica. A register is exempt if a core node has lost data,
//! or lacks its first votes, which take all replicas.
//!
//! Exemption `limit-reached`: A node refused a call or a hint at a limit that the plan lowers, or
//! this very hint reached `hints.age_s`.
//!
//! Exemption `node-fault`: A node was restarted during this phase, by an operator or after it
//! stopped by itself.
//!
//! Exemption `removed-node`: The node that kept this very hint was removed from the ring.
//!
//! Exemption `no-address`: Two nodes have lost each other's addresses, by moves or with their
//! directories. No node that could tell them, such as a seed, has been undisturbed for 10 s. A hint
//! that was kept is not exempt: its bound begins when the two have found each other.
//!
//! Exemption `no-anti-entropy`: The plan switches anti-entropy off. This applies only to
//! `repair-time`.

use super::steps::first_of;
use super::story::seconds;
use super::{Check, Ledger, Violation};
use crate::history::{Disturbance, Effect};
use crate::observed::Observed;
use crate::observed::core::{Awaited, Core, LOSS_NS_MAX, Missed, Wait};
use crate::observed::network::Incident;
use crate::observed::protocol::{Note, Noted};
use crate::observed::registers::RegisterStep;

/// The healthy core serves each request whose quorum it has, after at most 2 s of retries.
///
/// Each node gets a strict write, a read and a sloppy write, at the highest levels that the core
/// can meet in its datacenter. With a majority it also gets a linearizable write. While the ring is
/// open it gets only the sloppy write, for a key whose replicas do not move.
const SERVES: Check = Check::liveness(7, "core-serves");
/// Hints for a node that is up are delivered in time.
///
/// Each hint of a holder adds a round trip and a write to the bound.
const HINTS: Check = Check::liveness(9, "hint-time");
/// A write for a replica that is away gets a hint, and reaches it in time after its return.
const HANDOFF: Check = Check::liveness(9, "hint-arrives");
/// Anti-entropy spreads writes in time: within the healthy core, and then to all replicas.
const REPAIR: Check = Check::liveness(3, "repair-time");
/// After the outages, all nodes see each other as up within the detection bound.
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
        let bound_ns =
            wait.bound_ns + lost_ns(evidence, wait, at_ns) + apart_ns(evidence, core, wait, at_ns);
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

/// True if a node kept a hint of `write`.
fn has_hint(write: &Missed, notes: &[Note]) -> bool {
    let is_hint =
        |note: &Note| matches!(note.what, Noted::HintStored { token, .. } if token == write.token);
    notes.iter().any(is_hint)
}

/// Says so if no node kept a hint of that write. Anti-entropy may have hidden it.
fn unhinted(evidence: &Observed, core: &Core, wait: &Wait) -> Option<String> {
    let (write, notes) = missed(evidence, core, wait)?;
    let had_time = || {
        lost_ns(
            evidence,
            &Wait { from_ns: write.from_ns, nodes: core.nodes.clone(), ..wait.clone() },
            core.until_ns,
        ) == 0
    };
    (!has_hint(write, notes) && had_time())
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
    let is_dropped = missed.is_some_and(|(write, notes)| {
        let is_hint = |note: &&Note| {
            matches!(note.what, Noted::HintStored { token, owner }
                if token == write.token && owner.is_none_or(|owner| owner == write.owner))
        };
        notes.iter().filter(is_hint).any(|note| {
            let mut removals = evidence.rings.removed.iter();
            removals
                .any(|one| one.node == note.node && (note.at_ns..=to_ns).contains(&one.heard_ns))
        })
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
    let are_apart = wait.nodes.iter().any(|one| {
        let mut pairs = core.nodes.iter().map(|other| Incident::NoAddress(*one, *other));
        pairs.any(|pair| evidence.network.has(pair, from_ns, to_ns))
    });
    let is_hinted = missed.is_some_and(|(write, notes)| has_hint(write, notes));
    wait.obstacle.or(first_of([
        (are_apart && !is_hinted, "no-address"),
        (is_dropped, "removed-node"),
        (is_restarted || has_run, "node-fault"),
        (lacks_votes, "unverified"),
        (is_limited || has_expired, "limit-reached"),
    ]))
}

/// For how long `wait` went on before all its nodes and those of the core could find each other.
fn apart_ns(evidence: &Observed, core: &Core, wait: &Wait, to_ns: u64) -> u64 {
    let mut found_ns = wait.from_ns;
    for one in &wait.nodes {
        for other in &core.nodes {
            let pair = Incident::NoAddress(*one, *other);
            for (_, end_ns) in evidence.network.overlapping(pair, wait.from_ns, to_ns) {
                found_ns = found_ns.max(end_ns);
            }
        }
    }
    found_ns - wait.from_ns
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
