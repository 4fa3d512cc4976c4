//! Socket addresses, in the layouts of `sockaddr_in`, `sockaddr_in6` and `sockaddr_un`.

use std::net::SocketAddr;

use libc::{AF_INET, AF_INET6, AF_UNIX, EINVAL};

use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

const BYTES_MAX: u32 = 128;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    /// `AF_UNSPEC`, which undoes the `connect` of a datagram socket.
    None,
    Inet(SocketAddr),
    /// A path, an abstract name with its leading zero, or nothing.
    Unix(Vec<u8>),
}

impl Address {
    pub(crate) fn read(t: &Thread, at: u64, len: u64) -> Result<Self> {
        require((2..=BYTES_MAX).contains(&(len as u32)), EINVAL)?;
        let bytes = t.process.memory.bytes(at, len as u32 as usize)?;
        fn field<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N]> {
            bytes.get(at..).and_then(<[u8]>::first_chunk).copied().ok_or(Error::Errno(EINVAL))
        }
        let port = || field(&bytes, 2).map(u16::from_be_bytes);
        Ok(match i32::from(u16::from_ne_bytes(field(&bytes, 0)?)) {
            libc::AF_UNSPEC => Self::None,
            AF_INET => Self::Inet((field::<4>(&bytes, 4)?, port()?).into()),
            AF_INET6 => Self::Inet((field::<16>(&bytes, 8)?, port()?).into()),
            AF_UNIX if bytes.get(2) == Some(&0) => Self::Unix(bytes[2..].to_vec()),
            AF_UNIX => {
                Self::Unix(bytes[2..].iter().copied().take_while(|byte| *byte != 0).collect())
            }
            _ => return errno(libc::EAFNOSUPPORT),
        })
    }

    /// Writes as much as fits at `at`, and the whole length at `len_at`, unless `at` is null.
    pub(crate) fn write(address: Option<&Self>, t: &Thread, at: u64, len_at: u64) -> Result<()> {
        if at == 0 {
            return Ok(());
        }
        let family = |family: i32| (family as u16).to_ne_bytes();
        let bytes = match address {
            None | Some(Self::None) => Vec::new(),
            Some(Self::Inet(SocketAddr::V4(v4))) => {
                [&family(AF_INET)[..], &v4.port().to_be_bytes(), &v4.ip().octets(), &[0; 8]]
                    .concat()
            }
            Some(Self::Inet(SocketAddr::V6(v6))) => [
                &family(AF_INET6)[..],
                &v6.port().to_be_bytes(),
                &[0; 4],
                &v6.ip().octets(),
                &[0; 4],
            ]
            .concat(),
            Some(Self::Unix(name)) => {
                let end = name.first().filter(|first| **first != 0).map_or(&[][..], |_| &[0]);
                [&family(AF_UNIX)[..], name, end].concat()
            }
        };
        let room = t.process.memory.read::<u32>(len_at)? as usize;
        t.process.memory.write_bytes(at, &bytes[..bytes.len().min(room)])?;
        t.process.memory.write(len_at, &(bytes.len() as u32))
    }
}
