//! Starts a program as `execve` does: maps the executable and its dynamic linker, and fills the
//! stack. The dynamic linker then loads the libraries by system calls.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use libc::{Elf64_Ehdr, Elf64_Phdr, PROT_EXEC, PROT_NONE, PROT_READ, PROT_WRITE};
use rand::Rng as _;
use starling_world::fence;

use super::credentials::Credentials;
use super::executable::{self, Command};
use super::limits;
use super::process::Process;
use crate::linux::cpu::{self, Context, STUBS_BYTES};
use crate::linux::memory::placement::Wish;
use crate::linux::memory::{Memory, PAGE, pages};
use crate::linux::{Result, require, unsupported};

pub(super) const STACK_BYTES: u64 = 8 << 20;
const STACK_ROOM: u64 = 1 << 30;

pub(super) const MUSL: &str = "ld-musl-x86_64.so.1";

/// The top of the stack, for arguments and environment. It has this size unless they need more, so
/// that the addresses of the program's variables do not depend on them.
const TEXT_BYTES: u64 = 256 << 10;

/// The most that arguments and environment can take. Linux allows a quarter of the stack too.
pub(crate) const TEXT_BYTES_MAX: u64 = STACK_BYTES / 4;

/// An ELF file in memory.
struct Image {
    /// What is added to the addresses in the file.
    shift: u64,
    end: u64,
    header: Elf64_Ehdr,
    segments: Vec<Elf64_Phdr>,
}

/// The header and the segments of the ELF file whose first bytes are at `start`.
pub(crate) fn headers(memory: &Memory, start: u64) -> Result<(Elf64_Ehdr, Vec<Elf64_Phdr>)> {
    let header: Elf64_Ehdr = memory.read(start)?;
    if header.e_ident[..5] != *b"\x7fELF\x02" || header.e_machine != cpu::MACHINE {
        return unsupported(format!("it is no ELF executable for {}", cpu::NAME));
    }
    let first = start.saturating_add(header.e_phoff);
    let segment = |index| memory.read(first.saturating_add(index * size_of::<Elf64_Phdr>() as u64));
    Ok((header, (0..u64::from(header.e_phnum)).map(segment).collect::<Result<_>>()?))
}

/// Loads `file`, the executable of `process`, and returns its first thread.
pub(crate) fn load(
    process: &Process,
    file: &File,
    command: &Command,
    credentials: &Credentials,
) -> Result<Box<Context>> {
    add_stubs(process, Wish::Anywhere)?;
    let program = map(process, file, &process.executable)?;
    let segment = |kind| program.segments.iter().find(|segment| segment.p_type == kind);
    process.state.linker.take();
    let linker = segment(libc::PT_INTERP).map(|name| {
        let path = process.memory.text(program.shift.wrapping_add(name.p_vaddr))?;
        let found = executable::open(process, &path)?;
        map(process, &found.file, &found.path).inspect(|linker| {
            // The linker of musl is also its libc, and has no cache that depends on the host.
            if !path.ends_with(MUSL.as_bytes()) {
                process.state.linker.set((linker.shift, linker.end));
            }
        })
    });
    let linker = linker.transpose()?;
    let entry = |image: &Image| image.shift.wrapping_add(image.header.e_entry);
    // The headers are in the first segment, which maps the file from its start.
    let first =
        segment(libc::PT_LOAD).map_or(0, |first| first.p_vaddr.wrapping_sub(first.p_offset));
    let mut entries = match command.function {
        Some(_) if linker.is_none() => return unsupported("it is linked statically"),
        Some(function) => function.entries(program.shift.wrapping_add(first)).to_vec(),
        None => vec![[libc::AT_ENTRY, entry(&program)]],
    };
    let [capabilities, more_capabilities] = cpu::hardware_capabilities();
    let headers = segment(libc::PT_PHDR)
        .map_or(first.wrapping_add(program.header.e_phoff), |own| own.p_vaddr);
    entries.extend([
        [libc::AT_PHDR, program.shift.wrapping_add(headers)],
        [libc::AT_PHENT, size_of::<Elf64_Phdr>() as u64],
        [libc::AT_PHNUM, program.header.e_phnum.into()],
        [libc::AT_BASE, linker.as_ref().map_or(0, |linker| linker.shift)],
        [libc::AT_PAGESZ, PAGE],
        [libc::AT_CLKTCK, 100],
        [libc::AT_HWCAP, capabilities],
        [libc::AT_HWCAP2, more_capabilities],
        [libc::AT_SECURE, credentials.ids.iter().any(|ids| ids.real != ids.effective).into()],
    ]);
    let ids = credentials.ids.iter().flat_map(|ids| [ids.real, ids.effective]);
    entries.extend((libc::AT_UID..=libc::AT_EGID).zip(ids).map(|(kind, id)| [kind, id.into()]));
    let vdso = process.memory.map(Wish::Anywhere, PAGE, PROT_READ | PROT_EXEC, None)?;
    process.memory.force(vdso, &cpu::vdso())?;
    entries.push([libc::AT_SYSINFO_EHDR, vdso]);
    let first = entry(linker.as_ref().unwrap_or(&program));
    Ok(Context::new(first, stack(process, command, entries)?))
}

fn add_stubs(process: &Process, at: Wish) -> Result<()> {
    let start = process.memory.map(at, STUBS_BYTES, PROT_READ | PROT_EXEC, None)?;
    process.stubs.borrow_mut().push(start);
    Ok(())
}

