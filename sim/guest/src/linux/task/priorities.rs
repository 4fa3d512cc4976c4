//! Policies and priorities, as a user without privileges has them. They are kept, and
//! change nothing: the seed decides which thread runs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use libc::{EINVAL, EPERM, SCHED_BATCH, SCHED_FIFO, SCHED_IDLE, SCHED_OTHER, SCHED_RR};

use super::machine::PROCESSORS;
use super::thread::Thread;
use crate::linux::memory::pointer::Ptr;
use crate::linux::{Result, errno, require};

const ALL_PROCESSORS: u8 = (1 << PROCESSORS) - 1;

#[derive(Clone, Default)]
pub(crate) struct State {
    nice: Cell<i32>,
    policy: Cell<i32>,
    /// The processors that it has asked not to run on.
    avoided: Cell<u8>,
    pub(crate) persona: Cell<i32>,
    /// What `prctl` has set, by its command.
    pub(crate) settings: RefCell<BTreeMap<i32, u64>>,
}

/// `getpriority`.
pub(crate) fn nice(t: &Thread) -> Result {
    Ok((20 - t.process.state.priorities.nice.get()) as u64)
}

/// `setpriority`.
pub(crate) fn set_nice(t: &Thread, nice: i32) -> Result {
    t.process.state.priorities.nice.set(nice.clamp(-20, 19));
    Ok(0)
}

/// `sched_getscheduler`.
pub(crate) fn policy(t: &Thread, id: i32) -> Result {
    require(id >= 0, EINVAL).map(|()| t.process.state.priorities.policy.get() as u64)
}

/// `sched_setscheduler`, and `sched_setparam` if there is no `policy`.
pub(crate) fn set_policy(t: &Thread, policy: Option<i32>, priority: Option<i32>) -> Result {
    let own = &t.process.state.priorities.policy;
    let policy = policy.map_or(own.get(), |policy| policy & !libc::SCHED_RESET_ON_FORK);
    let (least, most) = (limit(policy, 1)? as i32, limit(policy, 99)? as i32);
    require(priority.is_some_and(|priority| (least..=most).contains(&priority)), EINVAL)?;
    require(most == 0, EPERM)?;
    own.set(policy);
    Ok(0)
}

/// `sched_getparam`.
pub(crate) fn parameter(id: i32, to: Ptr<'_, i32>) -> Result {
    require(id >= 0 && to.address != 0, EINVAL)?;
    to.write(&0i32)
}

/// `sched_getaffinity`.
pub(crate) fn processors(t: &Thread, id: i32, len: u64, to: Ptr<'_, u64>) -> Result {
    require(len >= 8, EINVAL)?;
    require(id >= 0, libc::ESRCH)?;
    let set = ALL_PROCESSORS & !t.process.state.priorities.avoided.get();
    to.write(&u64::from(set)).map(|_| 8)
}

/// `sched_setaffinity`. It is kept only for the first thread, which stands for the process.
pub(crate) fn set_processors(t: &Thread, id: i32, wanted: u8) -> Result {
    let set = wanted & ALL_PROCESSORS;
    require(id >= 0, libc::ESRCH)?;
    require(set != 0, EINVAL)?;
    if t.process.id == if id == 0 { t.id } else { id } {
        t.process.state.priorities.avoided.set(!set);
    }
    Ok(0)
}

/// `sched_get_priority_min` and `_max`, which is `of_real_time` for those policies.
pub(crate) const fn limit(policy: i32, of_real_time: u64) -> Result {
    match policy {
        SCHED_OTHER | SCHED_BATCH | SCHED_IDLE => Ok(0),
        SCHED_FIFO | SCHED_RR => Ok(of_real_time),
        _ => errno(EINVAL),
    }
}
