//! Finds `cpuid` and `rdtsc` in code that a guest has made, on a host where they cannot trap.
//!
//! Each page is searched before it first runs, and again after it has changed: see
//! [`memory::code`](crate::linux::memory::code). The guest notices nothing of that, so it has the
//! same run as on a host with traps.
//!
//! Such code has no unwind tables, and lies among data. So decoding starts only where the thread
//! is, where a mapping begins, or after a long padding.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use iced_x86::{Decoder, DecoderOptions, FlowControl, Mnemonic};
use libc::REG_RIP;
use starling_world::system;

use super::decode::INSTRUCTION_BYTES_MAX;
use super::{CAN_TRAP_CPUID, Context, can_trap_counter, emulation, search};
use crate::linux::memory::{Memory, PAGE};

/// The searches of one process. A JIT asks for the processor when it starts, and would then pay two
/// signals for each function that it compiles.
const SEARCHES_MAX: u32 = 256;

/// Zeros and `int3`.
const PADDING: [u8; 2] = [0, 0xcc];

/// Notes that the guest can run what it stores to the `len` bytes at `at`.
pub(crate) fn note_generated_code(memory: &Memory, at: u64, len: u64) {
    if CAN_TRAP_CPUID.load(Ordering::Relaxed) && can_trap_counter() {
        return;
    }
    if memory.code_searches.get() >= SEARCHES_MAX || !memory.watch_code(at, len) {
        note_leak();
    }
}

fn note_leak() {
    system::count("leaked_generated_code");
}

impl Context {
    /// Lets the thread go on, if it has faulted at `address` only because its code there was not
    /// searched yet. True if so.
    pub(crate) fn search_generated_code(&self, memory: &Memory, address: u64) -> bool {
        let (entry, page) = (self.get(REG_RIP), address & !(PAGE - 1));
        let is_fetch = address.wrapping_sub(entry) < INSTRUCTION_BYTES_MAX;
        let Some(mapping) = memory.unsearched_code(page).filter(|_| is_fetch) else { return false };
        if memory.code_searches.get() >= SEARCHES_MAX {
            note_leak();
            memory.unwatch_code(mapping);
            return true;
        }
        memory.code_searches.set(memory.code_searches.get() + 1);
        // A function may begin in the page before, and end in the next.
        let start = mapping.start.max(page - PAGE).min(entry);
        let len = memory.readable(start, mapping.end.min(page + 2 * PAGE) - start);
        let code = memory.bytes(start, len).unwrap_or_default();
        let mut suspects = Vec::from_iter(search::places_of(&code, 0x0f));
        suspects.retain(|at| {
            (page.min(entry)..page + PAGE).contains(&(start + *at as u64))
                && patch_for(&code[*at..]).is_some()
        });
        if !suspects.is_empty() {
            let decoded = Decoded::of(&code, (entry - start) as usize, start == mapping.start);
            for at in suspects {
                match patch_for(&code[at..]).filter(|_| decoded.wanted.contains(&at)) {
                    Some(byte) => {
                        memory.patch(start + at as u64 + 1, &[byte]).unwrap_or_else(|_| note_leak())
                    }
                    None if decoded.is_code[at] => {}
                    None => note_leak(),
                }
            }
        }
        memory.open_code(page);
        true
    }
}

/// The new second byte for `code`, if it begins like `cpuid`, `rdtsc` or `rdtscp`. No host can trap
/// `rdrand` or `xgetbv`, so a patch of those would make this one differ.
fn patch_for(code: &[u8]) -> Option<u8> {
    match *code {
        [0x0f, opcode @ (0xa2 | 0x31), next, ..] | [0x0f, opcode @ 0x01, next @ 0xf9, ..] => {
            emulation::replacement(opcode, next)
        }
        _ => None,
    }
}

/// What is known to be code.
struct Decoded {
    /// For each byte.
    is_code: Vec<bool>,
    /// The offsets of the three instructions.
    wanted: BTreeSet<usize>,
}

impl Decoded {
    /// The thread is at the offset `entry`.
    fn of(code: &[u8], entry: usize, begins_mapping: bool) -> Self {
        let mut decoded = Self { is_code: vec![false; code.len()], wanted: BTreeSet::new() };
        let mut starts = vec![entry];
        starts.extend(begins_mapping.then_some(0));
        let mut padding_len = 0;
        for (at, byte) in code.iter().enumerate() {
            if PADDING.contains(byte) {
                padding_len += 1;
            } else if std::mem::take(&mut padding_len) > INSTRUCTION_BYTES_MAX {
                starts.push(at);
            }
        }
        for mut start in starts {
            while let Some(end) = decoded.add_block(code, start) {
                start = end + code[end..].iter().take_while(|byte| PADDING.contains(byte)).count();
            }
        }
        decoded
    }

    /// Adds the instructions from `start` up to a return or a jump, and returns their end. `None`:
    /// they are known, or look like data.
    fn add_block(&mut self, code: &[u8], start: usize) -> Option<usize> {
        use FlowControl::{IndirectBranch, Return, UnconditionalBranch};
        if *self.is_code.get(start)? {
            return None;
        }
        let mut wanted = Vec::new();
        for one in Decoder::with_ip(64, &code[start..], start as u64, DecoderOptions::NONE) {
            let is_patched =
                [Mnemonic::Rsm, Mnemonic::Rdmsr, Mnemonic::Wrmsr].contains(&one.mnemonic());
            if [Mnemonic::Cpuid, Mnemonic::Rdtsc, Mnemonic::Rdtscp].contains(&one.mnemonic()) {
                wanted.push(one.ip() as usize);
            } else if !is_patched && !search::is_usual(&one) {
                return None;
            } else if [Return, UnconditionalBranch, IndirectBranch].contains(&one.flow_control())
                && !is_patched
            {
                self.is_code[start..one.next_ip() as usize].fill(true);
                self.wanted.extend(wanted);
                return Some(one.next_ip() as usize);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_are_searched_but_not_operands_or_data() {
        // mov eax, 0xa20f0000; ret. Then cpuid; ret. Then a pointer.
        let (operand, function) = (b"\xb8\0\0\x0f\xa2\xc3", b"\x0f\xa2\xc3");
        let pointer = 0x3000_0000_a20f_u64.to_le_bytes();
        let code =
            [&operand[..], &[0; 2], function, &[0; 21], &pointer, &[0; 24], function].concat();
        let decoded = Decoded::of(&code, 0, false);
        assert_eq!(decoded.wanted, [8, 64].into());
        assert!(decoded.is_code[3] && !decoded.is_code[32]);
    }
}
