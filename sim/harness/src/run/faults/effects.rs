//! The effects of each kind of fault, by which checks can explain what they see.

use crate::effect::{Disturbance, Effect, Fault, Target};
use crate::machine::{Machine, NodeNo};
use crate::plan::draw::Needs;
use crate::plan::{Cause, FaultKind, Link};
use crate::run::course::{Harm, LinkFault};

use super::Faults;

/// The loss of datagrams, of a million, up to which a link does not count as bad.
const DATAGRAM_LOSS_PPM_FREE: u32 = 10_000;

/// Both directions of a link.
const BOTH: [bool; 2] = [true, false];

impl Faults {
    /// The effects of the fault at `place`.
    pub(super) fn effects_of(&self, place: usize) -> Vec<Fault> {
        match &self.entry(place).what {
            Harm::Cause(Cause::Common(kind)) => self.effects(kind),
            Harm::Link(from, to, LinkFault::Cut) => vec![Effect::LinkCut.on_link(*from, *to)],
            Harm::Link(from, to, _) => vec![Effect::LinkBad.on_link(*from, *to)],
            Harm::Cause(Cause::Own { .. }) | Harm::Down(..) => Vec::new(),
        }
    }

    /// The effects of a fault of this kind. Those on single nodes that go down are logged as it
    /// happens.
    fn effects(&self, kind: &FaultKind) -> Vec<Fault> {
        match kind {
            FaultKind::Isolate { node, clients: true } => vec![Effect::Isolated.on(*node)],
            FaultKind::Partition { .. }
            | FaultKind::OneWay { .. }
            | FaultKind::Isolate { .. }
            | FaultKind::ZoneSplit { .. } => self
                .cluster
                .node_pairs()
                .into_iter()
                .filter(|(a, b)| self.cuts(kind, *a, *b))
                .map(|(a, b)| Effect::LinkCut.on_link(a, b))
                .collect(),
            FaultKind::SlowLink { from, to, .. } | FaultKind::LossyLink { from, to, .. } => {
                vec![Effect::LinkBad.on_link(*from, *to)]
            }
            FaultKind::FlappingLink { from, to, .. } => {
                let (from, to) = (*from, *to);
                vec![Effect::LinkBad.on_link(from, to), Effect::LinkBad.on_link(to, from)]
            }
            FaultKind::LossyDatagrams { loss_ppm, .. } => self
                .cluster
                .node_pairs()
                .into_iter()
                .map(|(from, to)| match *loss_ppm {
                    ..=DATAGRAM_LOSS_PPM_FREE => Effect::DatagramsRough.on_link(from, to),
                    _ => Effect::LinkBad.on_link(from, to),
                })
                .collect(),
            FaultKind::ClientPartition { node } => self.at_clients(Effect::LinkCut, *node, &BOTH),
            FaultKind::ClientOneWay { node, to_clients } => {
                self.at_clients(Effect::LinkCut, *node, &[*to_clients])
            }
            FaultKind::ClientSlowLink { node, .. }
            | FaultKind::ClientLossyLink { node, .. }
            | FaultKind::ClientFlappingLink { node, .. } => {
                self.at_clients(Effect::LinkBad, *node, &BOTH)
            }
            FaultKind::ClientLossyDatagrams { node, .. } => {
                self.at_clients(Effect::DatagramsRough, *node, &BOTH)
            }
            FaultKind::ConnectionReset { node, clients, .. }
            | FaultKind::AcceptAndClose { node, clients }
            | FaultKind::IdleDrop { node, clients, .. }
            | FaultKind::StalledConnection { node, clients, .. } => {
                self.middlebox_effects(*node, *clients)
            }
            FaultKind::HttpError { node, .. }
            | FaultKind::DuplicateRequest { node, .. }
            | FaultKind::Overtaking { node, .. } => self.middlebox_effects(*node, true),
            // Packets only queue, so these links are as rough as those of a middlebox.
            FaultKind::NarrowLink { node, .. } => self.middlebox_effects(*node, true),
            FaultKind::SocketErrors { node, .. } => {
                let links = self.middlebox_effects(*node, true).into_iter();
                links.map(|link| Fault { what: Effect::LinkBad, ..link }).collect()
            }
            // Small packets pass. The trace names each one that does not.
            FaultKind::MtuBlackHole { node, .. } => {
                let inbound = self.cluster.node_pairs().into_iter().filter(|(_, to)| to == node);
                inbound.map(|(from, to)| Effect::LinkRough.on_link(from, to)).collect()
            }
            // A system that keeps the addresses of its peers is not affected.
            FaultKind::SlowDns { .. } | FaultKind::DnsDown { .. } | FaultKind::StaleDns { .. } => {
                Vec::new()
            }
            // They are legal at any time, so they explain nothing.
            FaultKind::ShortIo { .. } => Vec::new(),
            // These are logged node by node, as each goes down, comes back, or gets other data.
            FaultKind::RolledBackDisk { .. }
            | FaultKind::WipedDisk { .. }
            | FaultKind::NewAddress { .. }
            | FaultKind::Crash { .. }
            | FaultKind::Signal { .. }
            | FaultKind::PowerLoss { .. }
            | FaultKind::Away { .. }
            | FaultKind::CrashMinority { .. }
            | FaultKind::RollingRestart { .. }
            | FaultKind::Upgrade { .. }
            | FaultKind::Rollback { .. }
            | FaultKind::FullRestart { .. } => Vec::new(),
            FaultKind::Pause { node }
            | FaultKind::LongPause { node }
            | FaultKind::Suspend { node } => {
                vec![Effect::Paused.on(*node)]
            }
            FaultKind::PauseMany { nodes } => {
                nodes.iter().map(|node| Effect::Paused.on(*node)).collect()
            }
            // On every node, everything with a date is suddenly hours older.
            FaultKind::HoursPass { .. } => self
                .cluster
                .stage()
                .node_numbers()
                .iter()
                .map(|node| Effect::ClockWrong.on(*node))
                .collect(),
            FaultKind::ClockDrift { node, .. }
            | FaultKind::ClockStep { node, .. }
            | FaultKind::WrongDate { node, .. } => {
                vec![Effect::ClockWrong.on(*node)]
            }
            FaultKind::SlowDisk { node, .. }
            | FaultKind::FailingFsync { node, .. }
            | FaultKind::FailingReads { node, .. }
            | FaultKind::FailingWrites { node, .. }
            | FaultKind::DiskFull { node, .. } => vec![Effect::DiskTrouble.on(*node)],
        }
    }

