//! A bucket that is created during a run has one policy, and all its requests follow that.
//!
//! Exemption `copies-lost`: As many nodes lost data as acked the write, or one did for a read. They
//! may have forgotten the policy, or a write from before it. So a loss counts only until the
//! request has ended and the bucket is known to be created. It explains no wrong ETag of a bucket
//! that is not linearizable.
//!
//! Exemption `data-lost`: A node lost data after the write. This applies only to `policy-kept`.
//!
//! Exemption `short-timeout`: The write of `policy-settled` is linearizable, and has used up a
//! timeout of less than three WAN round trips. All nodes must still name one policy.

use std::collections::BTreeSet;

use crate::evidence::Evidence;
use crate::evidence::policies::{Request, What};
use crate::evidence::{Effect, Target};
use crate::machine::{Machine, NodeNo};
use crate::oracle::knowledge::disaster;
use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger, Violation};
use crate::plan::extras::Conflicts;

/// After healing, all nodes name one policy for a bucket, and it takes a write.
///
/// One more bucket can be created then.
const SETTLED: Check = Check::liveness(Invariant::Agreement, "policy-settled");
/// The response to each creation of a bucket agrees with the bucket's final policy.
const ONE_POLICY: Check = Check::safety(Invariant::Agreement, "one-policy");
/// A request that races the creation of its bucket follows the final policy.
///
/// It has an ETag exactly if that is linearizable, and no read misses an acked write there. A
/// bucket with an acked write from before its creation keeps siblings.
const RACE: Check = Check::safety(Invariant::Linearizability, "policy-race");
/// A write that was acked under an outdated policy ends up readable or quarantined.
const KEPT: Check = Check::safety(Invariant::Linearizability, "policy-kept");

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    for (bucket, settled) in &evidence.policies.finals {
        let requests = evidence.policies.requests.iter().filter(|one| one.bucket == *bucket);
        let requests: Vec<&Request> = requests.collect();
        let first_ns = requests.iter().map(|one| one.start_ns).min().unwrap_or(0);
        let report = |found: &mut Ledger, check: Check, text: String| {
            let explanation = format!("bucket {bucket} of the plan's creations: {text}.");
            let story = requests.iter().map(|one| told(one)).collect();
            found.report(Violation { story, ..Violation::new(check, explanation) });
        };
        found.count(SETTLED, evidence.policies.hurried.contains(bucket).then_some("short-timeout"));
        let policy = match settled {
            Ok(policy) => *policy,
            Err(why) => {
                report(found, SETTLED, format!("it is not settled after healing: {why}"));
                continue;
            }
        };
        for request in &requests {
            if let What::Written { key, has_etag: false, .. } = request.what
                && let Some(is_kept) = evidence.policies.kept.get(&(*bucket, key))
                && found.count(KEPT, may_be_lost(evidence, request).then_some("data-lost"))
                && !is_kept
            {
                report(found, KEPT, format!("it has dropped the write of {}", told(request)));
            }
            let Some((check, holds)) = verdict(request, policy, &requests) else { continue };
            let copies_lost = has_lost_copies(evidence, request, policy, &requests);
            // The case lasts until the final policy is read.
            let disaster = disaster::exemption(evidence, first_ns, u64::MAX);
            if found.count(check, disaster.or(copies_lost.then_some("copies-lost"))) && !holds {
                let text = format!("its policy is {policy:?}, which contradicts {}", told(request));
                report(found, check, text);
            }
        }
    }
}

/// The check that applies to `request`, and whether it holds if the final policy is `policy`.
fn verdict(request: &Request, policy: Conflicts, all: &[&Request]) -> Option<(Check, bool)> {
    let is_linearizable = policy == Conflicts::Linearizable;
    let begun = || all.iter().filter(|other| other.start_ns <= request.end_ns).map(|one| one.what);
    Some(match request.what {
        What::Created(told) | What::OtherPolicy(told) => (ONE_POLICY, told == policy),
        What::HasKeys => {
            (ONE_POLICY, begun().any(|what| matches!(what, What::Written { .. } | What::NotAcked)))
        }
        What::Written { has_etag, .. } => {
            let may_have_it = policy == Conflicts::Siblings
                || begun()
                    .any(|what| [What::Created(policy), What::Undecided(policy)].contains(&what));
            (RACE, may_have_it && has_etag == is_linearizable)
        }
        What::Found { has_etag, .. } => (RACE, has_etag == is_linearizable),
        What::Absent { key } if is_linearizable => {
            let mut ended = all.iter().filter(|other| other.end_ns < request.start_ns);
            (RACE, !ended.any(|one| matches!(one.what, What::Written { key: k, .. } if k == key)))
        }
        What::Absent { .. } | What::Undecided(_) | What::NotAcked => return None,
    })
}

/// True if a fault after the start of `write` may have taken its copies.
fn may_be_lost(evidence: &Evidence, write: &Request) -> bool {
    let takes_data = |what| {
        matches!(what, Effect::Damaged | Effect::RolledBack | Effect::SilentLoss)
            || matches!(what, Effect::Down | Effect::PowerLoss)
                && !evidence.policies.acks_after_sync
    };
    let mut later = evidence.disturbances.iter().filter(|d| d.end_ns >= write.start_ns);
    evidence.policies.removes_nodes || later.any(|d| takes_data(d.fault.what))
}

