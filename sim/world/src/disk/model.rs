//! The disk: its handles, and the calls on files.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use bytes::Bytes;

use super::faults::{Counters, Faults, errno, os_error};
use super::file::FileBody;
use super::journal::{FileSystem, Sequence};
use super::names::{Body, DirBody, Entry, Inode, InodeId, ROOT};
use super::timing::Timing;
use super::{FILE_BYTES_MAX, Fate, OpenMode, PENDING_BYTES_MAX, PENDING_OPS_MAX};

/// An open file. Ids are never reused, so a handle from before a crash is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HandleId(u64);

#[derive(Clone, Copy, Debug)]
struct Handle {
    inode: InodeId,
    writable: bool,
    holds_lock: bool,
    /// The failed syncs of its file that it need not report.
    known_failures: u64,
}

/// The result of a sync.
#[derive(Debug)]
pub enum Synced {
    /// Everything is durable. The number of changes that were not durable before.
    Done(u64),
    /// The device failed. The error for the caller, and the numbers of dirty pages kept and lost.
    Failed(io::Error, Fate),
}

/// The disk of one machine.
#[derive(Clone, Debug)]
pub struct Disk {
    pub(super) inodes: BTreeMap<InodeId, Inode>,
    handles: BTreeMap<HandleId, Handle>,
    pub(super) journal: Vec<Entry>,
    pub(super) file_system: Option<FileSystem>,
    pub(super) sequence: Sequence,
    /// Bytes and changes of files that wait for a sync.
    dirty: (usize, usize),
    /// Sum of the lengths of all files that have a name or a handle.
    pub(super) used: u64,
    pub(super) last_id: u64,
    /// Number of changes. See [`Disk::changes`].
    changes: u64,
    pub(super) faults: Faults,
    pub(super) timing: Timing,
    pub(super) counters: Counters,
    /// A sync of a new file or folder makes its path durable too.
    pub(crate) syncs_new_paths: bool,
    pub(super) exposes_garbage: bool,
    pub(super) orders_appends: bool,
    /// The simulated time. The world sets it.
    pub(crate) now_ns: u64,
    pub(crate) losses: Vec<super::Loss>,
    /// Its programs call [`Disk::note_search`].
    pub(super) notes_searches: bool,
    /// The bytes that [`Disk::contents`] has returned last.
    pub(super) lent: Vec<u8>,
    /// See [`Disk::keep_synced_versions`].
    pub(super) synced_versions: Option<Vec<super::Content>>,
}

impl Disk {
    /// Creates an empty disk. `seed` decides its random faults.
    pub fn new(seed: u64) -> Self {
        let mut disk = Disk {
            inodes: BTreeMap::new(),
            handles: BTreeMap::new(),
            journal: Vec::new(),
            file_system: None,
            sequence: Sequence::default(),
            dirty: (0, 0),
            used: 0,
            last_id: ROOT.0,
            changes: 0,
            faults: Faults::new(seed),
            timing: Timing::new(seed),
            counters: Counters::default(),
            syncs_new_paths: false,
            exposes_garbage: false,
            orders_appends: false,
            now_ns: 0,
            losses: Vec::new(),
            notes_searches: false,
            synced_versions: None,
            lent: Vec::new(),
        };
        disk.wipe();
        disk
    }

    /// Empties the disk, as if a new device was installed. Faults and counters stay.
    pub fn wipe(&mut self) {
        self.inodes.clear();
        self.inodes.insert(ROOT, Inode::new(Body::Dir(DirBody::default())));
        self.handles.clear();
        self.sequence = Sequence::default();
        self.journal.clear();
        self.dirty = (0, 0);
        self.used = 0;
    }

