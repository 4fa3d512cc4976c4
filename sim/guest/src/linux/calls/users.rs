//! The calls about users, groups and capabilities that take pointers.

use std::cell::RefMut;

use libc::{EINVAL, EPERM};
use linux_raw_sys::general::{CAP_SETGID, NGROUPS_MAX};

use crate::linux::memory::pointer::Ptr;
use crate::linux::task::credentials::{Credentials, Whose};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require};

pub(super) fn own(t: &Thread) -> RefMut<'_, Credentials> {
    t.process.entry.credentials.borrow_mut()
}

/// `getresuid` and `getresgid`.
pub(super) fn get_three(t: &Thread, whose: Whose, places: [Ptr<'_, u32>; 3]) -> Result {
    let ids = own(t).of(whose);
    places.iter().zip([ids.real, ids.effective, ids.saved]).try_fold(0, |_, (at, id)| at.write(&id))
}

pub(super) fn groups(t: &Thread, room: i32, to: Ptr<'_, u32>) -> Result {
    let groups = &t.process.credentials().groups;
    if room != 0 {
        require(room >= groups.len() as i32, EINVAL)?;
        to.write_array(groups)?;
    }
    Ok(groups.len() as u64)
}

pub(super) fn set_groups(t: &Thread, count: u32, from: Ptr<'_, u32>) -> Result {
    require(own(t).can(CAP_SETGID), EPERM)?;
    require(count <= NGROUPS_MAX, EINVAL)?;
    let mut groups = from.read_array(count.into())?;
    groups.sort_unstable();
    own(t).groups = groups;
    Ok(0)
}

/// `capget`. It tells of the caller, whichever process is named.
pub(super) fn capabilities(t: &Thread, header: Ptr<'_, u32>, to: Ptr<'_, u32>) -> Result {
    let (count, own) = (words(header), t.process.credentials());
    if to.address != 0 {
        let half = |shift| {
            [own.effective, own.permitted, own.inheritable].map(|set| (set >> shift) as u32)
        };
        to.write_array(&[half(0), half(32)].as_flattened()[..count?])?;
    }
    Ok(0)
}

/// `capset`.
pub(super) fn set_capabilities(t: &Thread, header: Ptr<'_, u32>, from: Ptr<'_, u32>) -> Result {
    let words = from.read_array(words(header)? as u64)?;
    let word = |at: usize| words.get(at).copied().map_or(0, u64::from);
    own(t).set_capabilities([0, 1, 2].map(|at| word(at) | word(at + 3) << 32))
}

/// The words that the version in `header` has. An unknown version is replaced by the latest.
fn words(header: Ptr<'_, u32>) -> Result<usize> {
    match header.read()? {
        0x1998_0330 => Ok(3),
        0x2007_1026 | 0x2008_0522 => Ok(6),
        _ => header.write(&0x2008_0522).and(errno(EINVAL)),
    }
}
