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
    } else if losses(evidence, key).first().is_some_and(|loss| loss.at_ns <= end_ns) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Disturbance, Effect};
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
        let exemption = found.cases.keys().find_map(|(_, exemption)| *exemption);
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
