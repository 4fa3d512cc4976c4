//! The values of socket options.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use libc::{
    EINVAL, IPPROTO_TCP, SO_RCVBUF, SO_SNDBUF, SOL_SOCKET, TCP_KEEPCNT, TCP_KEEPIDLE,
    TCP_KEEPINTVL, TCP_USER_TIMEOUT,
};
use linux_raw_sys::general::timeval;
use starling_world::system::Tuning;

use super::socket::Socket;
use super::unix;
use crate::linux::memory::layouts::Plain;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require, unsupported};

const OPTION_BYTES_MAX: usize = 256;
const TCP_BUFFER_BYTES: i32 = 256 << 10;

/// When Linux gives up: after `tcp_retries2`.
const DATA_LIMIT: Duration = Duration::from_secs(924);

type Name = (i32, i32);

/// The options that were set, by level and name.
#[derive(Clone, Default)]
pub(crate) struct Options(RefCell<BTreeMap<Name, Vec<u8>>>);

impl Options {
    /// `None`: it was not set.
    pub(crate) fn value<T: Plain>(&self, name: Name) -> Option<T> {
        T::from_prefix(self.0.borrow().get(&name)?)
    }

    pub(crate) fn is_on(&self, name: Name) -> bool {
        self.number(name) != 0
    }

    /// The value of an option that is a number, or its default.
    fn number(&self, name: Name) -> i32 {
        self.value(name).unwrap_or(match name {
            (IPPROTO_TCP, TCP_KEEPIDLE) => 7_200,
            (IPPROTO_TCP, TCP_KEEPINTVL) => 75,
            (IPPROTO_TCP, TCP_KEEPCNT) => 9,
            (IPPROTO_TCP, libc::TCP_SYNCNT) => 6,
            (IPPROTO_TCP, libc::TCP_MAXSEG) => 1_460,
            (libc::IPPROTO_IP, libc::IP_TTL) | (libc::IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) => 64,
            (libc::IPPROTO_IP, libc::IP_MTU) | (libc::IPPROTO_IPV6, libc::IPV6_MTU) => 1_500,
            (SOL_SOCKET, libc::SO_RCVLOWAT | libc::SO_SNDLOWAT) => 1,
            (SOL_SOCKET, SO_SNDBUF | SO_RCVBUF) => TCP_BUFFER_BYTES,
            _ => 0,
        })
    }

    /// What they mean for the world, in a program whose TCP has this `timeout`.
    pub(super) fn tuning(&self, timeout: Option<Duration>) -> Tuning {
        let tcp = |name| self.number((IPPROTO_TCP, name)) as u64;
        let own_limit =
            Some(Duration::from_millis(tcp(TCP_USER_TIMEOUT))).filter(|own| !own.is_zero());
        let (limit, mut tuning) = (own_limit.or(timeout), Tuning::default());
        // The first SYN waits for a second, and each next one twice as long.
        let retries = Duration::from_secs((2 << tcp(libc::TCP_SYNCNT).min(12)) - 1);
        tuning.connect_limit = limit.or(Some(retries));
        tuning.data_limit = limit.or(Some(DATA_LIMIT));
        [tuning.send_buffer_bytes, tuning.receive_window_bytes] = [SO_SNDBUF, SO_RCVBUF]
            .map(|name| self.value::<u32>((SOL_SOCKET, name)).map(|bytes| bytes as usize));
        tuning.keepalive = self.is_on((SOL_SOCKET, libc::SO_KEEPALIVE)).then(|| {
            let [idle, interval] = [TCP_KEEPIDLE, TCP_KEEPINTVL].map(tcp).map(Duration::from_secs);
            (idle, interval, if own_limit.is_some() { u32::MAX } else { tcp(TCP_KEEPCNT) as u32 })
        });
        tuning.reuses_address = [libc::SO_REUSEADDR, libc::SO_REUSEPORT]
            .iter()
            .any(|name| self.is_on((SOL_SOCKET, *name)));
        tuning
    }
}

/// The size of an option's value.
const fn size(name: Name) -> usize {
    match name {
        (SOL_SOCKET, libc::SO_LINGER) => size_of::<libc::linger>(),
        (SOL_SOCKET, libc::SO_PEERCRED) => size_of::<libc::ucred>(),
        (SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) => size_of::<timeval>(),
        (libc::IPPROTO_IP, libc::IP_OPTIONS) | (IPPROTO_TCP, libc::TCP_CONGESTION) => 0,
        _ => size_of::<i32>(),
    }
}

/// `getsockopt`.
pub(crate) fn get(Socket { protocol: own, options }: &Socket, name: Name) -> Vec<u8> {
    let [family, kind, protocol] = own.identity();
    own.state(name).or_else(|| options.0.borrow().get(&name).cloned()).unwrap_or_else(|| {
        let number = match name {
            (SOL_SOCKET, libc::SO_DOMAIN) => family,
            (SOL_SOCKET, libc::SO_TYPE) => kind,
            (SOL_SOCKET, libc::SO_PROTOCOL) => protocol,
            (SOL_SOCKET, SO_SNDBUF | SO_RCVBUF) if family == libc::AF_UNIX => {
                unix::BUFFER_BYTES as i32
            }
            (IPPROTO_TCP, libc::TCP_CONGESTION) => return b"cubic\0".into(),
            _ => options.number(name),
        };
        [number, 0, 0, 0].bytes()[..size(name)].into()
    })
}

/// `setsockopt`.
pub(crate) fn set(t: &Thread, socket: &Socket, name: Name, mut value: Vec<u8>) -> Result {
    if name.0 == libc::IPPROTO_IP && value.len() == 1 {
        value.resize(size_of::<i32>(), 0);
    }
    require((size(name)..=OPTION_BYTES_MAX).contains(&value.len()), EINVAL)?;
    let given = i32::from_prefix(&value).unwrap_or(0);
    match name {
        (SOL_SOCKET, libc::SO_DOMAIN | libc::SO_TYPE | libc::SO_PROTOCOL | libc::SO_SNDLOWAT)
        | (SOL_SOCKET, libc::SO_ERROR | libc::SO_ACCEPTCONN | libc::SO_PEERCRED)
        | (IPPROTO_TCP, libc::TCP_INFO) => return errno(libc::ENOPROTOOPT),
        // Linux doubles the size, within limits.
        (SOL_SOCKET, SO_SNDBUF | SO_RCVBUF) => {
            let least = if name.1 == SO_SNDBUF { 4_608 } else { 2_304 };
            value = (2 * (given as u32).min(unix::BUFFER_BYTES as u32)).max(least).bytes().into();
        }
        (SOL_SOCKET, libc::SO_RCVLOWAT) if given > 1 => return unsupported(" with SO_RCVLOWAT"),
        (IPPROTO_TCP, TCP_KEEPIDLE | TCP_KEEPINTVL) => {
            require((1..=32_767).contains(&given), EINVAL)?
        }
        (IPPROTO_TCP, TCP_KEEPCNT | libc::TCP_SYNCNT) => {
            require((1..=127).contains(&given), EINVAL)?
        }
        (IPPROTO_TCP, TCP_USER_TIMEOUT) => require(given >= 0, EINVAL)?,
        _ => {}
    }
    socket.options.0.borrow_mut().insert(name, value);
    socket.apply_options(t);
    Ok(0)
}
