//! Digests, as `sha256:` and 64 hexadecimal digits.

use std::io::{self, Read};

use sha2::{Digest as _, Sha256};

use super::refuse;

/// Hashes all that is read through it.
pub(super) struct Hashing<R> {
    inner: R,
    hash: Sha256,
}

impl<R: Read> Hashing<R> {
    pub(super) fn new(inner: R) -> Self {
        Self { inner, hash: Sha256::new() }
    }

    /// Reads the rest, and returns the digest.
    pub(super) fn finish(mut self) -> io::Result<String> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(text(&self.hash.finalize()))
    }
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.inner.read(bytes).inspect(|len| self.hash.update(&bytes[..*len]))
    }
}

pub(super) fn of(bytes: &[u8]) -> String {
    text(&Sha256::digest(bytes))
}

pub(super) fn check(found: &str, expected: &str) -> io::Result<()> {
    if found == expected {
        Ok(())
    } else {
        refuse(format!("wrong digest: expected {expected}, but the bytes have {found}"))
    }
}

/// The digits of `digest`, which are safe as the name of a file.
pub(super) fn hex(digest: &str) -> io::Result<&str> {
    match digest.strip_prefix("sha256:") {
        Some(hex) if hex.len() == 64 && hex.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
            Ok(hex)
        }
        Some(_) | None => refuse(format!("`{digest}` is no SHA-256 digest")),
    }
}

fn text(hash: &[u8]) -> String {
    hash.iter().fold("sha256:".to_owned(), |text, byte| text + &format!("{byte:02x}"))
}
