//! What a guest learns of its machine. It is the same on every host.

use rand::RngCore as _;

use crate::linux::task::machine::{MEMORY_BYTES, PROCESSORS};
use crate::linux::task::thread::Thread;
use crate::linux::{Result, cpu};

const RANDOM_BYTES_MAX: u64 = 1 << 20;

pub(crate) fn random_bytes(t: &Thread, len: u64) -> Vec<u8> {
    let mut bytes = vec![0; len.min(RANDOM_BYTES_MAX) as usize];
    t.process.rng.borrow_mut().fill_bytes(&mut bytes);
    bytes
}

pub(crate) fn random(t: &Thread, to: u64, len: u64) -> Result {
    let bytes = random_bytes(t, len);
    t.process.memory.write_bytes(to, &bytes).map(|()| bytes.len() as u64)
}

pub(crate) fn names(t: &Thread, to: u64) -> Result {
    let names = ["Linux", &t.process.name, "6.1.0", "Starling", cpu::NAME, ""];
    let field = |name: &str| -> [u8; 65] {
        std::array::from_fn(|at| name.bytes().take(64).nth(at).unwrap_or(0))
    };
    t.process.memory.write(to, &names.map(field)).map(|()| 0)
}

/// `sysinfo`, as words: uptime, three loads, all and free memory, and at last the unit.
pub(crate) fn memory(t: &Thread, to: u64) -> Result {
    let uptime_s = starling_world::system::uptime_ns() / 1_000_000_000;
    let words = [uptime_s, 0, 0, 0, MEMORY_BYTES, MEMORY_BYTES / 2, 0, 0, 0, 0, 1, 0, 0, 1];
    t.process.memory.write(to, &words).map(|()| 0)
}

pub(crate) fn processor(t: &Thread, processor: u64, node: u64) -> Result {
    t.process.memory.write_optional(processor, &(t.id as u32 % PROCESSORS))?;
    t.process.memory.write_optional(node, &0u32).map(|()| 0)
}

/// `times`. Computing takes no time.
pub(crate) fn ticks(t: &Thread, to: u64) -> Result {
    t.process.memory.write_optional(to, &[0u64; 4])?;
    Ok(starling_world::system::uptime_ns() / 10_000_000)
}
