//! Reads and writes, for every kind of file.

use std::cell::Cell;

use libc::{EAGAIN, EBADF, EINVAL};

use crate::linux::fs::file::{Io, Open};
use crate::linux::memory::pointer::Buffers;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

/// The most bytes that a socket or a pipe gets at a time. No message is longer.
const STEP_BYTES_MAX: usize = 512 << 10;

/// The transfer of `preadv2` or `pwritev2`. With `RWF_NOWAIT` nothing is in the page cache.
pub(super) fn with_flags<'a>(
    t: &'a Thread,
    open: &'a Open,
    offset: i64,
    flags: i32,
) -> Result<Io<'a>> {
    require(offset >= -1, EINVAL)?;
    require(flags & libc::RWF_NOWAIT == 0 || open.file.position().is_none(), EAGAIN)?;
    Ok(Io::new(t, open)
        .at(offset.try_into().ok())
        .with(libc::O_NONBLOCK, flags & libc::RWF_NOWAIT != 0)
        .with(libc::O_APPEND, flags & libc::RWF_APPEND != 0)
        .with(libc::O_DSYNC, flags & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0))
}

pub(super) async fn read(io: Io<'_>, buffers: Buffers<'_>) -> Result {
    require(io.open.is_readable(), EBADF)?;
    check_alignment(io, &buffers)?;
    buffers.fill(&io.open.file.read(io, buffers.len()).await?)
}

pub(super) async fn write(io: Io<'_>, buffers: Buffers<'_>) -> Result {
    require(io.open.is_writable(), EBADF)?;
    check_alignment(io.at(io.offset.filter(|_| !io.has(libc::O_APPEND))), &buffers)?;
    let file = &io.open.file;
    match file.bell() {
        None => Ok(file.write(io, &buffers.contents()?).await? as u64),
        Some(_) => in_steps(io, &buffers, async |bytes| file.write(io, bytes).await).await,
    }
}

/// Hands all of `buffers` to `write`, or as much as a file that does not block takes.
pub(super) async fn in_steps(
    io: Io<'_>,
    buffers: &Buffers<'_>,
    mut write: impl AsyncFnMut(&[u8]) -> Result<usize>,
) -> Result {
    let (mut done, len) = (0, buffers.len());
    loop {
        let bytes = buffers.gather(done, (len - done).min(STEP_BYTES_MAX))?;
        let sent = match write(&bytes).await {
            Err(_) if done > 0 => return Ok(done as u64),
            sent => sent?,
        };
        done += sent;
        if sent < bytes.len() && io.has(libc::O_NONBLOCK) {
            // A look at a full file makes it ring when it has room again.
            io.open.events();
            return Ok(done as u64);
        }
        if done == len {
            return Ok(done as u64);
        }
    }
}

fn check_alignment(io: Io<'_>, buffers: &Buffers<'_>) -> Result<()> {
    let file = &io.open.file;
    let at = io.offset.or(file.position().map(Cell::get)).unwrap_or(0);
    let is_aligned = |value: &u64| value.is_multiple_of(file.direct_alignment());
    let parts = buffers.parts.iter().filter(|[_, len]| *len > 0);
    require(
        !io.has(libc::O_DIRECT) || parts.flat_map(|[start, len]| [start, len, &at]).all(is_aligned),
        EINVAL,
    )
}