    /// Opens the file at `path`.
    ///
    /// # Errors
    /// `NotFound`, `AlreadyExists`, `NotADirectory`, `StorageFull`. `IsADirectory` if a folder is
    /// opened for writing, as on Linux.
    pub fn open(&mut self, path: &Path, mode: OpenMode) -> io::Result<HandleId> {
        let id = match mode {
            OpenMode::Read | OpenMode::ReadWrite => self.walk(path)?,
            OpenMode::CreateNew => {
                let at = self.name_of(path)?;
                if self.find(&at).is_some() {
                    return Err(os_error(errno::EEXIST));
                }
                self.create(at, Body::File(FileBody::default()))?
            }
        };
        let writable = mode != OpenMode::Read;
        if writable && self.inode(id).is_dir() {
            return Err(os_error(errno::EISDIR));
        }
        Ok(self.handle(Handle { inode: id, writable, holds_lock: false, known_failures: 0 }))
    }

    /// Opens the file at `path`, creates it if missing, and locks it until the handle is closed.
    ///
    /// # Errors
    /// `WouldBlock` if another handle holds the lock; otherwise like [`Disk::open`].
    pub fn lock(&mut self, path: &Path) -> io::Result<HandleId> {
        let at = self.name_of(path)?;
        let inode = match self.find(&at) {
            Some(id) if self.inode(id).is_dir() => return Err(os_error(errno::EISDIR)),
            Some(id) if self.inode(id).locked => return Err(os_error(errno::EWOULDBLOCK)),
            Some(id) => id,
            None => self.create(at, Body::File(FileBody::default()))?,
        };
        self.inode_mut(inode).locked = true;
        Ok(self.handle(Handle { inode, writable: true, holds_lock: true, known_failures: 0 }))
    }

    /// Closes a handle. Does nothing if a crash has closed it already.
    pub fn close(&mut self, handle: HandleId) {
        let Some(Handle { inode, holds_lock, .. }) = self.handles.remove(&handle) else { return };
        let target = self.inode_mut(inode);
        target.opens -= 1;
        target.locked &= !holds_lock;
        if std::mem::take(&mut target.was_emptied) {
            self.note_replacement(inode);
        }
        self.release(inode);
    }

    /// Reads `len` bytes at `offset`, or fewer at the end of the file.
    ///
    /// # Errors
    /// EIO from the device, EBADF for a handle of a dead process, `IsADirectory`.
    pub fn read(&mut self, handle: HandleId, offset: u64, len: usize) -> io::Result<Bytes> {
        let id = self.handles.get(&handle).ok_or_else(|| os_error(errno::EBADF))?.inode;
        if self.faults.read_fails() {
            self.counters.read_errors += 1;
            return Err(os_error(errno::EIO));
        }
        self.counters.reads += 1;
        Ok(self.file_mut(id)?.read(offset, len))
    }

    /// Reads the file at `path` without a handle, and without the device's faults.
    pub(crate) fn read_cached(
        &mut self,
        path: &Path,
        offset: u64,
        len: usize,
    ) -> io::Result<Bytes> {
        let id = self.walk(path)?;
        Ok(self.file_mut(id)?.read(offset, len))
    }

    /// Writes `data` over bytes that the file has. Injected write errors spare it: it would use up
    /// those that are meant for the writes beside it.
    pub(crate) fn overwrite_cached(
        &mut self,
        handle: HandleId,
        offset: u64,
        data: Bytes,
    ) -> io::Result<()> {
        let id = self.writable(handle)?;
        if offset.saturating_add(data.len() as u64) > self.len(handle)? {
            return self.write(handle, offset, data);
        }
        let seq = self.next();
        self.change(id, |file| file.write(seq, offset as usize, data, true))
    }

    /// True if this read needs no access to the device.
    pub fn is_in_memory(&self, handle: HandleId, offset: u64, len: usize) -> bool {
        self.handles.get(&handle).is_none_or(|handle| match &self.inode(handle.inode).body {
            Body::File(file) => file.is_in_memory(offset, len),
            Body::Dir(_) => true,
        })
    }

