//! `sendfile`, `splice` and `copy_file_range`. Each is one read and one write, and may be short.

use libc::{EBADF, EINVAL, S_IFIFO, S_IFREG};

use super::transfer;
use crate::linux::fs::descriptor::Open;
use crate::linux::fs::files::DiskFile;
use crate::linux::fs::host::ReadOnly;
use crate::linux::task::output::Output;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

/// The most bytes that one call copies.
const STEP_BYTES_MAX: u64 = 1 << 20;

/// A place in a file: the offset at an address of the guest, or else the file's own position.
struct Place<'a> {
    address: u64,
    position: &'a std::cell::Cell<u64>,
    at: u64,
}

impl<'a> Place<'a> {
    fn of(t: &Thread, open: &'a Open, address: u64) -> Result<Self> {
        require(open.device.mode() != libc::S_IFDIR, libc::EISDIR)?;
        let position = open.get::<DiskFile>().map(|file| &file.position);
        let position = position.or(open.get::<ReadOnly>().map(|file| &file.position));
        let position = position.ok_or(Error::Errno(EINVAL))?;
        let at = t.process.memory.read_optional(address)?.unwrap_or(position.get());
        require(at as i64 >= 0, EINVAL).map(|()| Self { address, position, at })
    }

    fn advance(&self, t: &Thread, len: u64) -> Result {
        match self.address {
            0 => self.position.set(self.at + len),
            address => t.process.memory.write(address, &(self.at + len))?,
        }
        Ok(len)
    }
}

async fn read(source: &Open, at: u64, len: u64) -> Result<Vec<u8>> {
    let len = len.min(STEP_BYTES_MAX) as usize;
    match source.get::<DiskFile>() {
        Some(file) => file.read(Some(at), len).await,
        None => source.expect::<ReadOnly>(EINVAL)?.read(Some(at), len),
    }
}

pub(crate) async fn send_file(t: &Thread, [to, from, offset, len, ..]: [u64; 6]) -> Result {
    let (source, target) = (t.process.descriptors.get(from)?, t.process.descriptors.get(to)?);
    require(source.is_readable() && target.is_writable(), EBADF)?;
    require(!target.has(libc::O_APPEND) && len as i64 >= 0, EINVAL)?;
    let place = Place::of(t, &source, offset)?;
    let bytes = read(&source, place.at, len).await?;
    let sent = match target.get::<DiskFile>() {
        Some(file) => file.write(None, &bytes, (false, target.has(libc::O_DSYNC))).await?,
        None => send(t, &target, &bytes, 0).await?,
    };
    place.advance(t, sent)
}

/// Moves bytes between a pipe and a file, a socket or another pipe.
pub(crate) async fn splice(
    t: &Thread,
    [from, from_offset, to, to_offset, len, flags]: [u64; 6],
) -> Result {
    let (source, target) = (t.process.descriptors.get(from)?, t.process.descriptors.get(to)?);
    require(source.is_readable() && target.is_writable(), EBADF)?;
    let [source_kind, target_kind] = [&source, &target].map(|open| open.device.mode());
    require([source_kind, target_kind].contains(&S_IFIFO) && !target.has(libc::O_APPEND), EINVAL)?;
    require(source_kind == S_IFREG || from_offset == 0, libc::ESPIPE)?;
    require(target_kind == S_IFREG || to_offset == 0, libc::ESPIPE)?;
    let limit = len.min(STEP_BYTES_MAX) as usize;
    let waits = if flags as u32 & libc::SPLICE_F_NONBLOCK == 0 { 0 } else { libc::MSG_DONTWAIT };
    // What the target does not take stays in the source.
    let peek = || {
        transfer::blocking(t, &source, (waits, libc::SO_RCVTIMEO), || {
            source.device.receive(limit, true)
        })
    };
    let consume = |len| source.device.receive(len, false).map(|_| len as u64);
    if len == 0 {
        Ok(0)
    } else if source_kind == S_IFREG {
        let place = Place::of(t, &source, from_offset)?;
        let bytes = read(&source, place.at, len).await?;
        place.advance(t, send(t, &target, &bytes, waits).await?)
    } else if let Some(file) = target.get::<DiskFile>() {
        let (place, bytes) = (Place::of(t, &target, to_offset)?, peek().await?.0);
        let written =
            file.write(Some(place.at), &bytes, (false, target.has(libc::O_DSYNC))).await?;
        consume(written as usize).ok();
        place.advance(t, written)
    } else {
        loop {
            let bytes = peek().await?.0;
            if bytes.is_empty() || target.get::<Output>().is_some() {
                return consume(send(t, &target, &bytes, waits).await? as usize);
            }
            // Another reader may take them while this one waits for room.
            let attempt = || match source.device.receive(limit, true) {
                Ok((bytes, _)) => consume(target.device.send(&bytes, None)?).map(Some),
                Err(_) => Ok(None),
            };
            if let Some(moved) =
                transfer::blocking(t, &target, (waits, libc::SO_SNDTIMEO), attempt).await?
            {
                return Ok(moved);
            }
        }
    }
}

/// Hands `bytes` to a socket, a pipe or the output. It waits only until some of them fit.
async fn send(t: &Thread, target: &Open, bytes: &[u8], flags: i32) -> Result {
    if let Some(output) = target.get::<Output>() {
        output.write(t, bytes);
    } else if !bytes.is_empty() {
        let attempt = || target.device.send(bytes, None);
        return Ok(transfer::blocking(t, target, (flags, libc::SO_SNDTIMEO), attempt).await? as u64);
    }
    Ok(bytes.len() as u64)
}

pub(crate) async fn copy_range(
    t: &Thread,
    [from, from_offset, to, to_offset, len, flags]: [u64; 6],
) -> Result {
    let (source, target) = (t.process.descriptors.get(from)?, t.process.descriptors.get(to)?);
    require(flags as u32 == 0, EINVAL)?;
    let (start, end) = (Place::of(t, &source, from_offset)?, Place::of(t, &target, to_offset)?);
    require(source.is_readable() && target.is_writable() && !target.has(libc::O_APPEND), EBADF)?;
    let file: &DiskFile = target.expect(EINVAL)?;
    let Some(origin) = source.get::<DiskFile>().filter(|own| own.volume() == file.volume()) else {
        return errno(libc::EXDEV);
    };
    let len = len.min(origin.len()?.saturating_sub(start.at));
    require(origin.inode.stored != file.inode.stored || start.at.abs_diff(end.at) >= len, EINVAL)?;
    let bytes = read(&source, start.at, len).await?;
    let copied = file.write(Some(end.at), &bytes, (false, target.has(libc::O_DSYNC))).await?;
    start.advance(t, copied).and(end.advance(t, copied))
}
