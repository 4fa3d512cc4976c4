//! Resource limits. They are inherited, and only that of descriptors has an effect.

use std::cell::Cell;

use libc::{EINVAL, RLIM_INFINITY, RLIMIT_NOFILE};

use super::groups;
use super::loader::STACK_BYTES;
use super::thread::Thread;
use crate::linux::{Error, Result, require};

/// The soft and the hard limit of each resource. The table of descriptors keeps its own.
#[derive(Clone)]
pub(crate) struct State([Cell<[u64; 2]>; 16]);

impl Default for State {
    fn default() -> Self {
        let limit =
            |resource| if resource == libc::RLIMIT_STACK { STACK_BYTES } else { RLIM_INFINITY };
        Self(std::array::from_fn(|resource| [limit(resource as u32); 2].into()))
    }
}

/// `prlimit64`.
pub(crate) fn exchange(
    t: &Thread,
    id: i32,
    resource: i32,
    new: Option<[u64; 2]>,
) -> Result<[u64; 2]> {
    let process = groups::entry(t, id)?.process().ok_or(Error::Errno(libc::ESRCH))?;
    let limit = match resource as u32 {
        RLIMIT_NOFILE => &process.descriptors.limit,
        _ => process.state.limits.0.get(resource as usize).ok_or(Error::Errno(EINVAL))?,
    };
    let before = limit.get();
    if let Some([soft, hard]) = new {
        require(soft <= hard, EINVAL)?;
        require(hard <= before[1], libc::EPERM)?;
        limit.set([soft, hard]);
    }
    Ok(before)
}
