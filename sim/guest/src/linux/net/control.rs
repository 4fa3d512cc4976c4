//! Control messages: descriptors, credentials, and the headers of a datagram.

use std::net::{IpAddr, Ipv6Addr};
use std::rc::Rc;

use libc::{EINVAL, IPPROTO_IP, IPPROTO_IPV6, SCM_CREDENTIALS, SCM_RIGHTS, SOL_SOCKET};
use linux_raw_sys::net::{cmsghdr, ucred};
use starling_world::system;

use super::address::Address;
use super::interfaces;
use super::options::Options;
use crate::linux::fs::file::Open;
use crate::linux::memory::layouts::Plain as _;
use crate::linux::task::credentials::Whose;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require, withheld};

///  Messages begin at multiples of 8.
const HEADER_BYTES: usize = size_of::<cmsghdr>();
/// Limits of Linux: `optmem_max` and `SCM_MAX_FD`.
const BYTES_MAX: u64 = 20_480;
const RIGHTS_MAX: usize = 253;
/// The most descriptors in all messages of a machine. A socket that holds itself is never closed.
const IN_FLIGHT_MAX: usize = 4_096;

/// What travels with bytes.
#[derive(Clone, Default)]
pub(crate) struct Control {
    pub(crate) rights: Vec<(Rc<Open>, Rc<()>)>,
    pub(crate) sender: Peer,
}

/// A `ucred`: the ids of a process, its user and its group. Process 0: it is not known.
pub(super) type Peer = [u32; 3];

pub(super) fn peer(t: &Thread) -> Peer {
    let [user, group] = t.process.credentials().ids;
    [t.process.id as u32, user.effective, group.effective]
}

impl Control {
    pub(crate) fn of(t: &Thread) -> Self {
        Self { rights: Vec::new(), sender: peer(t) }
    }

    /// Reads the control messages of `sendmsg`.
    pub(crate) fn read(t: &Thread, at: u64, len: u64) -> Result<Self> {
        require(len <= BYTES_MAX, libc::ENOBUFS)?;
        let (memory, in_flight) = (&t.process.memory, &t.process.machine.state.unix.in_flight);
        let (mut control, mut done) = (Self::of(t), 0);
        while done + HEADER_BYTES as u64 <= len {
            let cmsghdr { cmsg_len, cmsg_level, cmsg_type } = memory.read(at.wrapping_add(done))?;
            let size = cmsg_len as u64;
            require((HEADER_BYTES as u64..=len - done).contains(&size), EINVAL)?;
            let data =
                memory.bytes(at + done + HEADER_BYTES as u64, size as usize - HEADER_BYTES)?;
            match (cmsg_level, cmsg_type) {
                (SOL_SOCKET, SCM_RIGHTS) => {
                    require(control.rights.len() + data.len() / 4 <= RIGHTS_MAX, EINVAL)?;
                    require(Rc::strong_count(in_flight) <= IN_FLIGHT_MAX, libc::ETOOMANYREFS)?;
                    for number in data.as_chunks().0 {
                        let open = t.process.descriptors.get(u32::from_ne_bytes(*number).into())?;
                        control.rights.push((open, Rc::clone(in_flight)));
                    }
                }
                (SOL_SOCKET, SCM_CREDENTIALS) => {
                    require(data.len() == size_of::<ucred>(), EINVAL)?;
                    control.sender = memory.read(at + done + HEADER_BYTES as u64)?;
                    let ([id, user, group], own) = (control.sender, t.process.credentials());
                    let is_own = own.may_be(Whose::User, user) && own.may_be(Whose::Group, group);
                    require(is_own && id == t.process.id as u32, libc::EPERM)?;
                }
                (SOL_SOCKET, _) => return errno(EINVAL),
                // The network has one way to each address, and may clear the class of traffic.
                (IPPROTO_IP, libc::IP_PKTINFO | libc::IP_TOS | libc::IP_TTL)
                | (IPPROTO_IPV6, libc::IPV6_PKTINFO | libc::IPV6_TCLASS | libc::IPV6_HOPLIMIT) => {}
                (IPPROTO_IP | IPPROTO_IPV6 | libc::IPPROTO_UDP, _) => {
                    return withheld(EINVAL, "this_control_message");
                }
                // Linux skips those of other protocols too.
                _ => {}
            }
            done += size.next_multiple_of(8);
        }
        Ok(control)
    }

