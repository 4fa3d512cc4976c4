//! When a node cannot know that the ring has changed: it is on a replaced directory, and hears no
//! node that has a newer ring. It then acts on the ring that it knows, or on the first one.

use crate::history::{Disturbance, Effect, Held};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;

/// The number of the ring with which a cluster is founded.
const FIRST_RING: u64 = 1;

/// A link that works again, or a node that resumes, is heard within this time.
const GOSSIP_NS: u64 = 3_000_000_000;
/// A node that starts tells its ring at once, so within this time.
const START_NS: u64 = 200_000_000;

/// True if the node took this replica on a replaced directory and by an outdated ring, and a fault
/// was between it and each node with a newer one.
pub(super) fn is_unaware(evidence: &Observed, held: &Held) -> bool {
    let Held { node, from_ns, to_ns, .. } = *held;
    // A replica of the first ring counts from the start of the process, which first listens.
    let first = evidence.rings.taken.iter().filter(|t| t.node == node && t.number == FIRST_RING);
    let at_ns = first.map(|t| t.at_ns).find(|ns| (from_ns..to_ns.unwrap_or(0)).contains(ns));
    let at_ns = at_ns.unwrap_or(from_ns);
    let Some(replaced_ns) = replaced_ns(evidence, node, at_ns) else { return false };
    // When it took its ring, if it had none in the directory.
    let taken = evidence.rings.taken.iter().filter(|taken| taken.node == node);
    let chosen_ns = taken.map(|taken| taken.at_ns).rfind(|ns| (replaced_ns..=at_ns).contains(ns));
    let chosen_ns = chosen_ns.unwrap_or(at_ns);
    let own = ring_of(evidence, node, at_ns);
    let is_hidden = |other: NodeNo| {
        let ends = (Machine::Node(other), Machine::Node(node));
        let hides = |d: &Disturbance| {
            d.fault.silences(ends.0)
                || d.fault.isolated() == Some(ends.1)
                || d.fault
                    .broken_link()
                    .is_some_and(|link| link == ends || link == (ends.1, ends.0))
        };
        evidence.disturbances.iter().filter(|d| hides(d)).any(|d| {
            let is_down = matches!(d.fault.what, Effect::Down | Effect::PowerLoss);
            d.overlaps(chosen_ns.saturating_sub(if is_down { START_NS } else { GOSSIP_NS }), at_ns)
        })
    };
    let mut earlier = evidence.rings.taken.iter().filter(|taken| taken.at_ns <= at_ns);
    let others = NodeNo::first(evidence.datacenters.len());
    earlier.any(|taken| taken.number > own)
        && others.filter(|other| ring_of(evidence, *other, at_ns) > own).all(is_hidden)
}

/// When `node` last got another directory, up to `at_ns`.
fn replaced_ns(evidence: &Observed, node: NodeNo, at_ns: u64) -> Option<u64> {
    let faults = [Effect::RolledBack.on(node), Effect::SilentLoss.on(node)];
    let replaced = evidence.disturbances.iter().filter(|d| faults.contains(&d.fault));
    replaced.map(|d| d.end_ns).filter(|end_ns| *end_ns <= at_ns).max()
}

/// The newest ring that `node` has taken on the directory that it has at `at_ns`.
fn ring_of(evidence: &Observed, node: NodeNo, at_ns: u64) -> u64 {
    let since = replaced_ns(evidence, node, at_ns).unwrap_or(0)..=at_ns;
    let own = evidence.rings.taken.iter().filter(|t| t.node == node && since.contains(&t.at_ns));
    own.map(|taken| taken.number).fold(FIRST_RING, u64::max)
}
