//! Process groups and sessions. No session has a terminal.

use std::rc::Rc;

use libc::{EINVAL, EPERM, ESRCH};

use super::machine::Entry;
use super::thread::Thread;
use crate::linux::{Error, Result, require};

/// The process with this id. 0 is the caller.
pub(crate) fn entry(t: &Thread, id: i32) -> Result<Rc<Entry>> {
    let id = if id == 0 { t.process.id } else { id };
    t.process.machine.entry(id).ok_or(Error::Errno(ESRCH))
}

pub(crate) fn group(t: &Thread, id: i32) -> Result {
    Ok(entry(t, id)?.group.get() as u64)
}

pub(crate) fn session(t: &Thread, id: i32) -> Result {
    Ok(entry(t, id)?.session.get() as u64)
}

pub(crate) fn set_group(t: &Thread, id: i32, group: i32) -> Result {
    require(group >= 0, EINVAL)?;
    let (own, moved) = (&t.process.entry, entry(t, id)?);
    let (group, session) = (if group == 0 { moved.id } else { group }, own.session.get());
    if moved.id != own.id {
        require(moved.parent.get() == own.id, ESRCH)?;
        require(moved.session.get() == session, EPERM)?;
        require(!moved.has_executed.get(), libc::EACCES)?;
    }
    let is_member = |one: &Rc<Entry>| (one.group.get(), one.session.get()) == (group, session);
    let exists = group == moved.id || t.process.machine.entries().iter().any(is_member);
    require(moved.id != session && exists, EPERM)?;
    moved.group.set(group);
    Ok(0)
}

pub(crate) fn new_session(t: &Thread) -> Result {
    let own = &t.process.entry;
    require(t.process.machine.entries().iter().all(|one| one.group.get() != own.id), EPERM)?;
    own.group.set(own.id);
    own.session.set(own.id);
    Ok(own.id as u64)
}

/// The processes that `kill` means by `id`, with those that have ended.
pub(crate) fn targets(t: &Thread, id: i32) -> Vec<Rc<Entry>> {
    let own = &t.process.entry;
    let mut targets = t.process.machine.entries();
    targets.retain(|one| match id {
        -1 => one.id != own.id && one.id != 1,
        0 => one.group.get() == own.group.get(),
        1.. => one.id == id,
        _ => -one.group.get() == id,
    });
    targets
}
