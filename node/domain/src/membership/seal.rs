//! Protects datagrams: encrypts them if the cluster has a secret, else adds a checksum.
//!
//! With a secret, everything after magic and format is encrypted with XChaCha20-Poly1305, which
//! also detects damage and senders without the secret:
//!
//! | bytes | what |
//! |---|---|
//! | 3 | magic and format |
//! | | the rest of the datagram, encrypted |
//! | 24 | nonce: the first bytes of HMAC-SHA-256 over the datagram |
//! | 16 | tag |
//!
//! Two different datagrams must never have one nonce. Since the nonce is made from the datagram,
//! this needs no random numbers and no counter that survives a restart.
//!
//! A datagram can be sent again later by a stranger. That does no harm: versions only rise, so an
//! old datagram changes nothing.
//!
//! While a cluster changes its secret, members have two keys. The first one encrypts, and both are
//! accepted.
//!
//! Without a secret: CRC-32. It detects damage only. Any process that knows the format can take
//! part.

use std::borrow::Cow;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use starling_cryptography::{self as cryptography, NONCE_BYTES, TAG_BYTES};

/// Length of the longest seal.
pub(super) const SEAL_BYTES_MAX: usize = NONCE_BYTES + TAG_BYTES;
const CRC_BYTES: usize = 4;
/// Bytes at the start that stay readable: magic and format.
const CLEAR_BYTES: usize = 3;

/// Encrypts datagrams or appends checksums, and opens them. The default one makes checksums.
#[derive(Clone, Default)]
pub(super) struct Seal {
    /// Empty without a secret.
    keys: Vec<Key>,
}

#[derive(Clone)]
struct Key {
    encryption: [u8; 32],
    nonces: Hmac<Sha256>,
}

impl Key {
    fn new(key: &[u8; 32]) -> Self {
        let nonces = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
        // No datagram begins like this text, so the two uses of the HMAC are independent.
        let encryption = nonces.clone().chain_update(b"starling gossip encryption").finalize();
        Self { encryption: encryption.into_bytes().into(), nonces }
    }

    fn close(&self, datagram: &mut Vec<u8>) {
        let hash = self.nonces.clone().chain_update(&datagram).finalize().into_bytes();
        let mut nonce = [0; NONCE_BYTES];
        nonce.copy_from_slice(&hash[..NONCE_BYTES]);
        let (clear, hidden) = datagram.split_at_mut(CLEAR_BYTES);
        let tag = cryptography::encrypt(&self.encryption, &nonce, clear, hidden);
        datagram.extend_from_slice(&nonce);
        datagram.extend_from_slice(&tag);
    }

    fn open(&self, datagram: &[u8]) -> Option<Vec<u8>> {
        let (rest, tag) = datagram.split_last_chunk::<TAG_BYTES>()?;
        let (body, nonce) = rest.split_last_chunk::<NONCE_BYTES>()?;
        let mut body = body.to_vec();
        let (clear, hidden) = body.split_at_mut_checked(CLEAR_BYTES)?;
        let is_genuine = cryptography::decrypt(&self.encryption, nonce, clear, hidden, tag);
        is_genuine.then_some(body)
    }
}

impl Seal {
    /// The seal of members that share `keys`. The first one encrypts.
    pub(super) fn new(keys: &[[u8; 32]]) -> Self {
        Self { keys: keys.iter().map(Key::new).collect() }
    }

    /// True if a bad seal can mean another secret, not only damage.
    pub(super) fn has_secret(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Encrypts the datagram, or appends its checksum.
    pub(super) fn close(&self, datagram: &mut Vec<u8>) {
        match self.keys.first() {
            Some(key) => key.close(datagram),
            None => datagram.extend_from_slice(&crc32fast::hash(datagram).to_be_bytes()),
        }
    }

    /// Returns the datagram as it was before it was closed. `None`: it is damaged, or another
    /// secret has closed it.
    pub(super) fn open<'a>(&self, datagram: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        if self.keys.is_empty() {
            let (body, crc) = datagram.split_last_chunk::<CRC_BYTES>()?;
            return (crc32fast::hash(body) == u32::from_be_bytes(*crc)).then_some(body.into());
        }
        self.keys.iter().find_map(|key| key.open(datagram)).map(Cow::Owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_secret_opens_an_undamaged_datagram() {
        let seals = [vec![], vec![[1; 32]], vec![[2; 32]]].map(|keys| Seal::new(&keys));
        for (i, seal) in seals.iter().enumerate() {
            let mut datagram = b"some gossip".to_vec();
            seal.close(&mut datagram);
            for (j, other) in seals.iter().enumerate() {
                let opened = other.open(&datagram);
                assert_eq!(opened, (i == j).then_some(b"some gossip"[..].into()), "{i} {j}");
            }
            for bit in 0..datagram.len() * 8 {
                datagram[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(seal.open(&datagram), None);
                datagram[bit / 8] ^= 1 << (bit % 8);
            }
            for length in 0..datagram.len() {
                assert_eq!(seal.open(&datagram[..length]), None);
            }
        }
    }

    #[test]
    fn two_keys_are_accepted_and_the_first_one_encrypts() {
        let [old, new, both] =
            [vec![[1; 32]], vec![[2; 32]], vec![[2; 32], [1; 32]]].map(|keys| Seal::new(&keys));
        let sealed = |seal: &Seal| {
            let mut datagram = b"some gossip".to_vec();
            seal.close(&mut datagram);
            datagram
        };
        assert!(both.open(&sealed(&old)).is_some());
        assert!(both.open(&sealed(&new)).is_some());
        assert_eq!(sealed(&both), sealed(&new));
    }

    #[test]
    fn strangers_read_only_magic_and_format() {
        let mut datagram = b"XXX some gossip".to_vec();
        Seal::new(&[[1; 32]]).close(&mut datagram);
        let hex: String = datagram.iter().map(|byte| format!("{byte:02x}")).collect();
        insta::assert_snapshot!(hex, @"585858b3167c4ba5f88c73ecebe8b6dff480d9ba3a01b9f917f1d31ea00ef46a31bee6389a5fbe87e211ee5f500a38e7f2cf91a18bc668");
    }
}
