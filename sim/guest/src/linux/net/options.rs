//! Socket options. Each is kept, and reads as it was set. Those that have an effect are named here.

use std::time::Duration;

use libc::{
    EINVAL, IPPROTO_TCP, SO_RCVBUF, SO_SNDBUF, SOL_SOCKET, TCP_KEEPCNT, TCP_KEEPIDLE,
    TCP_KEEPINTVL, TCP_USER_TIMEOUT,
};
use starling_world::system::Tuning;

use super::{control, unix};
use crate::linux::calls::sockets::{Socket, is_set, socket};
use crate::linux::fs::descriptor::Open;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

const OPTION_BYTES_MAX: usize = 256;
const OPTIONS_MAX: usize = 256;
const TCP_BUFFER_BYTES: i32 = 256 << 10;

/// When Linux gives up: after `tcp_syn_retries` and `tcp_retries2`.
const CONNECT_LIMIT: Duration = Duration::from_secs(127);
const DATA_LIMIT: Duration = Duration::from_secs(924);

type Name = (i32, i32);

/// The value of an option that is a number, if it was set.
fn set_number(open: &Open, name: Name) -> Option<i32> {
    Some(i32::from_ne_bytes(*open.options.borrow().get(&name)?.first_chunk()?))
}

/// The value of an option that is a number, or its default.
fn number(open: &Open, name: Name) -> i32 {
    set_number(open, name).unwrap_or(match name {
        (IPPROTO_TCP, TCP_KEEPIDLE) => 7_200,
        (IPPROTO_TCP, TCP_KEEPINTVL) => 75,
        (IPPROTO_TCP, TCP_KEEPCNT) => 9,
        (IPPROTO_TCP, libc::TCP_MAXSEG) => 1_460,
        (libc::IPPROTO_IP, libc::IP_TTL) | (libc::IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) => 64,
        (SOL_SOCKET, libc::SO_RCVLOWAT | libc::SO_SNDLOWAT) => 1,
        (SOL_SOCKET, SO_SNDBUF | SO_RCVBUF) if open.get::<unix::Unix>().is_some() => {
            unix::BUFFER_BYTES as i32
        }
        (SOL_SOCKET, SO_SNDBUF | SO_RCVBUF) => TCP_BUFFER_BYTES,
        _ => 0,
    })
}

/// Lets the options of `open` act.
pub(crate) fn apply(t: &Thread, open: &Open) -> Result<()> {
    let inet = match socket(open)? {
        Socket::Inet(inet) => inet,
        Socket::Unix(unix) => {
            unix.0.buffer_bytes.set(number(open, (SOL_SOCKET, SO_SNDBUF)) as usize);
            return Ok(());
        }
    };
    let tcp = |name| number(open, (IPPROTO_TCP, name)) as u64;
    let own_limit = Some(Duration::from_millis(tcp(TCP_USER_TIMEOUT))).filter(|own| !own.is_zero());
    let limit = own_limit.or(t.process.program.tcp_timeout);
    let mut tuning = Tuning::default();
    tuning.connect_limit = limit.or(Some(CONNECT_LIMIT));
    tuning.data_limit = limit.or(Some(DATA_LIMIT));
    [tuning.send_buffer_bytes, tuning.receive_window_bytes] = [SO_SNDBUF, SO_RCVBUF]
        .map(|name| set_number(open, (SOL_SOCKET, name)).map(|bytes| bytes as usize));
    tuning.keepalive = is_set(open, (SOL_SOCKET, libc::SO_KEEPALIVE)).then(|| {
        let [idle, interval] = [TCP_KEEPIDLE, TCP_KEEPINTVL].map(tcp).map(Duration::from_secs);
        (idle, interval, if own_limit.is_some() { u32::MAX } else { tcp(TCP_KEEPCNT) as u32 })
    });
    inet.tune(tuning);
    Ok(())
}

