//! The tree of an image as a flat list, which can be read back without trusting it.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use crate::{Entry, Image, Kind};

/// More levels than any layer may have. It bounds the recursion over a tree.
const DEPTH_MAX: usize = 256;

impl Image {
    /// All entries with their paths. A folder is empty, and comes before what it has.
    pub fn listing(&self) -> Vec<(PathBuf, Entry)> {
        let (mut all, mut waiting) = (Vec::new(), vec![(PathBuf::from("/"), &self.root)]);
        while let Some((path, entry)) = waiting.pop() {
            let Some(children) = entry.children() else {
                all.push((path, entry.clone()));
                continue;
            };
            for (name, child) in children.iter().rev() {
                waiting.push((path.join(OsStr::from_bytes(name)), child));
            }
            all.push((path, Entry { kind: Kind::Folder(BTreeMap::new()), ..*entry }));
        }
        all
    }

    /// Adds an item of a [`listing`](Self::listing). `None`: it cannot be the next of one.
    pub fn add_listed(&mut self, path: &Path, entry: Entry) -> Option<()> {
        if path.iter().count() > DEPTH_MAX || entry.children().is_some_and(|all| !all.is_empty()) {
            return None;
        }
        let mut place = &mut self.root;
        let mut parts = path.strip_prefix("/").ok()?.components().peekable();
        while let Some(part) = parts.next() {
            let (Component::Normal(name), Kind::Folder(children)) = (part, &mut place.kind) else {
                return None;
            };
            place = match parts.peek() {
                Some(_) => children.get_mut(name.as_bytes())?,
                None => children.entry(name.as_bytes().to_vec()).or_default(),
            };
        }
        *place = entry;
        Some(())
    }
}
