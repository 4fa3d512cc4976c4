//! Checks the responses to `starling cluster may-stop`.
//!
//! The requests during a stop have [deadlines](super), as in any incident.

use super::health::Faults;
use crate::evidence::Evidence;
use crate::evidence::operator::MayStop;
use crate::evidence::{Disturbance, Effect, KeyInfo};
use crate::machine::NodeNo;
use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger};

/// `may-stop` says no if another replica is down and too few would be left.
const MAY_STOP: Check = Check::liveness(Invariant::Availability, "may-stop");
/// After 10 calm seconds, `may-stop` says yes if the default quorums can spare a replica.
const REFUSAL: Check = Check::liveness(Invariant::Availability, "may-stop-refusal");
/// `may-stop` says no if another replica's log is stalled and too few would take writes.
const FULL_DISK: Check = Check::liveness(Invariant::Availability, "may-stop-full-disk");
/// `may-stop` says no for one of the only two replicas of a register.
const MAJORITY: Check = Check::liveness(Invariant::Availability, "may-stop-majority");

/// How long after a fault nodes may still reconnect and verify their data.
const RECOVERY_NS: u64 = 10_000_000_000;
pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    for stop in &evidence.operator.may_stops {
        // A case is a reason for which the response must be `yes`, or must not.
        let mut judge = |check: Check, yes: bool, reason: Option<String>| {
            let Some(reason) = reason else { return };
            found.count(check, None);
            if stop.back_ns.is_some() != yes {
                let (at, not) = (seconds(stop.end_ns), if yes { " not" } else { "" });
                let explanation = format!(
                    "at {at}, {} said that {} may{not} stop, although {reason}.",
                    stop.asked, stop.node
                );
                found.report_at(check, stop.end_ns, explanation);
            }
        };
        let short = short_key(evidence, stop, |node| is_down(evidence, stop, node));
        judge(MAY_STOP, false, short.map(|key| format!("another replica of {key} was down")));
        let short = short_key(evidence, stop, |node| is_stalled(evidence, stop, node));
        judge(
            FULL_DISK,
            false,
            short.map(|key| format!("another replica of {key} took no writes")),
        );
        let mut homes = evidence.registers.homes.iter();
        let is_needed = homes.any(|homes| homes.contains(&stop.node) && homes.len() <= 2);
        judge(MAJORITY, false, is_needed.then(|| "a register needs it for its majority".into()));
        judge(
            REFUSAL,
            true,
            can_spare(evidence, stop)
                .then(|| "all nodes were well and the default quorums can spare a replica".into()),
        );
    }
}

/// A key that `stop` would leave with too few replicas, since another one `fails`.
fn short_key<'a>(
    evidence: &'a Evidence,
    stop: &MayStop,
    fails: impl Fn(NodeNo) -> bool,
) -> Option<&'a str> {
    let is_short = |key: &&KeyInfo| {
        let others = || {
            key.homes
                .iter()
                .copied()
                .filter(|home| *home != stop.node && evidence.are_near(*home, stop.node))
        };
        key.homes.contains(&stop.node)
            && others().any(&fails)
            && others().filter(|home| !fails(*home)).count() < evidence.operator.default_need.into()
    };
    // The homes of keys are those of the last ring.
    let mut keys = evidence
        .history
        .keys
        .iter()
        .filter(|_| evidence.rings.seen.is_empty() && !is_down(evidence, stop, stop.node));
    keys.find(is_short).map(|key| key.name.as_str())
}

/// True if `node` cannot have responded during the request.
fn is_down(evidence: &Evidence, stop: &MayStop, node: NodeNo) -> bool {
    Faults::new(evidence).between(stop.start_ns, stop.end_ns).is_cut_off(stop.asked, node)
}

fn is_stalled(evidence: &Evidence, stop: &MayStop, node: NodeNo) -> bool {
    let last = evidence
        .operator
        .stalls
        .iter()
        .rfind(|(of, at_ns, _)| *of == node && *at_ns <= stop.end_ns);
    let is_whole_time = |d: &Disturbance| d.start_ns <= stop.start_ns && stop.end_ns <= d.end_ns;
    let mut troubles =
        evidence.disturbances.iter().filter(|d| d.fault == Effect::DiskTrouble.on(node));
    last.is_some_and(|(_, at_ns, stalled)| *stalled && *at_ns < stop.start_ns)
        && troubles.any(is_whole_time)
}

/// True if quorums can do without a replica, and nothing has been wrong or changed for a while.
fn can_spare(evidence: &Evidence, stop: &MayStop) -> bool {
    let Evidence { operator, registers, .. } = evidence;
    let (from_ns, rings) = (stop.start_ns.saturating_sub(RECOVERY_NS), &evidence.rings);
    let is_recent = |at_ns| !rings.seen.is_empty() && (from_ns..=stop.end_ns).contains(at_ns);
    operator.default_need < operator.replicas
        && !(1..=2).contains(&registers.replicas)
        && !evidence.rules.tight
        && !evidence.disturbances.iter().any(|d| d.overlaps(from_ns, stop.end_ns - 1))
        && !rings.taken.iter().any(|taken| is_recent(&taken.at_ns))
}
