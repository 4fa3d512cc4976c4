//! Patches a frequent system call, so that it takes no signal.
//!
//! A jump to a stub replaces the instruction before `syscall`. The stub has that instruction, and
//! goes on to `starling_guest_fast`.

use libc::{REG_RAX, REG_RIP};

use super::{Context, SYSCALL};
use crate::linux::memory::Memory;

/// The size of an area for stubs. Its first word has the bytes in use, so processes can share it.
pub(crate) const STUBS_BYTES: u64 = 64 << 10;

impl Context {
    /// Patches the call at which it stopped, if that has a known shape and one of the `areas` is
    /// within the reach of a jump. Otherwise the call goes on trapping.
    pub(crate) fn patch(&self, memory: &Memory, areas: &[u64]) -> Option<()> {
        let after = self.get(REG_RIP);
        let code: [u8; 16] = memory.read(after.wrapping_sub(16)).ok()?;
        let (code, number) = (code.strip_suffix(&SYSCALL)?, self.get(REG_RAX) as u32);
        let call = after - SYSCALL.len() as u64;
        let (len, moved) = movable(&code[7..], number)
            .map(|same| (same.len(), same.to_vec()))
            .or_else(|| of_read(code, call))?;
        let site = call - len as u64;
        let fast = (super::starling_guest_fast as *const () as u64).to_le_bytes();
        // mov rcx, after; mov r11, fast; jmp r11.
        let stub = [
            &moved[..],
            &[0x48, 0xb9],
            &after.to_le_bytes(),
            &[0x49, 0xbb],
            &fast,
            &[0x41, 0xff, 0xe3],
        ]
        .concat();
        areas.iter().find_map(|area| {
            let used = memory.read::<u64>(*area).ok()?.max(8);
            let end = Some(used + stub.len() as u64).filter(|end| *end <= STUBS_BYTES)?;
            let distance =
                i32::try_from((area + used).wrapping_sub(site + 5).cast_signed()).ok()?;
            memory.patch(area + used, &stub).ok()?;
            memory.patch(*area, &end.to_le_bytes()).ok()?;
            memory.patch(site, &[&[0xe9][..], &distance.to_le_bytes()].concat()).ok()
        })
    }
}

/// The instruction with which the seven bytes of `code` end, if it has room for a jump. Code cannot
/// be decoded backwards, so only shapes that are hardly the end of another one count.
fn movable(code: &[u8], number: u32) -> Option<&[u8]> {
    match code {
        // mov eax, number, and mov rax, number.
        [_, _, 0xb8, value @ ..] if value == number.to_le_bytes() => Some(&code[2..]),
        [0x48, 0xc7, 0xc0, value @ ..] if value == number.to_le_bytes() => Some(code),
        // A move between a register and [rsp + n].
        [_, _, 0x48 | 0x4c, 0x89 | 0x8b, form, 0x24, _] if form & 0xc7 == 0x44 => Some(&code[2..]),
        _ => None,
    }
}

/// The number of `read` is 0, which a short `xor` sets. So the jump replaces an earlier instruction
/// of glibc's function. Returns its distance from the `call`, and code that does all from there on.
fn of_read(code: &[u8], call: u64) -> Option<(usize, Vec<u8>)> {
    match *code {
        // mov rsi, [rsp + n]; mov r8d, eax; mov edi, [rsp + n]; xor eax, eax.
        [0x48, 0x8b, 0x74, 0x24, _, 0x41, 0x89, 0xc0, 0x8b, 0x7c, 0x24, _, 0x31, 0xc0] => {
            Some((code.len(), code.to_vec()))
        }
        // cmp byte [rip + n], 0; je threaded; xor eax, eax. No function gets a value in r11.
        [.., 0x80, 0x3d, a, b, c, d, 0, 0x74, _, 0x31, 0xc0] => {
            let branch = call - 4;
            let flag = branch.wrapping_add_signed(i32::from_le_bytes([a, b, c, d]).into());
            // mov r11, flag; cmp byte [r11], 0; jne 1f; mov r11, branch; jmp r11; 1: xor eax, eax.
            let moved = [
                &[0x49, 0xbb][..],
                &flag.to_le_bytes(),
                &[0x41, 0x80, 0x3b, 0, 0x75, 13, 0x49, 0xbb],
                &branch.to_le_bytes(),
                &[0x41, 0xff, 0xe3, 0x31, 0xc0],
            ];
            Some((11, moved.concat()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_calls_of_libc_and_of_go_can_be_patched() {
        for (text, code, len) in [
            ("mov eax, 1", b"\x90\x90\xb8\x01\0\0\0", Some(5)),
            ("mov rax, 1", b"\x48\xc7\xc0\x01\0\0\0", Some(7)),
            ("mov r9, [rsp+8]", b"\x90\x90\x4c\x8b\x4c\x24\x08", Some(5)),
            ("mov rax, [rsp+16]", b"\x90\x90\x48\x8b\x44\x24\x10", Some(5)),
            ("mov [rsp+8], r11", b"\x90\x90\x4c\x89\x5c\x24\x08", Some(5)),
            ("mov eax, 2", b"\x90\x90\xb8\x02\0\0\0", None),
            ("mov rax, [rip+1]", b"\x48\x8b\x05\x01\0\0\0", None),
        ] {
            assert_eq!(movable(code, 1).map(<[u8]>::len), len, "{text}");
        }
    }
}
