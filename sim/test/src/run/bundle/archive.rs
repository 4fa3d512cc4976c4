//! Writes and unpacks the file of a bundle: a gzipped tar with the manifest, the plan, and
//! `files/0`, `files/1` and so on.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader, Error, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use sha2::{Digest as _, Sha256};
use tar::{Builder, EntryType, Header};

use super::manifest::Manifest;
use crate::location::{GZIP, ZIP};

pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const PLAN: &str = "plan.json";
pub(super) const CONTENTS: &str = "files";

/// Where bundles are unpacked, each in a folder that is named after its hash.
const UNPACKED: &str = "target/sim-bundles";

const BYTES_MAX: u64 = 8 << 30;
const FILES_MAX: u64 = 500_000;
/// The manifest and the plan are read into memory.
const TEXT_BYTES_MAX: u64 = 128 << 20;
/// More than tar puts behind its last entry.
const PADDING_BYTES_MAX: u64 = 1 << 20;

/// A real file that goes into a bundle.
pub(super) struct Packed {
    pub(super) path: PathBuf,
    pub(super) len: u64,
    /// What the bundle gets in place of the file's bytes.
    pub(super) excerpt: Option<String>,
}

/// Keeps an archive within the limits.
#[derive(Default)]
struct Size {
    files: u64,
    bytes: u64,
}

impl Size {
    fn add(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.files += 1;
        self.bytes = self.bytes.saturating_add(len);
        if [MANIFEST, PLAN].contains(&name) && len > TEXT_BYTES_MAX {
            Err(Error::other(format!("its {name} exceeds the limit of 128 MiB")))
        } else if self.bytes > BYTES_MAX {
            Err(Error::other("its files exceed the limit of 8 GiB"))
        } else if self.files > FILES_MAX {
            Err(Error::other("it exceeds the limit of 500,000 files"))
        } else {
            Ok(())
        }
    }
}

/// Writes the archive to `path` in one step. Returns its size.
pub(super) fn write(
    path: &Path,
    manifest: &Manifest,
    plan: &str,
    files: &[Packed],
) -> io::Result<u64> {
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(Error::other("it is no plain file. Name another with --output"));
    }
    let folder = std::path::absolute(path)?.with_file_name("");
    fs::create_dir_all(&folder)?;
    let partial =
        tempfile::Builder::new().permissions(Permissions::from_mode(0o600)).tempfile_in(folder)?;
    let mut tar = Builder::new(GzEncoder::new(partial, Compression::fast()));
    let mut size = Size::default();
    let mut append = |name: &str, len: u64, bytes: &mut dyn Read| {
        size.add(name, len)?;
        let (mut header, mut bytes) = (Header::new_ustar(), bytes.take(len));
        header.set_size(len);
        header.set_mode(0o644);
        tar.append_data(&mut header, name, &mut bytes)?;
        if bytes.limit() > 0 { Err(Error::other("it has changed since the run")) } else { Ok(()) }
    };
    for (name, text) in [(MANIFEST, &*serde_json::to_string(manifest)?), (PLAN, plan)] {
        append(name, text.len() as u64, &mut text.as_bytes())?;
    }
    for (number, Packed { path, len, excerpt }) in files.iter().enumerate() {
        let name = format!("{CONTENTS}/{number}");
        let appended = match excerpt {
            Some(text) => append(&name, *len, &mut text.as_bytes().chain(io::repeat(b'\n'))),
            None => File::open(path).and_then(|mut file| append(&name, *len, &mut file)),
        };
        appended.map_err(|error| Error::other(format!("at {}: {error}", path.display())))?;
    }
    Ok(tar.into_inner()?.finish()?.persist(path)?.metadata()?.len())
}

/// Unpacks the archive at `path`, unless that was done before. Returns its folder.
pub(super) fn unpack(path: &Path) -> io::Result<PathBuf> {
    let folder = Path::new(UNPACKED).join(hash(path)?);
    if folder.exists() {
        return Ok(folder);
    }
    let partial = fs::create_dir_all(UNPACKED)
        .and_then(|()| {
            tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(UNPACKED)
        })
        .map_err(|error| Error::other(format!("cannot write to {UNPACKED} here: {error}")))?;
    extract(path, partial.path()).map_err(|error| {
        let is_damage =
            [io::ErrorKind::UnexpectedEof, io::ErrorKind::InvalidInput].contains(&error.kind());
        if is_damage { Error::other(format!("it is cut short or damaged: {error}")) } else { error }
    })?;
    Manifest::read(partial.path())?.snapshot(partial.path())?;
    match fs::rename(&partial, &folder) {
        // Another process may have been quicker.
        Err(error) if !folder.exists() => Err(error),
        Ok(()) | Err(_) => Ok(folder),
    }
}

