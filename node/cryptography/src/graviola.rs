//! graviola: the default, and what simulated nodes use.
//!
//! All randomness comes from [`rng`]. So simulated connections are the same in each run of a seed.

use std::io;

use graviola::aead::XChaCha20Poly1305;
use graviola::key_agreement::{p256, x25519};
use graviola::signing::eddsa::Ed25519SigningKey;
use rand::Rng as _;
use rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, GetRandomFailed, SecureRandom, SharedSecret,
    SupportedKxGroup,
};
use rustls::{Error, NamedGroup, PeerMisbehaved};

use super::{KEY_BYTES, NONCE_BYTES, TAG_BYTES};
use starling_runtime::rng;

/// Checks that the processor has the instructions that graviola needs. It would panic without them.
///
/// # Errors
/// An instruction is missing.
pub fn check_processor() -> io::Result<()> {
    #[cfg(target_arch = "x86_64")]
    let is_able = is_x86_feature_detected!("aes")
        && is_x86_feature_detected!("pclmulqdq")
        && is_x86_feature_detected!("avx2")
        && is_x86_feature_detected!("adx")
        && is_x86_feature_detected!("bmi2");
    #[cfg(target_arch = "aarch64")]
    let is_able = std::arch::is_aarch64_feature_detected!("aes")
        && std::arch::is_aarch64_feature_detected!("sha2");
    if is_able {
        return Ok(());
    }
    Err(io::Error::other(
        "this processor is too old to encrypt: use one from 2015 or later, with AES, AVX2 and ADX, \
         or build starling with --features aws-lc-rs",
    ))
}

/// Encrypts `hidden` with XChaCha20-Poly1305. Returns the proof that neither it nor `clear` was
/// changed.
pub fn encrypt(
    key: &[u8; KEY_BYTES],
    nonce: &[u8; NONCE_BYTES],
    clear: &[u8],
    hidden: &mut [u8],
) -> [u8; TAG_BYTES] {
    let mut tag = [0; TAG_BYTES];
    XChaCha20Poly1305::new(*key).encrypt(nonce, clear, hidden, &mut tag);
    tag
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
    XChaCha20Poly1305::new(*key).decrypt(nonce, clear, hidden, tag).is_ok()
}

/// A key that signs with Ed25519.
pub struct SigningKey(Ed25519SigningKey);

impl SigningKey {
    /// The key that follows from `seed`.
    pub fn new(seed: &[u8; 32]) -> Self {
        Self(Ed25519SigningKey::from_bytes(seed).expect("a seed has 32 bytes"))
    }

    /// The key with which others verify.
    pub fn public(&self) -> [u8; 32] {
        self.0.public_key().as_bytes()
    }

    /// Signs `message`.
    pub fn sign(&self, message: &[u8]) -> [u8; 64] {
        self.0.sign(message)
    }
}

/// The cryptography of connections. AES-128 is as safe as the keys that are exchanged, and faster
/// than AES-256.
pub fn of_connections() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: vec![
            rustls_graviola::suites::TLS13_AES_128_GCM_SHA256,
            rustls_graviola::suites::TLS13_AES_256_GCM_SHA384,
            rustls_graviola::suites::TLS13_CHACHA20_POLY1305_SHA256,
        ],
        kx_groups: vec![&X25519],
        secure_random: &Randomness,
        ..rustls_graviola::default_provider()
    }
}

#[derive(Debug)]
struct Randomness;

impl SecureRandom for Randomness {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        rng::fork("tls").fill_bytes(bytes);
        Ok(())
    }
}

/// Key exchange over Curve25519, with keys from [`rng`].
#[derive(Debug)]
struct X25519;

struct Exchange {
    secret: x25519::StaticPrivateKey,
    public: [u8; 32],
}

impl SupportedKxGroup for X25519 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut seed = [0; 32];
        rng::fork("tls key exchange").fill_bytes(&mut seed);
        let secret = x25519::StaticPrivateKey::from_array(&seed);
        let public = secret.public_key().as_bytes();
        Ok(Box::new(Exchange { secret, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let shared = x25519::PublicKey::try_from_slice(peer)
            .and_then(|public| self.secret.diffie_hellman(&public))
            .map_err(|_| Error::from(PeerMisbehaved::InvalidKeyShare))?;
        Ok(SharedSecret::from(&shared.0[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

/// Key exchange over P-256, for clients without X25519.
pub static P256_EXCHANGE: &dyn SupportedKxGroup = &P256;

/// Key exchange over P-256, with keys from [`rng`].
#[derive(Debug)]
struct P256;

struct P256Exchange {
    secret: p256::StaticPrivateKey,
    public: [u8; 65],
}

impl SupportedKxGroup for P256 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut random = rng::fork("tls key exchange");
        // One draw in 2^32 is no valid scalar.
        loop {
            let mut scalar = [0; 32];
            random.fill_bytes(&mut scalar);
            if let Ok(secret) = p256::StaticPrivateKey::from_bytes(&scalar) {
                let public = secret.public_key_uncompressed();
                return Ok(Box::new(P256Exchange { secret, public }));
            }
        }
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp256r1
    }
}

impl ActiveKeyExchange for P256Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let shared = p256::PublicKey::from_x962_uncompressed(peer)
            .and_then(|public| self.secret.diffie_hellman(&public))
            .map_err(|_| Error::from(PeerMisbehaved::InvalidKeyShare))?;
        Ok(SharedSecret::from(&shared.0[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp256r1
    }
}
