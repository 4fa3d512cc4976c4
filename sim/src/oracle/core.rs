//! A healthy core makes progress while other nodes stay out, and these catch up afterwards.
//!
//! **Violation:** the harness saw something undone after its bound. Lost and late packets extend
//! the bound by the time that they took.
//!
//! **Exemptions:** what the harness saw in the way, a restart by an operator, and a limit that the
//! plan lowers. None rests on the route of a request.

use super::steps::first_of;
use super::story::seconds;
use super::{Check, Ledger, Violation};
use crate::history::Effect;
use crate::observed::Observed;
use crate::observed::core::{Awaited, Core, LOSS_NS_MAX, Wait};
use crate::observed::network::Incident;

const SERVES: Check = Check::liveness(7, "core-serves");
const HINTS: Check = Check::liveness(9, "hint-time");
const REPAIR: Check = Check::liveness(3, "repair-time");
const SPLIT_ENDS: Check = Check::liveness(8, "split-ends");

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    let Some(core) = &evidence.core else { return };
    for wait in &core.waits {
        let check = match wait.what {
            Awaited::Response | Awaited::Vote => SERVES,
            Awaited::Hints => HINTS,
            Awaited::Repair => REPAIR,
            Awaited::Reunion => SPLIT_ENDS,
        };
        let at_ns = wait.undone.as_ref().map_or(wait.from_ns, |(at_ns, _)| *at_ns);
        let bound_ns = wait.bound_ns + lost_ns(evidence, wait, at_ns);
        if found.count(check, exemption(evidence, core, wait, at_ns))
            && let Some((_, missing)) = &wait.undone
            && at_ns > wait.from_ns + bound_ns
        {
            let explanation = format!(
                "at {}, {missing}. That was due within {} from {}. {}",
                seconds(at_ns),
                seconds(bound_ns),
                seconds(wait.from_ns),
                circumstances(core),
            );
            let (ops, story) = (Vec::new(), Vec::new());
            found.report(
                check,
                Violation { point: check.point, key: None, ops, explanation, story },
            );
        }
    }
}

/// A sentence about the phase, for a violation.
pub(super) fn circumstances(core: &Core) -> String {
    let outside: Vec<String> = core.outside.iter().map(ToString::to_string).collect();
    let (from, until) = (seconds(core.from_ns), seconds(core.until_ns));
    format!(
        "From {from} on, the only fault was the outage of {}, until {until}.",
        outside.join(", ")
    )
}

fn exemption(evidence: &Observed, core: &Core, wait: &Wait, to_ns: u64) -> Option<&'static str> {
    let since_ns = wait.from_ns.saturating_sub(evidence.rules.recovery_ns);
    let is_restarted = wait.nodes.iter().any(|node| {
        let mut faults = evidence.disturbances.iter().filter(|d| d.fault.silences((*node).into()));
        faults.any(|d| {
            d.end_ns != core.until_ns && d.end_ns > core.from_ns && d.overlaps(since_ns, to_ns)
        })
    });
    let is_limited = wait.what != Awaited::Reunion
        && wait.nodes.iter().any(|node| {
            evidence.limit_reached(*node, wait.from_ns, to_ns)
                || evidence.network.has(Incident::UnverifiedBytes(*node), wait.from_ns, to_ns)
        });
    // A replica that lost its votes needs a helper from each majority.
    let lacks_votes = wait.what == Awaited::Vote
        && wait.nodes.iter().any(|node| {
            let losses = [Effect::RolledBack, Effect::SilentLoss, Effect::Damaged]
                .map(|what| what.on(*node));
            evidence.disturbances.iter().any(|d| losses.contains(&d.fault))
        });
    wait.obstacle.or(first_of([
        (is_restarted, "node-fault"),
        (lacks_votes, "unverified"),
        (is_limited, "limit-reached"),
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
