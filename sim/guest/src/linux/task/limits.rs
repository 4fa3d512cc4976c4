//! Resource limits. They are inherited.

use std::cell::Cell;

use libc::{EINVAL, RLIM_INFINITY, RLIMIT_NOFILE};

use super::groups;
use super::loader::{self, STACK_BYTES};
use super::process::Process;
use super::signals::{self, Info};
use super::thread::Thread;
use crate::linux::fs::descriptor::DESCRIPTORS_MAX;
use crate::linux::{Error, Result, require, withheld};

/// The soft and the hard limit of each resource. The table of descriptors keeps its own.
#[derive(Clone)]
pub(crate) struct State([Cell<[u64; 2]>; 16]);

impl Default for State {
    fn default() -> Self {
        let limit =
            |resource| if resource == libc::RLIMIT_STACK { STACK_BYTES } else { RLIM_INFINITY };
        Self(std::array::from_fn(|resource| [limit(resource as u32), RLIM_INFINITY].into()))
    }
}

/// All limits of `process`, with that of its descriptors.
pub(super) fn copy(process: &Process) -> State {
    let all = process.state.limits.clone();
    all.0[RLIMIT_NOFILE as usize].set(process.descriptors.limit.get());
    all
}

/// `prlimit64`.
pub(crate) fn exchange(
    t: &Thread,
    id: i32,
    resource: i32,
    new: Option<[u64; 2]>,
) -> Result<[u64; 2]> {
    let entry = groups::entry(t, id)?;
    let process = entry.process();
    let limit = match (&process, entry.exited.get()) {
        (Some(process), _) if resource as u32 == RLIMIT_NOFILE => Some(&process.descriptors.limit),
        (Some(process), _) => process.state.limits.0.get(resource as usize),
        (None, Some(exited)) => exited.limits.0.get(resource as usize),
        (None, None) => return Err(Error::Errno(libc::ESRCH)),
    };
    let limit = limit.ok_or(Error::Errno(EINVAL))?;
    let before = limit.get();
    if let Some([soft, hard]) = new {
        require(soft <= hard, EINVAL)?;
        if hard > before[1]
            && resource as u32 == RLIMIT_NOFILE
            && before[1] == DESCRIPTORS_MAX as u64
        {
            return withheld(libc::EPERM, "more_than_65536_descriptors");
        }
        require(hard <= before[1], libc::EPERM)?;
        limit.set([soft, hard]);
        if resource as u32 == libc::RLIMIT_STACK
            && let Some(process) = &process
        {
            loader::grow_stack(process)?;
        }
    }
    Ok(before)
}

pub(crate) fn soft(process: &Process, resource: u32) -> u64 {
    process.state.limits.0[resource as usize].get()[0]
}

/// Fails if `more` bytes with this `protection` are above `RLIMIT_AS` or `RLIMIT_DATA`.
pub(crate) fn allow_memory(process: &Process, more: u64, protection: i32) -> Result<()> {
    for (resource, needed) in [(libc::RLIMIT_AS, 0), (libc::RLIMIT_DATA, libc::PROT_WRITE)] {
        let limit = soft(process, resource);
        if limit != RLIM_INFINITY && more > 0 && protection & needed == needed {
            let stack = loader::stack_addresses(&process.memory);
            let others =
                [0..stack.start, stack.end..u64::MAX].map(|part| process.memory.regions(part));
            let counted = others
                .iter()
                .flatten()
                .filter(|one| needed == 0 || one.protection & needed != 0 && !one.is_shared);
            let used: u64 = counted.map(|one| one.addresses.end - one.addresses.start).sum();
            require(used.saturating_add(more) <= limit, libc::ENOMEM)?;
        }
    }
    Ok(())
}

/// Fails if one more thread or process is above `RLIMIT_NPROC`.
pub(crate) fn allow_task(process: &Process) -> Result<()> {
    let count: usize =
        process.machine.processes().iter().map(|one| one.threads.borrow().len()).sum();
    require((count as u64) < soft(process, libc::RLIMIT_NPROC), libc::EAGAIN)
}

/// Fails if a file of `len` bytes is above `RLIMIT_FSIZE`, and returns that limit.
pub(crate) fn allow_file(t: &Thread, len: u64) -> Result {
    let limit = soft(&t.process, libc::RLIMIT_FSIZE);
    if len > limit {
        signals::send_to_thread(t, Info::user(libc::SIGXFSZ, &t.process.entry));
    }
    require(len <= limit, libc::EFBIG).map(|()| limit)
}