    /// Writes all of `data` at `offset`, growing the file as needed. Not durable until synced.
    ///
    /// # Errors
    /// `StorageFull`: the bytes that fit were written. EIO: some were. `FileTooLarge`, EBADF.
    pub fn write(&mut self, handle: HandleId, offset: u64, data: Bytes) -> io::Result<()> {
        let id = self.writable(handle)?;
        let seq = self.next();
        let end = offset.checked_add(data.len() as u64).filter(|end| *end <= FILE_BYTES_MAX);
        let end = end.ok_or_else(|| os_error(errno::EFBIG))?;
        let mut fits = data.len();
        let mut outcome = Ok(());
        if let Some(room) = self.room_for(id, end) {
            fits = usize::try_from(room.saturating_sub(offset)).map_or(fits, |room| room.min(fits));
            self.counters.full += 1;
            outcome = Err(os_error(errno::ENOSPC));
        }
        if let Some(reached) = self.faults.write_fails(fits) {
            fits = reached;
            self.counters.write_errors += 1;
            outcome = Err(os_error(errno::EIO));
        }
        let durable_later = !self.faults.write_is_lost();
        self.counters.writes += 1;
        self.counters.lost_writes += u64::from(!durable_later);
        self.change(id, |file| {
            file.write(seq, offset as usize, data.slice(..fits), durable_later);
        })?;
        outcome
    }

    /// Cuts the file to `len` bytes, or extends it with zeros. Durable after a sync.
    ///
    /// # Errors
    /// `StorageFull`, `FileTooLarge`, EBADF, `InvalidInput` (read-only handle). Nothing changed.
    pub fn set_len(&mut self, handle: HandleId, len: u64) -> io::Result<()> {
        let Handle { inode: id, writable, .. } =
            *self.handles.get(&handle).ok_or_else(|| os_error(errno::EBADF))?;
        if !writable {
            return Err(os_error(errno::EINVAL));
        }
        if len > FILE_BYTES_MAX {
            return Err(os_error(errno::EFBIG));
        }
        if self.room_for(id, len).is_some() {
            self.counters.full += 1;
            return Err(os_error(errno::ENOSPC));
        }
        let seq = self.next();
        self.change(id, |file| file.set_len(seq, len as usize))
    }

    /// Returns the file's length in bytes.
    ///
    /// # Errors
    /// EBADF.
    pub fn len(&self, handle: HandleId) -> io::Result<u64> {
        let handle = self.handles.get(&handle).ok_or_else(|| os_error(errno::EBADF))?;
        Ok(self.inode(handle.inode).len())
    }

    /// Returns what `fstat` says of the file.
    ///
    /// # Errors
    /// EBADF.
    pub(crate) fn handle_metadata(&self, handle: HandleId) -> io::Result<super::Metadata> {
        let handle = self.handles.get(&handle).ok_or_else(|| os_error(errno::EBADF))?;
        Ok(self.inode_metadata(handle.inode))
    }

    /// Makes the file's bytes and length durable, but not its name.
    ///
    /// # Errors
    /// EBADF. A failure of the device is [`Synced::Failed`].
    pub fn sync(&mut self, handle: HandleId) -> io::Result<Synced> {
        let id = self.handles.get(&handle).ok_or_else(|| os_error(errno::EBADF))?.inode;
        Ok(self.sync_inode(id, None))
    }

    /// Makes the file's length durable, and the sectors that `len` bytes at `offset` touch, as a
    /// write with `RWF_DSYNC` does. Other writes keep waiting.
    ///
    /// # Errors
    /// Like [`Disk::sync`].
    pub(crate) fn sync_range(
        &mut self,
        handle: HandleId,
        offset: u64,
        len: usize,
    ) -> io::Result<Synced> {
        let id = self.handles.get(&handle).ok_or_else(|| os_error(errno::EBADF))?.inode;
        Ok(self.sync_inode(id, Some((offset as usize, len))))
    }

    /// Makes the names in the folder at `path` durable. After a failure they still wait for a sync.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`. A failure of the device is [`Synced::Failed`].
    pub fn sync_dir(&mut self, path: &Path) -> io::Result<Synced> {
        let id = self.walk(path)?;
        Ok(self.sync_inode(id, None))
    }

    /// Returns the number of calls that changed what a crash may leave, also if they failed in
    /// part. While it stays the same, a crash has the same possible outcomes.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// True if a process has the file at `path` open.
    pub fn is_open(&self, path: &Path) -> bool {
        let file = self.name_of(path).ok().and_then(|at| self.find(&at));
        file.is_some_and(|file| self.handles.values().any(|handle| handle.inode == file))
    }

