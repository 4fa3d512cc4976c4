//! Finds the times in which two nodes could not find each other.
//!
//! A node loses the addresses of its peers with its directory, and that of one which moves and has
//! no name to look up. If neither of two nodes has the other's, a third one must tell them, such as
//! a seed. If all such nodes have faults, the link of the two counts as bad. That ends when one
//! hears the other, or when they have had an undisturbed common peer for [`FOUND_NS`].

use std::collections::BTreeMap;
use std::ops::Range;

use starling_world::trace::Trace;

use crate::events::{Words, match_event, node, world};
use crate::history::{Disturbance, Effect};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::observed::network::Incident;
use crate::plan::Scenario;

/// The time in which a third node brings two together: lookups, and the claims to their names.
const FOUND_NS: u64 = 10_000_000_000;
/// The time in which a node that serves saves an address.
const SAVED_NS: u64 = 1_500_000_000;

/// What changes the addresses that a node has, or its own.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// It advertises another IP address.
    Moved,
    /// It got another directory.
    Replaced,
    Heard(NodeNo),
    /// Its process has finished its start.
    Serves,
    Ended,
}

/// The time of a change, and its node.
type Entry = (u64, NodeNo, Change);

pub(super) fn read(plan: &Scenario, trace: &Trace, observed: &mut Observed) {
    let (story, faults) = story_and_faults(plan, trace, observed);
    let run_end_ns = trace.events().last().map_or(0, |event| event.at_ns);
    let all = pairs_apart(plan, &story, run_end_ns);
    for (&[one, other], spans) in &all {
        for span in spans {
            let is_in_touch = |pair: [NodeNo; 2]| {
                let mut gaps = all.get(&pair).into_iter().flatten();
                pair[0] != pair[1] && gaps.all(|gap| gap.end <= span.start || span.end <= gap.start)
            };
            let mut end_ns = span.end;
            for third in plan.node_numbers() {
                if is_in_touch([one, third]) && is_in_touch([other, third]) {
                    end_ns = end_ns.min(excused_ns(&faults, [one, other], third, span));
                }
            }
            if span.start < end_ns {
                let (fault, start_ns) = (Effect::LinkBad.on_link(one, other), span.start);
                observed.evidence.disturbances.push(Disturbance { fault, start_ns, end_ns });
                observed.network.add(Incident::NoAddress(one, other), start_ns, end_ns);
            }
        }
    }
    observed.evidence.disturbances.sort_by_key(|d| (d.start_ns, d.end_ns));
}

/// The times in which two nodes were [`apart`], with each pair in both orders.
fn pairs_apart(
    plan: &Scenario,
    story: &[Entry],
    end_ns: u64,
) -> BTreeMap<[NodeNo; 2], Vec<Range<u64>>> {
    let is_seed_of = |node: NodeNo, seed: NodeNo| match &plan.founding {
        _ if plan.nodes[node.index()].spare => plan.owners().contains(&seed),
        Some(founding) => founding.seeds.contains(&seed),
        None => !plan.nodes[seed.index()].spare,
    };
    let is_proxy = |node: NodeNo| plan.nodes[node.index()].proxy;
    let mut all = BTreeMap::new();
    let losses = story.iter().filter(|(.., what)| matches!(what, Change::Moved | Change::Replaced));
    for &(_, one, _) in losses {
        for other in plan.node_numbers() {
            if one != other && !is_seed_of(one, other) && !is_seed_of(other, one) {
                let spans = apart(story, [one, other], is_proxy, end_ns);
                all.insert([other, one], spans.clone());
                all.insert([one, other], spans);
            }
        }
    }
    all
}

/// All changes and faults, in order. A fault that hits a lookup isolates its node from the seeds.
fn story_and_faults(
    plan: &Scenario,
    trace: &Trace,
    observed: &Observed,
) -> (Vec<Entry>, Vec<Disturbance>) {
    let words = Words::new(plan, &[]);
    let has_no_names = plan.extras.names.is_some_and(|names| names.advertise_address);
    let (mut story, mut faults) = (Vec::new(), observed.disturbances.clone());
    let is_of_node = |number: u32| (1..=plan.nodes.len()).contains(&(number as usize));
    for event in trace.events().filter(|event| is_of_node(event.process.machine.number())) {
        let (at_ns, node) = (event.at_ns, NodeNo(event.process.machine.number()));
        let isolated = |ms: u64| Disturbance {
            fault: Effect::Isolated.on(node),
            start_ns: at_ns,
            end_ns: at_ns + ms * 1_000_000,
        };
        match_event!(event.packed(), {
            world::AddressChanged if has_no_names => story.push((at_ns, node, Change::Moved)),
            node::MemberUp { member } => {
                story.extend(words.nodes.get(&member.0).map(|up| (at_ns, node, Change::Heard(*up))));
            },
            node::EpochsReserved => story.push((at_ns, node, Change::Serves)),
            world::ProcessExit | world::ProcessKill | world::PowerLoss => {
                story.push((at_ns, node, Change::Ended));
            },
            world::LookupFailed | world::LookupStale => faults.push(isolated(0)),
            world::LookupDelayed { ms } => faults.push(isolated(ms)),
            _ => {},
        });
    }
    for node in plan.node_numbers() {
        let replaced = observed.replacements(node).filter(|d| !observed.is_removal(node, d.end_ns));
        story.extend(replaced.map(|d| (d.end_ns, node, Change::Replaced)));
    }
    story.sort_by_key(|(at_ns, ..)| *at_ns);
    faults.sort_by_key(|d| d.start_ns);
    (story, faults)
}

