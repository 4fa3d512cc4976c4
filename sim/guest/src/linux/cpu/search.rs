//! Finds the instructions that need [`emulation`] in a file that is being loaded.
//!
//! Their bytes also occur within other instructions, and in tables that lie among the code. So a
//! place counts only if decoding arrives there: from the start of its function, if the file has
//! unwind tables for it, or else through a long stretch that holds only usual instructions.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::rc::Rc;

use addr2line::gimli::{self, UnwindSection as _};
use iced_x86::{Decoder, DecoderOptions, Instruction, Mnemonic, OpKind};
use libc::{Elf64_Ehdr, Elf64_Phdr};
use starling_world::fence;

use super::emulation;
use crate::linux::memory::Memory;
use crate::linux::memory::layouts::Plain;
use crate::linux::memory::placement::Wish;

/// The length of such a stretch. One in five instructions in random bytes is not usual.
const STRETCH_BYTES: usize = 384;

/// The least of it that lies before the place, so that decoding has fallen into step by then.
const LEAD_BYTES: usize = 64;

/// Offsets in a file, and the byte to put at each.
type Patches = Rc<[(u64, u8)]>;

/// Makes those instructions fault at `addresses`, which show `file` from `offset` on.
pub(crate) fn disarm(memory: &Memory, file: &File, offset: u64, addresses: Range<u64>) {
    thread_local!(static KNOWN: RefCell<BTreeMap<[u64; 2], Patches>> = RefCell::default());
    let Ok(status) = fence::lifted(|| file.metadata()) else { return };
    let search = || {
        let whole =
            memory.map(Wish::Anywhere, status.len(), libc::PROT_READ, Some((file, 0))).ok()?;
        let found = memory.with(whole, status.len() as usize, in_file);
        memory.unmap(whole, status.len()).and(found).ok()?
    };
    let patches = KNOWN.with_borrow_mut(|known| {
        Rc::clone(
            known
                .entry([status.dev(), status.ino()])
                .or_insert_with(|| search().unwrap_or_default()),
        )
    });
    for (at, byte) in &*patches {
        let at = addresses.start.wrapping_add(at.wrapping_sub(offset));
        if addresses.contains(&at) {
            memory.patch(at, &[*byte]).ok();
        }
    }
}

fn in_file(file: &[u8]) -> Option<Patches> {
    let header = Elf64_Ehdr::from_prefix(file).filter(|_| file.starts_with(b"\x7fELF\x02"))?;
    let segments = file.get(header.e_phoff as usize..)?.chunks(size_of::<Elf64_Phdr>());
    let segments: Vec<Elf64_Phdr> =
        segments.take(header.e_phnum.into()).filter_map(Plain::from_prefix).collect();
    let mut patches = Vec::new();
    for part in segments
        .iter()
        .filter(|part| part.p_type == libc::PT_LOAD && part.p_flags & libc::PF_X != 0)
    {
        let code = file.get(part.p_offset as usize..)?.get(..part.p_filesz as usize)?;
        let function = |at: usize| {
            let start = function_of(file, &segments, part.p_vaddr.checked_add(at as u64)?)?;
            Some(start.checked_sub(part.p_vaddr)? as usize)
        };
        patches.extend(in_code(code, function).map(|(at, byte)| (part.p_offset + at as u64, byte)));
    }
    Some(patches.into())
}

/// `function` gives the start of the function that has a place.
fn in_code(
    code: &[u8],
    function: impl Fn(usize) -> Option<usize>,
) -> impl Iterator<Item = (usize, u8)> {
    // The rarest byte of each instruction, and its distance from the `0F`.
    let of_counter = [(0x31, 1), (0xf9, 2)].into_iter().filter(|_| !super::can_trap_counter());
    let rare = [(0xa2, 1), (0xc7, 1), (0xd0, 2)].into_iter().chain(of_counter);
    let places = rare.flat_map(|(byte, distance)| {
        places_of(code, byte).filter_map(move |at| at.checked_sub(distance))
    });
    places.filter_map(move |at| {
        let [0x0f, opcode, next, ..] = code[at..] else { return None };
        let byte = emulation::replacement(opcode, next)?;
        let is_real = match function(at) {
            Some(start) => arrives(code, start..at + 1, at, |one| !one.is_invalid()),
            None => [STRETCH_BYTES - 16, STRETCH_BYTES / 2, LEAD_BYTES].into_iter().any(|lead| {
                let mut starts = (lead..lead + 8).map(|lead| at.saturating_sub(lead));
                starts.any(|start| {
                    arrives(code, start..code.len().min(start + STRETCH_BYTES), at, is_usual)
                })
            }),
        };
        is_real.then_some((at + 1, byte))
    })
}

