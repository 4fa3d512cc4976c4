//! Small files that are replaced as a whole: a header with kind, version and checksum, then fields.
//!
//! ```text
//! magic (8) ─ version (4) ─ CRC-32 of magic, version and fields (4) ─ fields
//! ```
//!
//! A crash leaves the old file or the new one, never a part of either.

use std::io;
use std::path::Path;

use bytes::{BufMut, Bytes, BytesMut};

use super::error::OpenError;
use starling_domain::event;
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::mutant;

pub(super) const HEADER_BYTES: usize = 16;

/// A kind of small file.
#[derive(Debug)]
pub(super) struct Kind {
    pub(super) magic: &'static [u8; 8],
    /// The version that this release writes. It reads all versions from 1 on.
    pub(super) version: u32,
    /// Length of the longest file of this kind.
    pub(super) bytes_max: usize,
    /// The message for a file of another kind.
    pub(super) foreign: &'static str,
}

impl Kind {
    /// Reads the version and the fields of the file at `path`; `None`: there is no file.
    ///
    /// # Errors
    /// [`OpenError::Damaged`], [`OpenError::Version`], [`OpenError::Disk`].
    pub(super) async fn read(&self, path: &Path) -> Result<Option<(u32, Vec<u8>)>, OpenError> {
        let file = match File::open(path, OpenMode::Read).await {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(OpenError::disk("open", path)(e)),
        };
        let bytes = file.read_at(0, self.bytes_max).await.map_err(OpenError::disk("read", path))?;
        self.parse(path, &bytes).map(Some)
    }

    /// Checks the `bytes` of the file at `path`, and returns its version and its fields.
    pub(super) fn parse(&self, path: &Path, bytes: &[u8]) -> Result<(u32, Vec<u8>), OpenError> {
        let damaged = |what| OpenError::damaged(path, 0, what);
        if bytes.len() < HEADER_BYTES || bytes[..8] != self.magic[..] {
            return Err(damaged(self.foreign));
        }
        let (head, fields) = bytes.split_at(HEADER_BYTES);
        if checksum(&head[..12], fields).to_be_bytes() != head[12..] {
            return Err(damaged("its checksum does not match"));
        }
        let version = u32::from_be_bytes([head[8], head[9], head[10], head[11]]);
        if version == 0 || version > self.version {
            return Err(OpenError::Version {
                file: path.to_path_buf(),
                found: version,
                known: self.version,
            });
        }
        Ok((version, fields.to_vec()))
    }

    /// Replaces the file `name` by one with these fields, by way of `temp`, in one durable step.
    pub(super) async fn replace(
        &self,
        folder: &Path,
        (temp, name): (&str, &str),
        fields: &[u8],
    ) -> io::Result<()> {
        let temp = folder.join(temp);
        let path = folder.join(name);
        // An earlier attempt may have left a part.
        match fs::remove_file(&temp).await {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            Ok(()) | Err(_) => {}
        }
        let file = File::open(&temp, OpenMode::CreateNew).await?;
        file.write_all_at_and_sync(0, self.whole(fields)).await?;
        // Files are never renamed while open.
        drop(file);
        fs::rename(&temp, &path).await?;
        if !(name == "watermarks" && mutant("name-of-watermarks-is-not-synced")) {
            fs::sync_dir(folder).await?;
        }
        crate::witness::trust(event::Promise::STATE, &path);
        Ok(())
    }

    /// The bytes of a file with these fields.
    pub(super) fn whole(&self, fields: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(HEADER_BYTES + fields.len());
        out.put_slice(self.magic);
        out.put_u32(self.version);
        let crc = checksum(&out, fields);
        out.put_u32(crc);
        out.put_slice(fields);
        out.freeze()
    }
}

fn checksum(head: &[u8], fields: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(head);
    crc.update(fields);
    crc.finalize()
}
