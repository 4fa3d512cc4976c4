//! The one user of a machine. It is not root, so it cannot become another one.

use crate::linux::task::machine::USER;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

/// `setresuid` and its relatives, for users and for groups. An id of -1 stays as it is.
pub(crate) fn set(ids: &[u64]) -> Result {
    let is_kept = |id: &u64| *id as u32 == USER as u32 || *id as i32 == -1;
    require(ids.len() > 1 || ids[0] as i32 != -1, libc::EINVAL)?;
    require(ids.iter().all(is_kept), libc::EPERM).map(|()| 0)
}

/// `getresuid` and `getresgid`.
pub(crate) fn get(t: &Thread, places: &[u64]) -> Result {
    places.iter().try_for_each(|at| t.process.memory.write(*at, &(USER as u32))).map(|()| 0)
}

pub(crate) fn groups(t: &Thread, room: i32, to: u64) -> Result {
    require(room >= 0, libc::EINVAL)?;
    if room > 0 {
        t.process.memory.write(to, &(USER as u32))?;
    }
    Ok(1)
}
