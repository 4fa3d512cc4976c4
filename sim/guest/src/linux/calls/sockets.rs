//! The calls on sockets. `inet` and `unix` have the two families.

use std::rc::Rc;

use libc::{AF_INET, AF_INET6, AF_UNIX, EINVAL, ENOTSOCK, SOCK_DGRAM, SOCK_STREAM, SOL_SOCKET};

use super::super::descriptor::Open;
use super::super::thread::Thread;
use super::super::{Result, errno, require, unsupported};
use super::address::Address;
use super::inet::Inet;
use super::transfer::blocking;
use super::unix::Unix;

/// The bits of a socket's type that are not flags.
pub(super) const KIND: i32 = 0xf;

const OPTION_BYTES_MAX: u64 = 256;
const BUFFER_BYTES: i32 = 256 << 10;

enum Socket<'a> {
    Inet(&'a Inet),
    Unix(&'a Unix),
}

fn socket(open: &Open) -> Result<Socket<'_>> {
    open.get()
        .map_or_else(|| open.expect(ENOTSOCK).map(Socket::Unix), |inet| Ok(Socket::Inet(inet)))
}

/// The flags for the descriptor of a socket, from its type.
pub(super) const fn flags(kind: i32) -> i32 {
    kind & !KIND | libc::O_RDWR
}

