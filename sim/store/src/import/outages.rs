//! Faults from what nodes noted of each other: which member was away, when, and which nodes missed
//! it.
//!
//! ```text
//! n1  rpc_lost n3 ── member_suspect n3 ── member_down n3 ───── member_restarted n3
//! n2    rpc_lost n3 ── member_suspect n3 ─────────────────────── member_restarted n3
//!     │<─────────────────── n3 is killed ────────────────────>│
//! ```

use std::collections::BTreeSet;

use super::Window;
use super::bundle::Bundle;
use super::cluster::Cluster;
use crate::events::node;
use crate::machine::NodeNo;
use crate::plan::{At, PlannedFault, StoreFault};

/// A connection that broke at most this long before its member was suspected broke for the same
/// reason.
const NOTICED_WITHIN_US: u64 = 30_000_000;
/// Nodes hear of one restart within this time.
const HEARD_WITHIN_US: u64 = 10_000_000;

/// The time in which a member was away.
#[derive(Debug)]
struct Outage {
    node: NodeNo,
    from_us: u64,
    /// `None`: it did not come back.
    to_us: Option<u64>,
    /// The nodes that missed it.
    missed_by: BTreeSet<NodeNo>,
    /// It said goodbye.
    has_stopped: bool,
    /// It came back as another process.
    has_restarted: bool,
}

/// What one node noted of another one.
#[derive(Clone, Copy, Debug)]
struct Sighting<'a> {
    at_us: u64,
    by: NodeNo,
    event: &'a str,
}

/// Returns a fault for each outage.
pub(super) fn faults(
    bundle: &Bundle,
    cluster: &Cluster,
    window: Window,
    notes: &mut Vec<String>,
) -> Vec<PlannedFault> {
    let nodes = NodeNo::first(cluster.nodes.len());
    let mut outages: Vec<Outage> = nodes
        .flat_map(|node| outages_of(node, &sightings(bundle, cluster, window, node)))
        .collect();
    outages.sort_by_key(|outage| outage.from_us);
    let is_own: Vec<bool> = outages.iter().map(|one| !is_seen_from_afar(one, &outages)).collect();
    let mut own = is_own.into_iter();
    outages.retain(|_| own.next().unwrap_or(true));
    if outages.is_empty() {
        notes.push("no member was away".to_owned());
    }
    let fault = |(id, outage): (u32, &Outage)| {
        let at_ms = window.ms(outage.from_us);
        let for_ms = (window.ms(outage.to_us.unwrap_or(window.to_us)) - at_ms).max(1);
        let (what, told) = what(outage, for_ms, cluster.nodes.len());
        let until = if outage.to_us.is_some() { "for" } else { "until the end, for" };
        let seconds = |ms: u64| ms as f64 / 1e3;
        notes.push(format!(
            "after {:.1} s, {} ({}) {told} {until} {:.1} s",
            seconds(at_ms),
            outage.node,
            cluster.name(outage.node),
            seconds(for_ms)
        ));
        PlannedFault::new(id, At::Ms(at_ms), for_ms, what)
    };
    (0..).zip(&outages).map(fault).collect()
}

/// The fault that has the same effect, and the same in words.
fn what(outage: &Outage, for_ms: u64, nodes: usize) -> (StoreFault, &'static str) {
    let node = outage.node;
    if outage.has_stopped {
        let stop = StoreFault::RollingRestart { nodes: vec![node], pause_ms: for_ms };
        return (stop, "was stopped");
    }
    if outage.has_restarted {
        return (StoreFault::Crash { node }, "was killed");
    }
    if outage.missed_by.len() + 1 == nodes {
        return (StoreFault::Isolate { node, clients: false }, "was not heard by any other node");
    }
    let to = outage.missed_by.iter().copied().collect();
    (StoreFault::OneWay { from: vec![node], to }, "was not heard by some nodes")
}

/// True if only nodes that were away themselves missed the member. A node that is cut off takes all
/// others for down.
fn is_seen_from_afar(outage: &Outage, all: &[Outage]) -> bool {
    let end = |outage: &Outage| outage.to_us.unwrap_or(u64::MAX);
    let was_away = |node: &NodeNo| {
        all.iter().any(|other| {
            other.node == *node
                && other.missed_by.len() > outage.missed_by.len()
                && other.from_us <= end(outage)
                && outage.from_us <= end(other)
        })
    };
    outage.missed_by.iter().all(was_away)
}

/// What all others noted of `node`, in the order of their times.
fn sightings<'a>(
    bundle: &'a Bundle,
    cluster: &Cluster,
    window: Window,
    node: NodeNo,
) -> Vec<Sighting<'a>> {
    let mut all = Vec::new();
    for (name, recorded) in &bundle.nodes {
        let Some(by) = cluster.number(name).filter(|by| *by != node) else { continue };
        let about = |member: &Option<String>| member.as_deref() == Some(cluster.name(node));
        let events = recorded.events.iter().filter(|event| window.has(event.time));
        let of_node = events.filter(|event| about(&event.member));
        all.extend(of_node.map(|event| Sighting { at_us: event.time, by, event: &event.event }));
    }
    all.sort_by_key(|sighting| sighting.at_us);
    all
}

fn outages_of(node: NodeNo, sightings: &[Sighting<'_>]) -> Vec<Outage> {
    let mut outages: Vec<Outage> = Vec::new();
    let mut lost_us = None;
    for &Sighting { at_us, by, event } in sightings {
        let open = outages.last_mut().filter(|outage| outage.to_us.is_none());
        match event {
            node::RpcLost::NAME | node::RpcSilent::NAME => {
                // One that led to nothing is forgotten.
                lost_us = Some(begin(lost_us, at_us));
            }
            node::MemberSuspect::NAME
            | node::MemberUnreachable::NAME
            | node::MemberDown::NAME
            | node::MemberStopped::NAME => {
                let has_stopped = event == node::MemberStopped::NAME;
                if let Some(open) = open {
                    open.missed_by.insert(by);
                    open.has_stopped |= has_stopped;
                    continue;
                }
                outages.push(Outage {
                    node,
                    from_us: begin(lost_us.take(), at_us),
                    to_us: None,
                    missed_by: [by].into(),
                    has_stopped,
                    has_restarted: false,
                });
            }
            node::MemberUp::NAME | node::MemberRestarted::NAME => {
                let has_restarted = event == node::MemberRestarted::NAME;
                if let Some(open) = open {
                    open.to_us = Some(at_us);
                    open.has_restarted = has_restarted;
                } else if has_restarted {
                    let heard = |last: &&mut Outage| {
                        last.to_us.is_some_and(|end| at_us - end < HEARD_WITHIN_US)
                    };
                    if let Some(last) = outages.last_mut().filter(heard) {
                        last.has_restarted = true;
                    } else if let Some(from_us) = lost_us {
                        // It was back before any node missed it.
                        outages.push(Outage {
                            node,
                            from_us: begin(Some(from_us), at_us),
                            to_us: Some(at_us),
                            missed_by: [by].into(),
                            has_stopped: false,
                            has_restarted,
                        });
                    }
                }
                lost_us = None;
            }
            _ => {}
        }
    }
    outages
}

/// When an outage began that was noticed at `noticed_us`.
fn begin(lost_us: Option<u64>, noticed_us: u64) -> u64 {
    lost_us.filter(|lost| noticed_us - lost < NOTICED_WITHIN_US).unwrap_or(noticed_us)
}
