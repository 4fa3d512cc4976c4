//! What a guest learns of its machine and its user. It is the same on every host.

use crate::linux::memory::layouts::SystemInfo;
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::machine::{MEMORY_BYTES, RELEASE, USER};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, cpu, require};

pub(super) fn names(t: &Thread) -> [[u8; 65]; 6] {
    let names = ["Linux", &t.process.name, RELEASE, "Starling", cpu::NAME, ""];
    names.map(|name| std::array::from_fn(|at| name.bytes().take(64).nth(at).unwrap_or(0)))
}

pub(super) fn info() -> SystemInfo {
    let uptime_s = starling_world::system::boot_time_ns() / 1_000_000_000;
    let (memory, free) = (MEMORY_BYTES, MEMORY_BYTES / 2);
    SystemInfo { uptime_s, memory, free, processes: 1, unit: 1, ..SystemInfo::default() }
}

/// `times`. Computing takes no time.
pub(super) fn ticks(to: Ptr<'_, [u64; 4]>) -> Result {
    to.write_optional(&[0; 4]).map(|_| starling_world::system::uptime_ns() / 10_000_000)
}

/// `setresuid` and its relatives, for users and for groups. An id of -1 stays as it is. The one
/// user is not root, so it cannot become another one.
pub(super) fn set_ids(ids: &[i32]) -> Result {
    require(ids != [-1], libc::EINVAL)?;
    require(ids.iter().all(|id| [USER as i32, -1].contains(id)), libc::EPERM).map(|()| 0)
}

pub(super) fn get_ids(places: &[Ptr<'_, u32>]) -> Result {
    places.iter().try_fold(0, |_, at| at.write(&(USER as u32)))
}

pub(super) fn groups(room: i32, to: Ptr<'_, u32>) -> Result {
    require(room >= 0, libc::EINVAL)?;
    if room > 0 { get_ids(&[to]).map(|_| 1) } else { Ok(1) }
}
