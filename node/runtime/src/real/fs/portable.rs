//! Reads and synced writes for every Unix system.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};

use super::FileId;

pub(super) fn id_and_len(file: &File) -> io::Result<(FileId, u64)> {
    let found = file.metadata()?;
    Ok((FileId { device: found.dev(), inode: found.ino() }, found.len()))
}

/// Writes `data` and makes it durable. On macOS, `sync_data` is `fcntl(F_FULLFSYNC)`: `fsync` and
/// `O_DSYNC` would leave the data in the drive's cache.
pub(super) fn write_through(file: &File, offset: u64, data: &[u8]) -> io::Result<()> {
    file.write_all_at(data, offset)?;
    file.sync_data()
}

/// Reads nothing, since any read may block. The blocking pool reads all.
#[cfg(any(test, not(target_os = "linux")))]
pub(super) fn read_at_once(_: &File, _: &mut [u8], _: u64) -> usize {
    0
}

#[cfg(test)]
mod tests {
    use super::super::{File, OpenMode};
    use super::*;

    #[test]
    fn written_bytes_are_read_back_and_a_refused_write_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let test = async {
            let file = File::open(&path, OpenMode::CreateNew).await?;
            write_through(&file.inner, 2, b"abc")?;
            write_through(&file.inner, 4, b"XY")?;
            let file = File::open(&path, OpenMode::Read).await?;
            assert!(write_through(&file.inner, 0, b"no").is_err());
            file.read_after(read_at_once, 1, 100).await
        };
        assert_eq!(crate::task::block_on(1, test).unwrap().unwrap(), b"\0abXY"[..]);
    }
}
