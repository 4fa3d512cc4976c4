//! Writes and reads the data files of a backup: [lines](crate::http::export_line) with a SHA-256.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::not_whole;
use crate::cli::Failure;
use crate::client::BODY_BYTES_MAX;

/// Size of the buffer of an open file.
const BUFFER_BYTES: usize = 256 << 10;

/// A data file, as the manifest lists it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::cli) struct DataFile {
    pub(in crate::cli) name: String,
    pub(super) keys: u64,
    pub(super) bytes: u64,
    pub(super) sha256: String,
}

impl DataFile {
    /// Returns the name of a range's file with this index. Names sort in the manifest's order.
    pub(super) fn name(range: usize, index: usize) -> String {
        format!("{range:02}-{index:06}.ndjson")
    }

    /// Passes each line to `take`. Fails at the end if the checksum does not match.
    pub(in crate::cli) fn read(
        &self,
        dir: &Path,
        mut take: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Self { name, bytes, .. } = self;
        let path = dir.join(name);
        let unreadable = |error| not_whole(format!("{name} cannot be read: {error}"));
        let length = fs::metadata(&path).map_err(unreadable)?.len();
        if length != *bytes {
            return Err(not_whole(format!(
                "{name} is damaged: it has {length} bytes, not {bytes}"
            )));
        }
        let file = File::open(&path).map_err(unreadable)?;
        let mut file = BufReader::with_capacity(BUFFER_BYTES, file.take(length));
        let mut hash = Sha256::new();
        let mut line = Vec::new();
        // A line came in one response, so a longer one is damage.
        let longest = BODY_BYTES_MAX as u64;
        while (&mut file).take(longest).read_until(b'\n', &mut line).map_err(unreadable)? > 0 {
            hash.update(&line);
            take(&line)?;
            line.clear();
        }
        if hex(hash) != self.sha256 {
            return Err(not_whole(format!("{name} is damaged: its checksum does not match")));
        }
        Ok(())
    }
}

/// A data file that is being written. The manifest does not list it yet.
pub(super) struct Writer {
    path: PathBuf,
    file: BufWriter<File>,
    hash: Sha256,
    written: DataFile,
}

impl Writer {
    /// Creates the file, in place of one that an interrupted backup left.
    pub(super) fn create(dir: &Path, name: String) -> Result<Self, Failure> {
        let path = dir.join(&name);
        let file = create(&path).map_err(|error| write_failed(&path, &error))?;
        let file = BufWriter::with_capacity(BUFFER_BYTES, file);
        let written = DataFile { name, keys: 0, bytes: 0, sha256: String::new() };
        Ok(Self { path, file, hash: Sha256::new(), written })
    }

    pub(super) fn add_line(&mut self, line: &str) -> Result<(), Failure> {
        for part in [line.as_bytes(), b"\n"] {
            self.file.write_all(part).map_err(|error| write_failed(&self.path, &error))?;
            self.hash.update(part);
            self.written.bytes += part.len() as u64;
        }
        self.written.keys += 1;
        Ok(())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.written.bytes
    }

    /// Makes the content durable.
    pub(super) fn finish(mut self) -> Result<DataFile, Failure> {
        let synced = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        synced.map_err(|error| write_failed(&self.path, &error))?;
        Ok(DataFile { sha256: hex(self.hash), ..self.written })
    }
}

/// Creates a file that only its owner can read. It replaces a link, and does not write through it.
pub(super) fn create(path: &Path) -> io::Result<File> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Err(_) | Ok(()) => File::options().write(true).create_new(true).mode(0o600).open(path),
    }
}

pub(super) fn write_failed(path: &Path, error: &io::Error) -> Failure {
    Failure::unavailable(format!("cannot write {}: {error}", path.display()))
}

pub(super) fn hex(hash: Sha256) -> String {
    hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}
