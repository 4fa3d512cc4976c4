//! A vDSO whose functions make their system calls, in a shape that can be patched.
//!
//! Without one, older versions of Go take the wall clock for the monotonic one. Their timers then
//! stop when the clock steps back.

/// Those of Linux. Some libraries abort if a vDSO lacks one.
const FUNCTIONS: [(&str, i64); 5] = [
    ("clock_gettime", libc::SYS_clock_gettime),
    ("clock_getres", libc::SYS_clock_getres),
    ("gettimeofday", libc::SYS_gettimeofday),
    ("time", libc::SYS_time),
    ("getcpu", libc::SYS_getcpu),
];

/// Where its parts are.
const DYNAMIC: u64 = 0xc0;
const HASH: u64 = 0x180;
const SYMBOLS: u64 = 0x1c0;
const NAMES: u64 = 0x280;
const VERSIONS: u64 = 0x380;
const CODE: u64 = 0x400;
const END: u64 = 0x480;

/// The ELF image.
pub(crate) fn vdso() -> Vec<u8> {
    let mut image = vec![0; END as usize];
    let mut put =
        |at: u64, bytes: &[u8]| image[at as usize..][..bytes.len()].copy_from_slice(bytes);
    let words = |all: &[u64]| all.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
    let segment = |kind: u32, rights: u32, at: u64, len: u64| {
        words(&[u64::from(kind) | u64::from(rights) << 32, at, at, at, len, len, 8])
    };
    put(0, b"\x7fELF\x02\x01\x01");
    // The type, machine and version, and then two program headers of 56 bytes at offset 64.
    let kind = u64::from(libc::ET_DYN) | u64::from(super::MACHINE) << 16 | 1 << 32;
    put(16, &words(&[kind, 0, 64, 0, 64 << 32 | 56 << 48, 2]));
    put(64, &segment(libc::PT_LOAD, libc::PF_R | libc::PF_X, 0, END));
    put(120, &segment(libc::PT_DYNAMIC, libc::PF_R, DYNAMIC, HASH - DYNAMIC));
    // DT_HASH, DT_STRTAB, DT_SYMTAB, DT_STRSZ, DT_SYMENT and DT_SONAME.
    put(DYNAMIC, &words(&[4, HASH, 5, NAMES, 6, SYMBOLS, 10, VERSIONS - NAMES, 11, 24, 14, 1]));
    // DT_VERDEF, DT_VERDEFNUM and DT_VERSYM.
    put(DYNAMIC + 96, &words(&[0x6fff_fffc, VERSIONS, 0x6fff_fffd, 2, 0x6fff_fff0, VERSIONS + 64]));
    // Version 1 is the file itself, and 2 that of the symbols. Each has its name, and its hash.
    put(NAMES, b"\0linux-vdso.so.1\0LINUX_2.6");
    put(VERSIONS, &words(&[0x0001_0001_0001_0001, 0xdee_bfa1 | 20 << 32, 32 | 1 << 32]));
    put(VERSIONS + 32, &words(&[0x0001_0002_0000_0001, 0x3ae_75f6 | 20 << 32, 17 << 32]));
    // The only bucket has the last symbol, and each leads to the one before it.
    let last = FUNCTIONS.len() as u64;
    put(HASH, &words(&[1 | (last + 1) << 32, last]));
    for (index, (name, call)) in (1..).zip(FUNCTIONS) {
        let (text, code) = (32 * index, CODE + 16 * index);
        put(HASH + 12 + 4 * index, &[index as u8 - 1]);
        put(VERSIONS + 64 + 2 * index, &[2]);
        put(NAMES + text, format!("__vdso_{name}").as_bytes());
        // A global function in section 1.
        put(SYMBOLS + 24 * index, &words(&[text | 0x12 << 32 | 1 << 48, code, 8]));
        // mov eax, call; syscall; ret
        put(code, &[0xb8, call as u8, (call >> 8) as u8, 0, 0, 0x0f, 0x05, 0xc3]);
    }
    image
}
