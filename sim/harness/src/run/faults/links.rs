//! Sets every link to what the active faults make of it.

use std::collections::BTreeMap;
use std::time::Duration;

use starling_world::link::{self, LinkSpec};

use crate::machine::{Machine, NodeNo};
use crate::plan::FaultKind;
use crate::run::course::{Harm, LinkFault};

use super::Faults;

/// No run is longer, so a longer delay makes no difference.
const DELAY_MAX: Duration = Duration::from_secs(3_600);

impl Faults {
    /// Sets every link to what the active faults make of it.
    pub(super) fn set_links(&self) {
        let active = self.active();
        for (from, to) in self.cluster.node_pairs() {
            let mut spec = self.cluster.calm(from, to);
            for kind in &active {
                self.worsen(&mut spec, kind, from, to);
            }
            self.set_link(from.into(), to.into(), spec);
        }
        for node in self.cluster.stage().node_numbers() {
            let [to, from] = [true, false].map(|is_to_clients| {
                let mut spec = self.cluster.calm_to_clients();
                for kind in active.iter().filter(|kind| kind.nodes() == [node]) {
                    worsen_at_clients(&mut spec, kind, is_to_clients);
                }
                spec
            });
            for client in self.cluster.stage().client_numbers() {
                self.set_link(node.into(), client.into(), to);
                self.set_link(client.into(), node.into(), from);
            }
        }
        self.worsen_single_links();
    }

    /// Adds a script's faults to links that have just been set. Of two delays, the longer counts.
    fn worsen_single_links(&self) {
        let mut delays = BTreeMap::new();
        for (from, to, fault) in self.link_faults() {
            let ends = (self.cluster.machine(from), self.cluster.machine(to));
            match fault {
                LinkFault::Cut => link::block(ends.0, ends.1, true),
                LinkFault::Delay(extra) => {
                    let longest: &mut Duration = delays.entry(ends).or_default();
                    *longest = DELAY_MAX.min(*extra).max(*longest);
                }
                LinkFault::Hold | LinkFault::Drop(..) => {}
            }
        }
        for ((from, to), extra) in delays {
            link::update(from, to, |spec| {
                spec.delay_min += extra;
                spec.delay_max += extra;
            });
        }
    }

    /// Sets one link. It must go on holding its packets if a script says so.
    fn set_link(&self, from: Machine, to: Machine, spec: LinkSpec) {
        let hold = self.link_faults().contains(&(from, to, &LinkFault::Hold));
        link::set(self.cluster.machine(from), self.cluster.machine(to), LinkSpec { hold, ..spec });
    }

    /// The active faults of single links.
    pub(super) fn link_faults(&self) -> Vec<(Machine, Machine, &LinkFault)> {
        let mut all = Vec::new();
        for place in self.active_scripted() {
            if let Harm::Link(from, to, fault) = &self.entry(place).what {
                all.push((*from, *to, fault));
            }
        }
        all
    }

    /// Sets the largest packet that reaches `node` from other nodes.
    pub(super) fn set_mtu(&self, node: NodeNo) {
        let limits = self.active().into_iter().filter_map(|kind| {
            let FaultKind::MtuBlackHole { node: to, bytes } = kind else { return None };
            (*to == node).then_some(*bytes as usize)
        });
        let (limit, to) = (limits.min(), self.cluster.node_machine(node));
        for from in self.cluster.stage().node_numbers() {
            link::limit_payload(self.cluster.node_machine(from), to, limit);
        }
    }

    /// Sets the share of the socket calls of `node` that fail.
    pub(super) fn set_socket_errors(&self, node: NodeNo) {
        let shares = self.active().into_iter().filter_map(|kind| {
            let FaultKind::SocketErrors { node: at, share_ppm } = kind else { return None };
            (*at == node).then_some(*share_ppm)
        });
        let share = f64::from(shares.max().unwrap_or(0)) / 1e6;
        starling_world::net::errors::fail_calls(self.cluster.node_machine(node), share);
    }

    /// Applies `kind` to the link from `a` to `b`.
    fn worsen(&self, spec: &mut LinkSpec, kind: &FaultKind, a: NodeNo, b: NodeNo) {
        if self.cuts(kind, a, b) {
            spec.blocked = true;
        }
        if let FaultKind::SlowLink { from, to, extra_ms } = kind
            && (*from, *to) == (a, b)
        {
            delay(spec, *extra_ms);
        }
        if let FaultKind::NarrowLink { node, bytes_per_s } = kind
            && [a, b].contains(node)
        {
            narrow(spec, *bytes_per_s);
        }
        if let FaultKind::LossyDatagrams { loss_ppm, duplicate_ppm } = kind {
            raise(&mut spec.datagram_loss, *loss_ppm);
            raise(&mut spec.datagram_duplicate, *duplicate_ppm);
        }
        if let FaultKind::LossyLink { from, to, loss_ppm } = kind
            && (*from, *to) == (a, b)
        {
            raise(&mut spec.loss, *loss_ppm);
        }
    }

    /// True if `kind` cuts the link from `a` to `b`.
    pub(super) fn cuts(&self, kind: &FaultKind, a: NodeNo, b: NodeNo) -> bool {
        let zone = |node: NodeNo| self.cluster.stage().nodes[node.index()].zone;
        let splits = |part: &dyn Fn(NodeNo) -> bool| part(a) != part(b);
        if let FaultKind::Partition { side } = kind {
            splits(&|node| side.contains(&node))
        } else if let FaultKind::OneWay { from, to } = kind {
            from.contains(&a) && to.contains(&b)
        } else if let FaultKind::Isolate { node: alone, .. } = kind {
            splits(&|node| node == *alone)
        } else if let FaultKind::ZoneSplit { zone: cut } = kind {
            splits(&|node| zone(node) == *cut)
        } else if let FaultKind::FlappingLink { from, to, .. } = kind {
            (a, b) == (*from, *to) || (a, b) == (*to, *from)
        } else {
            false
        }
    }
}

/// Applies `kind` to one direction of the links between its node and the clients.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other kinds leave these links alone")]
fn worsen_at_clients(spec: &mut LinkSpec, kind: &FaultKind, is_to_clients: bool) {
    match *kind {
        FaultKind::Isolate { clients: true, .. }
        | FaultKind::ClientPartition { .. }
        | FaultKind::ClientFlappingLink { .. } => spec.blocked = true,
        FaultKind::ClientOneWay { to_clients, .. } => spec.blocked |= to_clients == is_to_clients,
        FaultKind::ClientSlowLink { extra_ms, .. } => delay(spec, extra_ms),
        FaultKind::NarrowLink { bytes_per_s, .. } => narrow(spec, bytes_per_s),
        FaultKind::ClientLossyLink { loss_ppm, .. } => raise(&mut spec.loss, loss_ppm),
        FaultKind::ClientLossyDatagrams { loss_ppm, duplicate_ppm, .. } => {
            raise(&mut spec.datagram_loss, loss_ppm);
            raise(&mut spec.datagram_duplicate, duplicate_ppm);
        }
        _ => {}
    }
}

fn delay(spec: &mut LinkSpec, extra_ms: u64) {
    spec.delay_min += Duration::from_millis(extra_ms);
    spec.delay_max += 2 * Duration::from_millis(extra_ms);
}

fn narrow(spec: &mut LinkSpec, bytes_per_s: u64) {
    spec.bandwidth_bytes_per_s =
        Some(bytes_per_s.min(spec.bandwidth_bytes_per_s.unwrap_or(u64::MAX)));
}

fn raise(share: &mut f64, ppm: u32) {
    *share = share.max(f64::from(ppm) / 1e6);
}
