//! The liveness of a linearizable bucket.
//!
//! - `register-progress`: a request gets no error while its node and a majority of the key's
//!   replicas are healthy, and the others have been silent for 2 s. That holds for hot keys too.
//! - `register-healed`: after healing, each key can be read and replaced.
//! - `registers-collected`: deletes and failed writes leave no state.

use super::availability::health::Faults;
use super::linearizable::losses;
use super::story::seconds;
use super::{Check, Ledger, Violation};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::protocol::{Note, Noted};
use crate::observed::registers::{Got, RegisterStep, Request};

const PROGRESS: Check = Check::liveness(7, "register-progress");
const HEALED: Check = Check::liveness(7, "register-healed");
const COLLECTED: Check = Check::liveness(3, "registers-collected");

/// The time of a request beside its links, and the time that a new cluster needs before it votes.
const SERVICE_NS: u64 = 200_000_000;
const START_NS: u64 = 3_000_000_000;
/// Link crossings of a request that reads, is forwarded, waits for one batch and runs both phases.
const CROSSINGS: u64 = 24;

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    let registers = &evidence.registers;
    let mut report = |check: Check, exemption, problem: Option<String>| {
        if let (true, Some(explanation)) = (found.count(check, exemption), problem) {
            let (ops, story) = Default::default();
            found.report(
                check,
                Violation { point: check.point, key: None, ops, explanation, story },
            );
        }
    };
    let faults = Faults::new(evidence);
    let is_rival = |note: &&Note| note.what == Noted::Register(RegisterStep::Rival);
    let rivals: Vec<u64> =
        evidence.protocol.notes.iter().filter(is_rival).map(|n| n.at_ns).collect();
    for request in registers.requests.iter().filter(|request| !request.is_long) {
        let Request { key, node, asked, got, start_ns, .. } = *request;
        let problem = matches!(got, Got::Failed(1..) | Got::Unknown(1..)).then(|| {
            let at = seconds(start_ns);
            format!(
                "register {key}: {asked:?} at {node} at {at} got {got:?}, with a healthy majority."
            )
        });
        let first = rivals.partition_point(|at_ns| at_ns + registers.timeout_ns < start_ns);
        let has_rival = rivals.get(first).is_some_and(|at_ns| *at_ns <= request.end_ns);
        let exemption = must_succeed(evidence, &faults, request).err();
        report(PROGRESS, exemption.or(has_rival.then_some("rival-proposer")), problem);
    }
    if let Some(key) = &registers.unhealed {
        let problem = key.as_ref().map(|key| format!("after healing, {key} cannot be replaced."));
        report(HEALED, None, problem);
    }
    if let Some(key) = &registers.uncollected {
        report(COLLECTED, None, key.as_ref().map(|key| format!("{key} is never collected.")));
    }
}

fn must_succeed(
    evidence: &Observed,
    faults: &Faults<'_>,
    request: &Request,
) -> Result<(), &'static str> {
    let Request { key, node, start_ns, end_ns, .. } = *request;
    let homes = evidence.registers.homes.get(key).ok_or("ring-change")?;
    let health = faults.between(start_ns, end_ns);
    health.call(node, node)?;
    let (healthy, others): (Vec<NodeNo>, Vec<NodeNo>) =
        homes.iter().partition(|home| health.call(node, **home).is_ok());
    let callers = || healthy.iter().chain([&node]);
    let mut delay_ns = 0;
    for from in callers() {
        for to in &healthy {
            health.call(*from, *to)?;
            delay_ns = health.delay_ns((*from).into(), (*to).into()).max(delay_ns);
        }
        if !others.iter().all(|to| health.is_absent(*from, *to)) {
            return Err("replica-fault");
        }
    }
    let link_ns = CROSSINGS * delay_ns;
    let ready_ns = evidence.network.layout.as_ref().map_or(0, |layout| layout.ready_ns);
    // A replica that starts without votes needs the others for a while.
    let first = faults.between(ready_ns + START_NS / 2, ready_ns + START_NS + link_ns);
    let starts_calmly = |one: &NodeNo| homes.iter().all(|other| first.call(*one, *other).is_ok());
    if healthy.len() <= homes.len() / 2 {
        Err("replica-fault")
    } else if losses(evidence, key).first().is_some_and(|loss| loss.0 <= end_ns) {
        Err("unverified")
    } else if start_ns < ready_ns + START_NS + link_ns
        || !(others.is_empty() || homes.iter().all(starts_calmly))
    {
        Err("new-cluster")
    } else if SERVICE_NS + link_ns > evidence.registers.timeout_ns {
        Err("short-timeout")
    } else {
        Ok(())
    }
}
