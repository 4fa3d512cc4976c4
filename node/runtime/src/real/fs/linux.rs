//! Reads and synced writes with the flags of Linux, which save a system call or a thread switch.

use std::fs::File as StdFile;
use std::io::{self, IoSlice, IoSliceMut};

use rustix::fs::{AtFlags, StatxFlags, makedev, statx};
use rustix::io::{Errno, ReadWriteFlags, preadv2, pwritev2};

use super::{FileId, portable};

/// Asks for no times. Once they were read, Linux gives the next write an exact timestamp, and that
/// change of the inode slows each synced write of the log.
pub(super) fn id_and_len(file: &StdFile) -> io::Result<(FileId, u64)> {
    match statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::INO | StatxFlags::SIZE) {
        Ok(found) => {
            let device = makedev(found.stx_dev_major, found.stx_dev_minor);
            Ok((FileId { device, inode: found.stx_ino }, found.stx_size))
        }
        Err(Errno::NOSYS) => portable::id_and_len(file),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn write_through(file: &StdFile, mut offset: u64, mut data: &[u8]) -> io::Result<()> {
    while !data.is_empty() {
        match pwritev2(file, &[IoSlice::new(data)], offset, ReadWriteFlags::DSYNC) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                offset += written as u64;
                data = &data[written..];
            }
            Err(Errno::INTR) => {}
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                return portable::write_through(file, offset, data);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Reads into `buf` what the page cache has from `offset` on. Returns the number of bytes.
///
/// It ignores errors. `EAGAIN` (not cached) and `EOPNOTSUPP` (tmpfs and others) are normal, and the
/// blocking read that follows meets all others again.
pub(super) fn read_at_once(file: &StdFile, buf: &mut [u8], offset: u64) -> usize {
    let mut filled = 0;
    while filled < buf.len() {
        let mut rest = [IoSliceMut::new(&mut buf[filled..])];
        match preadv2(file, &mut rest, offset + filled as u64, ReadWriteFlags::NOWAIT) {
            Ok(0) => break,
            Ok(n) => filled += n,
            Err(Errno::INTR) => {}
            Err(_) => break,
        }
    }
    filled
}