    /// Closes all handles and releases their locks. The page cache belongs to the kernel and stays.
    pub fn process_died(&mut self) {
        self.end_mirrors();
        while let Some((&handle, _)) = self.handles.first_key_value() {
            self.close(handle);
        }
    }

    /// Makes the file durable, whatever faults are active.
    pub(super) fn make_file_durable(&mut self, handle: HandleId) -> io::Result<()> {
        let id = self.writable(handle)?;
        self.change(id, |file| {
            file.sync();
        })
    }

    pub(super) fn sync_inode(&mut self, id: InodeId, range: Option<(usize, usize)>) -> Synced {
        if let Some(mut failed) = self.faults.sync_fails() {
            self.counters.sync_errors += 1;
            let seq = self.next();
            let mut fate = Fate::default();
            let (forget, exposed) = (failed.forgets_pages(), self.expose([id]));
            let changed = self.change(id, |file| {
                fate = file.fail_sync(seq, forget, |_, part| failed.keeps(part));
            });
            assert!(changed.is_ok() || fate == Fate::default(), "a folder has no pages");
            self.counters.lost_units += fate.lost;
            self.note_loss(false, &[]);
            self.note_changes(exposed);
            return Synced::Failed(os_error(errno::EIO), fate);
        }
        self.counters.syncs += 1;
        self.inode_mut(id).synced_ns = Some(self.now_ns);
        self.changed();
        self.commit(self.inode(id).sequenced);
        if self.syncs_new_paths && !self.is_posix() {
            self.sync_new_path(id);
        }
        if self.inode(id).is_dir() {
            return Synced::Done(self.sync_names(id) as u64);
        }
        let mut count = 0;
        let sync = |file: &mut FileBody| {
            count = match range {
                None => file.sync(),
                Some((offset, len)) => file.sync_range(offset, len),
            };
        };
        match self.change(id, sync) {
            Ok(()) => Synced::Done(count as u64),
            Err(error) => Synced::Failed(error, Fate::default()),
        }
    }

    /// Returns the length to which this file may grow, if that is less than `end`.
    fn room_for(&self, id: InodeId, end: u64) -> Option<u64> {
        let len = self.inode(id).len();
        let free = self.faults.capacity?.saturating_sub(self.used);
        (end > len && end - len > free).then_some(len + free)
    }

    /// Changes a file, and updates the counts of used space and unsynced data.
    pub(super) fn change(
        &mut self,
        id: InodeId,
        work: impl FnOnce(&mut FileBody),
    ) -> io::Result<()> {
        self.changed();
        let now_ns = self.now_ns;
        let file = self.file_mut(id)?;
        file.ledger.changed_ns = now_ns;
        let before = (file.space(), file.dirty());
        let len = file.cached.len();
        work(file);
        let after = (file.space(), file.dirty());
        if file.cached.len() != len || after.0 != before.0 {
            self.inode_mut(id).sequenced = self.last_id;
        }
        self.used = self.used + after.0 - before.0;
        self.dirty.0 = self.dirty.0 + after.1.0 - before.1.0;
        self.dirty.1 = self.dirty.1 + after.1.1 - before.1.1;
        if self.dirty.0 > PENDING_BYTES_MAX || self.dirty.1 > PENDING_OPS_MAX {
            self.write_back();
        }
        Ok(())
    }

    /// Lets `work` make changes of a file durable, if the file still exists.
    pub(super) fn clean(&mut self, id: InodeId, work: impl FnOnce(&mut FileBody)) {
        if let Some(Inode { body: Body::File(file), .. }) = self.inodes.get_mut(&id) {
            let before = file.dirty();
            work(file);
            self.dirty.0 -= before.0 - file.dirty().0;
            self.dirty.1 -= before.1 - file.dirty().1;
            self.changes += u64::from(file.dirty() != before);
        }
    }

