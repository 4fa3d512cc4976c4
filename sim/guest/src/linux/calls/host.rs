//! The files that are not on the machine's disk: libraries of the real machine, the files that libc
//! needs for names, those of [`Program::file`](crate::Program::file), and devices. None of them can
//! be changed, and reading them takes no simulated time.

use std::cell::Cell;
use std::fs::File;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use starling_world::{fence, system};

use super::super::descriptor::{Device, Received};
use super::super::process::Process;
use super::super::{Result, errno};
use super::address::Address;
use super::folders::Status;
use super::system::{PROCESSORS, USER};

/// What a guest can read of the real machine, besides its executable.
const REAL: [&str; 5] = ["/lib", "/lib64", "/usr", "/etc/ld.so.cache", "/etc/ssl"];

/// All else in these folders is missing.
const EMPTY: [&str; 5] = ["/dev", "/etc", "/proc", "/sys", "/var/run/nscd"];

/// Where a path leads.
pub(super) enum Place {
    Disk,
    Real,
    Text(Vec<u8>),
    Device(Special),
    /// The descriptor with this number.
    Descriptor(u64),
    /// A folder above a file of the program.
    Folder,
    Missing,
}

pub(super) fn place(process: &Process, path: &Path) -> Place {
    let text = |text: &str| Place::Text(text.into());
    if let Some(contents) = process.program.files.get(path) {
        return Place::Text(contents.clone());
    }
    match path.to_str().unwrap_or_default() {
        "/dev/null" => return Place::Device(Special::Null),
        "/dev/zero" => return Place::Device(Special::Zero),
        "/dev/random" | "/dev/urandom" => return Place::Device(Special::Random),
        "/dev/stdout" => return Place::Descriptor(1),
        "/dev/stderr" => return Place::Descriptor(2),
        "/etc/hosts" => return text(&hosts()),
        "/etc/host.conf" => return text("multi on\n"),
        "/etc/nsswitch.conf" => return text("hosts: files\npasswd: files\ngroup: files\n"),
        "/etc/passwd" => return text(&format!("guest:x:{USER}:{USER}::/data:/bin/sh\n")),
        "/etc/group" => return text(&format!("guest:x:{USER}:\n")),
        "/etc/hostname" => return text(&format!("{}\n", process.name)),
        "/sys/devices/system/cpu/online" | "/sys/devices/system/cpu/possible" => {
            return text(&format!("0-{}\n", PROCESSORS - 1));
        }
        _ => {}
    }
    // A program that is installed in PREFIX/bin has its libraries in PREFIX/lib.
    let libraries = process.executable.parent().map(|folder| folder.with_file_name("lib"));
    let own = process.program.host_paths.iter().chain(&libraries).chain([&process.executable]);
    if own.map(PathBuf::as_path).chain(REAL.map(Path::new)).any(|real| path.starts_with(real)) {
        Place::Real
    } else if !EMPTY.iter().any(|folder| path.starts_with(folder)) {
        Place::Disk
    } else if process.program.files.keys().any(|file| file.starts_with(path)) {
        Place::Folder
    } else {
        Place::Missing
    }
}

fn hosts() -> String {
    let lines =
        system::hosts().into_iter().map(|(ip, names)| format!("{ip} {}\n", names.join(" ")));
    std::iter::once("127.0.0.1 localhost\n".to_owned()).chain(lines).collect()
}

pub(super) fn real_status(path: &Path) -> Result<Status> {
    let found = fence::lifted(|| std::fs::metadata(path))?;
    let kind = if found.is_dir() { libc::S_IFDIR } else { libc::S_IFREG };
    Ok(Status {
        mode: kind | 0o555,
        device: found.dev() + 2,
        inode: found.ino(),
        len: found.len(),
        links: 1,
    })
}

/// A real file, or a text.
pub(super) struct ReadOnly {
    pub(super) contents: Contents,
    pub(super) status: Status,
    pub(super) position: Cell<u64>,
}

pub(super) enum Contents {
    Real(File, PathBuf),
    Text(Vec<u8>),
}

impl ReadOnly {
    pub(super) fn real(path: PathBuf) -> Result<Self> {
        let (status, file) = (real_status(&path)?, fence::lifted(|| File::open(&path))?);
        Ok(Self { contents: Contents::Real(file, path), status, position: Cell::new(0) })
    }

    pub(super) fn text(bytes: Vec<u8>) -> Self {
        let status = Status { len: bytes.len() as u64, ..Status::of(libc::S_IFREG) };
        Self { contents: Contents::Text(bytes), status, position: Cell::new(0) }
    }

    pub(super) fn read(&self, offset: Option<u64>, len: usize) -> Result<Vec<u8>> {
        let at = offset.unwrap_or(self.position.get()).min(self.status.len);
        let mut bytes = vec![0; len.min((self.status.len - at) as usize)];
        let len = bytes.len();
        match &self.contents {
            Contents::Real(file, _) => file.read_exact_at(&mut bytes, at)?,
            Contents::Text(text) => bytes.copy_from_slice(&text[at as usize..][..len]),
        }
        self.position.set(self.position.get() + if offset.is_none() { len as u64 } else { 0 });
        Ok(bytes)
    }
}

impl Device for ReadOnly {
    fn mode(&self) -> u32 {
        self.status.mode & libc::S_IFMT
    }
}

#[derive(Clone, Copy)]
pub(in super::super) enum Special {
    Null,
    Zero,
    Random,
}

impl Device for Special {
    fn mode(&self) -> u32 {
        libc::S_IFCHR
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Received> {
        match self {
            Self::Null => Ok((Vec::new(), None)),
            Self::Zero => Ok((vec![0; limit], None)),
            Self::Random => errno(libc::EINVAL),
        }
    }

    fn send(&self, bytes: &[u8], _: Option<&Address>) -> Result<usize> {
        Ok(bytes.len())
    }
}
