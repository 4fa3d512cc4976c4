//! Calls on whole files, with tokio's names.

use std::io;
use std::path::Path;

use super::on_path;

/// Reads all bytes of a file.
///
/// # Errors
/// `NotFound`, `IsADirectory`, or the disk's error.
pub async fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    on_path(path.as_ref(), std::fs::read).await
}

/// Reads a file as text.
///
/// # Errors
/// Like [`read`]. `InvalidData` if it is not UTF-8.
pub async fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    on_path(path.as_ref(), std::fs::read_to_string).await
}

/// Creates a file or empties it, and writes `contents`. That is neither atomic nor durable.
///
/// # Errors
/// `NotFound` for a missing folder, `IsADirectory`, `StorageFull`.
pub async fn write(path: impl AsRef<Path>, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let contents = contents.as_ref().to_vec();
    on_path(path.as_ref(), |path| std::fs::write(path, contents)).await
}

/// Returns true if there is a file or a folder at `path`.
///
/// # Errors
/// `NotADirectory`, or the disk's error.
pub async fn try_exists(path: impl AsRef<Path>) -> io::Result<bool> {
    on_path(path.as_ref(), std::fs::exists).await
}
