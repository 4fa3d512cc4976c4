//! A healthy core makes progress while other nodes stay out, and these catch up afterwards.
//!
//! **Violation:** the harness saw something undone after its bound. That is the time in the manual.
//!
//! Exemption `ring-change`: The ring is open or changes meanwhile. It cannot close without all
//! storage nodes. During the outages, `hint-time` is also exempt if hints from before a ring change
//! are left. A hint whose owner gave the key away needs all its replicas.
//!
//! Exemption `unverified`: An unverified copy waits for a datacenter outside the core. A read is
//! also exempt if the core has no other replica. A register is exempt if a core node has lost data,
//! or still lacks its first votes or those of a removed node. They take all other replicas.
//!
//! Exemption `limit-reached`: A node refused a call or a hint at a limit that the plan lowers, or
//! this very hint reached `hints.age_s`.
//!
//! Exemption `removed-node`: The node that kept this very hint was removed from the ring.

use super::steps::first_of;
use super::story::seconds;
use super::{Check, Invariant, Ledger};
use crate::evidence::Concern;
use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::evidence::core::{Awaited, Core, Missed, Missing, Wait};
use crate::evidence::network::Incident;
use crate::evidence::registers::RegisterStep;
use crate::evidence::{Note, Noted};

/// The healthy core serves each request whose quorum it has, after at most 2 s of retries.
///
/// Each node gets a strict write, a read and a sloppy write, at the highest levels that the core
/// can meet in its datacenter. With a majority it also gets a linearizable write. While the ring is
/// open it gets only the sloppy write, for a key whose replicas do not move.
const SERVES: Check = Check::liveness(Invariant::Availability, "core-serves");
/// Hints for a node that is up are delivered in time.
///
/// Each hint of a holder adds a round trip and a write to the bound.
const HINTS: Check = Check::liveness(Invariant::HintedHandoff, "hint-time");
/// A write for a replica that is away gets a hint, and reaches it in time after its return.
const HANDOFF: Check = Check::liveness(Invariant::HintedHandoff, "hint-arrives");
/// Anti-entropy spreads writes in time: within the healthy core, and then to all replicas.
const REPAIR: Check = Check::liveness(Invariant::Convergence, "repair-time");
/// After the outages, all nodes see each other as up within the detection bound.
const SPLIT_ENDS: Check = Check::liveness(Invariant::FailureDetection, "split-ends");

pub(super) fn check(evidence: &Evidence, found: &mut Ledger) {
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
        let bound_ns = wait.bound_ns;
        let late =
            wait.undone.as_ref().filter(|_| at_ns > wait.from_ns + bound_ns).map(|(_, missing)| {
                let [at, bound, from] = [at_ns, bound_ns, wait.from_ns].map(seconds);
                format!("at {at}, {}. That was due within {bound} from {from}", missing.text)
            });
        if !found.count(check, exemption(evidence, core, wait, at_ns)) {
            continue;
        }
        if let Some(wrong) = late.or_else(|| unhinted(evidence, core, wait)) {
            let explanation = format!("{wrong}. {}", circumstances(core));
            let violation = found.report_at(check, at_ns, explanation);
            let Missing { key, concern, .. } = subject(evidence, core, wait);
            violation.key = key.as_ref().and_then(|name| evidence.history.key_called(name));
            if violation.key.is_none() {
                violation.harness_key = key;
            }
            violation.concern = concern;
        }
    }
}

/// What a `wait` that has failed is about. A missed write may fail without ever being late.
fn subject(evidence: &Evidence, core: &Core, wait: &Wait) -> Missing {
    if let Some((write, _)) = missed(evidence, core, wait) {
        let concern = Concern::Hints { holder: None, owner: write.owner };
        return Missing { key: Some(write.key.clone()), concern, ..Missing::default() };
    }
    wait.undone.as_ref().map(|(_, missing)| missing.clone()).unwrap_or_default()
}

/// The write that `wait` is for, and what nodes have noted since it began.
fn missed<'a>(
    evidence: &'a Evidence,
    core: &'a Core,
    wait: &Wait,
) -> Option<(&'a Missed, &'a [Note])> {
    let Awaited::Handoff(at) = wait.what else { return None };
    let write = &core.missed[at];
    let notes = &evidence.notes;
    Some((write, &notes[notes.partition_point(|note| note.at_ns < write.from_ns)..]))
}

/// True if a node kept a hint of `write`.
fn has_hint(write: &Missed, notes: &[Note]) -> bool {
    let is_hint =
        |note: &Note| matches!(note.what, Noted::HintStored { token, .. } if token == write.token);
    notes.iter().any(is_hint)
}

/// Says so if no node kept a hint of that write. Anti-entropy may have hidden it.
fn unhinted(evidence: &Evidence, core: &Core, wait: &Wait) -> Option<String> {
    let (write, notes) = missed(evidence, core, wait)?;
    (!has_hint(write, notes))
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

fn exemption(evidence: &Evidence, core: &Core, wait: &Wait, to_ns: u64) -> Option<&'static str> {
    let missed = missed(evidence, core, wait);
    // A limit explains a long wait only if it is still reached in the end.
    let lately_ns = wait.from_ns.max(to_ns.saturating_sub(evidence.rules.recovery_ns));
    let from_ns = missed.map_or(lately_ns, |(write, _)| write.from_ns);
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
    let is_limited = wait.what != Awaited::Reunion
        && wait.nodes.iter().any(|node| {
            evidence.limit_reached(*node, from_ns, to_ns)
                || evidence.network.has(Incident::UnverifiedBytes(*node), lately_ns, to_ns)
        });
    // A replica that lost its votes needs a helper from each majority, and a new one all others.
    let lacks_votes = wait.what == Awaited::Vote
        && wait.nodes.iter().any(|node| {
            let losses = [Effect::RolledBack, Effect::SilentLoss, Effect::Damaged]
                .map(|what| what.on(*node));
            let votes = Noted::Register(RegisterStep::VotesStored { missing: 0 });
            let earlier = evidence.notes.iter().take_while(|note| note.at_ns < wait.from_ns);
            let own = earlier.filter(|note| note.node == *node).map(|note| note.what);
            let latest = own.filter(|what| [votes, Noted::OrphansTaken].contains(what)).last();
            let is_founder = evidence
                .network
                .layout
                .as_ref()
                .map(|all| &all.nodes[node.index()])
                .is_some_and(|plan| !plan.proxy && !plan.spare);
            evidence.disturbances.iter().any(|d| losses.contains(&d.fault))
                || latest.map_or(is_founder, |what| what == Noted::OrphansTaken)
        });
    wait.obstacle.or(first_of([
        (is_dropped, "removed-node"),
        (lacks_votes, "unverified"),
        (is_limited || has_expired, "limit-reached"),
    ]))
}
