//! What ext4 and XFS keep beyond the promises of POSIX. `sim/docs/faults.md` has the sources.
//!
//! Changes of names and truncations form one *sequence*. A sync commits it up to the last change of
//! that inode, and so does age. A power loss keeps a prefix of the rest. Old data is written back.

use std::collections::VecDeque;

use super::model::Disk;
use super::names::{Body, InodeId};

const SECOND_NS: u64 = 1_000_000_000;

/// `vm.dirty_expire_centisecs` plus `vm.dirty_writeback_centisecs`.
const WRITEBACK_NS: u64 = 35 * SECOND_NS;

/// The rules for what a power loss leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileSystem {
    /// Only what was synced is safe, and a name needs a sync of its folder.
    Posix,
    /// ext4 with its default options.
    Ext4,
    /// XFS with its default options.
    Xfs,
    /// A power loss takes nothing.
    Lossless,
}

/// The part of the sequence that is about the contents of files.
#[derive(Clone, Debug, Default)]
pub(super) struct Sequence {
    steps: VecDeque<Step>,
    /// When the disk looks for old changes again.
    next_look_ns: u64,
}

#[derive(Clone, Copy, Debug)]
struct Step {
    seq: u64,
    at_ns: u64,
    inode: InodeId,
    /// False: the call has set a length. True: the commit also writes the file's earlier data.
    has_data: bool,
}

impl Disk {
    /// Sets its file system. It outlasts a wipe.
    pub fn format(&mut self, file_system: FileSystem) {
        self.file_system = Some(file_system);
    }

    /// `None`: it was never [formatted](Self::format).
    pub const fn file_system(&self) -> Option<FileSystem> {
        self.file_system
    }

    /// True if changes become durable by their age.
    pub const fn is_journaled(&self) -> bool {
        self.commit_interval_ns().is_some()
    }

    /// Makes the files durable that have changed since `from_ns`, with all names. Other files stay
    /// as they are.
    pub fn sync_since(&mut self, from_ns: u64) {
        self.collect_all();
        let is_new =
            |body: &Body| matches!(body, Body::File(file) if file.ledger.changed_ns >= from_ns);
        let new = Vec::from_iter(
            self.inodes.iter().filter(|(_, inode)| is_new(&inode.body)).map(|(id, _)| *id),
        );
        if !new.is_empty() || self.journal.last().is_some_and(|entry| entry.at_ns >= from_ns) {
            self.commit(u64::MAX);
            self.commit_journal();
        }
        for id in new {
            self.clean(id, |file| {
                file.sync();
            });
        }
    }

    /// Lets the stores to all mappings begin to age.
    pub fn notice_stores(&mut self) {
        self.collect_all();
    }
}

impl Disk {
    /// The mount option `commit` of ext4, or `fs.xfs.xfssyncd_centisecs`.
    const fn commit_interval_ns(&self) -> Option<u64> {
        match self.file_system {
            Some(FileSystem::Ext4) => Some(5 * SECOND_NS),
            Some(FileSystem::Xfs) => Some(30 * SECOND_NS),
            Some(FileSystem::Posix | FileSystem::Lossless) | None => None,
        }
    }

    pub(super) fn is_posix(&self) -> bool {
        self.file_system == Some(FileSystem::Posix)
    }

    /// Sets the simulated time.
    pub(crate) fn advance(&mut self, now_ns: u64) {
        self.now_ns = now_ns;
        if now_ns >= self.sequence.next_look_ns {
            self.write_back_old();
        }
    }

    /// Makes the changes durable that are old enough.
    pub(super) fn write_back_old(&mut self) {
        self.sequence.next_look_ns = self.now_ns + SECOND_NS;
        let Some(interval_ns) = self.commit_interval_ns() else { return };
        let done_ns = self.timing.done_until(self.now_ns);
        let old = self.sequenced().filter(|(_, at_ns)| at_ns + interval_ns <= done_ns);
        self.commit(old.map(|(seq, _)| seq).max().unwrap_or(0));
        let is_dirty = |body: &Body| matches!(body, Body::File(file) if file.dirty().1 > 0);
        let dirty = self.inodes.iter().filter(|(_, inode)| is_dirty(&inode.body));
        for id in Vec::from_iter(dirty.map(|(id, _)| *id)) {
            self.clean(id, |file| {
                file.sync_while(|_, at_ns| at_ns + WRITEBACK_NS <= done_ns);
            });
        }
    }

    /// Notes that the call `seq` changes the length of a file.
    pub(super) fn note_truncation(&mut self, inode: InodeId, seq: u64, len: u64) {
        self.inode_mut(inode).was_emptied |= len == 0;
        if self.is_journaled() {
            self.sequence.steps.push_back(Step { seq, at_ns: self.now_ns, inode, has_data: false });
        }
    }

    /// Notes that a file's data takes the place of other data. This is ext4's `auto_da_alloc`.
    pub(super) fn note_replacement(&mut self, inode: InodeId) {
        if self.file_system == Some(FileSystem::Ext4) {
            let seq = self.next();
            self.sequence.steps.push_back(Step { seq, at_ns: self.now_ns, inode, has_data: true });
        }
    }

    /// Makes the sequence durable up to the call `last`.
    pub(super) fn commit(&mut self, last: u64) {
        if !self.is_journaled() {
            return;
        }
        while let Some(&Step { seq, inode, has_data, .. }) = self.sequence.steps.front()
            && seq <= last
        {
            self.sequence.steps.pop_front();
            self.clean(inode, |file| {
                if has_data {
                    file.sync_while(|other, _| other < seq);
                } else {
                    file.commit_length(seq);
                }
            });
        }
        if self.journal.first().is_some_and(|entry| entry.seq <= last) {
            self.play_journal(|entry| entry.seq <= last);
        }
    }

    /// The calls of which a power loss keeps a prefix, in order. Empty without a journal.
    pub(super) fn ordered_calls(&self) -> Vec<u64> {
        let lengths = self
            .sequence
            .steps
            .iter()
            .filter(|step| !step.has_data && self.inodes.contains_key(&step.inode));
        let names = self.journal.iter().filter(|_| self.is_journaled());
        let mut all =
            Vec::from_iter(lengths.map(|step| step.seq).chain(names.map(|entry| entry.seq)));
        all.sort_unstable();
        all
    }

    /// Commits the calls before `first_lost` in a power loss. A replacement is no barrier, so its
    /// data may still be lost.
    pub(super) fn keep_prefix(&mut self, first_lost: u64) {
        self.sequence.steps.retain(|step| !step.has_data);
        self.commit(first_lost - 1);
    }

    /// The numbers and times of all that waits for a commit.
    fn sequenced(&self) -> impl Iterator<Item = (u64, u64)> {
        let names = self.journal.iter().map(|entry| (entry.seq, entry.at_ns));
        names.chain(self.sequence.steps.iter().map(|step| (step.seq, step.at_ns)))
    }
}