    /// The control messages for `recvmsg`, in `room` bytes, and whether some did not fit.
    /// Descriptors that fit are opened.
    pub(crate) fn receive(
        self,
        t: &Thread,
        room: usize,
        flags: i32,
        (options, from): (&Options, Option<&Address>),
    ) -> (Vec<u8>, bool) {
        let (mut bytes, mut is_cut) = (Vec::new(), false);
        let append = |bytes: &mut Vec<u8>, (cmsg_level, cmsg_type), data: &[u8]| {
            let len = (HEADER_BYTES + data.len()).min(room - bytes.len());
            if len >= HEADER_BYTES {
                bytes.extend(cmsghdr { cmsg_len: len, cmsg_level, cmsg_type }.bytes());
                bytes.extend(&data[..len - HEADER_BYTES]);
                bytes.resize(bytes.len().next_multiple_of(8).min(room), 0);
            }
            len < HEADER_BYTES + data.len()
        };
        if self.sender[0] != 0 && options.is_on((SOL_SOCKET, libc::SO_PASSCRED)) {
            is_cut = append(&mut bytes, (SOL_SOCKET, SCM_CREDENTIALS), self.sender.bytes());
        }
        if let Some(Address::Inet(from)) = from {
            for (level, option, kind, data) in headers(from.ip().to_canonical()) {
                is_cut |=
                    options.is_on((level, option)) && append(&mut bytes, (level, kind), &data);
            }
        }
        let (count, most) =
            (self.rights.len(), (room - bytes.len()).saturating_sub(HEADER_BYTES) / 4);
        let closes_on_exec = flags & libc::MSG_CMSG_CLOEXEC != 0;
        let open = |(open, _)| t.process.descriptors.add(open, 0, closes_on_exec).ok();
        let numbers = self.rights.into_iter().take(most).map_while(open);
        let numbers: Vec<u8> = numbers.flat_map(|number| (number as i32).to_ne_bytes()).collect();
        if !numbers.is_empty() {
            append(&mut bytes, (SOL_SOCKET, SCM_RIGHTS), &numbers);
        }
        (bytes, is_cut || numbers.len() / 4 < count)
    }
}

/// What can be told of a datagram of this `sender`: the level, the option that asks for it, the
/// type, and the data.
fn headers(sender: IpAddr) -> Vec<(i32, i32, i32, Vec<u8>)> {
    let (own, hops) = (system::source_ip(sender), 64i32.bytes().to_vec());
    let index = interfaces::all()[usize::from(own != sender)].index;
    let target = |ip: Ipv6Addr| {
        (
            IPPROTO_IPV6,
            libc::IPV6_RECVPKTINFO,
            libc::IPV6_PKTINFO,
            [&ip.octets(), index.bytes()].concat(),
        )
    };
    match own {
        IpAddr::V4(ip) => vec![
            target(ip.to_ipv6_mapped()),
            (
                IPPROTO_IP,
                libc::IP_PKTINFO,
                libc::IP_PKTINFO,
                [index.bytes(), &ip.octets(), &ip.octets()].concat(),
            ),
            (IPPROTO_IP, libc::IP_RECVTTL, libc::IP_TTL, hops),
            (IPPROTO_IP, libc::IP_RECVTOS, libc::IP_TOS, vec![0]),
        ],
        IpAddr::V6(ip) => vec![
            target(ip),
            (IPPROTO_IPV6, libc::IPV6_RECVHOPLIMIT, libc::IPV6_HOPLIMIT, hops),
            (IPPROTO_IPV6, libc::IPV6_RECVTCLASS, libc::IPV6_TCLASS, vec![0; 4]),
        ],
    }
}
