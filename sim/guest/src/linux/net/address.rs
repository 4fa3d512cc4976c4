//! Socket addresses, in the layouts of `sockaddr_in` and its relatives.

use std::net::SocketAddr;

use libc::{AF_INET, AF_INET6, AF_UNIX, EINVAL};

use crate::linux::memory::layouts::Plain as _;
use crate::linux::{Error, Result, errno, require};

const BYTES_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    /// `AF_UNSPEC`, which undoes the `connect` of a datagram socket.
    None,
    Inet(SocketAddr),
    /// A path, an abstract name with its leading zero, or nothing.
    Unix(Vec<u8>),
    /// A port. That of the kernel is 0.
    Netlink(u32),
}

impl Address {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self> {
        require((2..=BYTES_MAX).contains(&bytes.len()), EINVAL)?;
        fn field<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N]> {
            bytes.get(at..).and_then(<[u8]>::first_chunk).copied().ok_or(Error::Errno(EINVAL))
        }
        let port = || field(bytes, 2).map(u16::from_be_bytes);
        Ok(match i32::from(u16::from_ne_bytes(field(bytes, 0)?)) {
            libc::AF_UNSPEC => Self::None,
            AF_INET => Self::Inet((field::<4>(bytes, 4)?, port()?).into()),
            AF_INET6 => Self::Inet((field::<16>(bytes, 8)?, port()?).into()),
            AF_UNIX if bytes.get(2) == Some(&0) => Self::Unix(bytes[2..].to_vec()),
            AF_UNIX => {
                Self::Unix(bytes[2..].iter().copied().take_while(|byte| *byte != 0).collect())
            }
            libc::AF_NETLINK => Self::Netlink(u32::from_ne_bytes(field(bytes, 4)?)),
            _ => return errno(libc::EAFNOSUPPORT),
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let family = |family: i32| (family as u16).to_ne_bytes();
        match self {
            Self::None => Vec::new(),
            Self::Netlink(port) => [libc::AF_NETLINK as u32, *port, 0].bytes().into(),
            Self::Inet(SocketAddr::V4(v4)) => {
                [&family(AF_INET)[..], &v4.port().to_be_bytes(), &v4.ip().octets(), &[0; 8]]
                    .concat()
            }
            Self::Inet(SocketAddr::V6(v6)) => [
                &family(AF_INET6)[..],
                &v6.port().to_be_bytes(),
                &[0; 4],
                &v6.ip().octets(),
                &[0; 4],
            ]
            .concat(),
            Self::Unix(name) => {
                let end = name.first().filter(|first| **first != 0).map_or(&[][..], |_| &[0]);
                [&family(AF_UNIX)[..], name, end].concat()
            }
        }
    }
}
