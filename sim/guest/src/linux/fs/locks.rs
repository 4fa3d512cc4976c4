//! Locks on files. Those of `flock` and of `F_OFD_SETLK` belong to an open file description, so a
//! child shares them. Those of `F_SETLK` belong to a process.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;

use libc::{EINVAL, F_GETLK, F_OFD_GETLK, F_OFD_SETLK, F_OFD_SETLKW, F_RDLCK, F_UNLCK, F_WRLCK};

use super::bell::Bell;
use super::file::Open;
use crate::linux::memory::layouts::RecordLock;
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

/// The range of `flock`. It is beyond all bytes, since the two kinds do not see each other.
const WHOLE_FILE: Range<u64> = u64::MAX - 1..u64::MAX;
const END: u64 = 1 << 63;

/// For each thread that waits for the lock of a process: its own process, and that one.
#[derive(Default)]
pub(crate) struct Shared(RefCell<BTreeMap<i32, (i32, i32)>>);

/// The locks of one file.
#[derive(Default)]
pub(crate) struct Locks {
    held: RefCell<Vec<Lock>>,
    bell: Bell,
}

#[derive(Clone)]
struct Lock {
    owner: Owner,
    bytes: Range<u64>,
    /// `F_RDLCK`, `F_WRLCK` or `F_UNLCK`.
    kind: i32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Description(*const Open),
    Process(Holder),
}

/// A process among those of all machines.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Holder {
    /// The number of its [machine](crate::linux::task::machine::Machine).
    pub(crate) machine: u64,
    pub(crate) id: i32,
}

impl Locks {
    fn release_all(&self, owner: Owner) {
        if self.held.borrow().iter().any(|lock| lock.owner == owner) {
            self.set(Lock { owner, bytes: 0..u64::MAX, kind: F_UNLCK });
        }
    }

    fn conflict(&self, wanted: &Lock) -> Option<Lock> {
        let conflicts = |held: &&Lock| {
            let overlaps =
                held.bytes.start < wanted.bytes.end && wanted.bytes.start < held.bytes.end;
            let excludes = wanted.kind == F_WRLCK || wanted.kind == F_RDLCK && held.kind == F_WRLCK;
            overlaps && excludes && held.owner != wanted.owner
        };
        self.held.borrow().iter().find(conflicts).cloned()
    }

    /// Replaces what the owner holds of these bytes.
    fn set(&self, mut new: Lock) {
        for old in &*self.held.borrow() {
            let Range { start, end } = old.bytes;
            let touches = start <= new.bytes.end && new.bytes.start <= end;
            if touches && (old.owner, old.kind) == (new.owner, new.kind) {
                new.bytes = start.min(new.bytes.start)..end.max(new.bytes.end);
            }
        }
        let rest = |old: Lock| {
            let Range { start, end } = old.bytes;
            let cut = if old.owner == new.owner { new.bytes.clone() } else { 0..0 };
            [start..end.min(cut.start), start.max(cut.end)..end]
                .map(|bytes| Lock { bytes, ..old.clone() })
        };
        let all = self.held.take().into_iter().flat_map(rest).chain([new.clone()]);
        self.held
            .replace(all.filter(|lock| !lock.bytes.is_empty() && lock.kind != F_UNLCK).collect());
        self.bell.ring();
    }

    async fn take(&self, t: &Thread, wanted: Lock, waits: bool) -> Result {
        require(waits || self.conflict(&wanted).is_none(), libc::EAGAIN)?;
        let waiting = &t.process.machine.state.locks.0;
        let is_free = |waker: &_| {
            let Some(held) = self.conflict(&wanted) else { return Some(Ok(())) };
            if let (Owner::Process(own), Owner::Process(holder)) = (wanted.owner, held.owner)
                && own.machine == holder.machine
            {
                if waits_for(t, holder.id, own.id) {
                    return Some(errno(libc::EDEADLK));
                }
                waiting.borrow_mut().insert(t.id, (own.id, holder.id));
            }
            self.bell.listen(waker);
            None
        };
        let result = t.wait(None, is_free).await;
        waiting.borrow_mut().remove(&t.id);
        result?.transpose()?;
        self.set(wanted);
        Ok(0)
    }
}

