//! The P-256 certificate authority, for clients. Browsers do not support Ed25519.
//!
//! ```text
//! P-256 CA ──signs──▶ P-256 certificate of the node
//!    └──cross-signs─▶ Ed25519 CA ──signs──▶ Ed25519 certificate of the node
//! ```
//!
//! A client that supports Ed25519 always gets that certificate, since its `ca.pem` may have only
//! the Ed25519 CA. The cross-signed CA comes with it, so the P-256 CA alone is enough for every
//! client. That matters for tools that import only the first certificate of a file.
//!
//! Nodes do not trust this CA. It has no part in their connections to each other.

use std::io;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rand::Rng as _;
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData, SigningKey,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};

use super::authority::{AUTHORITY, Authority, node_params, params};
use super::provider::provider;
use starling_cryptography::P256Key;
use starling_domain::access::secret::Secret;
use starling_runtime::rng;

/// What a node shows to clients that verify it with `ca.pem`.
#[derive(Debug)]
pub(super) struct Chains {
    /// The node's Ed25519 certificate, and its cross-signed CA.
    pub(super) ed25519: Arc<CertifiedKey>,
    /// The node's P-256 certificate.
    pub(super) p256: Arc<CertifiedKey>,
}

impl Chains {
    /// Makes the chains of a node at `hosts`. The CA of `secret` has signed its `ed25519`.
    pub(super) fn new(
        secret: &Secret,
        hosts: &[String],
        ed25519: &CertifiedKey,
    ) -> io::Result<Self> {
        let (params, key) = authority(secret);
        let issuer = Issuer::new(params, key);

        let mut ed25519 = ed25519.clone();
        ed25519.cert.push(Authority::of(secret)?.signed_by(&issuer)?);

        let mut seed = [0; 32];
        rng::fork("P-256 certificate key").fill_bytes(&mut seed);
        let key = Key::derive(seed);
        let mut params = node_params(hosts.to_vec(), &key)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let certificate = params.signed_by(&key, &issuer).map_err(io::Error::other)?;
        let key = PrivatePkcs8KeyDer::from(key.signing.pkcs8()).into();
        let p256 = CertifiedKey::from_der(vec![certificate.der().clone()], key, &provider());
        Ok(Self { ed25519: Arc::new(ed25519), p256: Arc::new(p256.map_err(io::Error::other)?) })
    }
}

/// Returns the CA certificates of `secret`, as other programs read them: curl with `--cacert`, for
/// example. They are not secret. The P-256 CA is first, and the Ed25519 CA follows.
///
/// # Errors
/// None, unless the cryptography fails.
pub fn authority_pem(secret: &Secret) -> io::Result<String> {
    let (params, key) = authority(secret);
    let p256 = params.self_signed(&key).map_err(io::Error::other)?;
    Ok(pem(p256.der()) + &pem(&Authority::of(secret)?.certificate()?))
}

fn pem(certificate: &[u8]) -> String {
    let mut text = "-----BEGIN CERTIFICATE-----\n".to_owned();
    for line in BASE64_STANDARD.encode(certificate).as_bytes().chunks(64) {
        text.extend(line.iter().map(|letter| char::from(*letter)));
        text.push('\n');
    }
    text + "-----END CERTIFICATE-----\n"
}

/// The P-256 CA of `secret`. It is the same on all nodes.
fn authority(secret: &Secret) -> (CertificateParams, Key) {
    let key = Key::derive(secret.authority_seed());
    let mut params = params(&format!("{AUTHORITY}{} P-256", secret.fingerprint()), &key);
    // The Ed25519 CA may stand between it and a node.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    (params, key)
}

struct Key {
    signing: P256Key,
    public: Vec<u8>,
}

impl Key {
    /// Hashes `seed` until it is a valid scalar. One hash in 2^32 is not.
    fn derive(mut seed: [u8; 32]) -> Self {
        loop {
            seed = Sha256::new_with_prefix("starling P-256").chain_update(seed).finalize().into();
            if let Some(signing) = P256Key::new(&seed) {
                return Self { public: signing.public(), signing };
            }
        }
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(self.signing.sign(message))
    }
}
