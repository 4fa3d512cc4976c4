//! `availability`, `availability/latency`: a request that the plan marks succeeds, and in time.
//!
//! **Cases:** the requests that a [`Deadline`] marks, and whose timeouts allow for it. Each
//! operation of a batch is one. A listing is one, however many keys it covers. A run without a
//! contract also has the requests before which nothing was wrong for
//! [`Rules::recovery_ns`](crate::evidence::Rules::recovery_ns).
//!
//! **Violation:** a 5xx, a 408, a 429, a broken or refused connection, a client's timeout, or a
//! late response. Requests wait for each other, so each also gets the time of those that ran with
//! it. ([`refusals`](refusals) checks every other 4xx.)
//!
//! Exemption `too-few-to-search`: A sloppy DELETE or `*` must look for all values, and the nodes
//! that the plan lets fail may have acked one. Its batch or pipeline waits for it.

pub(super) mod backlog;
pub(super) mod checkup;
pub(super) mod crowd;
pub(super) mod fallbacks;
pub(super) mod health;
pub(super) mod may_stop;
pub(super) mod patch;
pub(super) mod placement;
pub(super) mod refusals;
pub(super) mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use self::placement::{Placement, Site, counts, datacenter, quorums};
use super::story::{Story, answer, request, seconds};
use super::{Check, Invariant, Ledger};
use crate::evidence::Evidence;
use crate::evidence::{Disturbance, Effect, Kind, Operation, Outcome};
use crate::machine::NodeNo;
use crate::plan::Level;
use crate::plan::deadlines::Deadline;

/// A request that the plan marks succeeds.
const AVAILABILITY: Check = Check::liveness(Invariant::Availability, "availability");
/// A marked request meets its deadline.
const LATENCY: Check = Check::liveness(Invariant::Availability, "latency");

const MS: u64 = 1_000_000;

/// The longest time for which a slow call makes a node avoid its peer.
const SLOW_FOR_MS: u64 = 60_000;

/// The most reads for one page of a listing, which passes over deleted keys.
const LISTING_ROUNDS: u64 = 8;

/// What a request is granted.
#[derive(Clone, Copy, Debug)]
struct Due {
    /// The time that it may take by itself, beside its wait.
    time_ns: u64,
    /// True if it has its quorums, but must fail since it cannot look for all values.
    has_too_few_to_search: bool,
}

/// Returns the number of responses whose time it checked.
pub(super) fn check(evidence: &Evidence, story: &Story<'_>, found: &mut Ledger) -> u64 {
    let (requests, mut timed) = (requests(evidence), 0);
    for together in &requests {
        let dues = together.iter().map(|op| due(evidence, op));
        let Some(dues) = dues.collect::<Option<Vec<Due>>>() else { continue };
        if dues.iter().any(|due| due.has_too_few_to_search) {
            found.count_many(AVAILABILITY, Some("too-few-to-search"), together.len() as u64);
            continue;
        }
        let longest_ns = dues.iter().map(|due| due.time_ns).max().unwrap_or(0);
        for op in together {
            let mut report = |check, what: String| {
                let without = evidence
                    .terms
                    .mark(op.node, op.start_ns)
                    .iter()
                    .flat_map(|mark| &mark.without)
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(", ");
                let why = match without.is_empty() {
                    true => "All nodes were well".to_owned(),
                    false => {
                        format!("Only {without} had a fault, and its level needs no such node")
                    }
                };
                let text = format!(
                    "{} ({}) began at {} and {what}. {why}.",
                    op.id,
                    request(op),
                    seconds(op.start_ns)
                );
                found.report(story.violation(check, op.key, vec![op.id], text));
            };
            let is_timed = matches!(op.outcome, Outcome::Got(_) | Outcome::Acked { .. })
                && !op.asked.lists_bucket();
            let took_ns = (op.end_ns - op.start_ns).saturating_sub(waits_ns(op));
            if has_failed(op) {
                report(
                    AVAILABILITY,
                    format!("failed at {}: {}", seconds(op.end_ns), answer(&op.outcome)),
                );
            } else if is_timed && took_ns > longest_ns {
                let overlaps =
                    |other: &&&Operation| other.start_ns < op.end_ns && other.end_ns > op.start_ns;
                let allowed_ns =
                    longest_ns * requests.iter().flatten().filter(overlaps).count() as u64;
                if took_ns > allowed_ns {
                    report(
                        LATENCY,
                        format!(
                            "took {}, with a deadline of {}",
                            seconds(took_ns),
                            seconds(allowed_ns)
                        ),
                    );
                }
            }
            found.count(AVAILABILITY, None);
            timed += u64::from(is_timed);
        }
    }
    found.count_many(LATENCY, None, timed);
    timed
}