fn map(process: &Process, file: &File, path: &Path) -> Result<Image> {
    let status = fence::lifted(|| file.metadata())?;
    let (memory, len) = (&process.memory, status.len());
    if len < size_of::<Elf64_Ehdr>() as u64 {
        return unsupported(format!("it is no ELF executable for {}", cpu::NAME));
    }
    let whole = memory.map(Wish::Anywhere, len, PROT_READ, Some((file, 0)))?;
    let (header, segments) = headers(memory, whole)?;
    memory.unmap(whole, len)?;
    if ![libc::ET_DYN, libc::ET_EXEC].contains(&header.e_type) {
        return unsupported("it is an ELF file, but no executable");
    }
    let loaded = || segments.iter().filter(|segment| segment.p_type == libc::PT_LOAD);
    if loaded().any(|part| {
        part.p_offset.saturating_add(part.p_filesz) > len || part.p_filesz > part.p_memsz
    }) {
        return unsupported("the file is cut short or damaged");
    }
    let low = loaded().map(|part| part.p_vaddr & !(PAGE - 1)).min().unwrap_or(0);
    let high = loaded().map(|part| pages(part.p_vaddr.saturating_add(part.p_memsz))).max();
    let size = high.unwrap_or(0) - low;
    let start = if header.e_type == libc::ET_DYN {
        memory.map(Wish::Anywhere, size, PROT_NONE, None)?
    } else {
        add_stubs(process, Wish::Fixed(low + size))?;
        low
    };
    let shift = start.wrapping_sub(low);
    for part in loaded() {
        let rights = [(libc::PF_R, PROT_READ), (libc::PF_W, PROT_WRITE), (libc::PF_X, PROT_EXEC)];
        let rights: i32 =
            rights.iter().filter(|right| part.p_flags & right.0 != 0).map(|right| right.1).sum();
        let (at, skipped) = (shift.wrapping_add(part.p_vaddr), part.p_vaddr % PAGE);
        memory.map(Wish::Fixed(at - skipped), (skipped + part.p_memsz).max(1), rights, None)?;
        if header.e_type == libc::ET_EXEC && rights & PROT_WRITE != 0 {
            // As one mapping with the zeros behind it, the data is quicker to take turns on.
            let mut data = vec![0; part.p_filesz as usize];
            file.read_exact_at(&mut data, part.p_offset)?;
            memory.write_bytes(at, &data)?;
        } else if part.p_filesz > 0 {
            let source = Some((file, part.p_offset.saturating_sub(skipped)));
            memory.map(Wish::Fixed(at - skipped), skipped + part.p_filesz, rights, source)?;
        }
        let end = at + part.p_filesz;
        if rights & PROT_EXEC != 0 {
            cpu::disarm(memory, file, part.p_offset, at..end);
        }
        if part.p_memsz > part.p_filesz {
            memory.force(end, &vec![0; (pages(end) - end) as usize])?;
        }
    }
    // A copy from the simulated disk has no name.
    if header.e_type == libc::ET_EXEC && status.nlink() > 0 {
        memory.share(low..low + size + STUBS_BYTES, [status.dev(), status.ino()]);
    }
    process.note_image(start, size, path);
    Ok(Image { shift, end: start + size, header, segments })
}

/// The addresses into which the stack of the first thread can grow.
pub(super) fn stack_addresses(memory: &Memory) -> Range<u64> {
    memory.stack.get() + 1 - STACK_ROOM..memory.stack.get() + 1
}

/// Gives that stack the size of `RLIMIT_STACK`, if that is more than it has.
pub(super) fn grow_stack(process: &Process) -> Result<()> {
    let len =
        pages(limits::soft(process, libc::RLIMIT_STACK).clamp(STACK_BYTES, STACK_ROOM - (1 << 20)));
    process.memory.protect(stack_addresses(&process.memory).end - len, len, PROT_READ | PROT_WRITE)
}

/// Makes the stack, and returns its pointer.
fn stack(process: &Process, command: &Command, mut entries: Vec<[u64; 2]>) -> Result {
    let memory = &process.memory;
    // At the end of the range its room keeps no library from the stubs.
    let top = memory.map(
        Wish::Fixed(memory.heap_end() - PAGE - STACK_ROOM),
        STACK_ROOM,
        PROT_NONE,
        None,
    )? + STACK_ROOM;
    memory.stack.set(top - 1);
    grow_stack(process)?;
    let mut texts = vec![0; 16];
    process.rng.borrow_mut().fill_bytes(&mut texts);
    let all = || command.arguments.iter().chain(&command.environment).chain([&command.path]);
    let needed = 16 + all().map(|text| text.len() as u64 + 1).sum::<u64>();
    require(needed + 8 * all().count() as u64 <= TEXT_BYTES_MAX, libc::E2BIG)?;
    let start = top - pages(needed).max(TEXT_BYTES);
    let mut put = |text: &Vec<u8>| {
        let at = start + texts.len() as u64;
        texts.extend(text.iter().chain(&[0]));
        at
    };
    let mut words = vec![command.arguments.len() as u64];
    words.extend(command.arguments.iter().map(&mut put).chain([0]));
    words.extend(command.environment.iter().map(&mut put).chain([0]));
    entries.extend([[libc::AT_RANDOM, start], [libc::AT_EXECFN, put(&command.path)], [0, 0]]);
    words.extend(entries.into_iter().flatten());
    memory.write_bytes(start, &texts)?;
    let pointer = (start - 8 * words.len() as u64) & !15;
    memory.write_bytes(
        pointer,
        &words.iter().flat_map(|word| word.to_ne_bytes()).collect::<Vec<_>>(),
    )?;
    Ok(pointer)
}
