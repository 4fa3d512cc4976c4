//! Finds the ways that lead from a plain copy of a task's directory back to real files.
//!
//! The simulator closes them all. A line that repeats a failure on a real kernel must do so itself.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};

use starling_guest::host_files;
use starling_guest::internal::Body;

use crate::file::volumes::normal;

/// All paths count from the directory.
#[derive(Debug, Default)]
pub(crate) struct Escapes {
    /// The links that leave the directory, each with the path in it at which it ends. `None`: it
    /// ends outside.
    pub(crate) links: BTreeMap<PathBuf, Option<PathBuf>>,
    /// The names of the files whose text has the directory's real path.
    pub(crate) mentions: BTreeSet<OsString>,
}

impl Escapes {
    /// Looks at the entry at `path` in the directory `project`.
    pub(super) fn note(&mut self, project: &Path, path: &Path, body: &Body) {
        match body {
            Body::Link(text) if leaves(path, text) => self.note_link(project, path, text),
            // Python replaces the path in a compiled module when it loads that.
            Body::Bytes(bytes) if path.extension().is_none_or(|end| end != "pyc") => {
                if memchr::memmem::find(bytes, project.as_os_str().as_encoded_bytes()).is_some() {
                    self.mentions.extend(path.file_name().map(OsString::from));
                }
            }
            Body::Link(_) | Body::Bytes(_) | Body::Folder | Body::Real(..) | Body::Fifo | _ => {}
        }
    }

    fn note_link(&mut self, project: &Path, path: &Path, text: &Path) {
        let link = project.join(path);
        // A write through a link to nothing creates its target.
        let end = host_files::canonical(&link)
            .unwrap_or_else(|_| normal(&link.with_file_name("").join(text)));
        if let Ok(inside) = end.strip_prefix(project) {
            self.links.insert(path.to_owned(), Some(inside.to_owned()));
        } else if !host_files::is_executable(&end) && !end.starts_with("/usr") {
            // What is installed stays: the command may run it, and has not changed it.
            self.links.insert(path.to_owned(), None);
        }
    }
}

/// True if the link at `path`, which has this `text`, leaves the directory on its way.
fn leaves(path: &Path, text: &Path) -> bool {
    let mut depth = path.components().count() - 1;
    for part in text.components() {
        match part {
            Component::RootDir | Component::Prefix(_) => return true,
            Component::ParentDir if depth == 0 => return true,
            Component::ParentDir => depth -= 1,
            Component::Normal(_) => depth += 1,
            Component::CurDir => {}
        }
    }
    false
}
