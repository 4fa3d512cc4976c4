//! Some of a host's files, as an index in memory. Their bytes are in numbered files of one folder,
//! so no name or link of the index ever becomes a path of the host that reads it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::Status;

/// As on Linux.
const LINKS_MAX: usize = 40;

/// Files, folders and links. What it does not have does not exist.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Snapshot {
    /// By their absolute paths, which have no symbolic link before their last name.
    pub entries: BTreeMap<PathBuf, Entry>,
    /// Where relative paths begin.
    pub working_folder: PathBuf,
    /// The real folder with the [numbered](Contents::Numbered) files.
    pub contents_folder: PathBuf,
}

/// A file, a folder or a link of a [`Snapshot`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Entry {
    /// Its own, also for a link.
    pub status: Status,
    /// The text of a symbolic link.
    pub link: Option<PathBuf>,
    /// Those of a file.
    pub contents: Contents,
}

/// What a [`Snapshot`] has of the bytes of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Contents {
    /// Nobody has opened it.
    #[default]
    Unread,
    /// It could not be opened.
    Denied,
    /// They are in the file with this number.
    Numbered(usize),
}

impl Snapshot {
    /// Adds what this host has on the way to `path`, without contents. Returns where that leads.
    pub fn capture(&mut self, path: &Path) -> io::Result<PathBuf> {
        let found = walk(&self.working_folder.join(path), |step| {
            if !self.entries.contains_key(step) {
                let status = Status::of(&step.symlink_metadata().ok()?);
                let entry =
                    Entry { status, link: step.read_link().ok(), contents: Contents::Unread };
                self.entries.insert(step.to_owned(), entry);
            }
            self.entries.get(step).cloned()
        });
        Ok(found?.0)
    }

    /// Where `path` leads, and what is there.
    pub(super) fn follow(&self, path: &Path) -> io::Result<(PathBuf, Entry)> {
        walk(&self.working_folder.join(path), |step| self.entries.get(step).cloned())
    }

    /// What is at `path`, even if that is a link.
    pub(super) fn entry(&self, path: &Path) -> io::Result<Entry> {
        let Some((folder, name)) = path.parent().zip(path.file_name()) else {
            return Ok(self.follow(path)?.1);
        };
        self.entries.get(&self.follow(folder)?.0.join(name)).cloned().ok_or_else(not_found)
    }

    pub(super) fn names(&self, folder: &Path) -> io::Result<Vec<OsString>> {
        let (folder, entry) = self.follow(folder)?;
        if !entry.status.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        let paths = self.entries.range(folder.clone()..).map(|(path, _)| path);
        let below = paths.take_while(|path| path.starts_with(&folder));
        let children = below.filter(|path| path.parent() == Some(&folder));
        Ok(children.filter_map(|path| Some(path.file_name()?.to_owned())).collect())
    }

    pub(super) fn location(&self, path: &Path) -> io::Result<PathBuf> {
        /// Guests get this number.
        const EACCES: i32 = 13;
        match self.follow(path)?.1.contents {
            Contents::Numbered(number) => Ok(self.contents_folder.join(number.to_string())),
            Contents::Denied => Err(io::Error::from_raw_os_error(EACCES)),
            Contents::Unread => Err(io::Error::new(
                ErrorKind::Unsupported,
                "the bundle lacks it, since the packed run has not read it",
            )),
        }
    }
}

fn not_found() -> io::Error {
    io::Error::new(ErrorKind::NotFound, "the bundle has no such file")
}

/// Follows `path` from the root, as the kernel does. `look` gets each step on the way.
fn walk(path: &Path, mut look: impl FnMut(&Path) -> Option<Entry>) -> io::Result<(PathBuf, Entry)> {
    let mut left = Vec::from_iter(path.iter().rev().map(OsString::from));
    let (mut way, mut links) = (PathBuf::from("/"), 0);
    while let Some(name) = left.pop() {
        if name == ".." {
            way.pop();
        } else if name != "." {
            way.push(name);
        }
        let entry = look(&way).ok_or_else(not_found)?;
        match &entry.link {
            Some(_) if links == LINKS_MAX => {
                return Err(io::Error::other("too many symbolic links"));
            }
            Some(text) => {
                links += 1;
                way.pop();
                left.extend(text.iter().rev().map(OsString::from));
            }
            None if left.is_empty() => return Ok((way, entry)),
            None if !entry.status.is_dir() => return Err(ErrorKind::NotADirectory.into()),
            None => {}
        }
    }
    Err(not_found())
}

#[cfg(all(test, madsim))]
mod tests {
    use super::*;

    #[test]
    fn captured_paths_lead_where_they_do_on_the_host() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        std::fs::create_dir_all(root.join("a/b")).unwrap();
        std::fs::write(root.join("a/file"), "text").unwrap();
        for (link, text) in
            [("deep", "./a/b"), ("a/up", ".."), ("loop", "loop"), ("a/b/dead", "no")]
        {
            std::os::unix::fs::symlink(text, root.join(link)).unwrap();
        }
        std::os::unix::fs::symlink(root.join("a"), root.join("whole")).unwrap();
        let names = ["a", "b", "file", "deep", "up", "loop", "dead", "whole", ".."];
        let mut paths = vec![PathBuf::new()];
        for _ in 0..3 {
            paths = paths.iter().flat_map(|path| names.map(|name| path.join(name))).collect();
            for path in &paths {
                let mut snapshot = Snapshot { working_folder: root.into(), ..Snapshot::default() };
                let real = root.join(path);
                assert_eq!(snapshot.capture(path).ok(), real.canonicalize().ok(), "{path:?}");
                assert_eq!(snapshot.follow(path).ok().map(|end| end.0), real.canonicalize().ok());
                let mode = real.symlink_metadata().ok().map(|found| Status::of(&found).mode);
                assert_eq!(snapshot.entry(path).ok().map(|own| own.status.mode), mode, "{path:?}");
                assert!(snapshot.follow("/etc/passwd".as_ref()).is_err());
            }
        }
    }
}
