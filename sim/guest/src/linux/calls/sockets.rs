//! The calls on sockets. `inet` and `unix` have the two families.

use libc::{AF_INET, AF_INET6, AF_UNIX, EINVAL, ENOTSOCK, SOCK_DGRAM, SOCK_STREAM, SOL_SOCKET};

use super::transfer::blocking;
use crate::linux::fs::descriptor::Open;
use crate::linux::fs::host::Special;
use crate::linux::fs::notices;
use crate::linux::net::address::Address;
use crate::linux::net::inet::Inet;
use crate::linux::net::options;
use crate::linux::net::unix::Unix;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require, unsupported};

/// The bits of a socket's type that are not flags.
pub(crate) const KIND: i32 = 0xf;

/// `somaxconn` of Linux.
const BACKLOG_MAX: u32 = 4_096;

pub(crate) enum Socket<'a> {
    Inet(&'a Inet),
    Unix(&'a Unix),
}

pub(crate) fn socket(open: &Open) -> Result<Socket<'_>> {
    open.get()
        .map_or_else(|| open.expect(ENOTSOCK).map(Socket::Unix), |inet| Ok(Socket::Inet(inet)))
}

/// The flags for the descriptor of a socket, from its type.
pub(crate) const fn flags(kind: i32) -> i32 {
    kind & !KIND | libc::O_RDWR
}

/// Other families fail, such as netlink, without which libc does.
pub(crate) fn create(t: &Thread, family: i32, kind: i32, protocol: i32) -> Result {
    require(kind & !(KIND | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK) == 0, EINVAL)?;
    let table = &t.process.descriptors;
    match (family, kind & KIND, protocol) {
        (AF_INET | AF_INET6, SOCK_STREAM, 0 | libc::IPPROTO_TCP)
        | (AF_INET | AF_INET6, SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => {
            table.open(Inet::new(family, kind & KIND), flags(kind))
        }
        (AF_INET | AF_INET6, ..) => errno(libc::EPROTONOSUPPORT),
        (AF_UNIX, ..) => table.open(Unix::new(kind & KIND)?, flags(kind)),
        _ => errno(libc::EAFNOSUPPORT),
    }
}

pub(crate) fn is_set(open: &Open, option: (i32, i32)) -> bool {
    open.options.borrow().get(&option).is_some_and(|value| value.iter().any(|byte| *byte != 0))
}

pub(crate) async fn bind(t: &Thread, number: u64, at: u64, len: u64) -> Result {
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
        Socket::Unix(unix) => unix.bind(t, &address).await?,
    }
    Ok(0)
}

/// As on Linux, one more connection than `backlog` may wait.
pub(crate) fn listen(t: &Thread, number: u64, backlog: u32) -> Result {
    let (open, backlog) =
        (t.process.descriptors.get(number)?, backlog.min(BACKLOG_MAX) as usize + 1);
    options::apply(t, &open)?;
    match socket(&open)? {
        Socket::Inet(inet) => inet.listen(backlog)?,
        Socket::Unix(unix) => unix.listen(t, backlog)?,
    }
    Ok(0)
}

pub(crate) async fn accept(t: &Thread, number: u64, at: u64, len_at: u64, kind: i32) -> Result {
    let open = t.process.descriptors.get(number)?;
    // Without a free descriptor the connection goes on waiting.
    let table = &t.process.descriptors;
    table.close(table.open(Special::Null, 0)?)?;
    let attempt = || match socket(&open)? {
        Socket::Inet(inet) => Ok(Open::new(inet.accept()?, flags(kind))),
        Socket::Unix(unix) => Ok(Open::new(unix.accept()?, flags(kind))),
    };
    let accepted = blocking(t, &open, (0, libc::SO_RCVTIMEO), attempt).await?;
    accepted.options.replace(open.options.borrow().clone());
    accepted.options.borrow_mut().remove(&notices::OWNER);
    options::apply(t, &accepted)?;
    Address::write(address_of(&accepted, true).ok().as_ref(), t, at, len_at)?;
    t.process.descriptors.add(accepted, 0, kind & libc::SOCK_CLOEXEC != 0)
}

pub(crate) async fn connect(t: &Thread, number: u64, at: u64, len: u64) -> Result {
    let (open, address) = (t.process.descriptors.get(number)?, Address::read(t, at, len)?);
    match socket(&open)? {
        Socket::Inet(inet) => {
            options::apply(t, &open)?;
            let begun = inet.connect(&address);
            if begun != errno(libc::EALREADY) || open.has(libc::O_NONBLOCK) {
                begun?;
            }
            let connected = blocking(t, &open, (0, libc::SO_SNDTIMEO), || inet.connected()).await;
            require(connected != errno(libc::EAGAIN), libc::EINPROGRESS).and(connected)?;
        }
        Socket::Unix(unix) if address == Address::None => unix.disconnect()?,
        Socket::Unix(unix) => {
            let target = unix.find(t, &address).await?;
            blocking(t, &open, (0, libc::SO_SNDTIMEO), || unix.connect(t, &target)).await?;
        }
    }
    Ok(0)
}

pub(crate) fn shutdown(t: &Thread, number: u64, how: i32) -> Result {
    require((libc::SHUT_RD..=libc::SHUT_RDWR).contains(&how), EINVAL)?;
    let (reads, writes) = (how != libc::SHUT_WR, how != libc::SHUT_RD);
    match socket(&*t.process.descriptors.get(number)?)? {
        Socket::Inet(inet) => inet.shutdown(reads, writes)?,
        Socket::Unix(unix) => unix.shutdown(reads, writes),
    }
    Ok(0)
}

fn address_of(open: &Open, of_peer: bool) -> Result<Address> {
    match socket(open)? {
        Socket::Inet(inet) => inet.address(of_peer),
        Socket::Unix(unix) => unix.address(of_peer),
    }
}

pub(crate) fn name(t: &Thread, number: u64, at: u64, len_at: u64, of_peer: bool) -> Result {
    let address = address_of(&*t.process.descriptors.get(number)?, of_peer)?;
    Address::write(Some(&address), t, at, len_at).map(|()| 0)
}