/// Other families fail, such as netlink, without which libc does.
pub(super) fn create(t: &Thread, family: i32, kind: i32, protocol: i32) -> Result {
    let table = &t.process.descriptors;
    match (family, kind & KIND, protocol) {
        (AF_INET | AF_INET6, SOCK_STREAM, 0 | libc::IPPROTO_TCP)
        | (AF_INET | AF_INET6, SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => {
            table.open(Inet::new(family, kind & KIND), flags(kind))
        }
        (AF_INET | AF_INET6, ..) => errno(libc::EPROTONOSUPPORT),
        (AF_UNIX, ..) => table.open(Unix::new(kind & KIND), flags(kind)),
        _ => errno(libc::EAFNOSUPPORT),
    }
}

pub(super) fn is_set(open: &Open, option: (i32, i32)) -> bool {
    open.options.borrow().get(&option).is_some_and(|value| value.iter().any(|byte| *byte != 0))
}

pub(super) async fn bind(t: &Thread, number: u64, at: u64, len: u64) -> Result {
    let (open, address) = (t.process.descriptors.get(number)?, Address::read(t, at, len)?);
    match socket(&open)? {
        Socket::Inet(inet) => {
            let result =
                inet.bind(&address, is_set(&open, (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY)));
            if result == errno(libc::EADDRINUSE) && is_set(&open, (SOL_SOCKET, libc::SO_REUSEPORT))
            {
                return unsupported(" of a second socket with SO_REUSEPORT");
            }
            result?;
        }
        Socket::Unix(unix) => unix.bind(t, Rc::downgrade(&open), address).await?,
    }
    Ok(0)
}

pub(super) fn listen(t: &Thread, number: u64) -> Result {
    match socket(&*t.process.descriptors.get(number)?)? {
        Socket::Inet(inet) => inet.listen()?,
        Socket::Unix(unix) => unix.listen()?,
    }
    Ok(0)
}

pub(super) async fn accept(t: &Thread, number: u64, at: u64, len_at: u64, kind: i32) -> Result {
    let open = t.process.descriptors.get(number)?;
    let attempt = || match socket(&open)? {
        Socket::Inet(inet) => Ok(Open::new(inet.accept()?, flags(kind))),
        Socket::Unix(unix) => Ok(Open::new(unix.accept()?, flags(kind))),
    };
    let accepted = blocking(t, &open, (0, libc::SO_RCVTIMEO), attempt).await?;
    accepted.options.replace(open.options.borrow().clone());
    Address::write(address_of(&accepted, true).ok().as_ref(), t, at, len_at)?;
    t.process.descriptors.add(accepted, 0, kind & libc::SOCK_CLOEXEC != 0)
}

pub(super) async fn connect(t: &Thread, number: u64, at: u64, len: u64) -> Result {
    let (open, address) = (t.process.descriptors.get(number)?, Address::read(t, at, len)?);
    match socket(&open)? {
        Socket::Inet(inet) => {
            inet.connect(&address)?;
            let connected = blocking(t, &open, (0, libc::SO_SNDTIMEO), || inet.connected()).await;
            require(connected != errno(libc::EAGAIN), libc::EINPROGRESS).and(connected)?;
        }
        Socket::Unix(unix) => unix.connect(t, address).await?,
    }
    Ok(0)
}

pub(super) fn shutdown(t: &Thread, number: u64, how: i32) -> Result {
    require((libc::SHUT_RD..=libc::SHUT_RDWR).contains(&how), EINVAL)?;
    let (reads, writes) = (how != libc::SHUT_WR, how != libc::SHUT_RD);
    match socket(&*t.process.descriptors.get(number)?)? {
        Socket::Inet(inet) => inet.shutdown(reads, writes)?,
        Socket::Unix(unix) => unix.shutdown(reads, writes)?,
    }
    Ok(0)
}

fn address_of(open: &Open, of_peer: bool) -> Result<Address> {
    match socket(open)? {
        Socket::Inet(inet) => inet.address(of_peer),
        Socket::Unix(unix) => unix.address(of_peer),
    }
}

pub(super) fn name(t: &Thread, number: u64, at: u64, len_at: u64, of_peer: bool) -> Result {
    let address = address_of(&*t.process.descriptors.get(number)?, of_peer)?;
    Address::write(Some(&address), t, at, len_at).map(|()| 0)
}

/// An option that was never set reads as zeros.
pub(super) fn option(t: &Thread, number: u64, option: (i32, i32), at: u64, len_at: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    let room = t.process.memory.read::<u32>(len_at)? as usize;
    let number = |number: i32| number.to_ne_bytes().to_vec();
    let set = open.options.borrow().get(&option).cloned();
    let mut value = match (option, socket(&open)?) {
        ((SOL_SOCKET, libc::SO_ERROR), Socket::Inet(inet)) => number(inet.take_error()),
        ((SOL_SOCKET, libc::SO_TYPE), Socket::Inet(inet)) => number(inet.kind),
        ((SOL_SOCKET, libc::SO_TYPE), Socket::Unix(unix)) => number(unix.kind),
        ((SOL_SOCKET, libc::SO_DOMAIN), Socket::Inet(inet)) => number(inet.family),
        ((SOL_SOCKET, libc::SO_DOMAIN), Socket::Unix(_)) => number(AF_UNIX),
        ((SOL_SOCKET, libc::SO_PEERCRED), Socket::Unix(_)) => {
            let user = super::system::USER as i32;
            [t.process.id, user, user].map(number).concat()
        }
        ((SOL_SOCKET, libc::SO_SNDBUF | libc::SO_RCVBUF), _) => set.unwrap_or(number(BUFFER_BYTES)),
        _ => set.unwrap_or_else(|| vec![0; room.min(OPTION_BYTES_MAX as usize)]),
    };
    value.truncate(room);
    t.process.memory.write_bytes(at, &value)?;
    t.process.memory.write(len_at, &(value.len() as u32)).map(|()| 0)
}

/// Each option is kept. Only time limits, `IPV6_V6ONLY` and a `SO_LINGER` of zero have an effect.
pub(super) fn set_option(t: &Thread, number: u64, option: (i32, i32), at: u64, len: u64) -> Result {
    let open = t.process.descriptors.get(number)?;
    require(u64::from(len as u32) <= OPTION_BYTES_MAX, EINVAL)?;
    let value = t.process.memory.bytes(at, len as u32 as usize)?;
    if let (Socket::Inet(inet), (SOL_SOCKET, libc::SO_LINGER)) = (socket(&open)?, option) {
        let [is_on, seconds] = t.process.memory.read::<[i32; 2]>(at)?;
        inet.resets.set(is_on != 0 && seconds == 0);
    }
    open.options.borrow_mut().insert(option, value);
    Ok(0)
}
