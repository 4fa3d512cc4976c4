//! Calls on whole files, with tokio's names.

use std::io;
use std::path::Path;

use super::{File, OpenMode};

/// Reads all bytes of a file.
///
/// # Errors
/// `NotFound`, `IsADirectory`, or the disk's error.
pub async fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    const CHUNK_BYTES: usize = 1 << 20;
    let file = File::open(path.as_ref(), OpenMode::Read).await?;
    let mut bytes = Vec::new();
    loop {
        let chunk = file.read_at(bytes.len() as u64, CHUNK_BYTES).await?;
        bytes.extend_from_slice(&chunk);
        if chunk.len() < CHUNK_BYTES {
            return Ok(bytes);
        }
    }
}

/// Reads a file as text.
///
/// # Errors
/// Like [`read`]. `InvalidData` if it is not UTF-8.
pub async fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(path).await?)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Creates a file or empties it, and writes `contents`. That is neither atomic nor durable.
///
/// # Errors
/// `NotFound` for a missing folder, `IsADirectory`, `StorageFull`.
pub async fn write(path: impl AsRef<Path>, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let file = match File::open(path.as_ref(), OpenMode::CreateNew).await {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let file = File::open(path.as_ref(), OpenMode::ReadWrite).await?;
            file.set_len(0).await?;
            file
        }
        created => created?,
    };
    file.write_all_at(0, contents.as_ref().to_vec().into()).await
}

/// Returns true if there is a file or a folder at `path`.
///
/// # Errors
/// `NotADirectory`, or the disk's error.
pub async fn try_exists(path: impl AsRef<Path>) -> io::Result<bool> {
    match File::open(path.as_ref(), OpenMode::Read).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}
