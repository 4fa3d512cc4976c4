//! Finds `cpuid` and `rdtsc` in code that a guest has made, on a host where they cannot trap.
//!
//! Each page is searched before it first runs, and again after it has changed: see
//! [`memory::code`](crate::linux::memory::code). The guest notices nothing of that, so it has the
//! same run as on a host with traps.
//!
//! Such code has no unwind tables, and lies among data. So decoding starts only where the thread
//! is. A page that has the bytes of such an instruction elsewhere is *doubtful*. It runs in single
//! steps, and is searched again when a thread next enters it.

use std::ops::Range;
use std::sync::atomic::Ordering;

use iced_x86::{Decoder, DecoderOptions, Mnemonic};
use libc::REG_RIP;
use starling_world::system;

use super::decode::INSTRUCTION_BYTES_MAX;
use super::{CAN_TRAP_CPUID, Context, Cpu, Pace, Stop, can_trap_counter, emulation, search};
use crate::linux::memory::{Memory, PAGE};

/// The searches of one process. A JIT asks for the processor when it starts, and would then pay two
/// signals for each function that it compiles.
const SEARCHES_MAX: u32 = 256;

/// The single steps of one process in doubtful pages.
const STEPS_MAX: u32 = 2_048;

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

/// Runs a thread up to its next stop, and searches the generated code on its way.
pub(crate) struct CodeSearch<'a> {
    memory: &'a Memory,
    /// The doubtful pages that are open.
    doubtful: Vec<u64>,
}

impl<'a> CodeSearch<'a> {
    pub(crate) const fn new(memory: &'a Memory) -> Self {
        Self { memory, doubtful: Vec::new() }
    }

    /// Like [`Cpu::run`].
    pub(crate) fn run(&mut self, context: &mut Context, pace: Pace) -> Stop {
        let steps = &self.memory.code_steps;
        while !self.doubtful.is_empty() {
            let at = context.get(REG_RIP);
            let has_it = |page: &u64| (page - INSTRUCTION_BYTES_MAX..page + PAGE).contains(&at);
            if !self.doubtful.iter().any(has_it) {
                self.close_doubtful();
            } else if steps.get() == STEPS_MAX {
                note_leak();
                self.doubtful.clear();
            } else {
                steps.set(steps.get() + 1);
                self.patch(at);
                let stop = Cpu::run(context, Pace::Step);
                if stop != Stop::Step || matches!(pace, Pace::Step) {
                    return stop;
                }
            }
        }
        Cpu::run(context, pace)
    }

    /// Lets the thread go on, if it has faulted at `address` only because its code there was not
    /// searched yet. True if so.
    pub(crate) fn resolve(&mut self, context: &Context, address: u64) -> bool {
        let (memory, entry, page) = (self.memory, context.get(REG_RIP), address & !(PAGE - 1));
        let is_fetch = address.wrapping_sub(entry) < INSTRUCTION_BYTES_MAX;
        let Some(mapping) = memory.unsearched_code(page).filter(|_| is_fetch) else { return false };
        if memory.code_searches.get() >= SEARCHES_MAX {
            note_leak();
            memory.unwatch_code(mapping);
            return true;
        }
        memory.code_searches.set(memory.code_searches.get() + 1);
        self.doubtful.retain(|known| *known != page);
        if !self.search(page, entry) {
            self.doubtful.push(page);
        }
        memory.open_code(page);
        true
    }

    /// Patches what follows the instruction at `entry` in `page`. False: the page is doubtful.
    fn search(&self, page: u64, entry: u64) -> bool {
        // That instruction may begin in the page before, and its function may end in the next.
        let start = page.min(entry);
        let len = self.memory.readable(start, page + 2 * PAGE - start);
        let code = self.memory.bytes(start, len).unwrap_or_default();
        let mut suspects = Vec::from_iter(search::places_of(&code, 0x0f));
        suspects
            .retain(|at| start + (*at as u64) < page + PAGE && patch_for(&code[*at..]).is_some());
        if suspects.is_empty() {
            return true;
        }
        let decoded = Decoded::of(&code, (entry - start) as usize);
        for at in suspects.iter().filter(|at| decoded.wanted.contains(at)) {
            self.patch(start + *at as u64);
        }
        suspects.iter().all(|at| decoded.offsets.contains(at))
    }

    /// Makes the instruction at `at` fault, if it would show the host.
    fn patch(&self, at: u64) {
        let byte = self.memory.read::<[u8; 3]>(at).ok().and_then(|code| patch_for(&code));
        if byte.is_some_and(|byte| self.memory.patch(at + 1, &[byte]).is_err()) {
            note_leak();
        }
    }

    fn close_doubtful(&mut self) {
        while let Some(page) = self.doubtful.pop() {
            self.memory.close_code(page);
        }
    }
}

impl Drop for CodeSearch<'_> {
    fn drop(&mut self) {
        self.close_doubtful();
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

/// The functions that follow each other from some place on, up to what looks like data.
struct Decoded {
    offsets: Range<usize>,
    /// The offsets of the three instructions in them.
    wanted: Vec<usize>,
}

impl Decoded {
    fn of(code: &[u8], entry: usize) -> Self {
        let mut decoded = Self { offsets: entry..entry, wanted: Vec::new() };
        let mut start = entry;
        while let Some(end) = decoded.add_block(code, start) {
            start = end + code[end..].iter().take_while(|byte| PADDING.contains(byte)).count();
        }
        decoded
    }

    /// Adds the instructions from `start` up to a return or a jump, and returns their end. `None`:
    /// they look like data.
    fn add_block(&mut self, code: &[u8], start: usize) -> Option<usize> {
        use Mnemonic::{Cpuid, Jmp, Rdmsr, Rdtsc, Rdtscp, Ret, Rsm, Wrmsr};
        let mut wanted = Vec::new();
        for one in Decoder::with_ip(64, code.get(start..)?, start as u64, DecoderOptions::NONE) {
            let is_patched = [Rsm, Rdmsr, Wrmsr].contains(&one.mnemonic());
            if [Cpuid, Rdtsc, Rdtscp].contains(&one.mnemonic()) {
                wanted.push(one.ip() as usize);
            } else if [Ret, Jmp].contains(&one.mnemonic()) {
                self.offsets.end = one.next_ip() as usize;
                self.wanted.extend(wanted);
                return Some(self.offsets.end);
            } else if !is_patched && !search::is_usual(&one) {
                return None;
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
        let code = [&operand[..], &[0; 2], function, &[0; 5], &pointer, function].concat();
        let decoded = Decoded::of(&code, 0);
        assert_eq!((decoded.wanted, decoded.offsets), (vec![8], 0..11));
    }
}