/// `getsockopt`. An option that is not known and was never set reads as zeros.
pub(crate) fn get(t: &Thread, descriptor: u64, name: Name, at: u64, len_at: u64) -> Result {
    let open = t.process.descriptors.get(descriptor)?;
    let (socket, room) = (socket(&open)?, t.process.memory.read::<i32>(len_at)?);
    require(room >= 0, EINVAL)?;
    let (room, bytes) = (room as usize, |number: i32| number.to_ne_bytes().to_vec());
    let set = open.options.borrow().get(&name).cloned();
    let mut value = match (name, socket) {
        ((SOL_SOCKET, libc::SO_ERROR), Socket::Inet(inet)) => bytes(inet.take_error()),
        ((SOL_SOCKET, libc::SO_ERROR), Socket::Unix(unix)) => bytes(unix.0.error.take()),
        ((SOL_SOCKET, libc::SO_TYPE), Socket::Inet(inet)) => bytes(inet.kind),
        ((SOL_SOCKET, libc::SO_TYPE), Socket::Unix(unix)) => bytes(unix.0.kind),
        ((SOL_SOCKET, libc::SO_DOMAIN), Socket::Inet(inet)) => bytes(inet.family),
        ((SOL_SOCKET, libc::SO_DOMAIN), Socket::Unix(_)) => bytes(libc::AF_UNIX),
        ((SOL_SOCKET, libc::SO_PROTOCOL), Socket::Inet(inet)) => {
            bytes(if inet.kind == libc::SOCK_STREAM { IPPROTO_TCP } else { libc::IPPROTO_UDP })
        }
        ((SOL_SOCKET, libc::SO_ACCEPTCONN), Socket::Inet(inet)) => {
            bytes(inet.is_listening().into())
        }
        ((SOL_SOCKET, libc::SO_ACCEPTCONN), Socket::Unix(unix)) => {
            bytes(unix.is_listening().into())
        }
        ((SOL_SOCKET, libc::SO_PEERCRED), Socket::Unix(unix)) => {
            control::credentials(unix.0.peer_id.get())
        }
        ((IPPROTO_TCP, libc::TCP_INFO), Socket::Inet(inet)) => {
            [&[inet.tcp_state()][..], &[0; 231]].concat()
        }
        _ => set.unwrap_or_else(|| match number(&open, name) {
            0 => vec![0; room.min(OPTION_BYTES_MAX)],
            default => bytes(default),
        }),
    };
    value.truncate(room);
    t.process.memory.write_bytes(at, &value)?;
    t.process.memory.write(len_at, &(value.len() as u32)).map(|()| 0)
}

/// `setsockopt`.
pub(crate) fn set(t: &Thread, descriptor: u64, name: Name, at: u64, len: u64) -> Result {
    let (open, memory) = (t.process.descriptors.get(descriptor)?, &t.process.memory);
    let (socket, len) = (socket(&open)?, len as u32 as usize);
    require(name.0 >= 0 && open.options.borrow().len() < OPTIONS_MAX, libc::ENOPROTOOPT)?;
    require(name.0 == SOL_SOCKET || matches!(socket, Socket::Inet(_)), libc::EOPNOTSUPP)?;
    require(len <= OPTION_BYTES_MAX && (len >= 4 || name.0 != SOL_SOCKET), EINVAL)?;
    let mut value = memory.bytes(at, len)?;
    let given = value.first_chunk().map_or(-1, |bytes| i32::from_ne_bytes(*bytes));
    match (name, socket) {
        ((SOL_SOCKET, libc::SO_LINGER), Socket::Inet(inet)) => {
            require(len >= 8, EINVAL)?;
            inet.resets.set(given != 0 && value[4..8] == [0; 4]);
        }
        // Linux doubles the size, within limits.
        ((SOL_SOCKET, SO_SNDBUF | SO_RCVBUF), _) => {
            let least = if name.1 == SO_SNDBUF { 4_608 } else { 2_304 };
            let size = (2 * (given as u32).min(unix::BUFFER_BYTES as u32)).max(least);
            value = size.to_ne_bytes().into();
        }
        ((IPPROTO_TCP, TCP_KEEPIDLE | TCP_KEEPINTVL), _) => {
            require((1..=32_767).contains(&given), EINVAL)?
        }
        ((IPPROTO_TCP, TCP_KEEPCNT), _) => require((1..=127).contains(&given), EINVAL)?,
        ((IPPROTO_TCP, TCP_USER_TIMEOUT), _) => require(given >= 0, EINVAL)?,
        _ => {}
    }
    open.options.borrow_mut().insert(name, value);
    apply(t, &open).map(|()| 0)
}
