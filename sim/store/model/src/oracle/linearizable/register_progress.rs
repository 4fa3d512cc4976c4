//! The liveness of a linearizable bucket.

use crate::evidence::Evidence;
use crate::evidence::registers::{Got, Request};
use crate::machine::NodeNo;
use crate::oracle::story::seconds;
use crate::oracle::{Check, Invariant, Ledger};
use crate::plan::incidents::Failure;

/// A marked request for a linearizable key succeeds in time while a majority is well.
///
/// It gets 500 ms, or 200 ms and 24 link delays, once the other replicas have been silent for 2 s.
/// No request is marked in a plan with ring changes or rival proposers.
const PROGRESS: Check = Check::liveness(Invariant::Availability, "register-progress");
/// A replica that hangs or is cut off delays a marked linearizable request by 500 ms at most.
const FAILOVER: Check = Check::liveness(Invariant::Availability, "register-failover");
/// After healing, each linearizable key can be read and replaced.
const HEALED: Check = Check::liveness(Invariant::Availability, "register-healed");
/// Deletes and failed writes of linearizable keys leave no state. One run in four waits for that.
const COLLECTED: Check = Check::liveness(Invariant::Convergence, "registers-collected");

/// The time of a request beside its links, and the time that a new cluster needs before it votes.
const SERVICE_NS: u64 = 200_000_000;
const START_NS: u64 = 3_000_000_000;
/// The time in which a node gives up on a silent proposer.
const FAILOVER_NS: u64 = 500_000_000;
/// Link crossings of a request that reads, is forwarded, waits for one batch and runs both phases.
const CROSSINGS: u64 = 24;

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    let registers = &evidence.registers;
    let mut report = |check: Check, problem: Option<String>| {
        found.count(check, None);
        if let Some(explanation) = problem {
            found.report_words(check, explanation);
        }
    };
    let terms = &evidence.terms;
    for request in registers.requests.iter().filter(|request| !request.is_long) {
        let Request { key, node, asked, got, start_ns, end_ns, .. } = *request;
        let Some((service_ns, unnoticed)) = marked(evidence, request) else { continue };
        let what = || format!("register {key}: {asked:?} at {node} at {}", seconds(start_ns));
        let mut silences = terms.incidents.iter().filter(|one| {
            one.how == Failure::Silent && one.nodes.len() == 1 && one.steady == one.span
        });
        if unnoticed.is_empty() {
            let has_failed = matches!(got, Got::Failed(_) | Got::Unknown(_))
                || end_ns - start_ns > service_ns.max(FAILOVER_NS);
            report(
                PROGRESS,
                has_failed.then(|| {
                    format!(
                        "{} got {got:?} at {}, with a healthy majority.",
                        what(),
                        seconds(end_ns)
                    )
                }),
            );
        } else if let Some(silence) = silences.find(|one| {
            one.nodes.iter().eq(&unnoticed)
                && (terms.ns(one.span.start)..terms.ns(one.span.end)).contains(&end_ns)
        }) {
            let due_ns = start_ns.max(terms.ns(silence.span.start)) + FAILOVER_NS + service_ns;
            report(
                FAILOVER,
                (end_ns > due_ns).then(|| {
                    format!("{} waited for {} until {}.", what(), unnoticed[0], seconds(end_ns))
                }),
            );
        }
    }
    if let Some(key) = &registers.unhealed {
        let problem = key.as_ref().map(|key| format!("after healing, {key} cannot be replaced."));
        report(HEALED, problem);
    }
    if let Some(key) = &registers.uncollected {
        report(COLLECTED, key.as_ref().map(|key| format!("{key} is never collected.")));
    }
}

/// The time that `request` needs if the plan marks it, and its replicas that may fail unnoticed.
fn marked(evidence: &Evidence, request: &Request) -> Option<(u64, Vec<NodeNo>)> {
    let Evidence { terms, registers, network, .. } = evidence;
    let (mark, homes) =
        (terms.mark(request.node, request.start_ns)?, registers.homes.get(request.key)?);
    let (failing, healthy): (Vec<NodeNo>, Vec<NodeNo>) =
        homes.iter().partition(|home| mark.without.contains(home));
    let links = healthy
        .iter()
        .chain([&request.node])
        .flat_map(|from| homes.iter().map(move |to| (*from, *to)));
    let layout = network.layout.as_ref()?;
    let links_ns =
        CROSSINGS * links.map(|(from, to)| layout.delay_ns(from.into(), to.into())).max()?;
    // A new cluster needs all its replicas once.
    let voting_ns =
        terms.ns(terms.deadlines.iter().map(|one| one.from_ms).min()?) + START_NS + links_ns;
    let votes = voting_ns <= request.start_ns
        && terms.incidents.iter().all(|one| voting_ns <= terms.ns(one.span.start));
    let has_time = terms
        .mark(request.node, request.end_ns)
        .is_some_and(|last| last.without == mark.without && (mark.unnoticed || !last.unnoticed))
        && SERVICE_NS + links_ns <= registers.timeout_ns;
    (votes && has_time && !terms.has_rivals && healthy.len() > failing.len())
        .then(|| (SERVICE_NS + links_ns, if mark.unnoticed { failing } else { Vec::new() }))
}
