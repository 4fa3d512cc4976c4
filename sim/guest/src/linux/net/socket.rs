//! A socket: the file that has options and a protocol.

use std::time::Duration;

use libc::{EINVAL, EOPNOTSUPP, SOL_SOCKET};
use linux_raw_sys::general::timeval;

use super::address::Address;
use super::control::Control;
use super::interfaces;
use super::options::Options;
use crate::linux::fs::bell::Bell;
use crate::linux::fs::file::{Direction, FileOps, Io};
use crate::linux::task::thread::Thread;
use crate::linux::time::formats::Time as _;
use crate::linux::{Result, Waiting, done, errno};

/// What a family of sockets does, besides its readiness. The defaults are those of a plain stream.
pub(crate) trait Protocol: FileOps {
    /// The three arguments of `socket`.
    fn identity(&self) -> [i32; 3];

    /// Like [`FileOps::receive`].
    fn take(&self, limit: usize, peek: bool) -> Result<Received> {
        self.receive(limit, peek).map(Received::from)
    }

    /// Like [`FileOps::write`].
    fn transmit<'a>(
        &'a self,
        io: Io<'a>,
        bytes: &'a [u8],
        _to: Option<&'a Address>,
        _control: Control,
    ) -> Waiting<'a, usize> {
        self.write(io, bytes)
    }

    fn bind<'a>(&'a self, _t: &'a Thread, _address: &'a Address) -> Waiting<'a, ()> {
        done(errno(EINVAL))
    }

    fn listen(&self, _t: &Thread, _backlog: usize) -> Result<()> {
        errno(EOPNOTSUPP)
    }

    /// The next connection with the address of its peer, or EAGAIN.
    fn accept(&self) -> Result<(Socket, Address)> {
        errno(EOPNOTSUPP)
    }

    fn connect<'a>(&'a self, _io: Io<'a>, _address: &'a Address) -> Waiting<'a, ()> {
        done(errno(libc::EISCONN))
    }

    fn shutdown(&self, _reads: bool, _writes: bool) -> Result<()> {
        errno(EOPNOTSUPP)
    }

    fn address(&self, _of_peer: bool) -> Result<Address> {
        errno(EOPNOTSUPP)
    }

    /// Lets `options` act.
    fn apply(&self, _t: &Thread, _options: &Options) {}

    /// The value of an option that tells its state, such as `SO_ERROR`.
    fn state(&self, _name: (i32, i32)) -> Option<Vec<u8>> {
        None
    }
}

/// Bytes, and what has come with them.
#[derive(Default)]
pub(crate) struct Received {
    pub(crate) bytes: Vec<u8>,
    /// `None`: they are a part of a stream.
    pub(crate) from: Option<Address>,
    pub(crate) control: Control,
}

impl From<Vec<u8>> for Received {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, ..Self::default() }
    }
}

pub(crate) struct Socket {
    pub(crate) protocol: Box<dyn Protocol>,
    pub(crate) options: Options,
}

impl Socket {
    pub(crate) fn new(protocol: impl Protocol) -> Self {
        Self { protocol: Box::new(protocol), options: Options::default() }
    }

    pub(crate) fn apply_options(&self, t: &Thread) {
        self.protocol.apply(t, &self.options);
    }
}

impl FileOps for Socket {
    fn mode(&self) -> u32 {
        libc::S_IFSOCK
    }

    fn bell(&self) -> Option<&Bell> {
        self.protocol.bell()
    }

    fn events(&self) -> i32 {
        self.protocol.events()
    }

    fn buffered(&self) -> usize {
        self.protocol.buffered()
    }

    fn unread(&self) -> usize {
        self.protocol.unread()
    }

    fn receive(&self, limit: usize, peek: bool) -> Result<Vec<u8>> {
        Ok(self.protocol.take(limit, peek)?.bytes)
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        self.protocol.send(bytes)
    }

    fn write<'a>(&'a self, io: Io<'a>, bytes: &'a [u8]) -> Waiting<'a, usize> {
        self.protocol.transmit(io, bytes, None, Control::of(io.t))
    }

    fn control(&self, t: &Thread, request: u64, argument: u64) -> Result {
        interfaces::control(&t.process.memory, request, argument)
    }

    fn is_listening(&self) -> bool {
        self.protocol.state((SOL_SOCKET, libc::SO_ACCEPTCONN)).is_some_and(|value| value[0] != 0)
    }

    fn time_limit(&self, direction: Direction) -> Option<Duration> {
        let name = if direction == Direction::In { libc::SO_RCVTIMEO } else { libc::SO_SNDTIMEO };
        let limit = self.options.value::<timeval>((SOL_SOCKET, name))?;
        limit.duration().ok().filter(|limit| !limit.is_zero())
    }
}
