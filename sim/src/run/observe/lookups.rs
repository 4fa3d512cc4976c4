//! Finds the times in which a node needed DNS, and a fault hit its lookups.
//!
//! A node needs DNS once it has moved or got another directory, until it has found its peers again.
//! Its links count as bad from such a lookup until the next one. Other lookups excuse nothing.

use starling_world::trace::{Event, Trace};

use crate::events::{match_event, node, world};
use crate::history::{Disturbance, Effect};
use crate::observed::Observed;
use crate::observed::network::Incident;
use crate::plan::Scenario;

/// From the end of a lookup to the next one: a pause and a tick of 1 s each, by a slow clock.
const RETRY_NS: u64 = 2_300_000_000;
/// A node that has served for so long with good DNS has found its peers, and saved their addresses.
const SETTLED_NS: u64 = 5_000_000_000;

pub(super) fn read(plan: &Scenario, trace: &Trace, observed: &mut Observed) {
    if plan.extras.names.is_none() {
        return;
    }
    let disturbances = &mut observed.evidence.disturbances;
    for node in plan.node_numbers() {
        let losses = [Effect::RolledBack.on(node), Effect::SilentLoss.on(node)];
        let losses = disturbances.iter().filter(|d| losses.contains(&d.fault));
        let replaced_ns: Vec<u64> = losses.map(|d| d.end_ns).collect();
        let events = trace.events().filter(|event| event.process.machine.number() == node.0);
        for (start_ns, end_ns) in waits(events, &replaced_ns, plan.nodes[node.index()].proxy) {
            observed.network.add(Incident::AwaitsDns(node), start_ns, end_ns);
            for peer in plan.node_numbers().into_iter().filter(|peer| *peer != node) {
                for (from, to) in [(node, peer), (peer, node)] {
                    let fault = Effect::LinkBad.on_link(from, to);
                    disturbances.push(Disturbance { fault, start_ns, end_ns });
                }
            }
        }
    }
    disturbances.sort_by_key(|d| (d.start_ns, d.end_ns));
}

/// The waits of one node, which got another directory at the times `replaced_ns`.
fn waits<'a>(
    events: impl Iterator<Item = &'a Event>,
    replaced_ns: &[u64],
    is_proxy: bool,
) -> Vec<(u64, u64)> {
    let mut waits: Vec<(u64, u64)> = Vec::new();
    let (mut needs_dns, mut started_ns) = (false, 0);
    let mut serves = false;
    // `None` while no process runs.
    let mut undisturbed_since_ns = None;
    for event in events {
        let at_ns = event.at_ns;
        if serves && undisturbed_since_ns.is_some_and(|since_ns| at_ns > since_ns + SETTLED_NS) {
            needs_dns = false;
        }
        let mut lookup_ns = None;
        match_event!(event.packed(), {
            world::AddressChanged => needs_dns = true,
            world::ProcessStart => {
                needs_dns |= replaced_ns.iter().any(|ns| (started_ns + 1..=at_ns).contains(ns));
                (started_ns, undisturbed_since_ns) = (at_ns, Some(at_ns));
                serves = is_proxy;
            },
            // This is the last step of a storage node's start.
            node::EpochsReserved if !serves => {
                (serves, undisturbed_since_ns) = (true, undisturbed_since_ns.max(Some(at_ns)));
            },
            world::ProcessResume => undisturbed_since_ns = Some(at_ns),
            world::ProcessPause | world::ProcessExit | world::ProcessKill | world::PowerLoss => {
                undisturbed_since_ns = None;
            },
            world::LookupFailed | world::LookupStale => lookup_ns = Some(0),
            world::LookupDelayed { ms } => lookup_ns = Some(ms * 1_000_000),
            _ => {},
        });
        let Some(lookup_ns) = lookup_ns.filter(|_| needs_dns) else { continue };
        let end_ns = at_ns + lookup_ns + RETRY_NS;
        undisturbed_since_ns = undisturbed_since_ns.max(Some(end_ns));
        match waits.last_mut() {
            Some((_, last_ns)) if at_ns <= *last_ns => *last_ns = end_ns.max(*last_ns),
            Some(_) | None => waits.push((at_ns, end_ns)),
        }
    }
    waits
}

#[cfg(test)]
mod tests {
    use starling_world::process::ProcessId;

    use super::*;

    const MS: u64 = 1_000_000;
    const MOVE: &str = world::AddressChanged::NAME;
    const START: &str = world::ProcessStart::NAME;
    const SERVE: &str = node::EpochsReserved::NAME;
    const KILL: &str = world::ProcessKill::NAME;
    const FAIL: &str = world::LookupFailed::NAME;
    const SLOW: &str = world::LookupDelayed::NAME;

    /// A slow lookup takes 7 s.
    fn waits_ms(story: &[(u64, &'static str)], replaced_ns: &[u64]) -> Vec<(u64, u64)> {
        let process = ProcessId::HARNESS;
        let event = |&(ms, kind)| Event { at_ns: ms * MS, process, kind, a: 7_000, b: 0 };
        let events: Vec<Event> = story.iter().map(event).collect();
        waits(events.iter(), replaced_ns, false)
            .iter()
            .map(|(from, to)| (from / MS, to / MS))
            .collect()
    }

    #[test]
    fn a_restart_needs_dns_only_after_a_move_or_with_another_directory() {
        assert_eq!(waits_ms(&[(10, START), (20, FAIL)], &[]), []);
        assert_eq!(waits_ms(&[(10, START), (20, FAIL)], &[30 * MS]), []);
        assert_eq!(waits_ms(&[(10, START), (20, FAIL)], &[10 * MS]), [(20, 2_320)]);
        assert_eq!(waits_ms(&[(0, MOVE), (10, START), (20, SLOW)], &[]), [(20, 9_320)]);
    }

    #[test]
    fn a_node_that_has_settled_needs_no_dns() {
        assert_eq!(
            waits_ms(&[(0, MOVE), (0, START), (0, SERVE), (5_000, FAIL)], &[]),
            [(5_000, 7_300)]
        );
        assert_eq!(waits_ms(&[(0, MOVE), (0, START), (0, SERVE), (5_001, FAIL)], &[]), []);
        assert_eq!(waits_ms(&[(0, MOVE), (0, START), (5_001, FAIL)], &[]), [(5_001, 7_301)]);
        let killed_at = |ms| {
            waits_ms(
                &[(0, MOVE), (0, START), (0, SERVE), (ms, KILL), (9_000, START), (9_000, FAIL)],
                &[],
            )
        };
        assert_eq!(killed_at(5_000), [(9_000, 11_300)]);
        assert_eq!(killed_at(5_001), []);
    }
}
