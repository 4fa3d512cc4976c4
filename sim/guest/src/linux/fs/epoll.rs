//! epoll: level-triggered, edge-triggered and one-shot.
//!
//! The bell of a watched device puts its descriptor on a list. A wait takes it off, and reports the
//! events that hold then. A level-triggered one goes back on the list.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use libc::{EINVAL, EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLL_CTL_MOD, EPOLLERR, EPOLLHUP, epoll_event};

use super::descriptor::{Bell, Device, Open};
use crate::linux::task::signals;
use crate::linux::task::thread::Thread;
use crate::linux::time::clocks;
use crate::linux::{Error, Result, errno, require};

#[derive(Default)]
struct Epoll {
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
        self.open.upgrade().map_or(0, |open| open.device.events() & self.events)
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
            found.push(epoll_event { events: events as u32, u64: interest.data });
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
            .any(|open| open.get::<Self>().is_some())
    }
}

impl Device for Epoll {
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

pub(crate) fn create(t: &Thread, flags: i32) -> Result {
    t.process.descriptors.open(Epoll::default(), flags | libc::O_RDWR)
}

pub(crate) fn control(t: &Thread, number: u64, operation: i32, target: u64, event: u64) -> Result {
    let (open, watched) = (t.process.descriptors.get(number)?, t.process.descriptors.get(target)?);
    let (epoll, target): (&Epoll, _) = (open.expect(EINVAL)?, target as i32);
    let bell = watched.device.bell().ok_or(Error::Errno(libc::EPERM))?;
    require(!Rc::ptr_eq(&open, &watched), EINVAL)?;
    require(!watched.get().is_some_and(Epoll::watches_an_epoll), libc::ELOOP)?;
    let mut interests = epoll.interests.borrow_mut();
    let is_known =
        interests.get(&target).is_some_and(|one| one.open.as_ptr() == Rc::as_ptr(&watched));
    match operation {
        EPOLL_CTL_ADD if is_known => return errno(libc::EEXIST),
        EPOLL_CTL_MOD | EPOLL_CTL_DEL if !is_known => return errno(libc::ENOENT),
        EPOLL_CTL_DEL => drop(interests.remove(&target)),
        EPOLL_CTL_ADD | EPOLL_CTL_MOD => {
            let event: epoll_event = t.process.memory.read(event)?;
            let events = event.events as i32 | EPOLLERR | EPOLLHUP;
            interests.insert(
                target,
                Interest { open: Rc::downgrade(&watched), events, data: event.u64 },
            );
            epoll.bell.ring_for(target);
        }
        _ => return errno(EINVAL),
    }
    bell.set_watched(&epoll.bell, target, operation != EPOLL_CTL_DEL);
    Ok(0)
}

pub(crate) async fn wait(t: &Thread, [number, to, most, limit]: [u64; 4], mask: u64) -> Result {
    let most = most as i32;
    signals::mask_during_call(t, mask)?;
    let open = t.process.descriptors.get(number)?;
    let epoll: &Epoll = open.expect(EINVAL)?;
    require(most > 0, EINVAL)?;
    let ready = |waker: &_| {
        let found = epoll.take(most as usize);
        if found.is_empty() {
            epoll.bell.listen(waker);
        }
        Some(found).filter(|found| !found.is_empty())
    };
    let found = t.wait(clocks::milliseconds(limit), ready).await?.unwrap_or_default();
    for (index, event) in found.iter().enumerate() {
        t.process
            .memory
            .write(to.wrapping_add((index * size_of::<epoll_event>()) as u64), event)?;
    }
    Ok(found.len() as u64)
}
