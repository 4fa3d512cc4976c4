//! Typed pointers into the memory of a guest. An access through a bad one fails with EFAULT.

use std::marker::PhantomData;

use libc::EINVAL;
use linux_raw_sys::general::iovec;

use super::Memory;
use super::layouts::Plain;
use crate::linux::{Result, require};

/// The address of a `T`.
#[derive(Clone, Copy)]
pub(crate) struct Ptr<'a, T> {
    memory: &'a Memory,
    pub(crate) address: u64,
    target: PhantomData<T>,
}

impl Memory {
    pub(crate) const fn pointer<T>(&self, address: u64) -> Ptr<'_, T> {
        Ptr { memory: self, address, target: PhantomData }
    }
}

impl<'a, T: Plain> Ptr<'a, T> {
    pub(crate) fn read(self) -> Result<T> {
        self.memory.read(self.address)
    }

    /// `None`: the pointer is null.
    pub(crate) fn read_optional(self) -> Result<Option<T>> {
        self.memory.read_optional(self.address)
    }

    pub(crate) fn read_array(self, count: u64) -> Result<Vec<T>> {
        (0..count).map(|index| self.element(index).read()).collect()
    }

    /// Returns 0, as a call does after that.
    pub(crate) fn write(self, value: &T) -> Result {
        self.memory.write(self.address, value).map(|()| 0)
    }

    /// Like [`write`](Self::write), for a pointer that may be null.
    pub(crate) fn write_optional(self, value: &T) -> Result {
        if self.address == 0 { Ok(0) } else { self.write(value) }
    }

    pub(crate) fn write_array(self, values: &[T]) -> Result {
        let bytes: Vec<u8> = values.iter().flat_map(T::bytes).copied().collect();
        self.memory.write_bytes(self.address, &bytes).map(|()| 0)
    }

    pub(crate) const fn element(self, index: u64) -> Self {
        self.memory.pointer(self.address.wrapping_add(index * size_of::<T>() as u64))
    }

    /// The field at `offset`.
    pub(crate) const fn field<U>(self, offset: usize) -> Ptr<'a, U> {
        self.memory.pointer(self.address.wrapping_add(offset as u64))
    }
}

/// The most bytes that one call moves.
const CALL_BYTES_MAX: usize = 64 << 20;

/// Parts of a guest's memory that a call reads or fills in their order.
pub(crate) struct Buffers<'a> {
    memory: &'a Memory,
    /// Addresses and lengths.
    pub(crate) parts: Vec<[u64; 2]>,
}

impl<'a> Buffers<'a> {
    pub(crate) fn one(start: Ptr<'a, u8>, len: u64) -> Self {
        Self { memory: start.memory, parts: vec![[start.address, len]] }
    }

    pub(crate) fn list(first: Ptr<'a, iovec>, count: u64) -> Result<Self> {
        require(count <= libc::UIO_MAXIOV as u64, EINVAL)?;
        let parts =
            first.read_array(count)?.into_iter().map(|one| [one.iov_base as u64, one.iov_len]);
        Ok(Self { memory: first.memory, parts: parts.collect() })
    }

    pub(crate) fn contents(&self) -> Result<Vec<u8>> {
        self.gather(0, self.len())
    }

    /// Writes as many of `bytes` as fit, and returns their number.
    pub(crate) fn fill(&self, bytes: &[u8]) -> Result {
        self.scatter(0, bytes).map(|len| len as u64)
    }

    pub(crate) fn len(&self) -> usize {
        self.parts
            .iter()
            .fold(0usize, |sum, part| sum.saturating_add(part[1] as usize))
            .min(CALL_BYTES_MAX)
    }

    /// The parts that hold `len` bytes after the first `skipped`.
    fn parts(&self, mut skipped: usize, mut len: usize) -> impl Iterator<Item = (u64, usize)> {
        self.parts.iter().map(move |[address, size]| {
            let start = skipped.min(*size as usize);
            let taken = len.min(*size as usize - start);
            (skipped, len) = (skipped - start, len - taken);
            (address.wrapping_add(start as u64), taken)
        })
    }

    pub(crate) fn gather(&self, skipped: usize, len: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(len);
        for (address, len) in self.parts(skipped, len) {
            self.memory.with(address, len, |part| bytes.extend_from_slice(part))?;
        }
        Ok(bytes)
    }

    /// Returns the number of bytes that fit.
    pub(crate) fn scatter(&self, skipped: usize, bytes: &[u8]) -> Result<usize> {
        let mut done = 0;
        for (address, len) in self.parts(skipped, bytes.len()) {
            self.memory.write_bytes(address, &bytes[done..done + len])?;
            done += len;
        }
        Ok(done)
    }
}
