//! System V shared memory. A segment lasts until it is removed, or until the program starts again.

use std::cell::RefCell;
use std::rc::Rc;

use libc::{EINVAL, PROT_READ};

use super::objects::{Object, Objects};
use crate::linux::memory::layouts::SegmentStatus;
use crate::linux::memory::placement::Wish;
use crate::linux::memory::pointer::Ptr;
use crate::linux::memory::shared::Pages;
use crate::linux::memory::{PAGE, pages};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require, withheld};

/// The most bytes of a segment: all memory of the machine.
const BYTES_MAX: u64 = 4 << 30;

#[derive(Default)]
pub(crate) struct Shared(RefCell<Objects<Segment>>);

struct Segment {
    pages: Rc<Pages>,
    len: u64,
    creator: i32,
    /// It is gone with its last mapping.
    is_removed: bool,
}

/// The segments, without those that are gone by now.
fn all(t: &Thread) -> std::cell::RefMut<'_, Objects<Segment>> {
    let mut all = t.process.machine.state.segments.0.borrow_mut();
    all.by_id.retain(|_, one| !one.value.is_removed || Rc::strong_count(&one.value.pages) > 1);
    all
}

pub(crate) fn get(t: &Thread, key: i32, len: u64, flags: i32) -> Result {
    let create = || {
        require(len > 0, EINVAL)?;
        if len > BYTES_MAX {
            return withheld(EINVAL, "a_segment_above_4_GiB");
        }
        Ok(Segment {
            pages: Pages::new(pages(len))?,
            len,
            creator: t.process.id,
            is_removed: false,
        })
    };
    all(t).get(t, key, flags, |found| len <= found.len, create)
}

pub(crate) fn attach(t: &Thread, id: i32, at: u64, flags: i32) -> Result {
    let (memory, pages) = (&t.process.memory, Rc::clone(&all(t).find(id)?.value.pages));
    let at = Some(if flags & libc::SHM_RND == 0 { at } else { at & !(PAGE - 1) });
    let at = at.filter(|at| *at != 0);
    let replaces = flags & libc::SHM_REMAP != 0;
    require(at.map_or(!replaces, |at| replaces || memory.is_free(at, pages.len())), EINVAL)?;
    let write = if flags & libc::SHM_RDONLY == 0 { libc::PROT_WRITE } else { 0 };
    let execute = if flags & libc::SHM_EXEC == 0 { 0 } else { libc::PROT_EXEC };
    memory.map_pages(
        at.map_or(Wish::Anywhere, Wish::Fixed),
        pages.len(),
        PROT_READ | write | execute,
        &pages,
        0,
        true,
    )
}

pub(crate) fn detach(t: &Thread, at: u64) -> Result {
    let memory = &t.process.memory;
    let first = memory.regions(at..at.saturating_add(1)).pop().and_then(|first| first.pages);
    let Some((pages, 0)) = first else { return errno(EINVAL) };
    require(all(t).by_id.values().any(|one| Rc::ptr_eq(&one.value.pages, &pages)), EINVAL)?;
    for region in memory.regions(at..at + pages.len()) {
        if region.pages.is_some_and(|(shown, _)| Rc::ptr_eq(&shown, &pages)) {
            memory.unmap(region.addresses.start, region.addresses.end - region.addresses.start)?;
        }
    }
    Ok(0)
}

pub(crate) fn control(t: &Thread, id: i32, command: i32, at: Ptr<'_, SegmentStatus>) -> Result {
    let mut all = all(t);
    let one = all.find(id)?;
    match command {
        libc::IPC_RMID => (one.key, one.value.is_removed) = (libc::IPC_PRIVATE, true),
        libc::IPC_SET => one.set_mode(at.read()?.permissions),
        libc::IPC_STAT => {
            let (permissions, Segment { len, creator, .. }) = (one.permissions(), &one.value);
            let (len, creator, attachments) = (*len, *creator, attachments(t, one));
            at.write(&SegmentStatus {
                permissions,
                len,
                creator,
                attachments,
                ..SegmentStatus::default()
            })?;
        }
        _ => {}
    }
    Ok(0)
}

fn attachments(t: &Thread, one: &Object<Segment>) -> u64 {
    let processes = t.process.machine.processes();
    let shown = processes.iter().flat_map(|process| process.memory.regions(0..u64::MAX));
    let shown = shown.filter_map(|region| region.pages);
    shown.filter(|(pages, offset)| *offset == 0 && Rc::ptr_eq(pages, &one.value.pages)).count()
        as u64
}
