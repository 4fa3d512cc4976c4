//! The operator's own certificate, which clients get in place of the one that the node makes.
//!
//! Commands that have the secret of the cluster still get the node's one. They ask for the name
//! [`ANY_NODE`](super::authority::ANY_NODE), and need no file with authorities.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use sha2::{Digest, Sha256};

use super::provider::provider;
use super::validity::Validity;

/// A certificate with its key, and the certificates of those that signed it.
#[derive(Debug)]
pub struct OwnCertificate {
    pub(super) with_key: Arc<CertifiedKey>,
}

/// The files hold no certificate with its key.
#[derive(Debug, thiserror::Error)]
pub enum OwnCertificateError {
    /// The first file is no PEM file, or holds other things.
    #[error("the first file has no certificate (BEGIN CERTIFICATE)")]
    NoCertificate,
    /// The second file is no PEM file, or holds other things.
    #[error("the second file has no private key (BEGIN PRIVATE KEY), or one with a passphrase")]
    NoKey,
    /// The key belongs to another certificate.
    #[error("the key does not belong to the first certificate in the file")]
    OtherKey,
    /// The node's certificate is damaged.
    #[error("the first certificate in the file is damaged")]
    Damaged,
    /// The key is damaged, or of another kind.
    #[error("the key cannot be used; allowed: RSA, ECDSA with P-256 or P-384, and Ed25519")]
    OtherKind,
}

impl OwnCertificate {
    /// The dates of the certificate of the chain that expires first.
    pub fn validity(&self) -> Option<Validity> {
        let all = self.with_key.cert.iter().filter_map(|certificate| Validity::of(certificate));
        all.min_by_key(|validity| validity.until_s)
    }

    /// Reads the contents of two PEM files. The first one begins with the node's certificate.
    ///
    /// # Errors
    /// [`OwnCertificateError`].
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Self, OwnCertificateError> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificates).collect();
        let chain = chain.ok().filter(|chain| !chain.is_empty());
        let chain = chain.ok_or(OwnCertificateError::NoCertificate)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| OwnCertificateError::NoKey)?;
        match CertifiedKey::from_der(chain, key, &provider()) {
            Ok(with_key) => Ok(Self { with_key: Arc::new(with_key) }),
            Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
                Err(OwnCertificateError::OtherKey)
            }
            Err(Error::InvalidCertificate(_)) => Err(OwnCertificateError::Damaged),
            Err(_) => Err(OwnCertificateError::OtherKind),
        }
    }
}

impl PartialEq for OwnCertificate {
    /// Compares the certificates. The key follows from the first one.
    fn eq(&self, other: &Self) -> bool {
        self.with_key.cert == other.with_key.cert
    }
}

impl fmt::Display for OwnCertificate {
    /// Shows the fingerprint that `openssl x509 -fingerprint -sha256` prints.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.with_key.cert.first().map(Sha256::digest);
        let digits: Vec<String> =
            first.iter().flatten().map(|byte| format!("{byte:02X}")).collect();
        f.write_str(&digits.join(":"))
    }
}
