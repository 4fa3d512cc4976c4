//! Lists the files below a folder, so that they can be compared with those of another moment.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use super::names::{Body, InodeId};
use super::sparse::Sparse;
use super::{Content, Disk};

/// Versions share most of their bytes, but each has a list of its chunks.
const SYNCED_VERSIONS_MAX: usize = 1_000;

/// A file, a symbolic link or a folder.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Listed {
    /// From the folder that was listed.
    pub path: PathBuf,
    /// The number of its inode.
    pub inode: u64,
    /// The bytes of a file, or the text of a link. `None`: it is a folder.
    pub content: Option<Content>,
}

impl Disk {
    /// All that is below `folder`, as programs see it once the page cache has dropped what failed
    /// syncs have lost. A folder comes before its contents.
    pub fn list_below(&mut self, folder: &Path) -> Vec<Listed> {
        self.collect_all();
        let mut all = Vec::new();
        let mut waiting = Vec::from_iter(self.walk(folder).map(|id| (PathBuf::new(), id)));
        while let Some((path, id)) = waiting.pop() {
            // Only a folder has an error here.
            self.evict(id).ok();
            let inode = self.inode(id);
            let link = inode.attributes.as_ref().map_or(&[][..], |own| &own.target);
            let content = match &inode.body {
                Body::Dir(dir) => {
                    waiting.extend(dir.live.iter().map(|(name, child)| (path.join(name), *child)));
                    None
                }
                Body::File(file) if link.is_empty() => Some(Content(file.cached.clone())),
                Body::File(_) => {
                    let mut text = Sparse::default();
                    text.write(0, link);
                    Some(Content(text))
                }
            };
            all.push(Listed { path, inode: id.0 + 1, content });
        }
        all
    }

    /// From now on, it keeps what a file has when a program syncs changes of it.
    pub fn keep_synced_versions(&mut self) {
        self.synced_versions = Some(Vec::new());
    }

    /// Returns the first of those versions, and keeps no more.
    pub fn take_synced_versions(&mut self) -> Vec<Content> {
        self.synced_versions.take().unwrap_or_default()
    }

    pub(super) fn note_synced_version(&mut self, id: InodeId) {
        let versions = self.synced_versions.as_mut().filter(|all| all.len() < SYNCED_VERSIONS_MAX);
        if let (Some(versions), Body::File(file)) = (versions, &self.inodes[&id].body) {
            versions.push(Content(file.cached.clone()));
        }
    }
}

impl Content {
    /// Its length.
    pub const fn bytes(&self) -> usize {
        self.0.len()
    }

    /// The first offset from `from` on at which both have a byte, and another one.
    pub fn first_difference(&self, other: &Self, from: usize) -> Option<usize> {
        self.0.first_difference(&other.0, from)
    }

    /// A hash of its bytes, however they were written.
    pub fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.bytes().hash(&mut hasher);
        for (offset, part) in self.0.parts() {
            if let Some(last) = part.iter().rposition(|byte| *byte != 0) {
                (offset, &part[..=last]).hash(&mut hasher);
            }
        }
        hasher.finish()
    }
}
