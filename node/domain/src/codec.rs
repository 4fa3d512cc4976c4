//! Byte encoding of everything that is stored or sent: varints (LEB128) and length-prefixed bytes.
//!
//! Bytes from a disk or a peer may be damaged or forged. So decoding never panics and never
//! allocates more than the input is long. It refuses varints that are not in their shortest form:
//! one value has one encoding, and replicas can compare bytes or hashes.

use bytes::{BufMut, Bytes, BytesMut};

/// Why bytes could not be decoded: they are damaged, or another version wrote them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ended inside a field.
    #[error("input ends inside {0}")]
    Truncated(&'static str),
    /// A field holds a value that no encoder writes.
    #[error("{0} is not valid")]
    Invalid(&'static str),
    /// Bytes follow the last field.
    #[error("{0} bytes follow the last field")]
    Trailing(usize),
}

/// Appends fields to a buffer.
pub trait Encode: BufMut {
    /// Appends an unsigned integer in 1 to 10 bytes, low seven bits first.
    fn put_varint(&mut self, mut value: u64) {
        // All bytes at once: the buffer checks its room each time.
        let mut bytes = [0; 10];
        let mut last = 0;
        while value >= 0x80 {
            bytes[last] = (value as u8) | 0x80;
            value >>= 7;
            last += 1;
        }
        bytes[last] = value as u8;
        self.put_slice(&bytes[..=last]);
    }

    /// Appends the length of `bytes`, then `bytes`.
    fn put_block(&mut self, bytes: &[u8]) {
        self.put_varint(bytes.len() as u64);
        self.put_slice(bytes);
    }
}

impl Encode for BytesMut {}
impl Encode for Vec<u8> {}

/// Reads fields one after another from a slice.
#[derive(Debug, Clone)]
pub struct Decoder<'a> {
    rest: &'a [u8],
}

impl<'a> Decoder<'a> {
    /// Creates a decoder at the front of `input`.
    pub fn new(input: &'a [u8]) -> Self {
        Self { rest: input }
    }

    /// Number of bytes that are left.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// The bytes that are left.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads `n` bytes.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    pub fn take(&mut self, n: usize, what: &'static str) -> Result<&'a [u8], DecodeError> {
        let (head, rest) = self.rest.split_at_checked(n).ok_or(DecodeError::Truncated(what))?;
        self.rest = rest;
        Ok(head)
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    pub fn u8(&mut self, what: &'static str) -> Result<u8, DecodeError> {
        let (&first, rest) = self.rest.split_first().ok_or(DecodeError::Truncated(what))?;
        self.rest = rest;
        Ok(first)
    }

    /// Reads one byte that is 0 or 1.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`], or [`DecodeError::Invalid`] for another byte.
    pub fn flag(&mut self, what: &'static str) -> Result<bool, DecodeError> {
        match self.u8(what)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(DecodeError::Invalid(what)),
        }
    }

    /// Reads eight bytes, big-endian.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    pub fn u64(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        let (head, rest) = self.rest.split_first_chunk().ok_or(DecodeError::Truncated(what))?;
        self.rest = rest;
        Ok(u64::from_be_bytes(*head))
    }

    /// Reads a varint.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`]. [`DecodeError::Invalid`] if it has more than 64 bits or is not
    /// in its shortest form.
    pub fn varint(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8(what)?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return Err(DecodeError::Invalid(what));
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                let padded = byte == 0 && shift > 0;
                return if padded { Err(DecodeError::Invalid(what)) } else { Ok(value) };
            }
        }
        Err(DecodeError::Invalid(what))
    }

    /// Reads a varint of at most 32 bits.
    ///
    /// # Errors
    /// As [`varint`](Self::varint).
    pub fn varint_u32(&mut self, what: &'static str) -> Result<u32, DecodeError> {
        u32::try_from(self.varint(what)?).map_err(|_| DecodeError::Invalid(what))
    }

    /// Reads the number of items that follow, each at least `each` bytes long.
    ///
    /// # Errors
    /// As [`varint`](Self::varint). [`DecodeError::Truncated`] if the rest is too short for them,
    /// so that a forged number allocates no memory.
    pub fn count(&mut self, each: usize, what: &'static str) -> Result<usize, DecodeError> {
        let n = usize::try_from(self.varint(what)?).map_err(|_| DecodeError::Invalid(what))?;
        if n.saturating_mul(each) > self.rest.len() {
            return Err(DecodeError::Truncated(what));
        }
        Ok(n)
    }

    /// Reads length-prefixed bytes without a copy.
    ///
    /// # Errors
    /// As [`count`](Self::count).
    pub fn block(&mut self, what: &'static str) -> Result<&'a [u8], DecodeError> {
        let n = self.count(1, what)?;
        self.take(n, what)
    }

    /// Reads length-prefixed bytes into memory of their own. A value that is kept for long would
    /// otherwise keep the whole input buffer alive.
    ///
    /// # Errors
    /// As [`count`](Self::count).
    pub fn owned_block(&mut self, what: &'static str) -> Result<Bytes, DecodeError> {
        Ok(Bytes::copy_from_slice(self.block(what)?))
    }

    /// Reads length-prefixed text.
    ///
    /// # Errors
    /// As [`count`](Self::count). [`DecodeError::Invalid`] if it is not UTF-8.
    pub fn str(&mut self, what: &'static str) -> Result<&'a str, DecodeError> {
        std::str::from_utf8(self.block(what)?).map_err(|_| DecodeError::Invalid(what))
    }

    /// Checks that nothing is left.
    ///
    /// # Errors
    /// [`DecodeError::Trailing`] if bytes are left.
    pub fn finish(self) -> Result<(), DecodeError> {
        if self.rest.is_empty() { Ok(()) } else { Err(DecodeError::Trailing(self.rest.len())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn varint_round_trips_and_has_one_form(value: u64, junk: [u8; 4]) {
            let mut buf = Vec::new();
            buf.put_varint(value);
            let mut decoder = Decoder::new(&buf);
            prop_assert_eq!(decoder.varint("v").unwrap(), value);
            prop_assert_eq!(decoder.remaining(), 0);
            if let Ok(v) = Decoder::new(&junk).varint("v") {
                let mut again = Vec::new();
                again.put_varint(v);
                prop_assert!(junk.starts_with(&again));
            }
        }
    }

    #[test]
    fn length_beyond_the_input_is_refused_before_allocating() {
        let mut buf = Vec::new();
        buf.put_varint(u64::MAX);
        assert_eq!(Decoder::new(&buf).block("b"), Err(DecodeError::Truncated("b")));
    }
}
