//! Lets the programs of a file with `mocks` trust the [authority](crate::authority) of those.
//!
//! Libraries keep their lists of authorities in many places, and some packages ship their own. So a
//! list is known by its contents, and a guest reads it with one more certificate at its end. The
//! real file stays as it is.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use memchr::memmem;
use sha1::{Digest as _, Sha1};
use starling_guest::Program;
use starling_guest::internal::Extras;

use crate::authority::{CERTIFICATE, hashed_name};

/// Where each guest has the certificate alone. Every container has `/etc`.
const OWN_PATH: &str = "/etc/starling-ca.pem";
/// Node.js, Bun and Deno have their lists in their executables.
pub(super) const VARIABLES: [(&str, &str); 2] =
    [("NODE_EXTRA_CA_CERTS", OWN_PATH), ("DENO_CERT", OWN_PATH)];

/// A file with fewer certificates may be the chain of a server, which must not grow.
const CERTIFICATES_MIN: usize = 5;
const LIST_BYTES: std::ops::RangeInclusive<u64> = 1 << 10..=4 << 20;

/// What a key store of Java begins with: a mark, and the version 2.
const JKS: [u8; 8] = [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2];
const JKS_DIGEST_BYTES: usize = 20;

/// `program`, which trusts the authority unless it has replaced the [`VARIABLES`].
pub(super) fn extend(mut program: Program) -> Program {
    Extras::of(&mut program).amend = Some(amended);
    program.file(OWN_PATH, pem()).file(format!("/etc/ssl/certs/{}", hashed_name()), pem())
}

/// The file at `path` with the authority in it, if it is a list of authorities.
fn amended(path: &Path, len: u64, read: &dyn Fn() -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let name = path.file_name()?.to_str()?;
    let may_be_list = name.contains("cacert")
        || name.contains("ca-bundle")
        || [".pem", ".crt", ".cer"].iter().any(|end| name.ends_with(end));
    if !may_be_list || !LIST_BYTES.contains(&len) {
        return None;
    }
    let bytes = read()?;
    if memmem::find_iter(&bytes, "-----BEGIN CERTIFICATE-----").count() >= CERTIFICATES_MIN {
        let has_key = memmem::find(&bytes, b"PRIVATE KEY-----").is_some();
        (!has_key).then(|| [bytes, b"\n".to_vec(), pem()].concat())
    } else if name.ends_with("cacerts") {
        key_store(&bytes)
    } else {
        None
    }
}

fn pem() -> Vec<u8> {
    let mut text = b"-----BEGIN CERTIFICATE-----\n".to_vec();
    for line in STANDARD.encode(&*CERTIFICATE).as_bytes().chunks(64) {
        text.extend([line, b"\n"].concat());
    }
    [text, b"-----END CERTIFICATE-----\n".to_vec()].concat()
}

/// Java's `cacerts` with the authority in it. The result is in the format JKS, which Java also
/// reads where it expects PKCS #12.
fn key_store(bytes: &[u8]) -> Option<Vec<u8>> {
    let (mut count, mut entries, mut added) = (0, Vec::new(), vec![&CERTIFICATE[..]]);
    if let Some(rest) = bytes.strip_prefix(&JKS) {
        let (known, rest) = rest.split_first_chunk()?;
        count = u32::from_be_bytes(*known);
        entries = rest[..rest.len().checked_sub(JKS_DIGEST_BYTES)?].to_vec();
    } else if bytes.first() == Some(&0x30) {
        added.extend(plain_certificates(bytes));
    } else {
        return None;
    }
    let text = |text: &str| [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat();
    for (number, certificate) in added.iter().enumerate() {
        // A trusted certificate, its alias, the time of its making, its type, and its bytes.
        entries.extend(2_u32.to_be_bytes());
        entries.extend(text(&format!("starling-{number}")));
        entries.extend(0_u64.to_be_bytes());
        entries.extend(text("X.509"));
        entries.extend((certificate.len() as u32).to_be_bytes());
        entries.extend(*certificate);
    }
    let count = count.checked_add(added.len() as u32)?.to_be_bytes();
    let body = [&JKS[..], &count, &entries].concat();
    // The format signs its body with a fixed phrase and the password, here the usual one.
    let password = Vec::from_iter("changeit".encode_utf16().flat_map(u16::to_be_bytes));
    let digest = Sha1::digest([&password[..], b"Mighty Aphrodite", &body].concat());
    Some([body, digest.to_vec()].concat())
}

/// The certificates of a PKCS #12 file without a password, as Java has it from version 18 on.
fn plain_certificates(bytes: &[u8]) -> Vec<&[u8]> {
    /// The identifier `x509Certificate` of RFC 7292, and the tag of its value.
    const BAG: &[u8] = b"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x09\x16\x01\xa0\x82";
    let mut all = Vec::new();
    for at in memmem::find_iter(bytes, BAG) {
        if let [_, _, 0x04, 0x82, high, low, rest @ ..] = &bytes[at + BAG.len()..] {
            all.extend(rest.get(..usize::from(u16::from_be_bytes([*high, *low]))));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amend(name: &str, bytes: &[u8]) -> Option<Vec<u8>> {
        amended(name.as_ref(), bytes.len() as u64, &|| Some(bytes.to_vec()))
    }

    #[test]
    fn a_list_grows_but_neither_a_chain_nor_a_file_with_a_key() {
        let list = pem().repeat(5);
        assert_eq!(amend("certifi/cacert.pem", &list), Some([&list[..], b"\n", &pem()].concat()));
        assert_eq!(amend("notes.txt", &list), None);
        assert_eq!(amend("fullchain.pem", &pem().repeat(4)), None);
        assert_eq!(amend("all.pem", &[&list[..], b"-----BEGIN PRIVATE KEY-----"].concat()), None);
    }

    #[test]
    fn a_key_store_keeps_its_certificates() {
        let other = [7; 0x400];
        let bag =
            b"\x30\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x09\x16\x01\xa0\x82\x04\x04\x04\x82\x04\0";
        let converted = amend("cacerts", &[&bag[..], &other].concat()).unwrap();
        let extended = amend("cacerts", &converted).unwrap();
        assert_eq!([converted[11], extended[11]], [2, 3]);
        assert!(memmem::find(&extended, &other).is_some());
        assert_eq!(memmem::find_iter(&extended, &*CERTIFICATE).count(), 2);
        assert_eq!(amend("cacerts", &other), None);
    }
}
