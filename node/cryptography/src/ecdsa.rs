//! ECDSA over P-256, for the certificates that browsers get.
//!
//! graviola and AWS-LC put randomness of the system into each signature. The crate `p256` follows
//! RFC 6979 and needs none, so a secret always gives the same CA certificate. Handshakes are signed
//! by the library of the connection, with the key from [`P256Key::pkcs8`].

use p256::ecdsa::signature::Signer as _;
use p256::ecdsa::{Signature, SigningKey};

/// PKCS #8 (RFC 5915) of a P-256 key: the bytes before the private key, and before the public one.
const PKCS8: [&[u8]; 2] = [
    b"\x30\x81\x87\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\
      \x3d\x03\x01\x07\x04\x6d\x30\x6b\x02\x01\x01\x04\x20",
    b"\xa1\x44\x03\x42\x00",
];

/// A key that signs with ECDSA, P-256 and SHA-256.
pub struct P256Key(SigningKey);

impl P256Key {
    /// The key with this big-endian scalar. `None`: it is zero, or not below the group's order.
    pub fn new(scalar: &[u8; 32]) -> Option<Self> {
        SigningKey::from_slice(scalar).ok().map(Self)
    }

    /// The public key, as an uncompressed point.
    pub fn public(&self) -> Vec<u8> {
        self.0.verifying_key().to_sec1_point(false).as_bytes().to_vec()
    }

    /// Signs `message`. The signature is in DER.
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        let signature: Signature = self.0.sign(message);
        signature.to_der().as_bytes().to_vec()
    }

    /// The private key in PKCS #8, as rustls reads it.
    pub fn pkcs8(&self) -> Vec<u8> {
        [PKCS8[0], &self.0.to_bytes(), PKCS8[1], &self.public()].concat()
    }
}
