//! Addresses: resolves names, finds machines by address, and picks free ports.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::time::Duration;

use rand::RngExt as _;

use super::names::{self, Resolver};
use crate::process::{MachineId, ProcessId};
use crate::world::{self, World};

/// Error numbers of Linux, which give the same error kinds as there.
pub(crate) mod errno {
    pub(crate) const EPERM: i32 = 1;
    pub(crate) const ENOMEM: i32 = 12;
    pub(crate) const EMFILE: i32 = 24;
    pub(crate) const EPIPE: i32 = 32;
    pub(crate) const EINVAL: i32 = 22;
    pub(crate) const EDESTADDRREQ: i32 = 89;
    pub(crate) const EMSGSIZE: i32 = 90;
    pub(crate) const EADDRINUSE: i32 = 98;
    pub(crate) const EADDRNOTAVAIL: i32 = 99;
    pub(crate) const ENETUNREACH: i32 = 101;
    pub(crate) const ECONNRESET: i32 = 104;
    pub(crate) const ENOBUFS: i32 = 105;
    pub(crate) const ETIMEDOUT: i32 = 110;
    pub(crate) const ECONNREFUSED: i32 = 111;
}

pub(crate) fn os_error(number: i32) -> io::Error {
    io::Error::from_raw_os_error(number)
}

/// An address, or a name with a port. Accepted by [`TcpStream::connect`](super::TcpStream::connect)
/// and the `bind` functions.
pub trait ToSocketAddrs {
    /// Returns the address, or the text to look up.
    fn target(&self) -> Target;
}

/// An address, or a name to look up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// An address.
    Address(SocketAddr),
    /// `name:port`.
    Name(String),
}

impl Target {
    pub(crate) async fn resolve(self) -> io::Result<Vec<SocketAddr>> {
        match self {
            Target::Address(address) => Ok(vec![address]),
            Target::Name(name) => lookup_host(&name).await,
        }
    }
}

impl ToSocketAddrs for SocketAddr {
    fn target(&self) -> Target {
        Target::Address(*self)
    }
}

impl ToSocketAddrs for SocketAddrV4 {
    fn target(&self) -> Target {
        Target::Address((*self).into())
    }
}

impl ToSocketAddrs for SocketAddrV6 {
    fn target(&self) -> Target {
        Target::Address((*self).into())
    }
}

impl ToSocketAddrs for (IpAddr, u16) {
    fn target(&self) -> Target {
        Target::Address((*self).into())
    }
}

impl ToSocketAddrs for (Ipv4Addr, u16) {
    fn target(&self) -> Target {
        Target::Address((*self).into())
    }
}

impl ToSocketAddrs for (&str, u16) {
    fn target(&self) -> Target {
        Target::Name(format!("{}:{}", self.0, self.1))
    }
}

impl ToSocketAddrs for (String, u16) {
    fn target(&self) -> Target {
        (self.0.as_str(), self.1).target()
    }
}

impl ToSocketAddrs for (Ipv6Addr, u16) {
    fn target(&self) -> Target {
        Target::Address((*self).into())
    }
}

impl ToSocketAddrs for str {
    fn target(&self) -> Target {
        Target::Name(self.to_owned())
    }
}

impl ToSocketAddrs for String {
    fn target(&self) -> Target {
        Target::Name(self.clone())
    }
}

impl<T: ToSocketAddrs + ?Sized> ToSocketAddrs for &T {
    fn target(&self) -> Target {
        (**self).target()
    }
}

/// Time to look up a name, in microseconds.
const LOOKUP_US: std::ops::Range<u64> = 100..1_000;