/// True if the process `from` waits for a lock of `to`, also through others.
fn waits_for(t: &Thread, from: i32, to: i32) -> bool {
    let machine = &t.process.machine;
    let mut waiting = machine.state.locks.0.borrow_mut();
    waiting.retain(|_, (waiter, _)| machine.process(*waiter).is_some());
    let next = |id: &i32| waiting.values().find(|wait| wait.0 == *id).map(|wait| wait.1);
    std::iter::successors(next(&from), next).take(waiting.len()).any(|holder| holder == to)
}

/// Ends the locks that the process `holder` has on the file of `open`.
pub(super) fn release_for_process(open: &Open, holder: Holder) {
    open.file.locks().inspect(|locks| locks.release_all(Owner::Process(holder)));
}

pub(super) fn release_for_description(open: &Open) {
    open.file.locks().inspect(|locks| locks.release_all(Owner::Description(open)));
}

/// `flock`. On what is not on the disk it always succeeds.
pub(crate) async fn whole_file(t: &Thread, open: &Open, operation: i32) -> Result {
    let kind = match operation & !libc::LOCK_NB {
        libc::LOCK_SH => F_RDLCK,
        libc::LOCK_EX => F_WRLCK,
        libc::LOCK_UN => F_UNLCK,
        _ => return errno(EINVAL),
    };
    let Some(locks) = open.file.locks() else { return Ok(0) };
    let wanted = Lock { owner: Owner::Description(open), bytes: WHOLE_FILE, kind };
    // Linux drops the old lock first, so two holders that both convert theirs do not block.
    if locks.conflict(&wanted).is_some() {
        locks.set(Lock { kind: F_UNLCK, ..wanted.clone() });
    }
    locks.take(t, wanted, operation & libc::LOCK_NB == 0).await
}

/// The commands of `fcntl` for locks.
pub(crate) async fn range(
    t: &Thread,
    open: &Open,
    command: i32,
    at: Ptr<'_, RecordLock>,
) -> Result {
    let (unshared, mut asked) = (Locks::default(), at.read()?);
    let locks = open.file.locks().unwrap_or(&unshared);
    let base = match i32::from(asked.whence) {
        libc::SEEK_CUR => open.file.position().map_or(0, Cell::get),
        libc::SEEK_END => open.file.len()?,
        libc::SEEK_SET => 0,
        _ => return errno(EINVAL),
    };
    let start = base.checked_add_signed(asked.start).filter(|start| *start < END);
    let other = start.and_then(|start| start.checked_add_signed(asked.len));
    let (start, other) = start.zip(other).ok_or(Error::Errno(EINVAL))?;
    let bytes =
        if asked.len == 0 { start..END } else { start.min(other)..start.max(other).min(END) };
    let owner = match command {
        F_OFD_GETLK | F_OFD_SETLK | F_OFD_SETLKW => Owner::Description(open),
        _ => Owner::Process(t.process.descriptors.owner),
    };
    let wanted = Lock { owner, bytes, kind: asked.kind.into() };
    require([F_RDLCK, F_WRLCK, F_UNLCK].contains(&wanted.kind), EINVAL)?;
    if ![F_GETLK, F_OFD_GETLK].contains(&command) {
        require(wanted.kind != F_RDLCK || open.is_readable(), libc::EBADF)?;
        require(wanted.kind != F_WRLCK || open.is_writable(), libc::EBADF)?;
        let waits = [libc::F_SETLKW, F_OFD_SETLKW].contains(&command);
        return locks.take(t, wanted, waits).await;
    }
    asked.kind = F_UNLCK as i16;
    if let Some(Lock { owner, bytes, kind }) = locks.conflict(&wanted) {
        (asked.kind, asked.whence) = (kind as i16, 0);
        asked.owner = match owner {
            Owner::Process(holder) if holder.machine == t.process.machine.number => holder.id,
            // As for a process in another namespace.
            Owner::Process(_) => 0,
            Owner::Description(_) => -1,
        };
        asked.start = bytes.start as i64;
        asked.len = if bytes.end == END { 0 } else { (bytes.end - bytes.start) as i64 };
    }
    at.write(&asked)
}
