//! The simulator's reads and writes in the memory of a guest.
//!
//! Each is checked against the mappings, so a bad pointer of a guest is EFAULT. References into the
//! memory live only within one call. Meanwhile no guest runs, and no other process is touched.

use libc::{EFAULT, PROT_NONE, PROT_READ, PROT_WRITE};

use super::layouts::Plain;
use super::mapping::PARKINGS;
use super::{Memory, PAGE, real};
use crate::linux::{Error, Result, errno, require};

impl Memory {
    /// Reads the `len` bytes at `at`.
    pub(crate) fn with<T>(&self, at: u64, len: usize, read: impl FnOnce(&[u8]) -> T) -> Result<T> {
        if len == 0 {
            return Ok(read(&[]));
        }
        self.check(at, len, PROT_READ)?;
        // SAFETY: the bytes are mapped and readable.
        Ok(read(unsafe { std::slice::from_raw_parts(at as *const u8, len) }))
    }

    pub(crate) fn bytes(&self, at: u64, len: usize) -> Result<Vec<u8>> {
        self.with(at, len, <[u8]>::to_vec)
    }

    /// The number of readable bytes from `at` on, up to `limit`.
    pub(crate) fn readable(&self, at: u64, limit: u64) -> usize {
        (self.extent(at, at.saturating_add(limit), PROT_READ) - at).min(limit) as usize
    }

    pub(crate) fn read<T: Plain>(&self, at: u64) -> Result<T> {
        self.check(at, size_of::<T>(), PROT_READ)?;
        // SAFETY: the bytes are readable, and any bytes are a `T`.
        Ok(unsafe { (at as *const T).read_unaligned() })
    }

    /// Like [`read`](Self::read), for a pointer that may be null.
    pub(crate) fn read_optional<T: Plain>(&self, at: u64) -> Result<Option<T>> {
        (at != 0).then(|| self.read(at)).transpose()
    }

    pub(crate) fn write<T: Plain>(&self, at: u64, value: &T) -> Result<()> {
        self.check(at, size_of::<T>(), PROT_WRITE)?;
        // SAFETY: the bytes are writable.
        unsafe { (at as *mut T).write_unaligned(*value) };
        Ok(())
    }

    /// Like [`write`](Self::write), for a pointer that may be null.
    pub(crate) fn write_optional<T: Plain>(&self, at: u64, value: &T) -> Result<()> {
        if at == 0 { Ok(()) } else { self.write(at, value) }
    }

    pub(crate) fn write_bytes(&self, at: u64, bytes: &[u8]) -> Result<()> {
        if !bytes.is_empty() {
            self.check(at, bytes.len(), PROT_WRITE)?;
            // SAFETY: the target is writable.
            unsafe { std::ptr::copy(bytes.as_ptr(), at as *mut u8, bytes.len()) };
        }
        Ok(())
    }

    /// Writes also where the guest may not.
    pub(crate) fn force(&self, mut at: u64, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let (end, protection) = self
                .view
                .at(at)
                .map(|one| (one.end, one.kind.protection))
                .ok_or(Error::Errno(EFAULT))?;
            let (part, rest) = bytes.split_at(bytes.len().min((end - at) as usize));
            let (page, len) = (at & !(PAGE - 1), at % PAGE + part.len() as u64);
            self.protect(page, len, PROT_READ | PROT_WRITE)?;
            self.write_bytes(at, part)?;
            self.protect(page, len, protection)?;
            (at, bytes) = (at + part.len() as u64, rest);
        }
        Ok(())
    }

    /// Replaces code with code that does the same. Processes that have the mapping in common keep
    /// it in common, so all of them get the change.
    pub(crate) fn patch(&self, at: u64, bytes: &[u8]) -> Result<()> {
        let found = self.view.at(at).filter(|one| at + bytes.len() as u64 <= one.backed_end());
        let found = found.filter(|one| !one.is_shared() && !one.is_reserved());
        let found = found.ok_or(Error::Errno(EFAULT))?;
        real::protect(at & !(PAGE - 1), at % PAGE + bytes.len() as u64, PROT_READ | PROT_WRITE);
        // SAFETY: the target is writable.
        unsafe { std::ptr::copy(bytes.as_ptr(), at as *mut u8, bytes.len()) };
        found.restore_protection();
        Ok(())
    }

    /// Reads a C string of at most the length of a path.
    pub(crate) fn text(&self, at: u64) -> Result<Vec<u8>> {
        let len = self.readable(at, libc::PATH_MAX as u64);
        let text = self.with(at, len, |bytes| {
            std::ffi::CStr::from_bytes_until_nul(bytes).map(ToOwned::to_owned)
        })?;
        let number = if len == libc::PATH_MAX as usize { libc::ENAMETOOLONG } else { EFAULT };
        text.map_or(errno(number), |text| Ok(text.into_bytes()))
    }

    fn check(&self, at: u64, len: usize, protection: i32) -> Result<()> {
        let end = at.saturating_add(len as u64);
        require(at < end && self.extent(at, end, protection) >= end, EFAULT)
    }

    /// How far the mappings from `at` on have `protection`. It stops looking at `end`. Unless that
    /// is `PROT_NONE`, it makes sure that an access does not fault.
    pub(super) fn extent(&self, mut at: u64, end: u64, protection: i32) -> u64 {
        // Most pointers of a thread lead into its stack.
        let [low, high, parkings] = self.view.recent.get();
        if low <= at && at < end && end <= high && parkings == PARKINGS.get() {
            return high;
        }
        while at < end {
            let Some(one) = self.view.at(at) else { break };
            let next = if protection == PROT_NONE { one.end } else { one.backed_end() };
            // The processor can read all that it can write.
            let rights = one.kind.protection | if one.is_writable() { PROT_READ } else { 0 };
            if rights & protection != protection || next <= at {
                break;
            }
            if protection != PROT_NONE && one.is_reserved()
                || protection == PROT_WRITE && one.is_guarded()
            {
                drop(one);
                self.resolve(at);
                continue;
            } else if protection == PROT_WRITE && one.watches_code() {
                one.close_code(at, next.min(end));
            } else if protection == PROT_WRITE && one.kind.is_anonymous() {
                self.view.recent.set([one.start, one.end, PARKINGS.get()]);
            } else if protection == PROT_WRITE {
                one.open_chunks(at, next.min(end));
            }
            at = next;
        }
        at
    }
}
