//! The files of a task at one moment, and the ways in which two versions of a file can relate.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use starling_world::disk::{Content, Listed};

/// By their paths from the task's folder on. What is in a cache is left out.
#[derive(Clone, Default)]
pub(super) struct Files {
    pub(super) all: BTreeMap<PathBuf, Version>,
    /// The paths of all files and folders, also those in caches.
    pub(super) names: BTreeSet<PathBuf>,
}

/// What is in a file, or the text of a symbolic link.
#[derive(Clone)]
pub(super) struct Version {
    pub(super) inode: u64,
    pub(super) digest: u64,
    content: Content,
}

impl Files {
    /// Those in a `listing`. Most are as they were `before`, which saves reading them again.
    pub(super) fn of(listing: Vec<Listed>, before: &Self) -> Self {
        let names = BTreeSet::from_iter(listing.iter().map(|one| one.path.clone()));
        // Programs mark what they can make again: <https://bford.info/cachedir/>. Some mark their
        // virtual environments too, but do not notice if those are damaged.
        let is_cache = |folder: &Path| {
            names.contains(&folder.join("CACHEDIR.TAG"))
                && !names.contains(&folder.join("pyvenv.cfg"))
                || folder.ends_with("__pycache__")
        };
        let (mut all, mut caches) = (BTreeMap::new(), BTreeSet::new());
        for Listed { path, inode, content, .. } in listing {
            let is_in_cache = path.parent().is_some_and(|folder| caches.contains(folder));
            match content {
                None if is_in_cache || path.parent().is_some() && is_cache(&path) => {
                    caches.insert(path);
                }
                Some(content) if !is_in_cache => {
                    let known =
                        before.all.get(&path).filter(|old| is_equal(&old.content, &content));
                    let digest = known.map_or_else(|| content.digest(), |old| old.digest);
                    all.insert(path, Version { inode, digest, content });
                }
                Some(_) | None => {}
            }
        }
        Self { all, names }
    }

    pub(super) fn get(&self, path: &Path) -> Option<&Version> {
        self.all.get(path)
    }

    /// True if `path` has this `version`.
    pub(super) fn has(&self, path: &Path, version: &Version) -> bool {
        self.get(path).is_some_and(|own| own.digest == version.digest)
    }
}

fn is_equal(one: &Content, other: &Content) -> bool {
    one.bytes() == other.bytes() && one.first_difference(other, 0).is_none()
}

impl Version {
    pub(super) const fn bytes(&self) -> usize {
        self.content.bytes()
    }

    /// True if it has no other bytes than zeros.
    pub(super) fn is_blank(&self) -> bool {
        self.content.parts().all(|part| part.iter().all(|byte| *byte == 0))
    }

    /// True if it has the first part of `other` among its bytes, as an archive or a list does.
    pub(super) fn contains(&self, other: &Self) -> bool {
        let wanted = other.content.parts().next().unwrap_or_default().trim_ascii();
        self.content.parts().any(|part| memchr::memmem::find(part, wanted).is_some())
    }

    pub(super) fn is_among(&self, contents: &[Content]) -> bool {
        contents.iter().any(|other| is_equal(&self.content, other))
    }

    /// True if `whole` begins with it, and goes on.
    pub(super) fn is_start_of(&self, whole: &Self) -> bool {
        self.bytes() < whole.bytes() && self.content.first_difference(&whole.content, 0).is_none()
    }

    /// True if it is what a program leaves that stops while it writes `new` over `old`.
    pub(super) fn is_mix_of(&self, old: &Self, new: &Self) -> bool {
        let common = self.bytes().min(new.bytes());
        let written = self.content.first_difference(&new.content, 0).unwrap_or(common);
        self.inode == old.inode
            && written > 0
            && self.bytes() == old.bytes()
            && self.content.first_difference(&old.content, written).is_none()
    }
}
