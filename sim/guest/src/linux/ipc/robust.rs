//! Robust futexes: the locks that a thread holds at its end are marked, and a waiter is woken. So a
//! lock in shared memory outlasts a process that is killed. See set_robust_list(2).

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::futex;
use crate::linux::task::process::Process;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

/// The bits of a lock beside the id of its holder.
const WAITERS: u32 = 1 << 31;
const OWNER_DIED: u32 = 1 << 30;

/// Linux follows a list this far, so a cycle ends.
const LOCKS_MAX: usize = 2_048;

/// The address of each thread's list.
#[derive(Default)]
pub(crate) struct State(RefCell<BTreeMap<i32, u64>>);

pub(crate) fn set_list(t: &Thread, head: u64, len: u64) -> Result {
    require(len == 24, libc::EINVAL)?;
    t.process.state.robust.0.borrow_mut().insert(t.id, head);
    Ok(0)
}

/// Gives up the locks of the thread `id`, which has ended.
pub(crate) fn release(process: &Process, id: i32) {
    let Some(head) = process.state.robust.0.borrow_mut().remove(&id) else { return };
    let memory = &process.memory;
    let Ok([first, offset, pending]) = memory.read::<[u64; 3]>(head) else { return };
    // The lowest bit of a pointer is a flag.
    let next = |entry: &u64| memory.read::<u64>(*entry).ok().map(|next| next & !1);
    let entries = std::iter::successors(Some(first & !1), next).take_while(|entry| *entry != head);
    let pending = Some(pending & !1).filter(|entry| *entry != 0);
    for entry in entries.take(LOCKS_MAX).chain(pending).collect::<Vec<_>>() {
        let at = entry.wrapping_add(offset);
        let Ok(word) = memory.read::<u32>(at) else { continue };
        let is_held = word & !(WAITERS | OWNER_DIED) == id as u32;
        let is_marked = is_held && memory.write(at, &(word & WAITERS | OWNER_DIED)).is_ok();
        // It may have ended between an unlock and its wake.
        if is_marked && word & WAITERS != 0 || word == 0 && Some(entry) == pending {
            futex::wake(process, at, 1, u32::MAX);
        }
    }
}
