//! `poll` and `select`. Their events have the same bits as those of epoll.

use std::time::Duration;

use libc::{POLLERR, POLLHUP, POLLNVAL, pollfd};

use crate::linux::fs::descriptor::DESCRIPTORS_MAX;
use crate::linux::task::signals;
use crate::linux::task::thread::Thread;
use crate::linux::time::clocks::{self, Deadline};
use crate::linux::{Result, require};

pub(crate) async fn poll(t: &Thread, at: u64, count: u64, limit: Option<Duration>) -> Result {
    require(count <= DESCRIPTORS_MAX as u64, libc::EINVAL)?;
    let places = || (0..count).map(|index| at.wrapping_add(index * size_of::<pollfd>() as u64));
    let mut all: Vec<pollfd> =
        places().map(|place| t.process.memory.read(place)).collect::<Result<_>>()?;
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
    places().zip(&all).try_for_each(|(place, one)| t.process.memory.write(place, one))?;
    Ok(count)
}

/// `ppoll`.
pub(crate) async fn poll_masked(t: &Thread, [at, count, limit_at, mask, ..]: [u64; 6]) -> Result {
    let limit = clocks::limit(t, limit_at)?;
    signals::mask_during_call(t, mask)?;
    timed(t, (limit_at, limit), clocks::timespec, poll(t, at, count, limit)).await
}

pub(crate) async fn select(
    t: &Thread,
    [count, read, write, other, limit_at, _]: [u64; 6],
) -> Result {
    let limit = clocks::microseconds(t, limit_at)?;
    timed(t, (limit_at, limit), clocks::timeval, sets(t, count, [read, write, other], limit)).await
}

/// `pselect6`.
pub(crate) async fn select_masked(
    t: &Thread,
    [count, read, write, other, limit_at, mask]: [u64; 6],
) -> Result {
    let limit = clocks::limit(t, limit_at)?;
    signals::mask_during_call(t, t.process.memory.read_optional(mask)?.unwrap_or(0))?;
    timed(t, (limit_at, limit), clocks::timespec, sets(t, count, [read, write, other], limit)).await
}

/// Runs `call`, and replaces its time limit by the time that is left, if that is writable.
async fn timed(
    t: &Thread,
    (at, limit): (u64, Option<Duration>),
    words: fn(Duration) -> [u64; 2],
    call: impl Future<Output = Result>,
) -> Result {
    let end = limit.filter(|limit| !limit.is_zero()).map(Deadline::after);
    let result = call.await;
    end.and_then(|end| t.process.memory.write(at, &words(end.left())).ok());
    result
}

/// Waits for the descriptors below `count` in three sets of bits, and leaves those that are ready.
async fn sets(t: &Thread, count: u64, places: [u64; 3], limit: Option<Duration>) -> Result {
    const EVENTS: [i16; 3] =
        [libc::POLLIN | POLLHUP | POLLERR, libc::POLLOUT | POLLERR, libc::POLLPRI];
    require(count as i32 >= 0, libc::EINVAL)?;
    let count = (count as u32 as usize).min(DESCRIPTORS_MAX);
    let (len, mut watched) = (count.div_ceil(64) * 8, Vec::new());
    for (set, at) in places.into_iter().enumerate().filter(|(_, at)| *at != 0) {
        let bits = t.process.memory.bytes(at, len)?;
        for number in (0..count).filter(|number| bits[number / 8] >> (number % 8) & 1 != 0) {
            watched.push((set, number, t.process.descriptors.get(number as u64)?));
        }
    }
    let ready = |waker: &_| {
        let found = watched.iter().filter(|one| one.2.poll(waker) as i16 & EVENTS[one.0] != 0);
        Some(found.collect::<Vec<_>>()).filter(|found| !found.is_empty())
    };
    let found = t.wait(limit, ready).await?.unwrap_or_default();
    for (set, at) in places.into_iter().enumerate().filter(|(_, at)| *at != 0) {
        let mut bits = vec![0; len];
        for (_, number, _) in found.iter().filter(|one| one.0 == set) {
            bits[number / 8] |= 1 << (number % 8);
        }
        t.process.memory.write_bytes(at, &bits)?;
    }
    Ok(found.len() as u64)
}
