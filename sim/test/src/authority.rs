//! The certificate authority that signs for the hosts of `mocks`.
//!
//! Its key is a constant, so that a seed has the same bytes on every host. It is no secret, and it
//! needs to be none: only the guests of a run are ever given its certificate.

use std::sync::LazyLock;

use p256::ecdsa::{self, signature::Signer as _};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyIdMethod,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SerialNumber, SignatureAlgorithm,
    SigningKey, date_time_ymd,
};
use sha1::{Digest as _, Sha1};

const NAME: &str = "starling simulation";

/// Its certificate, in DER.
pub(crate) static CERTIFICATE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let certificate = own_params().self_signed(&Key::of_authority());
    certificate.expect("its fields are constants").der().to_vec()
});

/// All clients accept ECDSA with P-256, which is not so for Ed25519. The crate `p256` signs
/// without randomness, so a certificate always has the same bytes.
struct Key {
    signing: ecdsa::SigningKey,
    public: Vec<u8>,
}

/// The name under which OpenSSL looks for its certificate in a directory: a hash of its subject.
pub(crate) fn hashed_name() -> String {
    // The only attribute of the subject in DER: a set, a sequence, `commonName`, and UTF-8 text.
    let len = NAME.len() as u8;
    let head = [0x31, len + 9, 0x30, len + 7, 0x06, 0x03, 0x55, 0x04, 0x03, 0x0c, len];
    let hash = Sha1::digest([&head, NAME.as_bytes()].concat());
    format!("{:08x}.0", u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]]))
}

/// A certificate for the host `name` in DER, and its private key in SEC 1.
#[cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
pub(crate) fn issue(name: &str) -> Result<(Vec<u8>, Vec<u8>), rcgen::Error> {
    let (key, mut params) = (Key::new(2), params("starling mock", name));
    params.subject_alt_names = CertificateParams::new([name.to_owned()])?.subject_alt_names;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let issuer = rcgen::Issuer::new(own_params(), Key::of_authority());
    // RFC 5915 puts a version before the scalar, and the name of the curve behind it.
    let version = b"\x30\x31\x02\x01\x01\x04\x20";
    let curve = b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
    let private = [&version[..], &key.signing.to_bytes(), curve].concat();
    Ok((params.signed_by(&key, &issuer)?.der().to_vec(), private))
}

fn own_params() -> CertificateParams {
    let mut params = params(NAME, NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// A certificate is valid at any `date` of a file, and with any fault of a clock.
fn params(subject: &str, id: &str) -> CertificateParams {
    let (id, mut params) = (Sha1::digest(id)[..16].to_vec(), CertificateParams::default());
    (params.not_before, params.not_after) = (date_time_ymd(1970, 1, 1), date_time_ymd(9999, 1, 1));
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    params.serial_number = Some(SerialNumber::from_slice(&id));
    params.key_identifier_method = KeyIdMethod::PreSpecified(id);
    params
}

impl Key {
    fn new(byte: u8) -> Self {
        let signing =
            ecdsa::SigningKey::from_slice(&[byte; 32]).expect("it is below the order of the group");
        Self { public: signing.verifying_key().to_sec1_point(false).as_bytes().to_vec(), signing }
    }

    fn of_authority() -> Self {
        Self::new(1)
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signature: ecdsa::Signature = self.signing.sign(message);
        Ok(signature.to_der().as_bytes().to_vec())
    }
}