/// Resolves `host` (`name:port`, or an IP address with a port). Returns the resolver's order. In
/// simulation, names are those of machines, their aliases, and `localhost`.
///
/// # Errors
/// If the name does not resolve.
pub async fn lookup_host(host: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = host.parse::<SocketAddr>() {
        return Ok(vec![literal]);
    }
    let invalid = |what| io::Error::new(io::ErrorKind::InvalidInput, what);
    let (name, port) = host.rsplit_once(':').ok_or_else(|| invalid("invalid socket address"))?;
    let port = port.parse::<u16>().map_err(|_| invalid("invalid port value"))?;
    let delay_us = world::with(|w| {
        let process = w.current();
        w.machines[process.machine.0 as usize].rng.random_range(LOOKUP_US)
    });
    let resolver = if name == "localhost" { Resolver::default() } else { names::begin_lookup() };
    crate::time::sleep(Duration::from_micros(delay_us) + resolver.delay).await;
    if resolver.is_down {
        return Err(io::Error::other("temporary failure in name resolution"));
    }
    let found: Vec<IpAddr> = world::with(|w| match name {
        "localhost" => vec![IpAddr::V4(Ipv4Addr::LOCALHOST)],
        _ => w.records(name),
    });
    if found.is_empty() {
        return Err(io::Error::other(format!("no address is known for {name}")));
    }
    Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

impl World {
    /// True for a loopback address that no machine has as its own.
    pub(crate) fn is_localhost(&self, ip: IpAddr) -> bool {
        ip.is_loopback() && !self.net.by_ip.contains_key(&ip)
    }

    /// Returns the machine that `ip` leads to from machine `here`.
    pub(crate) fn machine_at(&self, here: MachineId, ip: IpAddr) -> Option<MachineId> {
        if self.is_localhost(ip) || ip.is_unspecified() {
            return Some(here);
        }
        self.net.by_ip.get(&ip).copied().filter(|machine| *machine != MachineId::HARNESS)
    }

    /// Returns the address from which machine `here` reaches `ip`.
    pub(crate) fn source_ip(&self, here: MachineId, ip: IpAddr) -> IpAddr {
        if self.is_localhost(ip) || ip.is_unspecified() {
            return if ip.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            };
        }
        self.machines[here.0 as usize].ip
    }

    /// Returns an error if the process may not bind to `ip`.
    pub(crate) fn check_local(&self, process: ProcessId, ip: IpAddr) -> io::Result<()> {
        if process == ProcessId::HARNESS {
            return Err(os_error(errno::ENETUNREACH));
        }
        let own = self.machines[process.machine.0 as usize].ip;
        if ip.is_unspecified() || self.is_localhost(ip) || ip == own {
            return Ok(());
        }
        Err(os_error(errno::EADDRNOTAVAIL))
    }
}

/// True if a socket bound to `bound` receives what is sent to `wanted`.
pub(crate) fn serves(bound: IpAddr, wanted: IpAddr) -> bool {
    bound == wanted || bound.is_unspecified() && (bound.is_ipv6() || wanted != Ipv6Addr::LOCALHOST)
}

/// True if two sockets cannot be bound to these addresses with the same port.
pub(crate) fn conflicts(one: IpAddr, other: IpAddr) -> bool {
    serves(one, other) || serves(other, one)
}

/// `SO_REUSEADDR` and `SO_REUSEPORT` of a socket that is being bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reuse {
    /// Neither.
    Nothing,
    /// Connections of an earlier listener are not in its way. The facade binds so, as tokio does.
    Address,
    /// It also shares its address with others of this kind.
    Port,
}

/// Of the sockets on a port, the one that gets what `source` sends to `target`. A bound address
/// goes before a wildcard. Among equals a hash of the source decides, as on Linux.
pub(crate) fn receiver<T: Copy>(
    sockets: impl Iterator<Item = (T, IpAddr)> + Clone,
    source: SocketAddr,
    target: IpAddr,
) -> Option<T> {
    let is_exact = sockets.clone().any(|(_, ip)| ip == target);
    let mut equals =
        sockets.filter(|(_, ip)| if is_exact { *ip == target } else { serves(*ip, target) });
    let host = if let IpAddr::V4(ip) = source.ip() { ip.to_bits() } else { 0 };
    let hash =
        (u64::from(host) << 16 | u64::from(source.port())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let index = ((hash >> 40) as usize).checked_rem(equals.clone().count())?;
    equals.nth(index).map(|(id, _)| id)
}

/// Ports that Linux picks from.
const EPHEMERAL: std::ops::RangeInclusive<u16> = 32_768..=60_999;

/// Returns the next port after `last` that is not `taken`.
///
/// # Errors
/// `AddrInUse` if all are taken.
pub(crate) fn free_port(last: &mut u16, taken: impl Fn(u16) -> bool) -> io::Result<u16> {
    for _ in EPHEMERAL {
        *last = if EPHEMERAL.contains(last) && *last < *EPHEMERAL.end() {
            *last + 1
        } else {
            *EPHEMERAL.start()
        };
        if !taken(*last) {
            return Ok(*last);
        }
    }
    Err(os_error(errno::EADDRINUSE))
}
