//! `sendfile`, `splice` and `copy_file_range`. Each is one read and one write, and may be short.

use std::cell::Cell;

use libc::{EBADF, EINVAL, S_IFIFO, S_IFREG};

use crate::linux::fs::file::{Direction, Io, Open};
use crate::linux::fs::status::Status;
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, require};

/// The most bytes that one call copies.
const STEP_BYTES_MAX: u64 = 1 << 20;

/// A file, and a pointer to the offset in it. If that is null, the file's own position counts.
type Side<'a> = (&'a Open, Ptr<'a, u64>);

/// A place in a regular file.
struct Place<'a> {
    io: Io<'a>,
    offset: Ptr<'a, u64>,
    position: &'a Cell<u64>,
    at: u64,
}

impl<'a> Place<'a> {
    fn of(t: &'a Thread, (open, offset): Side<'a>) -> Result<Self> {
        require(open.file.mode() != libc::S_IFDIR, libc::EISDIR)?;
        let position = open.file.position().ok_or(Error::Errno(EINVAL))?;
        let at = offset.read_optional()?.unwrap_or(position.get());
        require(at as i64 >= 0, EINVAL)?;
        Ok(Self { io: Io::new(t, open).at(Some(at)), offset, position, at })
    }

    fn advance(&self, len: u64) -> Result {
        if self.offset.address == 0 {
            self.position.set(self.at + len);
        }
        self.offset.write_optional(&(self.at + len)).map(|_| len)
    }

    /// Copies up to `len` bytes from here.
    async fn copy(&self, target: Io<'_>, len: u64) -> Result {
        let bytes = self.io.open.file.read(self.io, len.min(STEP_BYTES_MAX) as usize).await?;
        self.advance(write(target, &bytes).await?)
    }
}

async fn write(io: Io<'_>, bytes: &[u8]) -> Result {
    Ok(if bytes.is_empty() { 0 } else { io.open.file.write(io, bytes).await? as u64 })
}

pub(super) async fn send_file(t: &Thread, from: Side<'_>, target: &Open, len: u64) -> Result {
    require(from.0.is_readable() && target.is_writable(), EBADF)?;
    require(!target.has(libc::O_APPEND), EINVAL)?;
    Place::of(t, from)?.copy(Io::new(t, target), len).await
}

/// Moves bytes between a pipe and a file, a socket or another pipe.
pub(super) async fn splice(t: &Thread, [from, to]: [Side<'_>; 2], len: u64, flags: i32) -> Result {
    let (source, target) = (&from.0.file, &to.0.file);
    require(from.0.is_readable() && to.0.is_writable(), EBADF)?;
    require(
        [source.mode(), target.mode()].contains(&S_IFIFO) && !to.0.has(libc::O_APPEND),
        EINVAL,
    )?;
    for (open, offset) in [from, to] {
        require(open.file.mode() == S_IFREG || offset.address == 0, libc::ESPIPE)?;
    }
    let limit = len.min(STEP_BYTES_MAX) as usize;
    let [input, output] = [from.0, to.0].map(|open| {
        Io::new(t, open).with(libc::O_NONBLOCK, flags as u32 & libc::SPLICE_F_NONBLOCK != 0)
    });
    // What the target does not take stays in the source.
    let peek = || input.blocking(Direction::In, || source.receive(limit, true));
    let consume = |len| source.receive(len, false).map(|_| len as u64);
    if len == 0 {
        Ok(0)
    } else if source.mode() == S_IFREG {
        Place::of(t, from)?.copy(output, len).await
    } else if target.mode() == S_IFREG {
        let place = Place::of(t, to)?;
        let written = write(place.io, &peek().await?).await?;
        consume(written as usize).ok();
        place.advance(written)
    } else {
        loop {
            let bytes = peek().await?;
            if bytes.is_empty() || target.bell().is_none() {
                return consume(write(output, &bytes).await? as usize);
            }
            // Another reader may take them while this one waits for room.
            let attempt = || match source.receive(limit, true) {
                Ok(bytes) => consume(target.send(&bytes)?).map(Some),
                Err(_) => Ok(None),
            };
            if let Some(moved) = output.blocking(Direction::Out, attempt).await? {
                return Ok(moved);
            }
        }
    }
}

pub(super) async fn copy_range(t: &Thread, [from, to]: [Side<'_>; 2], len: u64) -> Result {
    let (start, end) = (Place::of(t, from)?, Place::of(t, to)?);
    require(from.0.is_readable() && to.0.is_writable() && !to.0.has(libc::O_APPEND), EBADF)?;
    let (source, target) = (Status::of_open(from.0)?, Status::of_open(to.0)?);
    require(source.device == target.device, libc::EXDEV)?;
    let len = len.min(source.len.saturating_sub(start.at));
    require(source.inode != target.inode || start.at.abs_diff(end.at) >= len, EINVAL)?;
    end.advance(start.copy(end.io, len).await?)
}
