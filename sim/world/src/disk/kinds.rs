//! Tells the calls on a disk apart by the kind of their file, and by what waits for a sync there.

use std::collections::BTreeSet;
use std::path::Path;

use super::names::{Body, InodeId};
use super::{Disk, FileSystem, HandleId};
use crate::tap::Unsynced;

/// What of a file or folder waits for a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dirty {
    Nothing,
    Data,
    Length,
    Names,
}

impl Disk {
    /// The path of an open file or folder, and what of it waits for a sync.
    pub(crate) fn state_of(&self, handle: HandleId) -> Option<(String, Dirty)> {
        let id = self.inode_of(handle).ok()?;
        let dirty = match &self.inode(id).body {
            Body::Dir(dir) if dir.live != dir.durable => Dirty::Names,
            Body::File(file) if file.cached.len() != file.durable.len() => Dirty::Length,
            Body::File(file) if file.dirty().1 > 0 || file.extras.mirror.is_some() => Dirty::Data,
            Body::Dir(_) | Body::File(_) => Dirty::Nothing,
        };
        Some((self.last_path(id), dirty))
    }

    /// True if no name on the way to `path`, and nothing at or below it, waits for a sync.
    pub(crate) fn is_durable(&self, path: &Path) -> bool {
        let is_named = |path: &Path| {
            let folder = path.parent().and_then(|parent| self.dir(self.walk(parent).ok()?).ok());
            let name = path.file_name().and_then(|name| name.to_str());
            folder.zip(name).is_none_or(|(dir, name)| dir.live.get(name) == dir.durable.get(name))
        };
        path.ancestors().all(is_named) && self.walk(path).ok().is_none_or(|id| self.is_clean(id))
    }

    fn is_clean(&self, id: InodeId) -> bool {
        match &self.inode(id).body {
            Body::File(file) => file.dirty().1 == 0,
            Body::Dir(dir) => {
                dir.live == dir.durable && dir.live.values().all(|id| self.is_clean(*id))
            }
        }
    }

    pub(crate) const fn state_of_names(&self) -> Dirty {
        if self.journal.is_empty() { Dirty::Nothing } else { Dirty::Names }
    }

    pub(crate) fn is_lossless(&self) -> bool {
        self.file_system == Some(FileSystem::Lossless)
    }

    pub(crate) fn unsynced(&self) -> Unsynced {
        let is_dirty = |body: &Body| match body {
            Body::File(file) => file.dirty().1 > 0 || file.extras.mirror.is_some(),
            Body::Dir(_) => false,
        };
        let may_lose = !self.is_lossless();
        Unsynced {
            has_names: may_lose && !self.journal.is_empty(),
            has_data: may_lose && self.inodes.values().rev().any(|inode| is_dirty(&inode.body)),
        }
    }

    /// The kinds of the files with writes or names that wait for a sync.
    pub(crate) fn dirty_kinds(&self) -> BTreeSet<String> {
        /// A program that never syncs may have any number of them.
        const NEWEST: usize = 32;
        let is_dirty = |body: &Body| matches!(body, Body::File(file) if file.dirty().1 > 0);
        let files = self.inodes.iter().rev().filter(|(_, inode)| is_dirty(&inode.body));
        let names = self.journal.iter().rev().take(NEWEST).map(|entry| (entry.inode, " name"));
        let all = files.take(NEWEST).map(|(id, _)| (*id, "")).chain(names);
        all.map(|(id, part)| kind_of(&self.last_path(id)) + part).collect()
    }
}

/// `path` with a star for each word that has a digit. So the files of a series are one kind.
pub(crate) fn kind_of(path: &str) -> String {
    let words = path.split_inclusive(|c: char| !c.is_alphanumeric());
    let parts = words.flat_map(|word| match word.contains(char::is_numeric) {
        true => ["*", word.trim_start_matches(char::is_alphanumeric)],
        false => ["", word],
    });
    parts.collect()
}
