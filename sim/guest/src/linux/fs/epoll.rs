//! epoll: level-triggered, edge-triggered and one-shot.
//!
//! The bell of a watched device puts its descriptor on a list. A wait takes it off, and reports the
//! events that hold then. A level-triggered one goes back on the list.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use libc::{EINVAL, EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLL_CTL_MOD, EPOLLERR, EPOLLHUP};
use linux_raw_sys::general::epoll_event;

use super::bell::Bell;
use super::file::{FileOps, Open};
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, errno, require};

#[derive(Default)]
pub(crate) struct Epoll {
    bell: Bell,
    interests: RefCell<BTreeMap<i32, Interest>>,
}

#[derive(Clone)]
struct Interest {
    open: Weak<Open>,
    /// 0 after a one-shot event.
    events: i32,
    data: u64,
}

impl Interest {
    fn ready(&self) -> i32 {
        self.open.upgrade().map_or(0, |open| open.events() & self.events)
    }
}

impl Epoll {
    /// Takes up to `most` events.
    fn take(&self, most: usize) -> Vec<epoll_event> {
        let (mut found, mut again) = (Vec::new(), Vec::new());
        while found.len() < most
            && let Some(number) = self.bell.rung(|rung| rung.pop_front())
        {
            let Some(mut interest) = self.interests.borrow().get(&number).cloned() else {
                continue;
            };
            let events = interest.ready();
            if events == 0 {
                continue;
            }
            found.push(epoll_event { events: events as u32, data: interest.data });
            if interest.events & libc::EPOLLONESHOT != 0 {
                interest.events = 0;
                self.interests.borrow_mut().insert(number, interest);
            } else if interest.events & libc::EPOLLET == 0 {
                again.push(number);
            }
        }
        self.bell.rung(|rung| {
            rung.retain(|number| !again.contains(number));
            rung.extend(again);
        });
        found
    }

    fn watches_an_epoll(&self) -> bool {
        let interests = self.interests.borrow();
        interests
            .values()
            .filter_map(|one| one.open.upgrade())
            .any(|open| open.expect::<Self>(EINVAL).is_ok())
    }
}

impl FileOps for Epoll {
    fn mode(&self) -> u32 {
        0
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        let (rung, interests) = (self.bell.rung(|rung| rung.clone()), self.interests.borrow());
        let is_ready =
            rung.iter().filter_map(|number| interests.get(number)).any(|one| one.ready() != 0);
        if is_ready { libc::EPOLLIN } else { 0 }
    }
}

pub(crate) fn control(
    t: &Thread,
    open: Rc<Open>,
    operation: i32,
    target: u64,
    event: epoll_event,
) -> Result {
    let watched = t.process.descriptors.get(target)?;
    let (epoll, target): (&Epoll, _) = (open.expect(EINVAL)?, target as i32);
    let bell = watched.file.bell().ok_or(Error::Errno(libc::EPERM))?;
    require(!Rc::ptr_eq(&open, &watched), EINVAL)?;
    require(!watched.expect(EINVAL).is_ok_and(Epoll::watches_an_epoll), libc::ELOOP)?;
    let mut interests = epoll.interests.borrow_mut();
    let is_known =
        interests.get(&target).is_some_and(|one| one.open.as_ptr() == Rc::as_ptr(&watched));
    match operation {
        EPOLL_CTL_ADD if is_known => return errno(libc::EEXIST),
        EPOLL_CTL_MOD | EPOLL_CTL_DEL if !is_known => return errno(libc::ENOENT),
        EPOLL_CTL_DEL => drop(interests.remove(&target)),
        EPOLL_CTL_ADD | EPOLL_CTL_MOD => {
            let events = event.events as i32 | EPOLLERR | EPOLLHUP;
            interests.insert(
                target,
                Interest { open: Rc::downgrade(&watched), events, data: event.data },
            );
            epoll.bell.ring_for(target);
        }
        _ => return errno(EINVAL),
    }
    bell.set_watched(&epoll.bell, target, operation != EPOLL_CTL_DEL);
    Ok(0)
}

pub(crate) async fn wait(
    t: &Thread,
    epoll: &Epoll,
    to: Ptr<'_, epoll_event>,
    most: i32,
    limit: Option<Duration>,
) -> Result {
    require(most > 0, EINVAL)?;
    let ready = |waker: &_| {
        let found = epoll.take(most as usize);
        if found.is_empty() {
            epoll.bell.listen(waker);
        }
        Some(found).filter(|found| !found.is_empty())
    };
    let found = t.wait(limit, ready).await?.unwrap_or_default();
    to.write_array(&found).map(|_| found.len() as u64)
}