/// The time that `op` may take by itself, beside its wait; `None`: it need not succeed.
pub(super) fn due_ns(evidence: &Evidence, op: &Operation) -> Option<u64> {
    due(evidence, op).filter(|due| !due.has_too_few_to_search).map(|due| due.time_ns)
}

/// What `op` is granted; `None`: it is no case.
fn due(evidence: &Evidence, op: &Operation) -> Option<Due> {
    let terms = &evidence.terms;
    let Some(mut mark) = terms.mark(op.node, op.start_ns) else {
        return Some(Due { time_ns: calm_ns(evidence, op)?, has_too_few_to_search: false });
    };
    let mut due = marked(evidence, op, mark)?;
    while terms.ns(mark.to_ms) < op.end_ns {
        mark = terms.mark(op.node, terms.ns(mark.to_ms))?;
        let next = marked(evidence, op, mark)?;
        due.time_ns = due.time_ns.max(next.time_ns);
        due.has_too_few_to_search |= next.has_too_few_to_search;
    }
    Some(due).filter(|due| due.time_ns <= op.asked.timeout_ns)
}

/// The node's clock measures a wait, and may be a tenth too slow.
const fn waits_ns(op: &Operation) -> u64 {
    op.asked.waits_ns + op.asked.waits_ns / 9
}

/// What `mark` grants `op`; `None`: it needs one of the nodes that fail.
fn marked(evidence: &Evidence, op: &Operation, mark: &Deadline) -> Option<Due> {
    let (placement, here) = (Placement::of(evidence, op), datacenter(evidence, op.node));
    let (serving, needed) = (placement.serving(here), placement.needed(evidence, op));
    let is_remote = |sites: &[&Site]| sites.iter().any(|site| site.datacenter != here);
    let wan_ms = |is_needed: bool| if is_needed { mark.wan_ms } else { 0 };
    let fails = |node: &NodeNo| mark.without.contains(node);
    let healthy = |site: &Site| {
        let lost = match op.asked.lists_bucket() {
            true => site.owners.iter().filter(|node| fails(node)).count(),
            false => site.replicas.iter().filter(|nodes| nodes.iter().any(fails)).count(),
        };
        site.replicas.len().saturating_sub(lost)
    };
    // A read of one replica has two storage nodes confirm the ring.
    let is_confirmed = |site: &Site, quorums: &[(usize, usize)]| {
        let witnesses = site.owners.intersection(&placement.stayers).filter(|node| !fails(node));
        quorums.iter().all(|(r, _)| *r > 1) || witnesses.count() >= site.owners.len().min(2)
    };
    let can_read = |site: &Site, quorums: &[(usize, usize)]| {
        (op.asked.sloppy || is_confirmed(site, quorums)) && healthy(site) >= site.enough(quorums)
    };
    // A search begins with a strict read. Each fallback that fails takes one more home replica.
    let can_search = |site: &Site, quorums: &[(usize, usize)]| {
        let failing = site.owners.iter().filter(|node| fails(node)).count();
        is_confirmed(site, quorums) && site.enough(quorums) + failing <= site.replicas.len()
    };
    let is_global = evidence.is_global(op);
    let own = |site: &Site| if is_global { Vec::new() } else { quorums(evidence, op, site) };
    if is_global && needed.iter().map(|site| healthy(site)).sum::<usize>() < op.asked.need.into() {
        return None;
    }

    // A read or PATCH with a token looks for its writes. Any storage node may have one as a hint.
    let searches = op.kind == Kind::Get && op.context_from.is_some();
    if searches && placement.owners.iter().any(fails) {
        return None;
    }
    let search_ms = u64::from(searches) * 3 * (mark.read_ms + wan_ms(placement.sites.len() > 1));

    if op.is_read() {
        needed.iter().all(|site| can_read(site, &own(site))).then_some(())?;
        let read_ms = mark.read_ms + wan_ms(is_remote(&needed)) + wan_ms(is_remote(&serving));
        let ms = search_ms + read_ms * if op.asked.listed { LISTING_ROUNDS } else { 1 };
        return Some(Due { time_ns: ms * MS, has_too_few_to_search: false });
    }

    let mut ms = search_ms + mark.write_ms + wan_ms(is_remote(&serving)) + wan_ms(needed.len() > 1);
    let mut has_too_few_to_search = false;
    if op.asked.reads.is_some() {
        let level = evidence.network.layout.as_ref().map_or(Level::All, |all| all.read_level);
        for site in &serving {
            let quorums = counts(&[Level::Quorum, level], site);
            if !can_read(site, &quorums) {
                return None;
            }
            has_too_few_to_search |= op.searches_fallbacks() && !can_search(site, &quorums);
        }
        if op.searches_fallbacks() {
            ms += mark.read_ms + wan_ms(is_remote(&serving));
        }
        ms += mark.read_ms + 2 * wan_ms(is_remote(&serving));
    }
    let mut needs_fallbacks = false;
    for site in needed {
        // A write is never forwarded twice, so it fails with the replica that gets it.
        let is_forwarded =
            site.factors.len() > 1 || !site.replicas.contains(&BTreeSet::from([op.node]));
        let is_trap = |nodes: &BTreeSet<NodeNo>| {
            nodes.iter().any(fails) && (mark.unnoticed || nodes.len() > 1)
        };
        // That is the first one that does not count as slow. Their order is known while the ring
        // stays.
        let passed_over =
            site.replicas.iter().take_while(|nodes| may_seem_slow(evidence, nodes, mark));
        let choices =
            if evidence.rings.seen.is_empty() { passed_over.count() + 1 } else { usize::MAX };
        let stands_in = |node: &&NodeNo| {
            op.asked.sloppy && !fails(node) && !(op.is_renewal() && **node == op.node)
        };
        let (homes, need) = (healthy(site), site.enough(&own(site)));
        let has_coordinator =
            homes > 0 || site.datacenter == here && !is_global && !placement.is_changing;
        if is_forwarded && site.replicas.iter().take(choices).any(is_trap)
            || !has_coordinator
            || homes + site.fallbacks.iter().filter(stands_in).count() < need
        {
            return None;
        }
        needs_fallbacks |= homes < need;
    }
    if needs_fallbacks {
        ms += mark.fallback_ms;
    }
    Some(Due { time_ns: ms * MS, has_too_few_to_search })
}