/// It uses libc, which is fast also in a build without optimization.
pub(super) fn places_of(code: &[u8], byte: u8) -> impl Iterator<Item = usize> {
    let next = move |from: usize| {
        let rest = &code[from..];
        // SAFETY: it reads only `rest`.
        let found = unsafe { libc::memchr(rest.as_ptr().cast(), byte.into(), rest.len()) };
        (!found.is_null()).then(|| found.addr() - code.as_ptr().addr())
    };
    std::iter::successors(next(0), move |at| next(at + 1))
}

/// True if all instructions in `stretch` are fine, and one has its opcode at `at`.
fn arrives(
    code: &[u8],
    stretch: Range<usize>,
    at: usize,
    is_fine: fn(&Instruction) -> bool,
) -> bool {
    let decoder =
        Decoder::with_ip(64, &code[stretch.start..], stretch.start as u64, DecoderOptions::NONE);
    let mut all = decoder.into_iter().take_while(|one| one.ip() < stretch.end as u64);
    all.all(|one| {
        use Mnemonic::{Cpuid, Rdpid, Rdrand, Rdseed, Rdtsc, Rdtscp, Xgetbv};
        match (one.ip()..one.next_ip()).contains(&(at as u64)) {
            true => [Cpuid, Rdrand, Rdseed, Rdpid, Rdtsc, Rdtscp, Xgetbv].contains(&one.mnemonic()),
            false => is_fine(&one),
        }
    })
}

/// False for what compilers do not emit. Zeros and small numbers decode as arithmetic on bytes.
pub(super) fn is_usual(one: &Instruction) -> bool {
    use Mnemonic::{Cmc, Enter, Hlt, Int1, Iretd, Lahf, Loope, Loopne, Retf, Sahf, Xlatb};
    let is_zeros = one.code() == iced_x86::Code::Add_rm8_r8 && one.op0_kind() == OpKind::Memory;
    let is_odd =
        [Cmc, Enter, Int1, Iretd, Lahf, Loope, Loopne, Retf, Sahf, Xlatb].contains(&one.mnemonic());
    !(one.is_invalid() || one.is_privileged() && one.mnemonic() != Hlt || is_zeros || is_odd)
}

/// The start of the function that has `address`, by the unwind tables.
fn function_of(file: &[u8], segments: &[Elf64_Phdr], address: u64) -> Option<u64> {
    let from = |at: u64| {
        let part = segments.iter().find(|part| {
            part.p_type == libc::PT_LOAD && at.wrapping_sub(part.p_vaddr) < part.p_filesz
        })?;
        file.get(part.p_offset.checked_add(at.wrapping_sub(part.p_vaddr))? as usize..)
    };
    let index_at = segments.iter().find(|part| part.p_type == libc::PT_GNU_EH_FRAME)?.p_vaddr;
    let bases = gimli::BaseAddresses::default().set_eh_frame_hdr(index_at);
    let index =
        gimli::EhFrameHdr::new(from(index_at)?, gimli::NativeEndian).parse(&bases, 8).ok()?;
    let table_at = index.eh_frame_ptr().direct().ok()?;
    let (table, bases) =
        (gimli::EhFrame::new(from(table_at)?, gimli::NativeEndian), bases.set_eh_frame(table_at));
    let entry =
        index.table()?.fde_for_address(&table, &bases, address, gimli::EhFrame::cie_from_offset);
    Some(entry.ok()?.initial_address())
}

#[cfg(test)]
mod tests {
    use rand::{Rng as _, SeedableRng as _};

    use super::*;

    #[test]
    fn instructions_are_found_but_not_their_bytes_in_an_operand() {
        // mov eax, 0xa20f; cpuid; rdrand rax; cmpxchg8b [rax]; xgetbv.
        let own = b"\xb8\x0f\xa2\0\0\x0f\xa2\x48\x0f\xc7\xf0\x0f\xc7\x08\x0f\x01\xd0";
        let code = [&[0x90; 500][..], own, &[0xcc; 500]].concat();
        for function in [Some(500), None] {
            let found: Vec<_> = in_code(&code, |_| function).collect();
            assert_eq!(found, [(506, 0xaa), (509, 0xff), (515, 0xff)]);
        }
    }

    #[test]
    fn tables_among_the_code_stay_as_they_are() {
        let mut random = vec![0; 2 << 20];
        starling_world::rng::Rng::seed_from_u64(1).fill_bytes(&mut random);
        random.chunks_mut(512).skip(1).for_each(|part| part[..2].copy_from_slice(b"\x0f\xa2"));
        let counting = (0..1u32 << 17).flat_map(u32::to_le_bytes).collect();
        let short = (0..u16::MAX).flat_map(u16::to_le_bytes).collect();
        for table in [random, counting, short] {
            assert_eq!(in_code(&table, |_| None).count(), 0);
        }
    }
}
