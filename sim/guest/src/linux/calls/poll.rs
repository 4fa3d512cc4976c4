//! `poll`. Its events have the same bits as those of epoll.

use std::time::Duration;

use libc::{POLLERR, POLLHUP, POLLNVAL, pollfd};

use super::super::descriptor::DESCRIPTORS_MAX;
use super::super::thread::Thread;
use super::super::{Result, require, unsupported};

/// Returns `argument` if the call has no signal `mask`.
pub(super) fn unmasked(argument: u64, mask: u64) -> Result {
    if mask == 0 { Ok(argument) } else { unsupported(" with a signal mask") }
}

pub(super) async fn poll(t: &Thread, at: u64, count: u64, limit: Option<Duration>) -> Result {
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
