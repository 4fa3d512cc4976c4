//! What power losses and failed syncs have taken from a disk. Reports show it, and no run depends
//! on it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::path::Path;

use super::Disk;
use super::contents::Changed;
use super::names::{Body, Entry, InodeId, NameChange, ROOT};

/// The most losses of a disk that are kept, and the most changes of one file in each.
const LOSSES_MAX: usize = 64;
const CHANGES_MAX: usize = 1_024;

/// The most folders of a path. The names of removed folders may form a cycle.
const DEPTH_MAX: usize = 64;

/// One power loss or failed sync.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Loss {
    /// When, in simulated nanoseconds.
    pub at_ns: u64,
    /// False for a failed sync.
    pub is_power_loss: bool,
    /// The files and folders that have lost something.
    pub files: Vec<Damaged>,
    /// The paths that differ since.
    pub changed: Vec<Changed>,
}

/// A file or folder that has lost changes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Damaged {
    /// Its path before the loss.
    pub path: String,
    /// Its last sync that succeeded.
    pub synced_ns: Option<u64>,
    /// Its first unsynced changes, each with its time.
    pub changes: Vec<(u64, Unsynced)>,
    /// No program has looked for it since the power loss, so the loss has had no effect.
    pub is_ignored: bool,
}

/// What became of a change that was not synced.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unsynced {
    /// These bytes of a write are lost.
    Lost(Range<usize>),
    /// These bytes of a write have reached the device.
    Kept(Range<usize>),
    /// The change to this length is lost.
    Length(usize),
    /// The creation of this name is lost.
    Creation(String),
    /// The removal of this name is lost.
    Removal(String),
    /// The rename of the first name to the second is lost.
    Rename(String, String),
}

impl fmt::Display for Unsynced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(bytes) => {
                write!(f, "lost   {} bytes at offset {}", bytes.len(), bytes.start)
            }
            Self::Kept(bytes) => {
                write!(f, "kept   {} bytes at offset {}", bytes.len(), bytes.start)
            }
            Self::Length(len) => write!(f, "lost   the new length, {len} bytes"),
            Self::Creation(name) => write!(f, "lost   the creation of {name}"),
            Self::Removal(name) => write!(f, "lost   the removal of {name}"),
            Self::Rename(from, to) => write!(f, "lost   the rename of {from} to {to}"),
        }
    }
}

/// What one file keeps for its losses.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    /// The time of its last change.
    pub(super) changed_ns: u64,
    changes: Vec<(u64, Unsynced)>,
}

impl Ledger {
    /// Adds a change. The sectors of one write are joined.
    pub(super) fn add(&mut self, at_ns: u64, change: Unsynced) {
        use Unsynced::{Kept, Lost};
        let most = if matches!(change, Kept(_)) { CHANGES_MAX / 2 } else { CHANGES_MAX };
        let last = self.changes.last_mut().filter(|last| last.0 == at_ns).map(|last| &mut last.1);
        if let (Some(Lost(last)), Lost(next)) | (Some(Kept(last)), Kept(next)) = (last, &change)
            && last.end == next.start
        {
            last.end = next.end;
        } else if self.changes.len() < most {
            self.changes.push((at_ns, change));
        }
    }
}

