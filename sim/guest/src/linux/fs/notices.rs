//! Signal-driven I/O: a descriptor with `O_ASYNC` sends SIGIO to its owner when it becomes ready.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use starling_world::system;

use super::file::Open;
use crate::linux::Result;
use crate::linux::task::process::Process;
use crate::linux::task::signals;
use crate::linux::task::thread::Thread;

/// `F_SETOWN`, to a process or, if `id` is negative, a group.
pub(crate) fn set_owner(t: &Thread, open: &Rc<Open>, id: i32) -> Result {
    let is_first = open.owner.replace(Some(id)).is_none();
    let (open, machine) = (Rc::downgrade(open), Rc::downgrade(&t.process.machine));
    let mut before = None;
    let watch = poll_fn(move |cx| {
        let (Some(open), Some(machine)) = (open.upgrade(), machine.upgrade()) else {
            return Poll::Ready(());
        };
        let (events, id) =
            (open.poll(cx.waker()) & !libc::EPOLLWRNORM, open.owner.get().unwrap_or(0));
        // Room to write counts only when it is new.
        let old = before.replace(events).map_or(events, |before| before & libc::EPOLLOUT);
        if events & !old != 0 && open.has(libc::O_ASYNC) {
            let is_owner = |one: &&Rc<Process>| one.id == id || -one.entry.group.get() == id;
            machine
                .processes()
                .iter()
                .filter(is_owner)
                .for_each(|one| signals::send(one, libc::SIGIO));
        }
        Poll::Pending
    });
    if is_first {
        system::spawn_local(watch);
    }
    Ok(0)
}
