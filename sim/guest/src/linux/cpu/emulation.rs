//! The instructions whose results would show the host. Each faults, and gets a simulated result.
//!
//! `rdtsc` can be made to fault on most hosts, and `cpuid` on some. All others fault because
//! [`search`](super::search) has replaced the byte after their `0F`.

use iced_x86::{Decoder, DecoderOptions, Instruction, Mnemonic, Register};
use libc::{REG_EFL, REG_RAX, REG_RBX, REG_RCX, REG_RDX, REG_RIP};

use super::{Context, decode, identity};
use crate::linux::memory::Memory;

/// The byte that makes the instruction `0F opcode next` fault, if it would show the host. It turns
/// `cpuid` into `rsm`, and `rdrand`, `rdseed`, `rdpid` and `xgetbv` into `ud0`. Where they cannot
/// trap, `rdtsc` becomes `rdmsr`, and `rdtscp` becomes `wrmsr`.
pub(super) fn replacement(opcode: u8, next: u8) -> Option<u8> {
    match (opcode, next) {
        (0xa2, _) => Some(0xaa),
        (0xc7, 0xf0..) | (0x01, 0xd0) => Some(0xff),
        (0x31, _) if !super::can_trap_counter() => Some(0x32),
        (0x01, 0xf9) if !super::can_trap_counter() => Some(0x30),
        _ => None,
    }
}

impl Context {
    /// Runs the instruction at which the thread has faulted, if it is one of those. True if so.
    pub(crate) fn emulate(
        &mut self,
        memory: &Memory,
        now: impl FnOnce() -> u64,
        random: impl FnOnce() -> u64,
    ) -> bool {
        /// The x87, SSE and AVX registers.
        const ENABLED_STATE: u64 = 7;
        const STATUS_FLAGS: u64 = 0x8d5;
        let found = self.unpatched(memory);
        let name = found.mnemonic();
        if name == Mnemonic::Cpuid {
            let answer = identity::answer(self.get(REG_RAX) as u32, self.get(REG_RCX) as u32);
            let registers = [REG_RAX, REG_RBX, REG_RCX, REG_RDX];
            registers.into_iter().zip(answer).for_each(|(to, value)| self.set(to, value.into()));
        } else if [Mnemonic::Rdtsc, Mnemonic::Rdtscp, Mnemonic::Xgetbv].contains(&name) {
            let value =
                if name == Mnemonic::Xgetbv { ENABLED_STATE & super::vector_bits() } else { now() };
            self.assign(Register::EAX, value);
            self.assign(Register::EDX, value >> 32);
            if name == Mnemonic::Rdtscp {
                self.set(REG_RCX, 0);
            }
        } else if [Mnemonic::Rdrand, Mnemonic::Rdseed].contains(&name) {
            self.assign(found.op0_register(), random());
            // The carry flag says that there was a number.
            self.set(REG_EFL, self.get(REG_EFL) & !STATUS_FLAGS | 1);
        } else if name == Mnemonic::Rdpid {
            self.assign(found.op0_register(), 0);
        } else {
            return false;
        }
        self.set(REG_RIP, found.next_ip());
        true
    }

    /// True if the next instruction is `rdtsc` or `rdtscp`.
    pub(crate) fn is_at_time_stamp(&self, memory: &Memory) -> bool {
        [Mnemonic::Rdtsc, Mnemonic::Rdtscp].contains(&self.unpatched(memory).mnemonic())
    }

    /// The next instruction, as it was before its [`replacement`].
    fn unpatched(&self, memory: &Memory) -> Instruction {
        let at = self.get(REG_RIP);
        let mut code = memory.bytes(at, memory.readable(at, 6)).unwrap_or_default();
        let escape = code.iter().position(|byte| *byte == 0x0f).unwrap_or(0);
        if let [0x0f, byte, next, ..] = &mut code[escape..] {
            *byte = [0xa2, 0xc7, 0x01, 0x31]
                .into_iter()
                .find(|old| replacement(*old, *next) == Some(*byte))
                .unwrap_or(*byte);
        }
        Decoder::with_ip(64, &code, at, DecoderOptions::NONE).decode()
    }

    fn assign(&mut self, register: Register, value: u64) {
        let (index, bits) = (decode::index(register), decode::bits(register));
        let kept = if register.is_gpr16() { self.get(index) & !bits } else { 0 };
        self.set(index, kept | value & bits);
    }
}
