//! Moves nodes to other addresses, and sets DNS to what the active faults make of it.

use std::time::Duration;

use starling_world::machine;
use starling_world::net::names::{self, Resolver};

use super::Faults;
use crate::machine::NodeNo;
use crate::plan::FaultKind;
use crate::sync::lock;

impl Faults {
    /// Gives `node` an address that no machine has had.
    pub(super) fn move_away(&self, node: NodeNo) {
        let machine = self.cluster.node_machine(node);
        let moves = {
            let left = &mut lock(&self.state).left_addresses;
            left.push((node, machine::ip(machine)));
            left.len()
        };
        names::move_to(machine, self.cluster.spare_address(moves as u32 + 1));
        self.set_dns(node);
    }

    /// Sets the resolver and the record of `node`.
    pub(super) fn set_dns(&self, node: NodeNo) {
        let (mut resolver, active) = (Resolver::default(), self.active());
        resolver.is_down = active.contains(&&FaultKind::DnsDown { node });
        for kind in &active {
            if let FaultKind::SlowDns { node: slow, extra_ms } = kind
                && *slow == node
            {
                resolver.delay = resolver.delay.max(Duration::from_millis((*extra_ms).into()));
            }
        }
        let left = lock(&self.state).left_addresses.iter().rfind(|(of, _)| *of == node).copied();
        let old = left.map_or(self.cluster.spare_address(1), |(_, ip)| ip);
        let machine = self.cluster.node_machine(node);
        names::set_resolver(machine, resolver);
        names::set_record(machine, active.contains(&&FaultKind::StaleDns { node }).then_some(old));
    }
}
