//! The line that [`Program::print_calls`](crate::Program::print_calls) prints for a call.

use syscalls::{Errno, Sysno};

use crate::linux::memory::Memory;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result};

/// The most that is shown of a buffer or an argument, and of a list.
const BYTES_MAX: u64 = 64;
const ITEMS_MAX: u64 = 32;

/// The arguments of calls, one letter each. All other calls show six in hexadecimal.
///
/// | letter | argument |
/// |---|---|
/// | `d`, `n`, `o`, `x` | an `int`; a size or offset; a mode; flags or an address |
/// | `f`, `p` | the descriptor of a folder; a path |
/// | `i`, `r` | bytes whose number is the next argument; bytes whose number is the result |
/// | `l`, `v` | a list of strings; a list of `iovec`, whose length is the next argument |
const ARGUMENTS: &[(&str, &str)] = &[
    ("", "fork vfork getpid getppid gettid getuid geteuid getgid getegid setsid sched_yield sync"),
    ("d", "close dup exit exit_group fchdir fdatasync fsync"),
    ("dd", "dup2 kill listen shutdown flock setpgid"),
    ("dn", "ftruncate"),
    ("dnd", "lseek"),
    ("dx", "fstat fstatfs"),
    ("ddx", "fcntl dup3"),
    ("dxx", "ioctl"),
    ("dxxx", "wait4"),
    ("din", "write"),
    ("dinn", "pwrite64"),
    ("dinxxd", "sendto"),
    ("drn", "read"),
    ("drnn", "pread64"),
    ("drnxxx", "recvfrom"),
    ("dvd", "writev"),
    ("dvdn", "pwritev"),
    ("p", "chdir rmdir unlink"),
    ("pn", "truncate"),
    ("po", "access chmod creat mkdir"),
    ("px", "lstat stat statfs memfd_create utime utimes"),
    ("pp", "link rename symlink"),
    ("pdd", "chown lchown"),
    ("pxo", "open"),
    ("prn", "readlink"),
    ("plx", "execve"),
    ("ppxn", "getxattr lgetxattr"),
    ("pfp", "symlinkat"),
    ("fpo", "faccessat fchmodat mkdirat"),
    ("fpx", "unlinkat"),
    ("fpox", "faccessat2 mknodat"),
    ("fpxo", "openat"),
    ("fpxx", "newfstatat utimensat"),
    ("fpxxx", "statx"),
    ("fpddx", "fchownat"),
    ("fprn", "readlinkat"),
    ("fpfp", "renameat"),
    ("fpfpx", "linkat renameat2"),
    ("rn", "getcwd"),
    ("x", "brk"),
    ("xn", "munmap"),
    ("xnx", "madvise mprotect msync"),
    ("xnxxdn", "mmap"),
];

pub(crate) fn line(t: &Thread, number: u64, arguments: [u64; 6], answer: &Result) -> String {
    let (name, memory) = (super::name(number), &*t.process.memory);
    let known = ARGUMENTS.iter().find(|(_, names)| names.split(' ').any(|known| known == name));
    let shown = known.map_or("xxxxxx", |known| known.0).chars().enumerate().map(|(index, kind)| {
        let (value, next) = (arguments[index], arguments.get(index + 1).copied().unwrap_or(0));
        let text = match kind {
            'f' if value as i32 == libc::AT_FDCWD => Some("AT_FDCWD".to_owned()),
            'd' | 'f' => Some((value as i32).to_string()),
            'n' => Some(value.cast_signed().to_string()),
            'o' => Some(format!("0{:o}", value as u32)),
            'p' => memory.text(value).ok().map(|path| quoted(&path)),
            'i' => bytes(memory, value, next),
            'r' => answer.as_ref().ok().and_then(|len| bytes(memory, value, next.min(*len))),
            'l' => Some(list(u64::MAX, |index| {
                let text = memory.read(value.wrapping_add(8 * index)).ok()?;
                bytes(memory, text, memory.text(text).ok()?.len() as u64)
            })),
            'v' => Some(list(next, |index| {
                let [at, len] = memory.read(value.wrapping_add(16 * index)).ok()?;
                bytes(memory, at, len)
            })),
            _ => None,
        };
        text.unwrap_or_else(|| if value < 10 { value.to_string() } else { format!("{value:#x}") })
    });
    let is_address = [Sysno::mmap, Sysno::mremap, Sysno::brk, Sysno::shmat].map(|call| call as u64);
    let result = match answer {
        Ok(address) if is_address.contains(&number) => format!("{address:#x}"),
        Ok(result) => result.cast_signed().to_string(),
        Err(Error::Errno(error)) => format!("-1 {}", Errno::new(*error).name().unwrap_or("?")),
        Err(Error::Unsupported(_)) => "?".to_owned(),
    };
    format!("[{}] {name}({}) = {result}", t.id, shown.collect::<Vec<_>>().join(", "))
}

fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}

fn bytes(memory: &Memory, at: u64, len: u64) -> Option<String> {
    let text = memory.with(at, len.min(BYTES_MAX) as usize, quoted).ok()?;
    Some(if len > BYTES_MAX { text + "..." } else { text })
}

fn list(len: u64, item: impl FnMut(u64) -> Option<String>) -> String {
    let mut items: Vec<String> = (0..len.min(ITEMS_MAX + 1)).map_while(item).collect();
    if let Some(more) = items.get_mut(ITEMS_MAX as usize) {
        "...".clone_into(more);
    }
    format!("[{}]", items.join(", "))
}
