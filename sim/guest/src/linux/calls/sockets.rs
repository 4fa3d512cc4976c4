//! The calls that make sockets and connections.

use super::arguments::Reply;
use super::flags::SOCKET_KIND;
use crate::linux::fs::devices::Special;
use crate::linux::fs::file::{Direction, Io, Open};
use crate::linux::net::address::Address;
use crate::linux::net::inet::Inet;
use crate::linux::net::netlink::Netlink;
use crate::linux::net::socket::Socket;
use crate::linux::net::unix::Unix;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require, withheld};

/// `somaxconn` of Linux.
const BACKLOG_MAX: u32 = 4_096;

pub(super) fn of(open: &Open) -> Result<&Socket> {
    open.expect(libc::ENOTSOCK)
}

/// The flags for the descriptor of a socket, from its type.
const fn flags(kind: i32) -> i32 {
    kind & !SOCKET_KIND | libc::O_RDWR
}

pub(super) fn create(t: &Thread, family: i32, kind: i32, protocol: i32) -> Result {
    let socket = match (family, kind & SOCKET_KIND, protocol) {
        (libc::AF_UNIX, kind, 0 | libc::PF_UNIX) => Socket::new(Unix::new(kind)?),
        (libc::AF_UNIX, ..) => return errno(libc::EPROTONOSUPPORT),
        (libc::AF_NETLINK, kind, libc::NETLINK_ROUTE) => Socket::new(Netlink::new(t, kind)),
        (libc::AF_NETLINK, ..) => return withheld(libc::EPROTONOSUPPORT, "this_netlink_protocol"),
        (_, kind @ libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP)
        | (_, kind @ libc::SOCK_DGRAM, 0 | libc::IPPROTO_UDP) => {
            Socket::new(Inet::new(family, kind))
        }
        (_, libc::SOCK_RAW, 1..) => return errno(libc::EPERM),
        _ => return errno(libc::EPROTONOSUPPORT),
    };
    t.process.descriptors.open(socket, flags(kind))
}

pub(super) fn pair(t: &Thread, family: i32, kind: i32, protocol: i32) -> Result<[i32; 2]> {
    require(family == libc::AF_UNIX, libc::EOPNOTSUPP)?;
    require([0, family].contains(&protocol), libc::EPROTONOSUPPORT)?;
    let ends = Unix::pair(t, kind & SOCKET_KIND)?;
    t.process.descriptors.open_pair(ends.map(|end| (Socket::new(end), flags(kind))))
}

/// As on Linux, one more connection than `backlog` may wait.
pub(super) fn listen(t: &Thread, socket: &Socket, backlog: u32) -> Result {
    socket.apply_options(t);
    socket.protocol.listen(t, backlog.min(BACKLOG_MAX) as usize + 1).map(|()| 0)
}

pub(super) async fn accept(t: &Thread, open: &Open, from: Reply<'_>, kind: i32) -> Result {
    let (socket, table) = (of(open)?, &t.process.descriptors);
    // Without a free descriptor the connection goes on waiting.
    table.close(table.open(Special::Null, 0)?)?;
    let (mut accepted, peer) =
        Io::new(t, open).blocking(Direction::In, || socket.protocol.accept()).await?;
    accepted.options = socket.options.clone();
    accepted.apply_options(t);
    from.address(&peer)?;
    if let (Address::Inet(peer), Address::Inet(own)) = (peer, accepted.protocol.address(false)?)
        && peer.ip() != own.ip()
    {
        t.process.machine.note_service(&t.process.entry);
    }
    table.open(accepted, flags(kind))
}

pub(super) async fn connect(t: &Thread, open: &Open, address: &Address) -> Result {
    of(open)?.apply_options(t);
    of(open)?.protocol.connect(Io::new(t, open), address).await.map(|()| 0)
}

pub(super) fn shutdown(socket: &Socket, how: i32) -> Result {
    socket.protocol.shutdown(how != libc::SHUT_WR, how != libc::SHUT_RD).map(|()| 0)
}
