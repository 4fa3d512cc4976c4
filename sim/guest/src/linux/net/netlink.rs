//! Netlink sockets, which list interfaces, addresses and routes. None of these ever changes.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::IpAddr;

use libc::{AF_INET, AF_INET6, EINVAL};
use linux_raw_sys::netlink::{ifaddrmsg, ifinfomsg, nlmsghdr, rtmsg};

use super::address::Address;
use super::interfaces::{self, Interface};
use super::socket::{Protocol, Received};
use crate::linux::fs::bell::Bell;
use crate::linux::fs::file::{FileOps, Io};
use crate::linux::memory::layouts::Plain;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, Waiting, done, require, withheld};

/// The most replies that wait to be read.
const REPLIES_MAX: usize = 256;

pub(crate) struct Netlink {
    kind: i32,
    port: Cell<u32>,
    replies: RefCell<VecDeque<Vec<u8>>>,
    bell: Bell,
}

impl Netlink {
    pub(crate) fn new(t: &Thread, kind: i32) -> Self {
        Self {
            kind,
            port: Cell::new(t.process.id as u32),
            replies: RefCell::default(),
            bell: Bell::default(),
        }
    }

    /// The datagrams that answer a request.
    fn answer(&self, header: nlmsghdr, body: &[u8]) -> Result<Vec<Vec<u8>>> {
        let message = |nlmsg_type, flags: i32, body: &[u8]| {
            let (nlmsg_len, nlmsg_flags) =
                ((size_of::<nlmsghdr>() + body.len()) as u32, flags as u16);
            [
                nlmsghdr {
                    nlmsg_len,
                    nlmsg_type,
                    nlmsg_flags,
                    nlmsg_pid: self.port.get(),
                    ..header
                }
                .bytes(),
                body,
            ]
            .concat()
        };
        let status = |error: i32| {
            message(libc::NLMSG_ERROR as u16, 0, &[(-error).bytes(), header.bytes()].concat())
        };
        let (all, family) =
            (interfaces::all(), body.first().map_or(0, |family| i32::from(*family)));
        let has = |flag| i32::from(header.nlmsg_flags) & flag != 0;
        let (kind, bodies): (_, Vec<Vec<u8>>) = match (header.nlmsg_type, has(libc::NLM_F_DUMP)) {
            (libc::RTM_GETLINK, true) => (libc::RTM_NEWLINK, all.iter().map(link).collect()),
            (libc::RTM_GETADDR, true) => {
                (libc::RTM_NEWADDR, all.iter().flat_map(addresses).collect())
            }
            (libc::RTM_GETROUTE, true) => (libc::RTM_NEWROUTE, vec![route(&all[1])]),
            (libc::RTM_GETLINK, false) => {
                let index = ifinfomsg::from_prefix(body).map(|asked| asked.ifi_index as u32);
                let is_named = |name: &[u8]| body.windows(name.len()).any(|part| part == name);
                let found = all.iter().find(|one| {
                    index == Some(one.index) || is_named(&name(one, libc::IFLA_IFNAME))
                });
                let Some(found) = found else { return Ok(vec![status(libc::ENODEV)]) };
                let done = has(libc::NLM_F_ACK).then(|| status(0));
                return Ok([message(libc::RTM_NEWLINK, 0, &link(found))]
                    .into_iter()
                    .chain(done)
                    .collect());
            }
            // Each fourth type reads, and the others need a privilege.
            (kind, _) if kind % 4 != 2 => return Ok(vec![status(libc::EPERM)]),
            _ => return withheld(libc::EOPNOTSUPP, "this_netlink_request"),
        };
        let is_filtered = kind != libc::RTM_NEWLINK && [AF_INET, AF_INET6].contains(&family);
        let wanted = bodies.iter().filter(|body| !is_filtered || i32::from(body[0]) == family);
        let list = wanted.flat_map(|body| message(kind, libc::NLM_F_MULTI, body)).collect();
        Ok(vec![list, message(libc::NLMSG_DONE as u16, libc::NLM_F_MULTI, &[0; 4])])
    }
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [[4 + value.len() as u16, kind].bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

fn name(one: &Interface, kind: u16) -> Vec<u8> {
    attribute(kind, &[one.name.as_bytes(), &[0]].concat())
}

fn link(one: &Interface) -> Vec<u8> {
    const IS_UP: u8 = 6;
    let (ifi_type, ifi_index, ifi_flags) = (one.hardware_type, one.index as i32, one.flags as u32);
    [
        ifinfomsg { ifi_type, ifi_index, ifi_flags, ..Plain::zeroed() }.bytes(),
        &name(one, libc::IFLA_IFNAME),
        &attribute(libc::IFLA_MTU, one.mtu.bytes()),
        &attribute(libc::IFLA_OPERSTATE, &[IS_UP]),
        &attribute(libc::IFLA_ADDRESS, &one.hardware_address),
    ]
    .concat()
}

fn addresses(one: &Interface) -> impl Iterator<Item = Vec<u8>> {
    one.addresses().map(|(ip, ifa_prefixlen)| {
        let (family, attributes) = match ip {
            IpAddr::V4(ip) => {
                let [peer, own] =
                    [libc::IFA_ADDRESS, libc::IFA_LOCAL].map(|kind| attribute(kind, &ip.octets()));
                (AF_INET, [peer, own, name(one, libc::IFA_LABEL)].concat())
            }
            IpAddr::V6(ip) => (AF_INET6, attribute(libc::IFA_ADDRESS, &ip.octets())),
        };
        let ifa_scope =
            if one.is_loopback() { libc::RT_SCOPE_HOST } else { libc::RT_SCOPE_UNIVERSE };
        let (ifa_family, ifa_flags) = (family as u8, libc::IFA_F_PERMANENT as u8);
        [
            ifaddrmsg { ifa_family, ifa_prefixlen, ifa_flags, ifa_scope, ifa_index: one.index }
                .bytes(),
            &attributes,
        ]
        .concat()
    })
}

/// The route to the other machines.
fn route(one: &Interface) -> Vec<u8> {
    let header = rtmsg {
        rtm_family: AF_INET as u8,
        rtm_dst_len: one.prefix,
        rtm_table: libc::RT_TABLE_MAIN,
        rtm_protocol: libc::RTPROT_KERNEL,
        rtm_scope: libc::RT_SCOPE_LINK,
        rtm_type: libc::RTN_UNICAST,
        ..Plain::zeroed()
    };
    [
        header.bytes(),
        &attribute(libc::RTA_DST, &(one.address & one.mask()).octets()),
        &attribute(libc::RTA_PREFSRC, &one.address.octets()),
        &attribute(libc::RTA_OIF, one.index.bytes()),
    ]
    .concat()
}

impl FileOps for Netlink {
    fn mode(&self) -> u32 {
        libc::S_IFSOCK
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        libc::EPOLLOUT | if self.replies.borrow().is_empty() { 0 } else { libc::EPOLLIN }
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        let (replies, mut rest) = (&mut *self.replies.borrow_mut(), bytes);
        while let Some(header) = nlmsghdr::from_prefix(rest)
            && let Some(body) = rest.get(size_of::<nlmsghdr>()..header.nlmsg_len as usize)
        {
            require(replies.len() < REPLIES_MAX, libc::ENOBUFS)?;
            replies
                .extend(self.answer(header, body)?.into_iter().filter(|reply| !reply.is_empty()));
            rest = rest.get((header.nlmsg_len as usize).next_multiple_of(4)..).unwrap_or_default();
        }
        self.bell.ring();
        Ok(bytes.len())
    }
}

impl Protocol for Netlink {
    fn identity(&self) -> [i32; 3] {
        [libc::AF_NETLINK, self.kind, libc::NETLINK_ROUTE]
    }

    fn take(&self, _: usize, peek: bool) -> Result<Received> {
        let replies = &mut *self.replies.borrow_mut();
        let reply = if peek { replies.front().cloned() } else { replies.pop_front() };
        Ok(Received {
            from: Some(Address::Netlink(0)),
            ..reply.ok_or(Error::Errno(libc::EAGAIN))?.into()
        })
    }

    fn bind<'a>(&'a self, _: &'a Thread, address: &'a Address) -> Waiting<'a, ()> {
        if let Address::Netlink(port @ 1..) = address {
            self.port.set(*port);
        }
        done(require(matches!(address, Address::Netlink(_)), EINVAL))
    }

    fn connect<'a>(&'a self, _: Io<'a>, address: &'a Address) -> Waiting<'a, ()> {
        done(require(*address == Address::Netlink(0), libc::EPERM))
    }

    fn address(&self, of_peer: bool) -> Result<Address> {
        Ok(Address::Netlink(if of_peer { 0 } else { self.port.get() }))
    }
}