/// True if lost data can explain that `request` did not follow the final `policy`.
fn has_lost_copies(
    evidence: &Evidence,
    request: &Request,
    policy: Conflicts,
    all: &[&Request],
) -> bool {
    let copies = match (request.what, policy) {
        (What::Written { acks, .. }, Conflicts::Linearizable)
        | (What::Written { acks, has_etag: false, .. }, Conflicts::Lww) => acks.max(1),
        (What::Found { .. } | What::Absent { .. }, Conflicts::Linearizable) => 1,
        _ => return false,
    };
    let proofs = [What::Created(policy), What::OtherPolicy(policy)];
    let created = all.iter().find(|one| proofs.contains(&one.what));
    let until_ns = created.map_or(u64::MAX, |one| one.end_ns.max(request.end_ns));
    nodes_that_lost_data(evidence, until_ns) as u64 >= copies
}

fn nodes_that_lost_data(evidence: &Evidence, until_ns: u64) -> usize {
    let losses = evidence.disturbances.iter().filter_map(|d| {
        let Target::Machine(Machine::Node(node)) = d.fault.at else { return None };
        let removal = evidence.rings.removed.iter().find(|one| one.node == node);
        let lost_ns = match (d.fault.what, removal) {
            (Effect::Damaged, _) => d.start_ns,
            // The others do without a removed node before it hears of that.
            (Effect::RolledBack, Some(removal)) => d.end_ns.min(removal.from_ns),
            (Effect::RolledBack | Effect::SilentLoss, _) => d.end_ns,
            _ => return None,
        };
        (lost_ns <= until_ns).then_some(node)
    });
    losses.collect::<BTreeSet<NodeNo>>().len()
}

fn told(Request { node, what, start_ns, end_ns, .. }: &Request) -> String {
    format!("{} to {} at {node}: {what:?}", seconds(*start_ns), seconds(*end_ns))
}

#[cfg(test)]
mod tests {
    use super::Conflicts::{Linearizable, Lww, Siblings};
    use super::What::*;
    use super::*;
    use crate::evidence::policies::Policies;

    #[test]
    fn only_a_later_loss_exempts_a_dropped_write_of_an_outdated_policy() {
        for (is_kept, lost_ns, passes) in [(true, 9, true), (false, 9, false), (false, 10, true)] {
            let (node, what) = (NodeNo(1), Written { key: 1, has_etag: false, acks: 1 });
            let mut evidence = Evidence::default();
            evidence.policies.requests =
                vec![Request { bucket: 1, node, what, start_ns: 10, end_ns: 11 }];
            evidence.policies.finals = vec![(1, Ok(Linearizable))];
            evidence.policies.kept.insert((1, 1), is_kept);
            let fault = Effect::RolledBack.on(node);
            evidence.disturbances.push(crate::evidence::Disturbance {
                fault,
                start_ns: 0,
                end_ns: lost_ns,
            });
            let mut found = Ledger::default();
            check(&evidence, &mut found);
            assert_eq!(found.violations.is_empty(), passes, "{is_kept} {lost_ns}");
        }
    }

    #[test]
    fn a_loss_exempts_only_what_it_can_explain() {
        let written = |has_etag, acks| Written { key: 1, has_etag, acks };
        let found = |has_etag| Found { key: 1, has_etag };
        // The bucket is created at 10.
        for (policy, what, at_ns, lost_ns, passes) in [
            (Linearizable, written(false, 1), 20, 20, true),
            (Linearizable, written(false, 1), 20, 21, false),
            (Linearizable, written(false, 2), 20, 20, false),
            (Linearizable, found(false), 20, 20, true),
            (Linearizable, found(false), 20, 21, false),
            (Lww, written(false, 1), 5, 10, true),
            (Lww, written(false, 1), 5, 11, false),
            (Lww, written(true, 1), 20, 20, false),
            (Siblings, found(true), 20, 20, false),
        ] {
            let node = NodeNo(1);
            let request =
                |what, at_ns| Request { bucket: 1, node, what, start_ns: at_ns, end_ns: at_ns };
            let requests = vec![request(Created(policy), 10), request(what, at_ns)];
            let finals = vec![(1, Ok(policy))];
            let policies = Policies { requests, finals, ..Policies::default() };
            let mut evidence = Evidence { policies, ..Evidence::default() };
            let fault = Effect::RolledBack.on(node);
            evidence.disturbances =
                vec![crate::evidence::Disturbance { fault, start_ns: 0, end_ns: lost_ns }];
            let mut found = Ledger::default();
            check(&evidence, &mut found);
            assert_eq!(found.violations.is_empty(), passes, "{policy:?} {what:?} {lost_ns}");
        }
    }

    #[test]
    fn each_rule_has_its_edge() {
        let written = |has_etag| Written { key: 1, has_etag, acks: 1 };
        let created = Created(Linearizable);
        for (history, policy, passes) in [
            (
                &[created, Absent { key: 1 }, written(true), Absent { key: 2 }][..],
                Linearizable,
                true,
            ),
            (&[created, written(true), Absent { key: 1 }], Linearizable, false),
            (&[created, written(false)], Linearizable, false),
            (&[created, Found { key: 1, has_etag: false }], Linearizable, false),
            (&[created], Siblings, false),
            (&[Undecided(Lww), written(false), OtherPolicy(Lww)], Lww, true),
            (&[written(false), Created(Lww)], Lww, false),
            (&[NotAcked, HasKeys], Siblings, true),
            (&[HasKeys, NotAcked], Siblings, false),
        ] {
            let request = |(at, what): (u64, &What)| Request {
                bucket: 1,
                node: NodeNo(1),
                what: *what,
                start_ns: 2 * at,
                end_ns: 2 * at + 1,
            };
            let (requests, finals) =
                ((0..).zip(history).map(request).collect(), vec![(1, Ok(policy))]);
            let evidence = Evidence {
                policies: Policies { requests, finals, ..Policies::default() },
                ..Evidence::default()
            };
            let mut found = Ledger::default();
            check(&evidence, &mut found);
            assert_eq!(found.violations.is_empty(), passes, "{history:?}");
        }
    }
}
