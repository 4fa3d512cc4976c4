//! `availability/waiting-read`: a write wakes the reads that wait for one.
//!
//! **Cases:** reads with `wait` that got a response, and before whose end an acked write began that
//! their token cannot cover. Without a token: of a key whose values have all stayed so far.
//!
//! **Violation:** the read ends later than [`WAKE_NS`] and its service time after the ack, be it
//! with the write or with "nothing new".
//!
//! **Exemptions:** a read watches one home replica, which hears of nothing while it is cut off. So
//! each call that may carry the write there and to the reader must work. Replicas may also have
//! forgotten the write (`forgotten`), or the wait may end before the bound (`short-wait`).

use std::collections::BTreeSet;

use super::availability::health::Faults;
use super::availability::placement::{Placement, datacenter};
use super::availability::{Exemption, route};
use super::knowledge::{Attempt, Item, KeyView, Known};
use super::story::{Story, seconds};
use super::{Check, Ledger};
use crate::history::{Operation, Outcome};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::network::Incident;

const WAITING_READ: Check = Check::liveness(7, "waiting-read");

/// The time in which a write wakes a request, without the links.
const WAKE_NS: u64 = 500_000_000;

/// Link crossings from the coordinator to the reader's node, which may have to connect first.
const CROSSINGS: u64 = 10;

pub(super) fn check(
    evidence: &Observed,
    view: &KeyView<'_>,
    ops: &[&Operation],
    story: &Story<'_>,
    found: &mut Ledger,
) {
    let mut faults = None;
    for read in ops.iter().filter(|op| op.asked.waits_ns > 0 && !op.asked.listed) {
        let stays = |write: &Attempt<'_>| {
            let may_go = write.item == Item::Deleted || write.op.asked.ttl_ns.is_some();
            write.op.start_ns > read.end_ns || !may_go
        };
        let sent = match (&read.outcome, read.context_from) {
            (Outcome::Got(_) | Outcome::Refused { status: Some(304) }, Some(from)) => {
                view.token(from)
            }
            (Outcome::Got(_), None)
                if view.renewals.is_empty() && view.attempts.iter().all(stays) =>
            {
                Known::default()
            }
            _ => continue,
        };
        let faults = faults.get_or_insert_with(|| Faults::new(evidence));
        let news = view.attempts.iter().enumerate().filter(|(at, write)| {
            write.op.is_acked() && write.op.start_ns <= read.end_ns && !sent.may.contains(*at)
        });
        // The earliest bound counts, and `Ok` is less than `Err`.
        let bounds = news.map(|(_, write)| (due_ns(faults, write, read), write.op));
        let Some((due_ns, write)) = bounds.min_by_key(|(due_ns, _)| *due_ns) else { continue };
        found.count(WAITING_READ, due_ns.err());
        if due_ns.is_ok_and(|due_ns| due_ns < read.end_ns) {
            let explanation = format!(
                "{} waited for a write until {}. {} is one, and was acked at {}. The home replicas \
                 were reachable since.",
                read.id,
                seconds(read.end_ns),
                write.id,
                seconds(write.end_ns),
            );
            let ops = vec![read.id, write.id];
            found.report(WAITING_READ, story.violation(7, view.key, ops, explanation));
        }
    }
}

/// When `read` must have ended because of `write`.
fn due_ns(faults: &Faults<'_>, write: &Attempt<'_>, read: &Operation) -> Result<u64, Exemption> {
    let from_ns = write.op.start_ns.min(read.start_ns);
    let health = faults.between(from_ns, read.end_ns);
    let evidence = health.evidence;
    let is_since = |at_ns: &u64| (from_ns..=read.end_ns).contains(at_ns);
    let is_collected = evidence.collected.iter().any(|(key, at)| *key == read.key && is_since(at));
    if !write.acked || is_collected || write.dropped_ns.iter().any(is_since) {
        return Err("forgotten");
    }
    let mut homes: BTreeSet<NodeNo> = BTreeSet::new();
    for op in [write.op, read] {
        let both = Operation { start_ns: from_ns, end_ns: read.end_ns, ..op.clone() };
        let placement = Placement::of(evidence, &both);
        let sites = placement.serving(datacenter(evidence, op.node));
        homes.extend(sites.iter().flat_map(|site| site.holders()));
    }
    health.contact(write.op)?;
    let is_local = homes.contains(&read.node) && evidence.rings.seen.is_empty();
    if !is_local && evidence.network.layout.as_ref().is_some_and(|layout| layout.refuses_watches) {
        return Err("limit-reached");
    }
    let mut slowest_ns = 0;
    for &home in &homes {
        if health.is_damaged(home) {
            return Err("unverified");
        }
        if health.has(Incident::Background(home)) || health.has(Incident::UnverifiedBytes(home)) {
            return Err("limit-reached");
        }
        for &caller in homes.iter().chain([&write.op.node, &read.node]) {
            health.call(caller, home)?;
            slowest_ns = slowest_ns.max(health.delay_ns(caller.into(), home.into()));
        }
    }
    let service_ns = route::cost(faults.during(read), read)?.service_ns(evidence, read);
    let woken_ns = write.op.end_ns.max(read.start_ns) + WAKE_NS + CROSSINGS * slowest_ns;
    let due_ns = woken_ns.saturating_add(service_ns);
    let last_ns = read.end_ns.max(read.start_ns + read.asked.waits_ns);
    if due_ns < last_ns { Ok(due_ns) } else { Err("short-wait") }
}
