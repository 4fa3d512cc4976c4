//! The liveness of a linearizable bucket.
//!
//! - `register-progress`: a request gets no error while its node and a majority of the key's
//!   replicas are healthy, and the others have been silent for 2 s. That holds for hot keys too.
//! - `register-failover`: when one replica hangs or is cut off, a request at another node has its
//!   response half a second later, beside the time that it needs anyway.
//! - `register-healed`: after healing, each key can be read and replaced.
//! - `registers-collected`: deletes and failed writes leave no state.

use super::availability::health::Faults;
use super::linearizable::losses;
use super::story::seconds;
use super::{Check, Ledger, Violation};
use crate::history::{Effect, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::observed::protocol::{Note, Noted};
use crate::observed::registers::{Got, RegisterStep, Request};

const PROGRESS: Check = Check::liveness(7, "register-progress");
const FAILOVER: Check = Check::liveness(7, "register-failover");
const HEALED: Check = Check::liveness(7, "register-healed");
const COLLECTED: Check = Check::liveness(3, "registers-collected");

/// The time of a request beside its links, and the time that a new cluster needs before it votes.
const SERVICE_NS: u64 = 200_000_000;
const START_NS: u64 = 3_000_000_000;
/// The time in which a node gives up on a silent proposer.
const FAILOVER_NS: u64 = 500_000_000;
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
        let rival = has_rival.then_some("rival-proposer");
        report(PROGRESS, must_succeed(evidence, &faults, request, None).err().or(rival), problem);
        if let Some((hung, since_ns)) = hung_replica(evidence, &faults, request) {
            let service_ns = must_succeed(evidence, &faults, request, Some(hung));
            let due_ns = since_ns + FAILOVER_NS + service_ns.unwrap_or(0);
            let problem = (request.end_ns > due_ns).then(|| {
                let (at, end) = (seconds(start_ns), seconds(request.end_ns));
                format!(
                    "register {key}: {asked:?} at {node} at {at} waited for {hung} until {end}."
                )
            });
            report(FAILOVER, service_ns.err().or(rival), problem);
        }
    }
    if let Some(key) = &registers.unhealed {
        let problem = key.as_ref().map(|key| format!("after healing, {key} cannot be replaced."));
        report(HEALED, None, problem);
    }
    if let Some(key) = &registers.uncollected {
        report(COLLECTED, None, key.as_ref().map(|key| format!("{key} is never collected.")));
    }
}

/// Another replica that is silent from some time of `request` to its end, and that time.
fn hung_replica(
    evidence: &Observed,
    faults: &Faults<'_>,
    request: &Request,
) -> Option<(NodeNo, u64)> {
    let Request { key, node, start_ns, end_ns, .. } = *request;
    let homes = evidence.registers.homes.get(key)?;
    evidence.disturbances.iter().find_map(|d| {
        let Target::Machine(Machine::Node(hung)) = d.fault.at else { return None };
        let since_ns = d.start_ns.max(start_ns);
        let is_hung = matches!(d.fault.what, Effect::Paused | Effect::Isolated)
            && homes.contains(&hung)
            && (since_ns..=d.end_ns).contains(&end_ns)
            && faults.between(since_ns, end_ns).is_cut_off(node, hung);
        is_hung.then_some((hung, since_ns))
    })
}