/// The times in which neither of the `pair` had the other's address. That of a proxy is not saved.
fn apart(
    story: &[Entry],
    pair: [NodeNo; 2],
    is_proxy: impl Fn(NodeNo) -> bool,
    end_ns: u64,
) -> Vec<Range<u64>> {
    /// Where a node has the address of the other one.
    #[derive(Clone, Copy)]
    enum Kept {
        InMemory { since_ns: u64 },
        OnDisk,
    }
    let mut kept = BTreeMap::from(pair.map(|node| (node, Kept::InMemory { since_ns: 0 })));
    let mut serving_ns = BTreeMap::new();
    let (mut spans, mut from_ns) = (Vec::new(), None);
    for &(at_ns, node, change) in story.iter().filter(|(_, node, _)| pair.contains(node)) {
        let peer = if node == pair[0] { pair[1] } else { pair[0] };
        match change {
            Change::Moved => drop(kept.remove(&peer)),
            Change::Replaced => drop(kept.remove(&node)),
            Change::Heard(member) if member == peer => {
                kept.entry(node).or_insert(Kept::InMemory { since_ns: at_ns });
            }
            Change::Heard(_) => {}
            Change::Serves => {
                serving_ns.entry(node).or_insert(at_ns);
            }
            Change::Ended => {
                let served_ns = serving_ns.remove(&node).unwrap_or(at_ns);
                if let Some(&Kept::InMemory { since_ns }) = kept.get(&node) {
                    match is_proxy(peer) || at_ns < since_ns.max(served_ns) + SAVED_NS {
                        true => kept.remove(&node),
                        false => kept.insert(node, Kept::OnDisk),
                    };
                }
            }
        }
        if kept.is_empty() {
            from_ns.get_or_insert(at_ns);
        } else if let Some(from_ns) = from_ns.take() {
            spans.push(from_ns..at_ns);
        }
    }
    spans.extend(from_ns.map(|from_ns| from_ns..end_ns));
    spans
}

/// Until when faults may have kept `third` from bringing the `pair` together in `span`.
fn excused_ns(faults: &[Disturbance], pair: [NodeNo; 2], third: NodeNo, span: &Range<u64>) -> u64 {
    let (pair, third) = (pair.map(Machine::Node), Machine::Node(third));
    let hides_third = |d: &Disturbance| {
        let cuts = |node: &Machine| {
            d.fault.isolated() == Some(*node)
                || d.fault.broken_link().is_some() && d.fault.hits_link(*node, third)
        };
        d.fault.hits(third) || pair.iter().any(cuts)
    };
    if !faults.iter().any(|d| hides_third(d) && d.overlaps(span.start, span.end)) {
        return span.start;
    }
    let mut calm_ns = span.start;
    for d in faults {
        let is_theirs = hides_third(d) || pair.iter().any(|node| d.fault.hits(*node));
        if is_theirs && d.start_ns < calm_ns + FOUND_NS {
            calm_ns = calm_ns.max(d.end_ns);
        }
    }
    calm_ns + FOUND_NS
}

#[cfg(test)]
mod tests {
    use super::Change::{Ended, Heard, Moved, Replaced, Serves};
    use super::*;

    const S: u64 = 1_000_000_000;

    fn apart_s(story: &[(u64, u32, Change)]) -> Vec<(u64, u64)> {
        let story: Vec<_> = story.iter().map(|&(s, at, what)| (s * S, NodeNo(at), what)).collect();
        let spans = apart(&story, [NodeNo(1), NodeNo(2)], |_| false, 99 * S);
        spans.iter().map(|span| (span.start / S, span.end / S)).collect()
    }

    #[test]
    fn two_nodes_are_apart_only_while_neither_has_the_address_of_the_other() {
        assert_eq!(apart_s(&[(5, 1, Moved), (6, 3, Moved), (7, 2, Replaced)]), []);
        assert_eq!(apart_s(&[(5, 1, Moved), (6, 1, Replaced)]), [(6, 99)]);
        let found = [(5, 1, Moved), (6, 2, Moved), (7, 1, Serves), (9, 1, Heard(NodeNo(2)))];
        let ended_at = |s| apart_s(&[&found[..], &[(s, 1, Ended)]].concat());
        assert_eq!(ended_at(11), [(6, 9)]);
        assert_eq!(ended_at(10), [(6, 9), (10, 99)]);
    }

    #[test]
    fn an_undisturbed_peer_must_bring_them_together() {
        for (down, from_s, found_s) in [(3, 9, 40), (3, 10, 10), (4, 9, 0), (1, 9, 0)] {
            let fault = Effect::Down.on(NodeNo(down));
            let faults = [Disturbance { fault, start_ns: from_s * S, end_ns: 30 * S }];
            assert_eq!(
                excused_ns(&faults, [1, 2].map(NodeNo), NodeNo(3), &(0..99 * S)),
                found_s * S
            );
        }
    }
}
