//! The calls to the real kernel for the pages of guests. One that fails ends the run.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;

use super::{PAGE, branch, pages};
use crate::linux::give_up;

fn checked(has_failed: bool) -> io::Result<()> {
    if has_failed { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// A guest must not see a limit of the real machine.
pub(super) fn must<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| {
        give_up(format!(
            "the real machine has no room for the memory of the guests: {error}. Raise \
             `vm.max_map_count` or `ulimit -v`."
        ))
    })
}

/// Maps zeros, or a file from an offset on, to free addresses.
pub(super) fn map(at: u64, len: u64, protection: i32, flags: i32, file: Option<(&File, u64)>) {
    let (flags, descriptor, offset) = match file {
        Some((file, offset)) => (flags, file.as_raw_fd(), offset),
        None => (flags | libc::MAP_ANONYMOUS, -1, 0),
    };
    let flags = flags | libc::MAP_NORESERVE | libc::MAP_FIXED;
    // SAFETY: the addresses are for guests, and no mapping has them.
    let at =
        unsafe { libc::mmap(at as _, len as usize, protection, flags, descriptor, offset as _) };
    must_allow(checked(at == libc::MAP_FAILED), protection, file.map(|(file, _)| file));
}

/// Like [`must`], for a call that asks for `protection`.
fn must_allow(result: io::Result<()>, protection: i32, file: Option<&File>) {
    if let Err(error) = &result
        && error.kind() == io::ErrorKind::PermissionDenied
        && protection & libc::PROT_EXEC != 0
    {
        let link = file.map(|file| format!("/proc/self/fd/{}", file.as_raw_fd()));
        let path = link.and_then(|link| std::fs::read_link(link).ok());
        give_up(format!(
            "the real machine does not let {} run: {error}. The usual cause is a mount with \
             `noexec`. Use another folder. For images, name one in STARLING_CACHE.",
            path.map_or("code of a guest".to_owned(), |path| format!("{path:?}"))
        ));
    }
    must(result);
}

pub(super) fn protect(at: u64, len: u64, protection: i32) {
    // SAFETY: callers pass pages of a guest, to which no reference exists.
    let result = checked(unsafe { libc::mprotect(at as _, len as usize, protection) } != 0);
    must_allow(result, protection, None);
}

/// Moves pages to free addresses.
pub(super) fn relocate(from: u64, len: u64, to: u64) -> io::Result<()> {
    in_parts(0, len, &mut |skipped, len| {
        let (flags, len) = (libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED, len as usize);
        // SAFETY: both ends are for guests, and no reference to them exists.
        let moved = unsafe { libc::mremap((from + skipped) as _, len, len, flags, to + skipped) };
        checked(moved == libc::MAP_FAILED)
    })
}

/// The kernel may keep one mapping as several, and most kernels refuse to move more than one in a
/// call. So what fails is tried in halves.
fn in_parts(
    skipped: u64,
    len: u64,
    step: &mut impl FnMut(u64, u64) -> io::Result<()>,
) -> io::Result<()> {
    match step(skipped, len) {
        Err(error) if error.raw_os_error() == Some(libc::EFAULT) && len > PAGE => {
            let half = pages(len / 2);
            in_parts(skipped, half, step).and_then(|()| in_parts(skipped + half, len - half, step))
        }
        result => result,
    }
}

/// The offsets of the pages that the guest may have stored to.
pub(super) fn touched(at: u64, len: u64, is_shared: bool) -> Vec<u64> {
    /// The bits of a page that is in memory or in swap space, as proc_pid_pagemap(5) has them.
    const IS_THERE: u64 = 3 << 62;
    const IS_OF_FILE: u64 = 1 << 61;
    const STEP_BYTES: u64 = 32 << 20;

    let mut offsets = Vec::new();
    for first in (0..len).step_by(STEP_BYTES as usize) {
        let mut entries = vec![0; (STEP_BYTES.min(len - first) / PAGE * 8) as usize];
        let read = |file: &File| file.read_exact_at(&mut entries, (at + first) / PAGE * 8).ok();
        if branch::PAGEMAP.with_borrow(|file| file.as_ref().and_then(read)).is_none() {
            give_up("guests need /proc/self/pagemap on the real machine.".into());
        }
        let entries = entries.as_chunks().0.iter().map(|entry| u64::from_ne_bytes(*entry));
        let all = (first..).step_by(PAGE as usize).zip(entries);
        let own = all
            .filter(|(_, entry)| entry & IS_THERE != 0 && (is_shared || entry & IS_OF_FILE == 0));
        offsets.extend(own.map(|(offset, _)| offset));
    }
    offsets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_that_moves_one_mapping_a_call_moves_each_page_once() {
        let (seams, mut moved) = ([3 * PAGE, 4 * PAGE, 700 * PAGE], 0);
        let mut step = |skipped, len| {
            if seams.iter().any(|seam| skipped < *seam && *seam < skipped + len) {
                return Err(io::Error::from_raw_os_error(libc::EFAULT));
            }
            assert_eq!(skipped, moved);
            moved += len;
            Ok(())
        };
        in_parts(0, 1_001 * PAGE, &mut step).unwrap();
        assert_eq!(moved, 1_001 * PAGE);
    }
}
