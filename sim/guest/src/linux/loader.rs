//! Starts a program as `execve` does: maps the executable and its dynamic linker, and fills the
//! stack. The dynamic linker then loads the libraries by system calls.

use std::fs::File;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use libc::{Elf64_Ehdr, Elf64_Phdr, PROT_NONE, PROT_READ, PROT_WRITE};
use rand::RngCore as _;
use starling_world::fence;

use super::calls::system::USER;
use super::cpu::{self, Context};
use super::memory::{Memory, PAGE, pages};
use super::process::Process;
use super::{Error, Result, unsupported};
use crate::program::Code;

pub(super) const STACK_BYTES: u64 = 8 << 20;

/// The top of the stack, for arguments and environment. Its size is fixed, so that the addresses
/// of the program's variables do not depend on them.
const TEXT_BYTES: u64 = 256 << 10;

/// An ELF file in memory.
struct Image {
    start: u64,
    header: Elf64_Ehdr,
    segments: Vec<Elf64_Phdr>,
}

/// The header and the segments of the ELF file whose first bytes are at `start`.
pub(super) fn headers(memory: &Memory, start: u64) -> Result<(Elf64_Ehdr, Vec<Elf64_Phdr>)> {
    let header: Elf64_Ehdr = memory.read(start)?;
    if header.e_ident[..5] != *b"\x7fELF\x02" || header.e_machine != cpu::MACHINE {
        return unsupported(format!("it is no ELF executable for {}", cpu::NAME));
    }
    let first = start.saturating_add(header.e_phoff);
    let segment = |index| memory.read(first.saturating_add(index * size_of::<Elf64_Phdr>() as u64));
    Ok((header, (0..u64::from(header.e_phnum)).map(segment).collect::<Result<_>>()?))
}

/// Loads the program of `process`, and returns its first thread. The error is a sentence.
pub(super) fn load(process: &Process) -> std::result::Result<Box<Context>, String> {
    start(process).map_err(|error| match error {
        Error::Errno(number) => std::io::Error::from_raw_os_error(number).to_string(),
        Error::Unsupported(why) => why,
    })
}

fn start(process: &Process) -> Result<Box<Context>> {
    let program = map(process, &process.executable)?;
    let segment = |kind| program.segments.iter().find(|segment| segment.p_type == kind);
    let linker = segment(libc::PT_INTERP).map(|name| {
        let path = process.memory.text(program.start + name.p_vaddr)?;
        map(process, Path::new(std::ffi::OsStr::from_bytes(&path)))
    });
    let linker = linker.transpose()?;
    let mut entries = match &process.program.code {
        Code::Function(_) if linker.is_none() => return unsupported("it is linked statically"),
        Code::Function(function) => function.entries(program.start).to_vec(),
        Code::Executable(_) => vec![[libc::AT_ENTRY, program.start + program.header.e_entry]],
    };
    let [capabilities, more_capabilities] = cpu::hardware_capabilities();
    let headers = segment(libc::PT_PHDR).map_or(program.header.e_phoff, |own| own.p_vaddr);
    entries.extend([
        [libc::AT_PHDR, program.start + headers],
        [libc::AT_PHENT, size_of::<Elf64_Phdr>() as u64],
        [libc::AT_PHNUM, program.header.e_phnum.into()],
        [libc::AT_BASE, linker.as_ref().map_or(0, |linker| linker.start)],
        [libc::AT_PAGESZ, PAGE],
        [libc::AT_CLKTCK, 100],
        [libc::AT_HWCAP, capabilities],
        [libc::AT_HWCAP2, more_capabilities],
        [libc::AT_SECURE, 0],
    ]);
    entries.extend([libc::AT_UID, libc::AT_EUID, libc::AT_GID, libc::AT_EGID].map(|id| [id, USER]));
    let first = linker.as_ref().unwrap_or(&program);
    Ok(Context::new(first.start + first.header.e_entry, stack(process, entries)?))
}

