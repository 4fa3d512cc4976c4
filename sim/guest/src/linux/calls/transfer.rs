//! Reads and writes, for every kind of descriptor.

use std::time::Duration;

use libc::{EAGAIN, EBADF, EINVAL, MSG_DONTWAIT};

use super::messages::{receive, send};
use super::system;
use crate::linux::fs::descriptor::Open;
use crate::linux::fs::files::DiskFile;
use crate::linux::fs::folders;
use crate::linux::fs::host::{ReadOnly, Special};
use crate::linux::net::control::Control;
use crate::linux::task::output::Output;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

/// The most bytes that one call moves.
const CALL_BYTES_MAX: usize = 64 << 20;

/// Parts of a guest's memory: address and length.
pub(crate) struct Buffers(Vec<[u64; 2]>);

impl Buffers {
    pub(crate) fn one(address: u64, len: u64) -> Self {
        Self(vec![[address, len]])
    }

    /// Reads an array of `iovec`.
    pub(crate) fn list(t: &Thread, address: u64, count: u64) -> Result<Self> {
        require(count <= libc::UIO_MAXIOV as u64, EINVAL)?;
        let part = |index| t.process.memory.read(address.wrapping_add(16 * index));
        Ok(Self((0..count).map(part).collect::<Result<_>>()?))
    }

    pub(crate) fn len(&self) -> usize {
        self.0
            .iter()
            .fold(0usize, |sum, part| sum.saturating_add(part[1] as usize))
            .min(CALL_BYTES_MAX)
    }

    /// The parts that hold `len` bytes after the first `skipped`.
    fn parts(&self, mut skipped: usize, mut len: usize) -> impl Iterator<Item = (u64, usize)> {
        self.0.iter().map(move |[address, size]| {
            let start = skipped.min(*size as usize);
            let taken = len.min(*size as usize - start);
            (skipped, len) = (skipped - start, len - taken);
            (address.wrapping_add(start as u64), taken)
        })
    }

    pub(crate) fn gather(&self, t: &Thread, skipped: usize, len: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(len);
        for (address, len) in self.parts(skipped, len) {
            t.process.memory.with(address, len, |part| bytes.extend_from_slice(part))?;
        }
        Ok(bytes)
    }

    /// Returns the number of bytes that fit.
    pub(crate) fn scatter(&self, t: &Thread, skipped: usize, bytes: &[u8]) -> Result<usize> {
        let mut done = 0;
        for (address, len) in self.parts(skipped, bytes.len()) {
            t.process.memory.write_bytes(address, &bytes[done..done + len])?;
            done += len;
        }
        Ok(done)
    }
}

/// The offset of `preadv2` and `pwritev2`. `None`: that of the descriptor.
pub(crate) fn offset(offset: u64) -> Option<u64> {
    Some(offset).filter(|offset| *offset != u64::MAX)
}

pub(crate) async fn read(t: &Thread, number: u64, buffers: Buffers, offset: Option<u64>) -> Result {
    let open = t.process.descriptors.get(number)?;
    require(open.is_readable(), EBADF)?;
    require(offset.is_none_or(|offset| offset as i64 >= 0), EINVAL)?;
    let scatter = |bytes: &[u8]| buffers.scatter(t, 0, bytes).map(|len| len as u64);
    if let Some(file) = open.get::<DiskFile>() {
        file.check_alignment(&open, offset, &buffers.0)?;
        return scatter(&file.read(offset, buffers.len()).await?);
    } else if let Some(file) = open.get::<ReadOnly>() {
        return scatter(&file.read(offset, buffers.len())?);
    } else if let Some(Special::Random) = open.get() {
        return scatter(&system::random_bytes(t, buffers.len() as u64));
    }
    require(open.get::<folders::Folder>().is_none(), libc::EISDIR)?;
    require(offset.is_none(), libc::ESPIPE)?;
    if buffers.len() == 0 { Ok(0) } else { Ok(receive(t, &open, &buffers, 0).await?.copied as u64) }
}

/// With `RWF_NOWAIT` nothing is in the page cache.
pub(crate) async fn read_with_flags(
    t: &Thread,
    [number, list, count, at, _, flags]: [u64; 6],
) -> Result {
    require(flags as i32 & libc::RWF_NOWAIT == 0, EAGAIN)?;
    read(t, number, Buffers::list(t, list, count)?, offset(at)).await
}

pub(crate) async fn write(
    t: &Thread,
    number: u64,
    buffers: Buffers,
    offset: Option<u64>,
    flags: i32,
) -> Result {
    let open = t.process.descriptors.get(number)?;
    require(open.is_writable(), EBADF)?;
    require(offset.is_none_or(|offset| offset as i64 >= 0), EINVAL)?;
    if let Some(file) = open.get::<DiskFile>() {
        let appends = open.has(libc::O_APPEND) || flags & libc::RWF_APPEND != 0;
        let syncs = open.has(libc::O_DSYNC) || flags & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0;
        file.check_alignment(&open, offset.filter(|_| !appends), &buffers.0)?;
        return file.write(offset, &buffers.gather(t, 0, buffers.len())?, (appends, syncs)).await;
    }
    require(offset.is_none(), libc::ESPIPE)?;
    if let Some(output) = open.get::<Output>() {
        output.write(t, &buffers.gather(t, 0, buffers.len())?);
        return Ok(buffers.len() as u64);
    }
    send(t, &open, &buffers, 0, (None, Control::of(t))).await
}

/// The time limit that the socket option `name` sets.
fn limit(open: &Open, name: i32) -> Option<Duration> {
    let options = open.options.borrow();
    let (words, _) = options.get(&(libc::SOL_SOCKET, name))?.as_chunks::<8>();
    let [seconds, micros] =
        [words.first()?, words.get(1)?].map(|word| u64::from_ne_bytes(*word).min(1 << 32));
    Some(Duration::from_secs(seconds) + Duration::from_micros(micros))
        .filter(|limit| !limit.is_zero())
}

/// Tries until `attempt` no longer fails with EAGAIN, if the descriptor blocks. `option` is the
/// socket option with the time limit.
pub(crate) async fn blocking<T>(
    t: &Thread,
    open: &Open,
    (flags, option): (i32, i32),
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    if open.has(libc::O_NONBLOCK) || flags & MSG_DONTWAIT != 0 {
        return attempt();
    }
    let ready = |waker: &_| match attempt() {
        Err(Error::Errno(EAGAIN)) => {
            open.poll(waker);
            None
        }
        result => Some(result),
    };
    t.wait(limit(open, option), ready).await?.unwrap_or(errno(EAGAIN))
}
