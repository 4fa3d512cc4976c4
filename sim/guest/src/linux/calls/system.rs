//! What a guest learns of its machine . It is the same on every host.

use crate::linux::memory::layouts::SystemInfo;
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::machine::{MEMORY_BYTES, RELEASE};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, cpu};

pub(super) fn names(t: &Thread) -> [[u8; 65]; 6] {
    let names = ["Linux", t.process.hostname(), RELEASE, "Starling", cpu::NAME, ""];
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