fn map(process: &Process, path: &Path) -> Result<Image> {
    let memory = &process.memory;
    let (file, len) = fence::lifted(|| {
        File::open(path)
            .and_then(|file| Ok((file.metadata()?.len(), file)))
            .map(|(len, file)| (file, len))
    })?;
    if len < size_of::<Elf64_Ehdr>() as u64 {
        return unsupported(format!("it is no ELF executable for {}", cpu::NAME));
    }
    let whole = memory.map(None, len, PROT_READ, Some((&file, 0)))?;
    let (header, segments) = headers(memory, whole)?;
    memory.unmap(whole, len)?;
    if header.e_type != libc::ET_DYN {
        return unsupported("it is not position-independent: link it with -pie");
    }
    let loaded = || segments.iter().filter(|segment| segment.p_type == libc::PT_LOAD);
    if loaded().any(|part| {
        part.p_offset.saturating_add(part.p_filesz) > len || part.p_filesz > part.p_memsz
    }) {
        return unsupported("the file is cut short or damaged");
    }
    let size = loaded().map(|part| part.p_vaddr.saturating_add(part.p_memsz)).max().unwrap_or(0);
    let start = memory.map(None, size, PROT_NONE, None)?;
    for part in loaded() {
        let rights =
            [(libc::PF_R, PROT_READ), (libc::PF_W, PROT_WRITE), (libc::PF_X, libc::PROT_EXEC)];
        let rights =
            rights.iter().filter(|right| part.p_flags & right.0 != 0).map(|right| right.1).sum();
        let (at, skipped) = (start + part.p_vaddr, part.p_vaddr % PAGE);
        memory.map(Some(at - skipped), (skipped + part.p_memsz).max(1), rights, None)?;
        if part.p_filesz > 0 {
            let source = Some((&file, part.p_offset.saturating_sub(skipped)));
            memory.map(Some(at - skipped), skipped + part.p_filesz, rights, source)?;
        }
        let end = at + part.p_filesz;
        if part.p_memsz > part.p_filesz {
            memory.force(end, &vec![0; (pages(end) - end) as usize])?;
        }
    }
    process.note_image(start, size, path);
    Ok(Image { start, header, segments })
}

/// Makes the stack, and returns its pointer.
fn stack(process: &Process, mut entries: Vec<[u64; 2]>) -> Result {
    let (memory, program) = (&process.memory, &process.program);
    let guard = memory.map(None, PAGE * 64 + STACK_BYTES, PROT_NONE, None)?;
    memory.protect(guard + PAGE * 64, STACK_BYTES, PROT_READ | PROT_WRITE)?;
    let top = guard + PAGE * 64 + STACK_BYTES;
    let mut texts = vec![0; 16];
    process.rng.borrow_mut().fill_bytes(&mut texts);
    let mut put = |text: &str| {
        let at = top - TEXT_BYTES + texts.len() as u64;
        texts.extend(text.bytes().chain([0]));
        at
    };
    let name = match &program.code {
        Code::Executable(path) => path.file_name().unwrap_or_default().to_string_lossy(),
        Code::Function(_) => process.name.as_str().into(),
    };
    let mut words = vec![program.arguments.len() as u64 + 1, put(&name)];
    entries.extend([[libc::AT_RANDOM, top - TEXT_BYTES], [libc::AT_EXECFN, words[1]], [0, 0]]);
    words.extend(program.arguments.iter().map(|argument| put(argument)).chain([0]));
    let mut environment = program.environment.clone();
    environment.entry("HOME".to_owned()).or_insert_with(|| "/data".to_owned());
    environment.entry("HOSTNAME".to_owned()).or_insert_with(|| process.name.clone());
    words
        .extend(environment.iter().map(|(name, value)| put(&format!("{name}={value}"))).chain([0]));
    words.extend(entries.into_iter().flatten());
    if texts.len() as u64 > TEXT_BYTES {
        return unsupported(format!("its arguments and variables exceed {TEXT_BYTES} bytes"));
    }
    memory.write_bytes(top - TEXT_BYTES, &texts)?;
    let pointer = (top - TEXT_BYTES - 8 * words.len() as u64) & !15;
    memory.write_bytes(
        pointer,
        &words.iter().flat_map(|word| word.to_ne_bytes()).collect::<Vec<_>>(),
    )?;
    Ok(pointer)
}
