//! `linearizability/etag-floor`: ETags keep rising from an export to an import.
//!
//! **Violation:** the floor of an export is below an ETag that its key had before, deleted or not.
//! Or a write of any key gets an ETag that is not above one that was imported before.
//!
//! **Cases:** each export, each import, and each acked write after an import.
//!
//! **Exemptions:** those of `linearizability`, to the end of the run.

use super::promise_ends;
use crate::evidence::Evidence;
use crate::evidence::registers::{Floor, Got, Request};
use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger};

/// ETags keep rising from an export to an import, and after it.
const ETAG_FLOOR: Check = Check::safety(Invariant::Linearizability, "etag-floor");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let (requests, floors) = (&evidence.registers.requests, &evidence.registers.floors);
    let mut judge = |key: usize, at_ns: u64, problem: Option<String>| {
        let ended = promise_ends(evidence, key).filter(|(until_ns, _)| *until_ns <= at_ns);
        if let (true, Some(problem)) = (found.count(ETAG_FLOOR, ended.map(|(_, why)| why)), problem)
        {
            let explanation = format!("register {key}, at {}: {problem}.", seconds(at_ns));
            found.report_at(ETAG_FLOOR, at_ns, explanation);
        }
    };
    let too_low = |written: u64, imported: u64| {
        (written <= imported)
            .then(|| format!("a write got the ETag {written}, after {imported} was imported"))
    };
    let mut imports = Vec::new();
    for floor in floors {
        match *floor {
            Floor::Exported { key, etag, start_ns, end_ns } => {
                let before = requests.iter().filter(|one| one.key == key && one.end_ns < start_ns);
                let higher = before.filter_map(etag_of).max().filter(|highest| *highest > etag);
                let problem =
                    |had| format!("an export has the floor {etag}, and the key had {had}");
                judge(key, end_ns, higher.map(problem));
            }
            Floor::Imported { key, etag, written, end_ns } => {
                imports.push((end_ns, etag));
                judge(key, end_ns, written.and_then(|written| too_low(written, etag)));
            }
        }
    }
    for request in requests {
        let before = imports.iter().filter(|(end_ns, _)| *end_ns < request.start_ns);
        if let (Got::Written(Some(written)), Some(etag)) =
            (request.got, before.map(|(_, etag)| *etag).max())
        {
            judge(request.key, request.end_ns, too_low(written, etag));
        }
    }
}

fn etag_of(request: &Request) -> Option<u64> {
    match request.got {
        Got::Value(seen) => seen.map(|seen| seen.etag),
        Got::Written(etag) => etag,
        Got::Unmet | Got::Failed(_) | Got::Unknown(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::registers::{Asked, If};
    use crate::evidence::{Disturbance, Effect};
    use crate::machine::{ClientNo, NodeNo};

    /// One write gets the ETag 10, from 100 to 200 ns. A replica may lose its data unnoticed.
    fn passes(floor: Floor, lost_ns: Option<u64>) -> bool {
        let mut evidence = Evidence::default();
        evidence.registers.requests = vec![Request {
            client: ClientNo(1),
            node: NodeNo(1),
            key: 0,
            asked: Asked::Put(If::Always, 1),
            ttl_ns: None,
            is_long: false,
            got: Got::Written(Some(10)),
            start_ns: 100,
            end_ns: 200,
        }];
        (evidence.registers.floors, evidence.registers.replicas) = (vec![floor], 3);
        let fault = Effect::SilentLoss.on(NodeNo(1));
        let loss = lost_ns.map(|end_ns| Disturbance { fault, start_ns: 0, end_ns });
        evidence.disturbances.extend(loss);
        let mut found = Ledger::default();
        check(&evidence, &mut found);
        found.violations.is_empty()
    }

    #[test]
    fn an_export_covers_the_etags_before_it() {
        for (etag, start_ns, expected) in [(10, 201, true), (9, 201, false), (9, 200, true)] {
            let floor = Floor::Exported { key: 0, etag, start_ns, end_ns: 300 };
            assert_eq!(passes(floor, None), expected, "{floor:?}");
        }
    }

    #[test]
    fn writes_after_an_import_are_above_it_until_data_is_lost() {
        for (etag, written, end_ns, lost_ns, expected) in [
            (9, Some(10), 99, None, true),
            (9, Some(9), 99, None, false),
            (10, None, 99, None, false),
            (10, None, 100, None, true),
            (10, None, 99, Some(200), true),
            (10, None, 99, Some(201), false),
        ] {
            let floor = Floor::Imported { key: 1, etag, written, end_ns };
            assert_eq!(passes(floor, lost_ns), expected, "{floor:?} {lost_ns:?}");
        }
    }
}
