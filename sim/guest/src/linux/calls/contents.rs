//! The calls on files that only check their arguments, or copy a result out.

use libc::{EINVAL, ERANGE};

use crate::linux::fs::file::Open;
use crate::linux::fs::paths::{self, At};
use crate::linux::fs::status::Subject;
use crate::linux::memory::pointer::Buffers;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, require};

pub(super) async fn truncate(open: &Open, len: u64) -> Result {
    require(open.is_writable(), EINVAL)?;
    open.file.set_len(len).await
}

pub(super) async fn allocate(open: &Open, at: u64, len: u64) -> Result {
    require(len > 0, EINVAL)?;
    require(open.is_writable(), libc::EBADF)?;
    open.file.allocate(at..at + len).await
}

/// `posix_fadvise`, `readahead` and `sync_file_range`, which promise nothing.
pub(super) fn advise(open: &Open) -> Result {
    require(open.file.mode() != libc::S_IFIFO, libc::ESPIPE).map(|()| 0)
}

pub(super) async fn read_link(t: &Thread, at: At, to: Buffers<'_>) -> Result {
    require(to.len() > 0, EINVAL)?;
    let target = paths::look(t, &at.itself()).await?.existing()?.target()?;
    to.fill(target.as_os_str().as_encoded_bytes())
}

pub(super) fn working_folder(t: &Thread, to: Buffers<'_>) -> Result {
    let path = t.process.state.files.working.borrow().current_path()?;
    require(to.len() > 0, ERANGE)?;
    whole(to, &[path.as_os_str().as_encoded_bytes(), &[0]].concat())
}

/// Copies all of `bytes` out. A call without room asks for their number.
pub(super) fn whole(to: Buffers<'_>, bytes: &[u8]) -> Result {
    require(to.len() == 0 || bytes.len() <= to.len(), ERANGE)?;
    to.fill(bytes).map(|_| bytes.len() as u64)
}

/// What a call that sets times is about. Without a path it is the descriptor itself.
pub(super) fn subject(
    t: &Thread,
    folder: u64,
    path: Option<Vec<u8>>,
    flags: i32,
) -> Result<Subject> {
    Ok(match path {
        Some(text) => Subject::Path(At { folder, text, follows: true }, flags),
        None => Subject::Open(t.process.descriptors.get(folder)?),
    })
}
