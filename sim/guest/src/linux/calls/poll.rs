//! `poll` and `select`. Their events have the same bits as those of epoll.

use std::time::Duration;

use libc::{POLLERR, POLLHUP, POLLNVAL};
use linux_raw_sys::general::pollfd;

use crate::linux::fs::descriptor::DESCRIPTORS_MAX;
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::thread::Thread;
use crate::linux::time::clocks::Deadline;
use crate::linux::time::formats::Time;
use crate::linux::{Result, require};

pub(super) async fn poll(
    t: &Thread,
    first: Ptr<'_, pollfd>,
    count: u64,
    limit: Option<Duration>,
) -> Result {
    require(count <= DESCRIPTORS_MAX as u64, libc::EINVAL)?;
    let mut all = first.read_array(count)?;
    let ready = |waker: &_| {
        for one in &mut all {
            one.revents = match t.process.descriptors.get(one.fd as u64) {
                _ if one.fd < 0 => 0,
                Ok(open) => open.poll(waker) as i16 & (one.events | POLLERR | POLLHUP),
                Err(_) => POLLNVAL,
            };
        }
        Some(all.iter().filter(|one| one.revents != 0).count() as u64).filter(|count| *count > 0)
    };
    let count = t.wait(limit, ready).await?.unwrap_or(0);
    first.write_array(&all).map(|_| count)
}

/// Runs `call` with the time limit `at`, and replaces that by the time left, if it is writable.
pub(super) async fn timed(
    at: Ptr<'_, impl Time>,
    call: impl AsyncFnOnce(Option<Duration>) -> Result,
) -> Result {
    let limit = at.read_optional()?.map(Time::duration).transpose()?;
    let end = limit.filter(|limit| !limit.is_zero()).map(Deadline::after);
    let result = call(limit).await;
    end.and_then(|end| at.write(&Time::of(end.left())).ok());
    result
}

/// Waits for the descriptors below `count` in three sets of bits, and leaves those that are ready.
pub(super) async fn select(
    t: &Thread,
    count: i32,
    places: [Ptr<'_, u8>; 3],
    limit: Option<Duration>,
) -> Result {
    const EVENTS: [i16; 3] =
        [libc::POLLIN | POLLHUP | POLLERR, libc::POLLOUT | POLLERR, libc::POLLPRI];
    require(count >= 0, libc::EINVAL)?;
    let count = (count as usize).min(DESCRIPTORS_MAX);
    let (len, mut watched) = (count.div_ceil(64) * 8, Vec::new());
    for (set, at) in places.into_iter().enumerate().filter(|(_, at)| at.address != 0) {
        let bits = at.read_array(len as u64)?;
        for number in (0..count).filter(|number| bits[number / 8] >> (number % 8) & 1 != 0) {
            watched.push((set, number, t.process.descriptors.get(number as u64)?));
        }
    }
    let ready = |waker: &_| {
        let found = watched.iter().filter(|one| one.2.poll(waker) as i16 & EVENTS[one.0] != 0);
        Some(found.collect::<Vec<_>>()).filter(|found| !found.is_empty())
    };
    let found = t.wait(limit, ready).await?.unwrap_or_default();
    for (set, at) in places.into_iter().enumerate().filter(|(_, at)| at.address != 0) {
        let mut bits = vec![0; len];
        for (_, number, _) in found.iter().filter(|one| one.0 == set) {
            bits[number / 8] |= 1 << (number % 8);
        }
        at.write_array(&bits)?;
    }
    Ok(found.len() as u64)
}