/// True if one of `nodes` fails in an earlier mark, so lately that others may still avoid it.
fn may_seem_slow(evidence: &Evidence, nodes: &BTreeSet<NodeNo>, mark: &Deadline) -> bool {
    evidence.terms.deadlines.iter().any(|earlier| {
        (earlier.to_ms..earlier.to_ms + SLOW_FOR_MS).contains(&mark.from_ms)
            && earlier.without.iter().any(|node| nodes.contains(node))
    })
}

/// The time of `op` in a run without a contract, if nothing at all has been wrong for a while.
fn calm_ns(evidence: &Evidence, op: &Operation) -> Option<u64> {
    let rules = evidence.rules;
    let from_ns = op.start_ns.saturating_sub(rules.recovery_ns);
    let is_wrong = |d: &Disturbance| {
        d.overlaps(from_ns, op.end_ns)
            && !matches!(d.fault.what, Effect::ClockWrong | Effect::DatagramsRough)
    };
    let is_limited = rules.tight || rules.in_flight_max < u64::MAX;
    if evidence.terms.named.is_some()
        || is_limited
        || evidence.disturbances.iter().any(is_wrong)
        || Placement::of(evidence, op).is_changing
    {
        return None;
    }
    let has_two_parts = op.asked.reads.is_some() || op.is_read() && op.context_from.is_some();
    let rounds = if op.asked.listed { LISTING_ROUNDS } else { 1 + u64::from(has_two_parts) };
    let due_ns = rules.answer_ns.saturating_add(rules.far_ns).saturating_mul(rounds);
    (rules.service_ns.saturating_mul(rounds) <= op.asked.timeout_ns).then_some(due_ns)
}

/// All requests in the order of their starts. Those of one batch or pipeline are together.
fn requests(evidence: &Evidence) -> Vec<Vec<&Operation>> {
    let mut groups: BTreeMap<_, Vec<&Operation>> = BTreeMap::new();
    for op in &evidence.history.ops {
        groups.entry((op.start_ns, op.client, op.asked.listed)).or_default().push(op);
    }
    for (_, keys) in groups.iter_mut().filter(|((.., is_listing), _)| *is_listing) {
        *keys = Vec::from_iter(keys.iter().copied().max_by_key(|op| (has_failed(op), op.end_ns)));
    }
    groups.into_values().collect()
}

fn has_failed(op: &Operation) -> bool {
    match op.outcome {
        Outcome::Got(_) | Outcome::Acked { .. } | Outcome::NextPage => false,
        Outcome::Refused { status } => status.is_none_or(|code| matches!(code, 408 | 429 | 500..)),
        Outcome::Unknown { .. } => true,
    }
}
