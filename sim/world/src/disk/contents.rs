//! The bytes that losses have taken and that a run has left, so that reports can look for a value
//! in them. No run depends on this.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;

use super::Disk;
use super::names::{Body, InodeId};
use super::sparse::Sparse;

/// The most bytes that are kept of one loss.
const BYTES_MAX: usize = 2 << 20;
/// So many unchanged bytes are kept on each side, for a value that has lost only a part.
const MARGIN_BYTES: usize = 32;

/// The bytes of a file.
#[derive(Clone, Debug)]
pub struct Content(pub(super) Sparse);

impl Content {
    /// Its parts of up to 64 KiB, without holes.
    pub fn parts(&self) -> impl Iterator<Item = &[u8]> {
        self.0.parts().map(|(_, bytes)| bytes)
    }
}

/// A path that is not as it was before a loss.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Changed {
    /// That of a folder ends with a slash.
    pub path: String,
    /// What is left of it.
    pub left: Left,
    /// The parts that differ.
    pub parts: Vec<Difference>,
}

/// What a loss has left at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Left {
    /// The path does not exist.
    Nothing,
    /// A file that is empty, or has only zeros.
    Empty,
    /// A file with other bytes.
    Other,
}

/// A part of a file before and after a loss.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Difference {
    /// Where it begins.
    pub offset: usize,
    /// What programs saw.
    pub before: Bytes,
    /// What is on the device. It is shorter if the file is.
    pub after: Bytes,
}

/// A path as programs see it. A folder has no bytes.
pub(super) struct Exposed {
    path: String,
    bytes: Option<Sparse>,
}

impl Disk {
    /// The files that the run has written and that still have a name.
    pub(crate) fn written_files(&self) -> Vec<(String, Content)> {
        let mut files = Vec::new();
        for (id, inode) in self.inodes.iter().filter(|(_, inode)| inode.links > 0) {
            if let Body::File(file) = &inode.body
                && file.ledger.changed_ns > 0
            {
                files.push((self.last_path(*id), Content(file.cached.clone())));
            }
        }
        files
    }

    /// The inodes whose names or bytes wait for a sync.
    pub(super) fn unsynced_inodes(&self) -> BTreeSet<InodeId> {
        let is_dirty = |body: &Body| matches!(body, Body::File(file) if file.dirty().1 > 0);
        let dirty = self.inodes.iter().filter(|(_, inode)| is_dirty(&inode.body));
        dirty.map(|(id, _)| *id).chain(self.journal.iter().map(|entry| entry.inode)).collect()
    }

    /// Notes what is at the paths of these inodes, just before a loss.
    pub(super) fn expose(&self, ids: impl IntoIterator<Item = InodeId>) -> Vec<Exposed> {
        let mut all = Vec::new();
        for id in ids {
            let path = self.last_path(id);
            if self.walk(Path::new(&path)).is_ok_and(|found| found == id) {
                let bytes = match &self.inode(id).body {
                    Body::File(file) => Some(file.cached.clone()),
                    Body::Dir(_) => None,
                };
                all.push(Exposed { path, bytes });
            }
        }
        all
    }

    /// Adds to the loss that has just happened how the `exposed` paths differ on the device.
    pub(super) fn note_changes(&mut self, exposed: Vec<Exposed>) {
        let (mut all, mut room, nothing) = (Vec::new(), BYTES_MAX, Sparse::default());
        for Exposed { path, bytes } in exposed {
            let found = self.walk(Path::new(&path)).ok().map(|id| &self.inode(id).body);
            let Some(before) = bytes else {
                let removed = Changed { path: path + "/", left: Left::Nothing, parts: Vec::new() };
                all.extend(found.is_none().then_some(removed));
                continue;
            };
            let (left, after) = match found {
                Some(Body::File(file)) if is_blank(&file.durable) && !is_blank(&before) => {
                    (Left::Empty, &file.durable)
                }
                Some(Body::File(file)) => (Left::Other, &file.durable),
                Some(Body::Dir(_)) | None => (Left::Nothing, &nothing),
            };
            let parts = differences(&before, after, &mut room);
            if left != Left::Other || !parts.is_empty() {
                all.push(Changed { path, left, parts });
            }
        }
        if let Some(loss) = self.losses.last_mut().filter(|loss| loss.at_ns == self.now_ns) {
            loss.changed.extend(all);
        }
    }
}

fn is_blank(bytes: &Sparse) -> bool {
    bytes.parts().all(|(_, part)| part.iter().all(|byte| *byte == 0))
}

/// The parts of `before` that differ in `after`, as far as `room` has bytes left.
fn differences(before: &Sparse, after: &Sparse, room: &mut usize) -> Vec<Difference> {
    let mut all = Vec::new();
    for (offset, old) in before.parts() {
        let new = after.read(offset..offset + old.len());
        if *room == 0 || new == old {
            continue;
        }
        let differs = |at: &usize| new.get(*at) != Some(&old[*at]);
        let first = (0..old.len()).find(differs).unwrap_or(0).saturating_sub(MARGIN_BYTES);
        let end = ((0..old.len()).rfind(differs).unwrap_or(0) + MARGIN_BYTES).min(old.len());
        *room = room.saturating_sub(end - first);
        all.push(Difference {
            offset: offset + first,
            before: Bytes::copy_from_slice(&old[first..end]),
            after: Bytes::copy_from_slice(&new[first.min(new.len())..end.min(new.len())]),
        });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::OpenMode;

    #[test]
    fn a_power_loss_notes_the_paths_that_it_has_cut_emptied_or_removed() {
        let mut disk = Disk::new(1);
        let mut create = |path: &str| disk.open(path.as_ref(), OpenMode::CreateNew).unwrap();
        let [cut, emptied, whole] = ["/cut", "/emptied", "/whole"].map(&mut create);
        disk.sync_dir("/".as_ref()).unwrap();
        let removed = disk.open("/removed".as_ref(), OpenMode::CreateNew).unwrap();
        for file in [cut, whole, removed] {
            disk.write(file, 0, "old".into()).unwrap();
            disk.sync(file).unwrap();
        }
        disk.write(cut, 3, "new".into()).unwrap();
        disk.write(emptied, 0, "new".into()).unwrap();
        disk.crash_keeping(&BTreeSet::new());
        let found = Vec::from_iter(
            disk.losses[0]
                .changed
                .iter()
                .map(|one| (&*one.path, one.left, &*one.parts[0].before, &*one.parts[0].after)),
        );
        let expected: [(&str, Left, &[u8], &[u8]); 3] = [
            ("/cut", Left::Other, b"oldnew", b"old"),
            ("/emptied", Left::Empty, b"new", b""),
            ("/removed", Left::Nothing, b"old", b""),
        ];
        assert_eq!(found, expected);
    }
}