/// The time that `request` needs, if it must succeed without the replica `hung`.
fn must_succeed(
    evidence: &Observed,
    faults: &Faults<'_>,
    request: &Request,
    hung: Option<NodeNo>,
) -> Result<u64, &'static str> {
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
        if !others.iter().all(|to| Some(*to) == hung || health.is_absent(*from, *to)) {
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
    } else if losses(evidence, key).first().is_some_and(|loss| loss.at_ns <= end_ns) {
        Err("unverified")
    } else if start_ns < ready_ns + START_NS + link_ns
        || !(others.is_empty() || homes.iter().all(starts_calmly))
    {
        Err("new-cluster")
    } else if SERVICE_NS + link_ns > evidence.registers.timeout_ns {
        Err("short-timeout")
    } else {
        Ok(SERVICE_NS + link_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Disturbance;
    use crate::machine::ClientNo;
    use crate::observed::registers::Asked;

    const MS: u64 = 1_000_000;

    /// The verdict on a read at n1 that fails from 20,000 to 20,050 ms. Links take no time.
    fn verdict(change: impl FnOnce(&mut Observed)) -> &'static str {
        let (mut evidence, mut found) = (Observed::default(), Ledger::default());
        evidence.rules.detection_ns = 2_000 * MS;
        evidence.registers.homes = vec![NodeNo::first(3).collect()];
        evidence.registers.timeout_ns = 1_000 * MS;
        evidence.registers.requests = vec![Request {
            client: ClientNo(1),
            node: NodeNo(1),
            key: 0,
            asked: Asked::Read,
            ttl_ns: None,
            is_long: false,
            got: Got::Failed(503),
            start_ns: 20_000 * MS,
            end_ns: 20_050 * MS,
        }];
        change(&mut evidence);
        check(&evidence, &mut found);
        let cases = found.cases.keys().filter(|(check, _)| *check == PROGRESS);
        let exemption = cases.filter_map(|(_, exemption)| *exemption).next();
        assert_eq!(found.violations.is_empty(), exemption.is_some());
        exemption.unwrap_or("violation")
    }

    fn fault(what: Effect, node: u32, from_ms: u64, to_ms: u64) -> Disturbance {
        Disturbance { fault: what.on(NodeNo(node)), start_ns: from_ms * MS, end_ns: to_ms * MS }
    }

    #[test]
    fn a_fault_exempts_only_while_it_keeps_a_majority_from_voting() {
        let isolated = |node, from_ms| fault(Effect::Isolated, node, from_ms, 30_000);
        let restored = |node, at_ms| fault(Effect::RolledBack, node, 0, at_ms);
        for (faults, expected) in [
            (vec![], "violation"),
            (vec![isolated(3, 18_000)], "violation"),
            (vec![isolated(3, 18_001)], "replica-fault"),
            (vec![isolated(2, 10_000), isolated(3, 10_000)], "replica-fault"),
            (vec![isolated(3, 3_000)], "new-cluster"),
            (vec![isolated(3, 3_001)], "violation"),
            (vec![restored(2, 20_050)], "unverified"),
            (vec![restored(2, 20_051)], "violation"),
            (vec![restored(4, 10_000)], "violation"),
        ] {
            assert_eq!(verdict(|run| run.disturbances = faults.clone()), expected, "{faults:?}");
        }
    }

    #[test]
    fn a_request_waits_half_a_second_for_a_replica_that_hangs() {
        for (end_ms, second_hangs, is_late) in
            [(20_710, false, false), (20_711, false, true), (20_711, true, false)]
        {
            let (mut evidence, mut found) = (Observed::default(), Ledger::default());
            verdict(|run| evidence = run.clone());
            evidence.registers.requests[0].end_ns = end_ms * MS;
            evidence.disturbances.push(fault(Effect::Paused, 3, 20_010, 30_000));
            evidence
                .disturbances
                .extend(second_hangs.then(|| fault(Effect::Paused, 2, 20_010, 30_000)));
            check(&evidence, &mut found);
            assert_eq!(found.violations.iter().any(|(check, _)| *check == FAILOVER), is_late);
        }
    }

    #[test]
    fn each_other_exemption_has_its_edge() {
        for (at_ms, expected) in [
            (18_999, "violation"),
            (19_000, "rival-proposer"),
            (20_050, "rival-proposer"),
            (20_051, "violation"),
        ] {
            let what = Noted::Register(RegisterStep::Rival);
            let note = Note { at_ns: at_ms * MS, node: NodeNo(2), what };
            assert_eq!(verdict(|run| run.protocol.notes.push(note)), expected);
        }
        for (at_ms, expected) in [(2_999, "new-cluster"), (3_000, "violation")] {
            assert_eq!(verdict(|run| run.registers.requests[0].start_ns = at_ms * MS), expected);
        }
        for (timeout_ms, expected) in [(199, "short-timeout"), (200, "violation")] {
            assert_eq!(verdict(|run| run.registers.timeout_ns = timeout_ms * MS), expected);
        }
        assert_eq!(verdict(|run| run.registers.homes.clear()), "ring-change");
    }
}
