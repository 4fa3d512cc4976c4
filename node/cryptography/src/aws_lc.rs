//! AWS-LC: for processors that graviola does not support, and for operators who must use it.
//!
//! It lacks XChaCha20-Poly1305, which gossip uses. That is ChaCha20-Poly1305, which it has, with a
//! key that [`hchacha20`] derives for each nonce.

use std::io;

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use rustls::crypto::aws_lc_rs as tls;
use rustls::crypto::{CryptoProvider, SupportedKxGroup};

use super::{KEY_BYTES, NONCE_BYTES, TAG_BYTES};

/// Does nothing: every processor will do.
///
/// # Errors
/// None.
pub fn check_processor() -> io::Result<()> {
    Ok(())
}

/// Encrypts `hidden` with XChaCha20-Poly1305. Returns the proof that neither it nor `clear` was
/// changed.
pub fn encrypt(
    key: &[u8; KEY_BYTES],
    nonce: &[u8; NONCE_BYTES],
    clear: &[u8],
    hidden: &mut [u8],
) -> [u8; TAG_BYTES] {
    let (key, nonce) = for_nonce(key, nonce);
    let tag = key.seal_in_place_separate_tag(nonce, Aad::from(clear), hidden);
    let tag = tag.expect("a datagram is shorter than 256 GiB");
    let mut bytes = [0; TAG_BYTES];
    bytes.copy_from_slice(tag.as_ref());
    bytes
}

/// Decrypts `hidden`. Returns false if one of the arguments is not that of [`encrypt`].
#[must_use]
pub fn decrypt(
    key: &[u8; KEY_BYTES],
    nonce: &[u8; NONCE_BYTES],
    clear: &[u8],
    hidden: &mut [u8],
    tag: &[u8; TAG_BYTES],
) -> bool {
    let (key, nonce) = for_nonce(key, nonce);
    let encrypted = hidden.to_vec();
    key.open_separate_gather(nonce, Aad::from(clear), &encrypted, tag, hidden).is_ok()
}

/// Returns the key of ChaCha20-Poly1305 for `nonce`, and what is left of the nonce.
fn for_nonce(key: &[u8; KEY_BYTES], nonce: &[u8; NONCE_BYTES]) -> (LessSafeKey, Nonce) {
    let mut first = [0; 16];
    first.copy_from_slice(&nonce[..16]);
    let key = UnboundKey::new(&CHACHA20_POLY1305, &hchacha20(key, &first));
    let key = LessSafeKey::new(key.expect("the key has 32 bytes"));
    let mut rest = [0; 12];
    rest[4..].copy_from_slice(&nonce[16..]);
    (key, Nonce::assume_unique_for_key(rest))
}

/// HChaCha20, of section 2.2 in draft-irtf-cfrg-xchacha-03: the rounds of ChaCha20 without its last
/// addition.
fn hchacha20(key: &[u8; KEY_BYTES], nonce: &[u8; 16]) -> [u8; KEY_BYTES] {
    let mut state = [0u32; 16];
    let input = b"expand 32-byte k".iter().chain(key).chain(nonce).copied().collect::<Vec<u8>>();
    let (words, _) = input.as_chunks::<4>();
    for (word, bytes) in state.iter_mut().zip(words) {
        *word = u32::from_le_bytes(*bytes);
    }
    for _ in 0..10 {
        for column in 0..4 {
            quarter_round(&mut state, [column, column + 4, column + 8, column + 12]);
        }
        for row in 0..4 {
            let diagonal = |of: usize| of * 4 + (row + of) % 4;
            quarter_round(&mut state, [0, 1, 2, 3].map(diagonal));
        }
    }
    let mut derived = [0; KEY_BYTES];
    let (words, _) = derived.as_chunks_mut::<4>();
    for (bytes, word) in words.iter_mut().zip(state[..4].iter().chain(&state[12..])) {
        *bytes = word.to_le_bytes();
    }
    derived
}

fn quarter_round(state: &mut [u32; 16], [a, b, c, d]: [usize; 4]) {
    for (sum, add, mixed, bits) in [(a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7)] {
        state[sum] = state[sum].wrapping_add(state[add]);
        state[mixed] = (state[mixed] ^ state[sum]).rotate_left(bits);
    }
}

/// A key that signs with Ed25519.
pub struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    /// The key that follows from `seed`.
    pub fn new(seed: &[u8; 32]) -> Self {
        Self(Ed25519KeyPair::from_seed_unchecked(seed).expect("a seed has 32 bytes"))
    }

    /// The key with which others verify.
    pub fn public(&self) -> [u8; 32] {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(self.0.public_key().as_ref());
        bytes
    }

    /// Signs `message`.
    pub fn sign(&self, message: &[u8]) -> [u8; 64] {
        let mut bytes = [0; 64];
        bytes.copy_from_slice(self.0.sign(message).as_ref());
        bytes
    }
}

/// Key exchange over P-256, for clients without X25519.
pub static P256_EXCHANGE: &dyn SupportedKxGroup = tls::kx_group::SECP256R1;

/// The cryptography of connections: the algorithms that graviola has too.
pub fn of_connections() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: vec![
            tls::cipher_suite::TLS13_AES_128_GCM_SHA256,
            tls::cipher_suite::TLS13_AES_256_GCM_SHA384,
            tls::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
        ],
        kx_groups: vec![tls::kx_group::X25519],
        ..tls::default_provider()
    }
}