    /// `effect` on the links between `node` and each client. A direction is true from the node.
    fn at_clients(&self, effect: Effect, node: NodeNo, directions: &[bool]) -> Vec<Fault> {
        let links = |client| {
            directions.iter().map(move |is_to_client| match is_to_client {
                true => effect.on_link(node, client),
                false => effect.on_link(client, node),
            })
        };
        self.cluster.stage().client_numbers().into_iter().flat_map(links).collect()
    }

    /// False for a fault that would hit nothing, such as a partition with all nodes on one side.
    pub(super) fn has_target(&self, place: usize) -> bool {
        let has_step = self.entry(place).step().is_some();
        let Some(kind) = self.common(place).filter(|_| !has_step) else { return true };
        let is_real = |fault: &Fault| !matches!(fault.at, Target::Link { from, to } if from == to);
        match kind.kind().row().needs {
            Needs::Nothing | Needs::Tcp => true,
            Needs::Node => !kind.nodes().is_empty(),
            Needs::Clients | Needs::Peer | Needs::Link | Needs::Zones => {
                self.effects(kind).iter().any(is_real)
            }
        }
    }

    /// The effects of links that are rough during the whole run.
    pub(super) fn rough_links(&self) -> Vec<Disturbance> {
        let rough = |link: Link| {
            link.loss_ppm > 0 || link.reorder_ppm > 0 || link.bandwidth_bytes_per_s.is_some()
        };
        let links = &self.cluster.stage().links;
        let mut bad = Vec::new();
        let wide = links.across_datacenters;
        if rough(links.within_zone) || rough(links.across_zones) || wide.is_some_and(rough) {
            let pairs = self.cluster.node_pairs().into_iter();
            bad.extend(pairs.map(|(a, b)| (Machine::Node(a), Machine::Node(b))));
        }
        if rough(links.clients) {
            for client in self
                .cluster
                .stage()
                .client_numbers()
                .into_iter()
                .chain([self.cluster.stage().observer()])
            {
                let client = Machine::Client(client);
                for node in self.cluster.stage().node_numbers() {
                    let node = Machine::Node(node);
                    bad.extend([(client, node), (node, client)]);
                }
            }
        }
        let end_ns = starling_world::now();
        bad.into_iter()
            .map(|(from, to)| Disturbance {
                fault: Effect::LinkRough.on_link(from, to),
                start_ns: 0,
                end_ns,
            })
            .collect()
    }
}
