//! Finds the memory operand of the next instruction. That needs only the prefixes, the opcode and
//! the ModRM byte, a small part of what a disassembler knows.

use libc::{
    REG_R8, REG_RAX, REG_RBP, REG_RBX, REG_RCX, REG_RDI, REG_RDX, REG_RIP, REG_RSI, REG_RSP,
};

use super::Context;
use crate::linux::memory::Memory;

const INSTRUCTION_BYTES_MAX: u64 = 15;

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
    /// A load, or an instruction that is not known to store.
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

    /// The explicit memory operand of the next instruction. Those of AVX-512 are not known.
    pub(crate) fn access(&self, memory: &Memory) -> Option<Access> {
        let at = self.get(REG_RIP);
        memory
            .with(at, memory.readable(at, INSTRUCTION_BYTES_MAX), |code| self.decode(code))
            .ok()?
    }

    fn decode(&self, code: &[u8]) -> Option<Access> {
        let is_prefix = |byte: &&u8| {
            matches!(byte, 0x26 | 0x2e | 0x36 | 0x3e | 0x64..=0x67 | 0xf0 | 0xf2 | 0xf3)
        };
        let (prefixes, rest) = code.split_at(code.iter().take_while(is_prefix).count());
        // `map` counts the escapes: none, 0F, 0F 38, 0F 3A. VEX holds it and the inverted REX bits.
        let (rex, rest) = match rest {
            [rex @ 0x40..=0x4f, rest @ ..] => (*rex, rest),
            _ => (0, rest),
        };
        let (rex, map, rest) = match rest {
            [0xc5, _, rest @ ..] => (0, 1, rest),
            [0xc4, first, _, rest @ ..] => (!first >> 5, first & 0x1f, rest),
            [0x0f, 0x38, rest @ ..] => (rex, 2, rest),
            [0x0f, 0x3a, rest @ ..] => (rex, 3, rest),
            [0x0f, rest @ ..] => (rex, 1, rest),
            _ => (rex, 0, rest),
        };
        let [opcode, modrm, rest @ ..] = rest else { return None };
        let (mode, extension) = (modrm >> 6, modrm >> 3 & 7);
        let wide = if rex & 8 != 0 { 8 } else { 4 >> usize::from(prefixes.contains(&0x66)) };
        let (kind, immediate) = operation(map, *opcode, extension, wide).filter(|_| mode != 3)?;
        let (base, index, rest) = match (modrm & 7, rest) {
            (4, [sib, rest @ ..]) => {
                let index = Some(sib >> 3 & 7 | (rex & 2) << 2).filter(|index| *index != 4);
                (sib & 7, index.map_or(0, |index| self.numbered(index) << (sib >> 6)), rest)
            }
            (base, _) => (base, 0, rest),
        };
        let has_base = mode != 0 || base != 5;
        let (offset, rest) = match mode {
            0 if has_base => (0, rest),
            1 => rest.split_first().map(|(byte, rest)| (i32::from(*byte as i8), rest))?,
            _ => {
                rest.split_first_chunk().map(|(bytes, rest)| (i32::from_le_bytes(*bytes), rest))?
            }
        };
        let base = has_base.then_some(base | (rex & 1) << 3);
        let start = match base {
            Some(base) => self.numbered(base),
            None if modrm & 7 == 4 => 0,
            None => self.get(REG_RIP) + (code.len() - rest.len() + immediate) as u64,
        };
        let is_local = prefixes.contains(&0x64);
        let segment = if is_local { self.thread_pointer } else { 0 };
        let address = start.wrapping_add(index).wrapping_add_signed(offset.into());
        let address = if prefixes.contains(&0x67) { address & 0xffff_ffff } else { address };
        let address = address.wrapping_add(segment);
        let is_near = address.abs_diff(self.get(REG_RSP)) < FRAME_BYTES;
        let kind = if prefixes.contains(&0xf0) { Kind::Atomic } else { kind };
        Some(Access { address, kind, is_private: is_local || is_near || base == Some(4) })
    }

    /// The register with this number in instructions.
    fn numbered(&self, number: u8) -> u64 {
        let low = [REG_RAX, REG_RCX, REG_RDX, REG_RBX, REG_RSP, REG_RBP, REG_RSI, REG_RDI];
        self.get(low.get(usize::from(number)).copied().unwrap_or(REG_R8 + i32::from(number) - 8))
    }
}

/// What an opcode does with its memory operand, and the length of its immediate. `wide` is the size
/// of operands that are no bytes. `None`: it has no ModRM byte, or only computes an address.
fn operation(map: u8, opcode: u8, extension: u8, wide: usize) -> Option<(Kind, usize)> {
    let size = if opcode & 1 == 0 { 1 } else { wide };
    let update_if = |changes: bool| if changes { Kind::Update(size) } else { Kind::Load };
    Some(match (map, opcode) {
        (0, 0..0x40) if opcode & 4 == 0 => (update_if(opcode & 2 == 0 && opcode < 0x38), 0),
        (0, 0x80 | 0x81) => (update_if(extension != 7), size.min(4)),
        (0, 0x83) => (update_if(extension != 7), 1),
        (0, 0x86 | 0x87) => (Kind::Atomic, 0),
        (0, 0x88 | 0x89) => (Kind::Store, 0),
        (0, 0xc0 | 0xc1) => (update_if(true), 1),
        (0, 0xc6 | 0xc7) => (Kind::Store, size.min(4)),
        (0, 0xd0..=0xd3) => (update_if(true), 0),
        (0, 0xf6 | 0xf7) if extension < 2 => (Kind::Load, size.min(4)),
        (0, 0xf6 | 0xf7) => (update_if(extension < 4), 0),
        (0, 0xfe | 0xff) => (update_if(extension < 2), 0),
        (0, 0x69) => (Kind::Load, size.min(4)),
        (0, 0x6b) | (1, 0x70..=0x73 | 0xa4 | 0xac | 0xba | 0xc2 | 0xc4..=0xc6) | (3, _) => {
            (Kind::Load, 1)
        }
        (0, 0x63 | 0x84 | 0x85 | 0x8a | 0x8b | 0x8f | 0xd8..=0xdf) | (2, _) => (Kind::Load, 0),
        (1, 0x11 | 0x13 | 0x17 | 0x29 | 0x2b | 0x7f | 0x90..=0x9f | 0xc3 | 0xd6 | 0xe7) => {
            (Kind::Store, 0)
        }
        (1, 0xb0 | 0xb1 | 0xc0 | 0xc1) => (update_if(true), 0),
        (
            1,
            0x10..=0x17
            | 0x28..=0x2f
            | 0x40..=0x76
            | 0x7c..=0x7e
            | 0xa3
            | 0xa5
            | 0xab..=0xc7
            | 0xd0..=0xfe,
        ) => (Kind::Load, 0),
        _ => return None,
    })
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
