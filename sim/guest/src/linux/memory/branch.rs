//! Gives a forked simulator its own copy of what `fork` leaves shared with the parent.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use libc::{MAP_PRIVATE, MAP_SHARED, PROT_EXEC, PROT_READ, PROT_WRITE};
use starling_world::fence;

use super::{PAGE, real, shared};

thread_local! {
    pub(super) static PAGEMAP: RefCell<Option<File>> = own("pagemap").into();
    pub(crate) static SIZES: RefCell<Option<File>> = own("statm").into();
}

fn own(name: &str) -> Option<File> {
    fence::lifted(|| File::open(format!("/proc/self/{name}")).ok())
}

/// For the child, before any guest runs.
pub(crate) fn unshare() -> io::Result<()> {
    PAGEMAP.set(own("pagemap"));
    SIZES.set(own("statm"));
    let mut copies = BTreeMap::new();
    for file in shared::mutable() {
        let (inode, copy) = (file.metadata()?.ino(), sparse_copy(&file)?);
        // SAFETY: both descriptors are open, and `file` keeps its number.
        if unsafe { libc::dup3(copy.as_raw_fd(), file.as_raw_fd(), libc::O_CLOEXEC) } < 0 {
            return Err(io::Error::last_os_error());
        }
        copies.insert(inode, file);
    }
    let maps = std::fs::read("/proc/self/maps")?;
    for line in String::from_utf8_lossy(&maps).lines().filter(|line| line.contains(" /memfd:")) {
        let area =
            Area::parse(line).ok_or_else(|| io::Error::other(format!("odd mapping {line}")))?;
        if let Some(file) = copies.get(&area.inode) {
            area.move_to(file);
        }
    }
    Ok(())
}

fn sparse_copy(file: &File) -> io::Result<File> {
    let (copy, mut chunk, mut end) = (shared::unnamed(&[])?, vec![0; 256 << 10], 0);
    copy.set_len(file.metadata()?.len())?;
    // SAFETY: the call takes no pointer. Nothing else uses the file's position.
    let seek = |from: u64, what| unsafe { libc::lseek(file.as_raw_fd(), from as i64, what) };
    while let Ok(start) = u64::try_from(seek(end, libc::SEEK_DATA)) {
        end =
            u64::try_from(seek(start, libc::SEEK_HOLE)).map_err(|_| io::Error::last_os_error())?;
        for at in (start..end).step_by(chunk.len()) {
            let len = chunk.len().min((end - at) as usize);
            file.read_exact_at(&mut chunk[..len], at)?;
            copy.write_all_at(&chunk[..len], at)?;
        }
    }
    Ok(copy)
}

/// A mapping of the real kernel.
struct Area {
    start: u64,
    len: u64,
    protection: i32,
    is_shared: bool,
    offset: u64,
    inode: u64,
}

impl Area {
    /// Reads a line of proc_pid_maps(5).
    fn parse(line: &str) -> Option<Self> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [range, rights, offset, _, inode, ..] = words[..] else { return None };
        let (hex, (start, end)) =
            (|text| u64::from_str_radix(text, 16).ok(), range.split_once('-')?);
        let bits = [('r', PROT_READ), ('w', PROT_WRITE), ('x', PROT_EXEC)].into_iter();
        Some(Self {
            start: hex(start)?,
            len: hex(end)? - hex(start)?,
            protection: bits
                .filter(|(letter, _)| rights.contains(*letter))
                .map(|(_, bit)| bit)
                .sum(),
            is_shared: rights.contains('s'),
            offset: hex(offset)?,
            inode: inode.parse().ok()?,
        })
    }

    /// Maps `file` in its place. A private mapping keeps the pages that the guest has stored to.
    fn move_to(&self, file: &File) {
        let Self { start, len, protection, is_shared, offset, .. } = *self;
        if is_shared {
            return real::map(start, len, protection, MAP_SHARED, Some((file, offset)));
        }
        real::protect(start, len, PROT_READ);
        let pages = real::touched(start, len, false)
            .into_iter()
            .map(|at| (start + at) as *mut [u8; PAGE as usize]);
        // SAFETY: the pages are readable, and no guest runs meanwhile.
        let kept: Vec<_> = pages.map(|page| (page, unsafe { page.read() })).collect();
        real::map(start, len, PROT_READ | PROT_WRITE, MAP_PRIVATE, Some((file, offset)));
        // SAFETY: they are writable now, and the file is as long as before.
        kept.into_iter().for_each(|(page, bytes)| unsafe { page.write(bytes) });
        real::protect(start, len, protection);
    }
}
