//! The two network interfaces of a machine, and the requests of `ioctl` that describe them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use starling_world::system;

use super::address::Address;
use crate::linux::memory::Memory;
use crate::linux::memory::layouts::{InterfaceRequest, Plain as _};
use crate::linux::{Error, Result};

pub(crate) struct Interface {
    pub(crate) index: u32,
    pub(crate) name: &'static str,
    pub(crate) flags: i32,
    pub(super) mtu: u32,
    pub(super) hardware_type: u16,
    pub(crate) hardware_address: [u8; 6],
    pub(crate) address: Ipv4Addr,
    pub(super) prefix: u8,
}

/// `lo` and `eth0`.
pub(crate) fn all() -> [Interface; 2] {
    let own = match system::source_ip(Ipv4Addr::BROADCAST.into()) {
        IpAddr::V4(own) => own,
        IpAddr::V6(_) => Ipv4Addr::UNSPECIFIED,
    };
    let ([a, b, c, d], up) = (own.octets(), libc::IFF_UP | libc::IFF_RUNNING | libc::IFF_LOWER_UP);
    [
        Interface {
            index: 1,
            name: "lo",
            flags: up | libc::IFF_LOOPBACK,
            mtu: 65_536,
            hardware_type: libc::ARPHRD_LOOPBACK,
            hardware_address: [0; 6],
            address: Ipv4Addr::LOCALHOST,
            prefix: 8,
        },
        Interface {
            index: 2,
            name: "eth0",
            flags: up,
            mtu: 1_500,
            hardware_type: libc::ARPHRD_ETHER,
            hardware_address: [2, 0, a, b, c, d],
            address: own,
            prefix: 16,
        },
    ]
}

impl Interface {
    pub(super) const fn is_loopback(&self) -> bool {
        self.flags & libc::IFF_LOOPBACK != 0
    }

    /// Each of its addresses, with the length of its prefix.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (IpAddr, u8)> {
        let v6 = self.is_loopback().then_some((Ipv6Addr::LOCALHOST.into(), 128));
        [(self.address.into(), self.prefix)].into_iter().chain(v6)
    }

    pub(crate) const fn mask(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(u32::MAX << (32 - self.prefix))
    }

    fn answer(&self, request: u64) -> InterfaceRequest {
        let socket_address = |ip: Ipv4Addr| Address::Inet((ip, 0).into()).encode();
        let value = match request {
            libc::SIOCGIFFLAGS => (self.flags as u16).bytes().into(),
            libc::SIOCGIFINDEX | libc::SIOCGIFNAME => self.index.bytes().into(),
            libc::SIOCGIFMTU => self.mtu.bytes().into(),
            libc::SIOCGIFHWADDR => [self.hardware_type.bytes(), &self.hardware_address].concat(),
            libc::SIOCGIFADDR | libc::SIOCGIFDSTADDR => socket_address(self.address),
            libc::SIOCGIFNETMASK => socket_address(self.mask()),
            libc::SIOCGIFBRDADDR => socket_address(Ipv4Addr::UNSPECIFIED),
            // The metric, the length of the queue, and the resources of the device.
            _ => Vec::new(),
        };
        let mut answer = InterfaceRequest::default();
        answer.name[..self.name.len()].copy_from_slice(self.name.as_bytes());
        answer.value[..value.len()].copy_from_slice(&value);
        answer
    }
}

/// `SIOCGIFCONF`, and the requests about one interface.
pub(crate) fn control(memory: &Memory, request: u64, argument: u64) -> Result {
    if request == libc::SIOCGIFCONF {
        let [room, to] = memory.read::<[u64; 2]>(argument)?;
        let mut all = all().map(|one| one.answer(libc::SIOCGIFADDR)).to_vec();
        if to != 0 {
            all.truncate((room as i32).max(0) as usize / size_of::<InterfaceRequest>());
            memory.pointer(to).write_array(&all)?;
        }
        return memory.pointer(argument).write(&(size_of_val(&all[..]) as i32));
    }
    let asked: InterfaceRequest = memory.read(argument)?;
    let is_meant = |one: &Interface| match request {
        libc::SIOCGIFNAME => asked.value.starts_with(one.index.bytes()),
        _ => asked.name.split(|byte| *byte == 0).next() == Some(one.name.as_bytes()),
    };
    let found = all().into_iter().find(is_meant).ok_or(Error::Errno(libc::ENODEV))?;
    memory.pointer(argument).write(&found.answer(request))
}
