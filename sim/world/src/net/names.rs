//! Addresses that change, and DNS that is slow, down or stale.
//!
//! Only [exposed](expose) machines notice a move or a stale record. The others reach a machine at
//! every address that it ever had, as through a load balancer.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use starling_events::world as events;

use super::kernel::{InFlight, NetEvent, Packet};
use crate::machine::Machine;
use crate::process::MachineId;
use crate::world::{self, Scheduled, World};

/// How the lookups of one machine go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Resolver {
    /// The time that is added to each.
    pub delay: Duration,
    /// Each fails.
    pub is_down: bool,
}

/// One machine's part in DNS.
#[derive(Default)]
pub(crate) struct Naming {
    resolver: Resolver,
    is_exposed: bool,
    /// What its names resolve to in place of its address.
    stale: Option<IpAddr>,
    has_ipv6_record: bool,
    /// The ports of its `localhost` that lead to ports of other machines.
    published: BTreeMap<u16, (MachineId, u16)>,
}

/// Lets the machine notice moves and stale records.
pub fn expose(machine: MachineId) {
    world::with(|w| w.machine_mut(machine).naming.is_exposed = true);
}

/// Sets how the machine's lookups go.
pub fn set_resolver(machine: MachineId, resolver: Resolver) {
    world::with(|w| w.machine_mut(machine).naming.resolver = resolver);
}

/// Lets the machine's names resolve to `stale`, or with `None` to its address again.
pub fn set_record(machine: MachineId, stale: Option<IpAddr>) {
    world::with(|w| {
        w.machine_mut(machine).naming.stale = stale;
        if let Some(ip) = stale {
            // The harness never answers.
            w.net.by_ip.entry(ip).or_insert(MachineId::HARNESS);
        }
    });
}

/// Puts an IPv6 address first in [lookups](super::lookup_host) of the machine. Nothing is there.
pub fn add_ipv6_record(machine: MachineId) {
    world::with(|w| w.machine_mut(machine).naming.has_ipv6_record = true);
}

/// Gives the machine another address. Its old one leads nowhere, until another machine takes it.
///
/// # Panics
/// If a machine has that address.
pub fn move_to(machine: MachineId, ip: IpAddr) {
    world::with(|w| {
        let holder = w.net.by_ip.insert(ip, machine);
        assert!(holder.is_none_or(|holder| holder == MachineId::HARNESS), "{ip} is taken");
        let old = std::mem::replace(&mut w.machine_mut(machine).ip, ip);
        w.net.by_ip.insert(old, MachineId::HARNESS);
        w.net.former_ips.entry(old).or_insert(machine);
        w.emit_of_machine(machine, events::AddressChanged.pack());
    });
}

/// Lets the TCP connections of `machine` to this `port` of `localhost` reach a port of another
/// machine, unless `machine` listens there itself. Of two calls for one port, the first counts.
pub fn publish(machine: MachineId, port: u16, target: (MachineId, u16)) {
    world::with(|w| *w.machine_mut(machine).naming.published.entry(port).or_insert(target));
}

/// True if `alias` has a star in place of the first labels of `name`, as `*.example.com` has.
pub fn covers(alias: &str, name: &str) -> bool {
    let end = alias.strip_prefix('*');
    end.is_some_and(|end| name.len() > end.len() && name.to_ascii_lowercase().ends_with(end))
}

/// The address that this machine has now.
pub fn own_address() -> IpAddr {
    world::with(|w| w.machine(w.current().machine).ip)
}

/// How the lookups of this machine go.
pub fn resolver() -> Resolver {
    world::with(|w| w.machine(w.current().machine).naming.resolver)
}

/// The same for a lookup that begins now. The trace tells of its faults.
pub fn begin_lookup() -> Resolver {
    let resolver = resolver();
    world::with(|w| {
        let here = w.current().machine;
        if resolver.is_down {
            w.emit_of_machine(here, events::LookupFailed.pack());
        }
        if !resolver.delay.is_zero() {
            let ms = resolver.delay.as_millis() as u64;
            w.emit_of_machine(here, events::LookupDelayed { ms }.pack());
        }
    });
    resolver
}

/// Lets a name server on this machine respond after `delay`.
pub fn respond_after(delay: Duration, source: SocketAddr, mut target: SocketAddr, data: Bytes) {
    world::with(|w| {
        let here = w.current().machine;
        if target.ip().is_unspecified() {
            target.set_ip(w.source_ip(here, target.ip()));
        }
        let packet = Packet::Datagram { source, target, data };
        let arrival = NetEvent::Arrival(Box::new(InFlight { from: here, to: here, packet }));
        w.schedule(w.now() + delay.as_nanos() as u64, Scheduled::Net(arrival));
    });
}

impl World {
    /// The addresses that a lookup of `name` returns on this machine.
    pub(super) fn records(&mut self, name: &str) -> Vec<IpAddr> {
        let (here, mut found) = (self.current().machine, Vec::new());
        let has_name = |machine: &Machine| {
            machine.name == name || machine.aliases.iter().any(|alias| alias == name)
        };
        let is_exact = self.machines.iter().any(has_name);
        for id in (1..self.machines.len() as u32).map(MachineId) {
            let machine = self.machine(id);
            let is_covered = !is_exact && machine.aliases.iter().any(|alias| covers(alias, name));
            if !has_name(machine) && !is_covered {
                continue;
            }
            if machine.naming.has_ipv6_record {
                found.push(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, id.0 as u16).into());
            }
            let ip = self.record(here, id);
            found.push(ip);
            if ip != machine.ip {
                self.emit_of_machine(here, events::LookupStale { of: id.0 }.pack());
            }
        }
        found
    }

    /// The address that DNS gives `here` for the machine `of`.
    pub(crate) fn record(&self, here: MachineId, of: MachineId) -> IpAddr {
        let machine = self.machine(of);
        machine.naming.stale.filter(|_| self.machine(here).naming.is_exposed).unwrap_or(machine.ip)
    }

    /// Where a connection goes that `here` opens to `target`, which may be [published](publish).
    pub(super) fn behind_localhost(&self, here: MachineId, target: SocketAddr) -> SocketAddr {
        let ip = target.ip().to_canonical();
        let is_local =
            ip.is_unspecified() || ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST;
        let is_free = || !self.net.hosts[here.0 as usize].listeners.contains_key(&target.port());
        match self.machine(here).naming.published.get(&target.port()) {
            Some((machine, port)) if is_local && is_free() => {
                SocketAddr::new(self.machine(*machine).ip, *port)
            }
            Some(_) | None => target,
        }
    }

    /// Where a packet goes that `here` sends to `target`.
    pub(super) fn forwarded(&self, here: MachineId, target: SocketAddr) -> SocketAddr {
        match self.net.former_ips.get(&target.ip()) {
            Some(moved) if !self.machine(here).naming.is_exposed => {
                SocketAddr::new(self.machine(*moved).ip, target.port())
            }
            Some(_) | None => target,
        }
    }
}
