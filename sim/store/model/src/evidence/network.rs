//! Evidence about packets and limits.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::machine::{Machine, NodeNo};
use crate::plan::{Level, Link, Links, NodePlan};

/// The world reports only delays that exceed the link's own by more than this.
const UNREPORTED_NS: u64 = 1_000_000;

/// What is known of packets and limits.
#[derive(Clone, Debug, Default)]
pub struct Network {
    /// The cluster as planned; `None`: there was no trace, so incidents are unknown.
    pub layout: Option<Layout>,
    incidents: BTreeMap<Incident, Spans>,
}

/// What a plan says about the way of a request.
#[derive(Clone, Debug)]
pub struct Layout {
    pub nodes: Vec<NodePlan>,
    pub links: Links,
    /// The default R.
    pub read_level: Level,
    /// The default W.
    pub write_level: Level,
    /// The replication factors that each datacenter has at any time, 0 included.
    pub factors: BTreeMap<u32, BTreeSet<u32>>,
    /// When all nodes were ready for the first time.
    pub ready_ns: u64,
}

/// Something that may delay a request or make it fail, and is no fault of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Incident {
    /// A TCP packet from the first machine to the second was lost. It lasts until the
    /// retransmission has arrived. Or a middlebox or a wrong MTU broke their connection, until they
    /// have a new one.
    Loss(Machine, Machine),
    /// Such a packet was reordered or queued. It lasts until the packet has arrived.
    Delay(Machine, Machine),
    /// The node refused a peer's request at `limits.peer_requests`.
    PeerRequests(NodeNo),
    /// The first node's queue for the second was at `limits.peer_queue_bytes`.
    PeerQueue(NodeNo, NodeNo),
    /// The node refused a hint at `hints.bytes_max`.
    HintBytes(NodeNo),
    /// The node refused a write to an unverified copy, at the same limit.
    UnverifiedBytes(NodeNo),
    /// The node was at its limit of background work, and kept hints for pending copies.
    Background(NodeNo),
    /// The first node changed its belief about the second, of which it had no record.
    Unheard(NodeNo, NodeNo),
    /// A process of the node ran, and did not serve yet.
    Starting(NodeNo),
    /// The node got another address.
    Moved(NodeNo),
}

/// Intervals in the order of their starts.
#[derive(Clone, Debug, Default)]
struct Spans {
    spans: Vec<(u64, u64)>,
    longest_ns: u64,
}

impl Network {
    /// Adds an incident. Equal incidents must come in the order of their starts.
    pub fn add(&mut self, incident: Incident, from_ns: u64, to_ns: u64) {
        let Spans { spans, longest_ns } = self.incidents.entry(incident).or_default();
        spans.push((from_ns, to_ns));
        *longest_ns = (to_ns - from_ns).max(*longest_ns);
    }

    /// The duration of the longest such incident that overlaps this time; `None`: there is none.
    pub fn longest(&self, incident: Incident, from_ns: u64, to_ns: u64) -> Option<u64> {
        self.overlapping(incident, from_ns, to_ns).map(|span| span.1 - span.0).max()
    }

    /// The time that such incidents cover together, of those that overlap this time.
    pub(crate) fn covered_ns(&self, incident: Incident, from_ns: u64, to_ns: u64) -> u64 {
        let (mut covered_ns, mut until_ns) = (0, 0);
        for (start_ns, end_ns) in self.overlapping(incident, from_ns, to_ns) {
            covered_ns += end_ns.saturating_sub(start_ns.max(until_ns));
            until_ns = until_ns.max(end_ns);
        }
        covered_ns
    }

    /// Such incidents that overlap this time.
    pub fn overlapping(
        &self,
        incident: Incident,
        from_ns: u64,
        to_ns: u64,
    ) -> impl Iterator<Item = (u64, u64)> {
        let spans = self.incidents.get(&incident).map_or(&[][..], |Spans { spans, longest_ns }| {
            &spans[spans.partition_point(|span| span.0 + longest_ns < from_ns)..]
        });
        let begun = spans.iter().copied().take_while(move |span| span.0 <= to_ns);
        begun.filter(move |span| span.1 >= from_ns)
    }

    /// True if such an incident overlaps this time.
    pub fn has(&self, incident: Incident, from_ns: u64, to_ns: u64) -> bool {
        self.longest(incident, from_ns, to_ns).is_some()
    }
}

impl Layout {
    /// The storage nodes of the first ring.
    pub(crate) fn founders(&self) -> impl Iterator<Item = NodeNo> {
        let nodes = NodeNo::first(self.nodes.len()).zip(&self.nodes);
        nodes.filter(|(_, plan)| !plan.proxy && !plan.spare).map(|(node, _)| node)
    }

    /// The longest time of a packet between two machines, without a fault or an incident.
    pub fn delay_ns(&self, one: Machine, other: Machine) -> u64 {
        if one == other {
            return 0;
        }
        let link = self.link(one, other);
        let may_queue = link.reorder_ppm > 0 || link.bandwidth_bytes_per_s.is_some();
        link.delay_max_us * 1_000 + if may_queue { UNREPORTED_NS } else { 0 }
    }

    fn link(&self, one: Machine, other: Machine) -> Link {
        let (Machine::Node(one), Machine::Node(other)) = (one, other) else {
            return self.links.clients;
        };
        let (one, other) = (&self.nodes[one.index()], &self.nodes[other.index()]);
        match self.links.across_datacenters {
            Some(link) if one.datacenter != other.datacenter => link,
            Some(_) | None if one.zone == other.zone => self.links.within_zone,
            Some(_) | None => self.links.across_zones,
        }
    }
}

impl Evidence {
    /// True if the link had a fault in this time, or lost or delayed a TCP packet, in either
    /// direction. Faults of the two machines do not count, and no recovery time is added.
    pub fn link_disturbed(
        &self,
        one: impl Into<Machine>,
        other: impl Into<Machine>,
        from_ns: u64,
        to_ns: u64,
    ) -> bool {
        let (one, other) = (one.into(), other.into());
        let is_traced = self.network.layout.is_some();
        let mut incidents = [(one, other), (other, one)]
            .into_iter()
            .flat_map(|(from, to)| [Incident::Loss(from, to), Incident::Delay(from, to)]);
        incidents.any(|incident| self.network.has(incident, from_ns, to_ns))
            || self.disturbances.iter().any(|d| {
                d.overlaps(from_ns, to_ns)
                    && d.fault.hits_link(one, other)
                    && !(is_traced && d.fault.what == Effect::LinkRough)
            })
    }

    /// True if `node` refused a peer's request, a call or a hint in this time, at a limit that the
    /// plan lowers.
    pub(crate) fn limit_reached(&self, node: NodeNo, from_ns: u64, to_ns: u64) -> bool {
        let Some(layout) = &self.network.layout else { return self.rules.tight };
        let queues = NodeNo::first(layout.nodes.len()).map(|peer| Incident::PeerQueue(node, peer));
        let mut limits = queues.chain([Incident::PeerRequests(node), Incident::HintBytes(node)]);
        limits.any(|limit| self.network.has(limit, from_ns, to_ns))
    }
}