fn hash(path: &Path) -> io::Result<String> {
    let (mut file, mut hash) =
        (BufReader::with_capacity(1 << 16, File::open(path)?), Sha256::new());
    while let len @ 1.. = file.fill_buf()?.len() {
        hash.update(file.buffer());
        file.consume(len);
    }
    Ok(hash.finalize()[..10].iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Fills the empty `folder`.
fn extract(path: &Path, folder: &Path) -> io::Result<()> {
    let mut file = BufReader::with_capacity(1 << 16, File::open(path)?);
    let stream: Box<dyn Read> = match file.fill_buf()? {
        head if head.starts_with(ZIP) => {
            return Err(Error::other("it is a zip file. Unzip it, and name the .tar.gz inside"));
        }
        head if head.starts_with(GZIP) => Box::new(MultiGzDecoder::new(file)),
        // Some browsers decompress a download.
        _ => Box::new(file),
    };
    fs::create_dir(folder.join(CONTENTS))?;
    let (mut tar, mut size) = (tar::Archive::new(stream), Size::default());
    // Raw, since the library would read a long name of any size into memory.
    for entry in tar.entries()?.raw(true) {
        let mut entry = entry.map_err(|error| Error::new(io::ErrorKind::InvalidInput, error))?;
        let name = String::from_utf8_lossy(&entry.path_bytes()).trim_start_matches("./").to_owned();
        let (kind, len) = (entry.header().entry_type(), entry.size());
        size.add(&name, len)?;
        if [EntryType::Directory, EntryType::XHeader].contains(&kind) {
            continue;
        } else if kind != EntryType::Regular || !is_own_name(&name) {
            return Err(Error::other(format!(
                "it has {name:?}, which is no plain file of a bundle"
            )));
        }
        let mut file = File::create_new(folder.join(&name))
            .map_err(|error| Error::other(format!("{name}: {error}")))?;
        if io::copy(&mut entry, &mut file)? < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    // gzip has its checksum at the end.
    io::copy(&mut tar.into_inner().take(PADDING_BYTES_MAX), &mut io::sink())?;
    match [MANIFEST, PLAN].into_iter().find(|name| !folder.join(name).exists()) {
        Some(name) => Err(Error::other(format!("it has no {name}. `bundle PLAN` makes a bundle"))),
        None => Ok(()),
    }
}

fn is_own_name(name: &str) -> bool {
    match name.split_once('/') {
        Some((folder, number)) => folder == CONTENTS && number.parse::<u32>().is_ok(),
        None => [MANIFEST, PLAN].contains(&name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_files_with_known_names_and_sizes_are_written() {
        for (name, kind, len, why) in [
            ("../out", EntryType::Regular, 0, "no plain file"),
            ("files/../../out", EntryType::Regular, 0, "no plain file"),
            ("/files/1", EntryType::Regular, 0, "no plain file"),
            ("files/1", EntryType::Symlink, 0, "no plain file"),
            ("files/1", EntryType::Link, 0, "no plain file"),
            ("files/1", EntryType::GNULongName, 1 << 30, "no plain file"),
            ("files/1", EntryType::Regular, BYTES_MAX + 1, "8 GiB"),
            ("files", EntryType::Directory, BYTES_MAX + 1, "8 GiB"),
            (PLAN, EntryType::Regular, TEXT_BYTES_MAX + 1, "128 MiB"),
        ] {
            let mut header = Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_entry_type(kind);
            header.set_size(len);
            header.set_cksum();
            let outer = tempfile::tempdir().unwrap();
            let (file, folder) = (outer.path().join("a.tar"), outer.path().join("in"));
            fs::write(&file, header.as_bytes()).and(fs::create_dir(&folder)).unwrap();
            let error = extract(&file, &folder).unwrap_err().to_string();
            assert!(error.contains(why), "{name}: {error}");
            let count = |folder: &Path| folder.read_dir().unwrap().count();
            assert_eq!([outer.path(), &folder, &folder.join(CONTENTS)].map(count), [2, 1, 0]);
        }
    }
}
