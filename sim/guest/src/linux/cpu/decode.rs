//! Finds the memory operand of the next instruction.

use std::cell::RefCell;

use iced_x86::{
    Decoder, DecoderOptions, InstructionInfoFactory, InstructionInfoOptions, Mnemonic, OpAccess,
    Register, UsedMemory,
};
use libc::{
    REG_R8, REG_RAX, REG_RBP, REG_RBX, REG_RCX, REG_RDI, REG_RDX, REG_RIP, REG_RSI, REG_RSP,
};

use super::Context;
use crate::linux::memory::Memory;

pub(super) const INSTRUCTION_BYTES_MAX: u64 = 15;

/// Memory this close to the stack pointer counts as the thread's own.
const FRAME_BYTES: u64 = 2_048;

/// What an instruction does with memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) address: u64,
    pub(crate) kind: Kind,
    /// It is on the thread's stack, or a thread-local.
    pub(crate) is_private: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Load,
    Store,
    /// A load and a store of this many bytes. Another processor can get between them.
    Update(usize),
    Atomic,
}

impl Context {
    /// True if the next instruction is `pause`, the hint of a spin loop.
    pub(crate) fn is_at_pause(&self, memory: &Memory) -> bool {
        memory.read(self.get(REG_RIP)) == Ok([0xf3u8, 0x90])
    }

    /// Ends a `rep` instruction of which a step has just run the last round. A processor does that
    /// in the same step, but QEMU would take one more.
    pub(crate) fn finish_repetition(&mut self, memory: &Memory) {
        if self.get(REG_RCX) != 0 {
            return;
        }
        let at = self.get(REG_RIP);
        let decode = |code: &[u8]| Decoder::with_ip(64, code, at, DecoderOptions::NONE).decode();
        if let Ok(found) = memory.with(at, memory.readable(at, INSTRUCTION_BYTES_MAX), decode)
            && found.is_string_instruction()
        {
            self.set(REG_RIP, found.next_ip());
        }
    }

    /// The memory operand of the next instruction. Of two, a shared one and a store go first.
    pub(crate) fn access(&self, memory: &Memory) -> Option<Access> {
        let at = self.get(REG_RIP);
        memory
            .with(at, memory.readable(at, INSTRUCTION_BYTES_MAX), |code| self.decode(code))
            .ok()?
    }

    fn decode(&self, code: &[u8]) -> Option<Access> {
        thread_local! {
            static FACTORY: RefCell<InstructionInfoFactory> = InstructionInfoFactory::new().into();
        }
        let found = Decoder::with_ip(64, code, self.get(REG_RIP), DecoderOptions::NONE).decode();
        let is_locked = found.has_lock_prefix() || found.mnemonic() == Mnemonic::Xchg;
        let value = |register: Register, _, _| match register.is_segment_register() {
            true => Some(if register == Register::FS { self.thread_pointer } else { 0 }),
            false => register.is_gpr().then(|| self.get(index(register)) & bits(register)),
        };
        let access = |used: &UsedMemory| {
            let kind = match used.access() {
                OpAccess::None | OpAccess::NoMemAccess => return None,
                _ if is_locked => Kind::Atomic,
                OpAccess::Read | OpAccess::CondRead => Kind::Load,
                OpAccess::Write | OpAccess::CondWrite => Kind::Store,
                OpAccess::ReadWrite | OpAccess::ReadCondWrite => {
                    Kind::Update(used.memory_size().size())
                }
            };
            let address = used.virtual_address(0, value)?;
            let is_near = address.abs_diff(self.get(REG_RSP)) < FRAME_BYTES;
            let is_private =
                is_near || used.segment() == Register::FS || used.base() == Register::RSP;
            Some(Access { address, kind, is_private })
        };
        FACTORY.with_borrow_mut(|factory| {
            let all = factory
                .info_options(&found, InstructionInfoOptions::NO_REGISTER_USAGE)
                .used_memory();
            all.iter().filter_map(access).min_by_key(|one| (one.is_private, one.kind == Kind::Load))
        })
    }
}

/// The place of a general register in a [`Context`].
pub(super) fn index(register: Register) -> i32 {
    let low = [REG_RAX, REG_RCX, REG_RDX, REG_RBX, REG_RSP, REG_RBP, REG_RSI, REG_RDI];
    let number = register.full_register().number();
    low.get(number).copied().unwrap_or(REG_R8 + number as i32 - 8)
}

/// The bits of that place that are the register's.
pub(super) fn bits(register: Register) -> u64 {
    u64::MAX >> (64 - 8 * register.size())
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operands_are_found_in_each_form_of_address() {
        let mut context = Context::new(0x1000, 0x9_0000);
        context.thread_pointer = 0x7000;
        for (register, value) in
            [(REG_RAX, 0x100), (REG_RBX, 3), (libc::REG_R12, 0x500), (libc::REG_R13, 0x600)]
        {
            context.set(register, value);
        }
        for (text, code, expected) in [
            (
                "inc qword [rip+16]",
                &b"\x48\xff\x05\x10\0\0\0"[..],
                Some((0x1017, Kind::Update(8), false)),
            ),
            (
                "add dword [rip+16], 1",
                b"\x83\x05\x10\0\0\0\x01",
                Some((0x1017, Kind::Update(4), false)),
            ),
            (
                "mov word [rip], 1",
                b"\x66\xc7\x05\0\0\0\0\x01\0",
                Some((0x1009, Kind::Store, false)),
            ),
            ("cmp byte [rax], 1", b"\x80\x38\x01", Some((0x100, Kind::Load, false))),
            ("mov [rax+rbx*8-8], ecx", b"\x89\x4c\xd8\xf8", Some((0x110, Kind::Store, false))),
            ("mov [r13+r12], al", b"\x43\x88\x44\x25\0", Some((0xb00, Kind::Store, false))),
            (
                "lock xadd [r12], eax",
                b"\xf0\x41\x0f\xc1\x04\x24",
                Some((0x500, Kind::Atomic, false)),
            ),
            ("vmovdqu [r12], ymm0", b"\xc4\xc1\x7e\x7f\x04\x24", Some((0x500, Kind::Store, false))),
            ("mov [rsp+8], rax", b"\x48\x89\x44\x24\x08", Some((0x9_0008, Kind::Store, true))),
            (
                "mov rax, fs:[40]",
                b"\x64\x48\x8b\x04\x25\x28\0\0\0",
                Some((0x7028, Kind::Load, true)),
            ),
            ("movd [rax], xmm0", b"\x66\x0f\x7e\0", Some((0x100, Kind::Store, false))),
            ("fstp qword [rax]", b"\xdd\x18", Some((0x100, Kind::Store, false))),
            ("vmovups [rax], zmm0", b"\x62\xf1\x7c\x48\x11\0", Some((0x100, Kind::Store, false))),
            ("bts dword [rax], 1", b"\x0f\xba\x28\x01", Some((0x100, Kind::Update(4), false))),
            ("pop qword [rax]", b"\x8f\0", Some((0x100, Kind::Store, false))),
            ("movsb", b"\xa4", Some((0, Kind::Store, false))),
            ("lea rax, [rax+1]", b"\x48\x8d\x40\x01", None),
            ("add eax, ebx", b"\x01\xd8", None),
            ("add al, 0", b"\x04\0", None),
            ("cut short", b"\x48\xff\x05\x10", None),
        ] {
            let found = context.decode(code).map(|one| (one.address, one.kind, one.is_private));
            assert_eq!(found, expected, "{text}");
        }
    }
}
