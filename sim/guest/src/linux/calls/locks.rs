//! Locks on files. A machine has one process, so only the locks of open file descriptions can
//! conflict: those of `flock`, and those of `F_OFD_SETLK`.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use libc::{EINVAL, F_OFD_GETLK, F_OFD_SETLK, F_OFD_SETLKW, F_RDLCK, F_UNLCK, F_WRLCK};

use super::super::descriptor::{Bell, Open};
use super::super::thread::Thread;
use super::super::{Error, Result, errno, require};
use super::files::DiskFile;

/// The range of `flock`. It is beyond all bytes, since the two kinds do not see each other.
const WHOLE_FILE: Range<u64> = u64::MAX - 1..u64::MAX;
const END: u64 = 1 << 63;

/// The locks of one file.
#[derive(Default)]
pub(super) struct Locks {
    held: RefCell<Vec<Lock>>,
    bell: Bell,
}

#[derive(Clone)]
struct Lock {
    owner: Rc<()>,
    bytes: Range<u64>,
    /// `F_RDLCK`, `F_WRLCK` or `F_UNLCK`.
    kind: i32,
}

impl Locks {
    pub(super) fn release(&self, owner: &Rc<()>) {
        self.set(Lock { owner: Rc::clone(owner), bytes: 0..u64::MAX, kind: F_UNLCK });
    }

    fn conflict(&self, wanted: &Lock) -> Option<Lock> {
        let conflicts = |held: &&Lock| {
            let overlaps =
                held.bytes.start < wanted.bytes.end && wanted.bytes.start < held.bytes.end;
            let excludes = wanted.kind == F_WRLCK || wanted.kind == F_RDLCK && held.kind == F_WRLCK;
            overlaps && excludes && !Rc::ptr_eq(&held.owner, &wanted.owner)
        };
        self.held.borrow().iter().find(conflicts).cloned()
    }

    /// Replaces what the owner holds of these bytes.
    fn set(&self, new: Lock) {
        let rest = |old: Lock| {
            let Range { start, end } = old.bytes;
            let cut = if Rc::ptr_eq(&old.owner, &new.owner) { new.bytes.clone() } else { 0..0 };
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
        let is_free = |waker: &_| {
            self.conflict(&wanted).map_or(Some(()), |_| {
                self.bell.listen(waker);
                None
            })
        };
        t.wait(None, is_free).await?;
        self.set(wanted);
        Ok(0)
    }
}

/// `flock`. On a folder it always succeeds.
pub(super) async fn whole_file(t: &Thread, number: u64, operation: i32) -> Result {
    let open = t.process.descriptors.get(number)?;
    let kind = match operation & !libc::LOCK_NB {
        libc::LOCK_SH => F_RDLCK,
        libc::LOCK_EX => F_WRLCK,
        libc::LOCK_UN => F_UNLCK,
        _ => return errno(EINVAL),
    };
    let Some(file) = open.get::<DiskFile>() else { return Ok(0) };
    let wanted = Lock { owner: Rc::clone(&file.owner), bytes: WHOLE_FILE, kind };
    file.inode.locks.take(t, wanted, operation & libc::LOCK_NB == 0).await
}

/// The commands of `fcntl` for locks.
pub(super) async fn range(t: &Thread, open: &Open, command: i32, at: u64) -> Result {
    let (file, mut asked): (&DiskFile, libc::flock) =
        (open.expect(libc::EBADF)?, t.process.memory.read(at)?);
    let base = match i32::from(asked.l_whence) {
        libc::SEEK_CUR => file.position.get(),
        libc::SEEK_END => file.len()?,
        _ => 0,
    };
    let start = base.checked_add_signed(asked.l_start).filter(|start| *start < END);
    let other = start.and_then(|start| start.checked_add_signed(asked.l_len));
    let (start, other) = start.zip(other).ok_or(Error::Errno(EINVAL))?;
    let bytes =
        if asked.l_len == 0 { start..END } else { start.min(other)..start.max(other).min(END) };
    let wanted = Lock { owner: Rc::clone(&file.owner), bytes, kind: asked.l_type.into() };
    match command {
        F_OFD_SETLK | F_OFD_SETLKW => {
            file.inode.locks.take(t, wanted, command == F_OFD_SETLKW).await
        }
        F_OFD_GETLK | libc::F_GETLK => {
            asked.l_type = F_UNLCK as i16;
            if let Some(Lock { bytes, kind, .. }) = file.inode.locks.conflict(&wanted) {
                (asked.l_type, asked.l_whence, asked.l_pid) = (kind as i16, 0, -1);
                asked.l_start = bytes.start as i64;
                asked.l_len = if bytes.end == END { 0 } else { (bytes.end - bytes.start) as i64 };
            }
            let fields = [
                i64::from(asked.l_type) | i64::from(asked.l_whence) << 16,
                asked.l_start,
                asked.l_len,
            ];
            t.process.memory.write(at, &fields)?;
            t.process.memory.write(at + 24, &asked.l_pid).map(|()| 0)
        }
        _ => Ok(0),
    }
}