impl Disk {
    /// Records what the files have just lost, and the lost changes of `names`.
    pub(super) fn note_loss(&mut self, is_power_loss: bool, names: &[Entry]) {
        // Nobody misses a file that was created and removed again.
        let created = names.iter().filter(|one| matches!(one.change, NameChange::Create(_)));
        let temporary: BTreeSet<_> =
            created.map(|one| one.inode).filter(|id| self.inode(*id).links == 0).collect();
        let mut all = BTreeMap::new();
        for (id, inode) in &mut self.inodes {
            let Body::File(file) = &mut inode.body else { continue };
            let changes = std::mem::take(&mut file.ledger.changes);
            if inode.pins > 0
                && !temporary.contains(id)
                && changes.iter().any(|one| !matches!(one.1, Unsynced::Kept(_)))
            {
                all.insert(*id, changes);
            }
        }
        for Entry { at_ns, change, inode, .. } in
            names.iter().filter(|one| !temporary.contains(&one.inode)).take(CHANGES_MAX)
        {
            let (dir, lost) = match change {
                NameChange::Create(at) => (at.dir, Unsynced::Creation(at.name.to_string())),
                NameChange::Remove(at) => (at.dir, Unsynced::Removal(at.name.to_string())),
                NameChange::Rename(from, to) => {
                    (to.dir, Unsynced::Rename(from.name.to_string(), to.name.to_string()))
                }
            };
            // A file that was synced under its new name loses all of that with the name.
            let is_used = !matches!(change, NameChange::Remove(_))
                && self.inode(*inode).synced_ns > Some(*at_ns);
            all.entry(if is_used { *inode } else { dir }).or_default().push((*at_ns, lost));
        }
        let damaged = |(id, changes)| Damaged {
            path: self.last_path(id) + if self.inode(id).is_dir() { "/" } else { "" },
            synced_ns: self.inode(id).synced_ns,
            changes,
            is_ignored: is_power_loss && self.notes_searches && !self.inode(id).is_dir(),
        };
        let files: Vec<Damaged> = all.into_iter().map(damaged).collect();
        if !files.is_empty() {
            self.losses.drain(..(self.losses.len() + 1).saturating_sub(LOSSES_MAX));
            self.losses.push(Loss {
                at_ns: self.now_ns,
                is_power_loss,
                files,
                changed: Vec::new(),
            });
        }
    }

    /// Notes that a program looks for `path`. With `sees_below`, it also learns which files are
    /// missing below that.
    pub fn note_search(&mut self, path: &Path, sees_below: bool) {
        self.notes_searches = true;
        let (mut losses, path) = (std::mem::take(&mut self.losses), path.to_string_lossy());
        for file in losses.iter_mut().flat_map(|loss| &mut loss.files).filter(|one| one.is_ignored)
        {
            file.is_ignored =
                file.path.strip_prefix(path.trim_end_matches('/')).is_none_or(|rest| {
                    let is_missed = sees_below
                        && rest.starts_with('/')
                        && self.metadata(file.path.as_ref()).is_err();
                    !rest.is_empty() && !is_missed
                });
        }
        self.losses = losses;
    }

    /// The path that an inode got last, also if it has been removed since. Empty for the root.
    pub(super) fn last_path(&self, id: InodeId) -> String {
        let name = |id: InodeId| self.inodes.get(&id).filter(|_| id != ROOT)?.name.as_ref();
        let names: Vec<_> =
            std::iter::successors(name(id), |at| name(at.dir)).take(DEPTH_MAX).collect();
        names.iter().rev().flat_map(|at| ["/", &at.name]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::OpenMode;

    #[test]
    fn a_lost_name_belongs_to_the_file_that_was_synced_under_it() {
        let (mut disk, [old, new]) = (Disk::new(1), ["/1.tmp", "/1.wal"].map(Path::new));
        let file = disk.open(old, OpenMode::CreateNew).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        disk.rename(old, new).unwrap();
        disk.now_ns = 5;
        disk.sync(file).unwrap();
        disk.write(file, 7, vec![1; 2_000].into()).unwrap();
        disk.crash_keeping(&BTreeSet::new());
        let [Damaged { path, synced_ns, changes, .. }] = &disk.losses[0].files[..] else {
            panic!()
        };
        assert_eq!((&**path, *synced_ns), ("/1.wal", Some(5)));
        let rename = Unsynced::Rename("1.tmp".to_owned(), "1.wal".to_owned());
        assert_eq!(changes, &[(5, Unsynced::Lost(7..2_007)), (0, rename)]);
    }

    #[test]
    fn a_loss_is_ignored_until_a_search_could_show_it() {
        for (keeps_name, path, sees_below, is_ignored) in [
            (true, "/log", false, false),
            (false, "/", true, false),
            (false, "/", false, true),
            (false, "/lo", true, true),
            (true, "/", true, true),
        ] {
            let mut disk = Disk::new(1);
            disk.note_search("/log".as_ref(), false);
            let file = disk.open("/log".as_ref(), OpenMode::CreateNew).unwrap();
            if keeps_name {
                disk.sync_dir("/".as_ref()).unwrap();
            }
            disk.write(file, 0, vec![1; 9].into()).unwrap();
            disk.crash_keeping(&BTreeSet::new());
            disk.note_search(path.as_ref(), sees_below);
            let log = disk.losses[0].files.iter().find(|one| one.path == "/log").unwrap();
            assert_eq!(log.is_ignored, is_ignored, "{keeps_name} {path} {sees_below}");
        }
    }
}