    /// Makes the data of all files durable, as a kernel does when too much waits for a sync.
    fn write_back(&mut self) {
        self.commit(u64::MAX);
        for inode in self.inodes.values_mut() {
            if let Body::File(file) = &mut inode.body {
                file.sync();
            }
        }
        self.dirty = (0, 0);
        self.counters.write_backs += 1;
    }

    /// Commits the whole journal if it is too long.
    pub(super) fn bound_journal(&mut self) {
        if self.journal.len() > PENDING_OPS_MAX {
            self.commit(u64::MAX);
            self.commit_journal();
            self.counters.write_backs += 1;
        }
    }

    pub(super) fn sync_all(&mut self) {
        self.write_back();
        self.commit_journal();
    }

    /// Closes all handles and recounts the used space, after a crash has resolved all changes.
    pub(super) fn reset_handles(&mut self) {
        self.handles.clear();
        self.sequence = Sequence::default();
        self.dirty = (0, 0);
        self.used = self.inodes.values().map(Inode::space).sum();
    }

    pub(super) fn writable(&self, handle: HandleId) -> io::Result<InodeId> {
        match self.handles.get(&handle) {
            Some(handle) if handle.writable => Ok(handle.inode),
            Some(_) | None => Err(os_error(errno::EBADF)),
        }
    }

    pub(super) fn inode_of(&self, handle: HandleId) -> io::Result<InodeId> {
        Ok(self.handles.get(&handle).ok_or_else(|| os_error(errno::EBADF))?.inode)
    }

    pub(super) fn open_inodes(&self) -> BTreeSet<InodeId> {
        self.handles.values().map(|handle| handle.inode).collect()
    }

    pub(super) fn writable_handle(&mut self, inode: InodeId) -> HandleId {
        let known_failures = self.file_mut(inode).map_or(0, |file| file.extras.failed_syncs);
        self.handle(Handle { inode, writable: true, holds_lock: false, known_failures })
    }

    /// True if the handle has not yet reported this number of `failures`. It has from now on.
    pub(super) fn report_failed_syncs(&mut self, handle: HandleId, failures: u64) -> bool {
        let known = self.handles.get_mut(&handle).map(|handle| &mut handle.known_failures);
        known.is_some_and(|known| std::mem::replace(known, failures) != failures)
    }

    fn handle(&mut self, handle: Handle) -> HandleId {
        self.inode_mut(handle.inode).opens += 1;
        let id = HandleId(self.next());
        self.handles.insert(id, handle);
        id
    }

    /// Removes an inode if nothing refers to it any more.
    pub(super) fn release(&mut self, id: InodeId) {
        let Some(inode) = self.inodes.get_mut(&id) else { return };
        if inode.links > 0 || inode.opens > 0 {
            return;
        }
        if !inode.freed {
            inode.freed = true;
            self.used -= inode.space();
        }
        if inode.pins == 0 {
            if let Body::File(file) = &inode.body {
                let (bytes, ops) = file.dirty();
                self.dirty.0 -= bytes;
                self.dirty.1 -= ops;
            }
            self.inodes.remove(&id);
        }
    }

    pub(super) fn changed(&mut self) {
        self.changes += 1;
    }

    /// Returns a new number, higher than all numbers that this disk has used.
    pub(super) fn next(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Skips all numbers of `other`, because this disk takes over its inodes.
    pub(super) fn skip_ids_of(&mut self, other: &Disk) {
        self.last_id = self.last_id.max(other.last_id);
    }

    pub(super) fn inode(&self, id: InodeId) -> &Inode {
        self.inodes.get(&id).expect("an inode exists while something refers to it")
    }

    pub(super) fn inode_mut(&mut self, id: InodeId) -> &mut Inode {
        self.inodes.get_mut(&id).expect("an inode exists while something refers to it")
    }

    pub(super) fn file_mut(&mut self, id: InodeId) -> io::Result<&mut FileBody> {
        match &mut self.inode_mut(id).body {
            Body::File(file) => Ok(file),
            Body::Dir(_) => Err(os_error(errno::EISDIR)),
        }
    }
}
