//! Certificates: that of the cluster's authority, and those of its nodes.
//!
//! The certificate of a node has these names:
//!
//! | name | for |
//! |---|---|
//! | `any.node.starling` | callers that do not know which node is there |
//! | `{hidden name of the member}.member.starling` | other nodes |
//! | names and addresses of the node | clients with the authority's certificate |
//!
//! A stranger that connects sees the node's certificate. So it names neither the cluster nor the
//! member. The [hidden name](Secret::hidden_name) depends on the secret. While the secret changes,
//! the certificate has one for each.

use std::io;

use rand::Rng as _;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyIdMethod, KeyUsagePurpose, PKCS_ED25519, PublicKeyData, SerialNumber, SigningKey,
    date_time_ymd,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use rustls::server::ParsedCertificate;
use sha2::{Digest, Sha256};

use starling_cryptography::{self as cryptography, check_processor};
use starling_domain::access::secret::{Secret, Secrets};
use starling_runtime::rng;

/// Begins the name of every authority. The fingerprint of its secret follows.
pub(super) const AUTHORITY: &str = "starling secret ";

/// The name of every node of the cluster, in its certificate.
pub(super) const ANY_NODE: &str = "any.node.starling";

/// What stands before the seed of an Ed25519 key in its file format (PKCS #8, RFC 8410).
const PKCS8_ED25519: [u8; 16] =
    *b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Signs the certificates of a cluster's nodes. All nodes derive the same one.
pub(super) struct Authority {
    params: CertificateParams,
    key: Key,
}

struct Key {
    signing: cryptography::SigningKey,
    public: [u8; 32],
}

impl Key {
    fn new(seed: &[u8; 32]) -> Self {
        let signing = cryptography::SigningKey::new(seed);
        let public = signing.public();
        Self { signing, public }
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &PKCS_ED25519
    }
}

impl SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(self.signing.sign(message).to_vec())
    }
}

impl Authority {
    pub(super) fn of(secret: &Secret) -> io::Result<Self> {
        check_processor()?;
        let key = Key::new(&secret.authority_seed());
        let mut params = params(&format!("{AUTHORITY}{}", secret.fingerprint()), &key);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Self { params, key })
    }

    /// Returns its certificate. It is the same on all nodes.
    pub(super) fn certificate(&self) -> io::Result<CertificateDer<'static>> {
        let certificate = self.params.self_signed(&self.key).map_err(io::Error::other)?;
        Ok(certificate.der().clone())
    }

    /// Returns its certificate, cross-signed by another CA.
    pub(super) fn signed_by(
        &self,
        issuer: &Issuer<'_, impl SigningKey>,
    ) -> io::Result<CertificateDer<'static>> {
        let mut params = self.params.clone();
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&self.key, issuer).map_err(io::Error::other)?;
        Ok(certificate.der().clone())
    }

    /// Makes a certificate for this process of the node `member`, and its key. Callers with any of
    /// these `secrets` find the member's name in it.
    pub(super) fn node_certificate(
        &self,
        secrets: &Secrets,
        member: &str,
        hosts: &[String],
    ) -> io::Result<(CertificateDer<'static>, PrivateKeyDer<'static>)> {
        let mut seed = [0; 32];
        rng::fork("certificate key").fill_bytes(&mut seed);
        let key = Key::new(&seed);
        let mut names = vec![host_of(&any_node())];
        names.extend(secrets.accepted().map(|secret| host_of(&member_name(secret, member))));
        names.extend(hosts.iter().cloned());
        let mut params = node_params(names, &key)?;
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let issuer = Issuer::from_params(&self.params, &self.key);
        let certificate = params.signed_by(&key, &issuer).map_err(io::Error::other)?;
        let encoded = [&PKCS8_ED25519[..], &seed].concat();
        Ok((certificate.der().clone(), PrivatePkcs8KeyDer::from(encoded).into()))
    }
}

/// What the certificates of a node with these `names` have in common.
pub(super) fn node_params(
    names: Vec<String>,
    key: &impl PublicKeyData,
) -> io::Result<CertificateParams> {
    let of_names = CertificateParams::new(names).map_err(io::Error::other)?;
    let mut params = params("starling node", key);
    params.subject_alt_names = of_names.subject_alt_names;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// What all our certificates have in common.
pub(super) fn params(name: &str, key: &impl PublicKeyData) -> CertificateParams {
    let id = Sha256::digest(key.der_bytes())[..16].to_vec();
    let mut params = CertificateParams::default();
    params.not_before = date_time_ymd(2000, 1, 1);
    params.not_after = date_time_ymd(9999, 12, 31);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(SerialNumber::from_slice(&id));
    params.key_identifier_method = KeyIdMethod::PreSpecified(id);
    params
}

/// [`ANY_NODE`] as rustls wants it.
pub(super) fn any_node() -> ServerName<'static> {
    ServerName::try_from(ANY_NODE).expect("it is a DNS name")
}

/// The name of one member. Callers send it before the connection is encrypted.
pub(super) fn member_name(secret: &Secret, member: &str) -> ServerName<'static> {
    let hidden = secret.hidden_name(member);
    let digits: String = hidden.iter().map(|byte| format!("{byte:02x}")).collect();
    ServerName::try_from(format!("{digits}.member.starling")).expect("it is a DNS name")
}

fn host_of(name: &ServerName<'_>) -> String {
    name.to_str().into_owned()
}

/// True if `certificate` is that of the node `member`, by its name under any of `secrets`.
pub(super) fn is_of_member(
    certificate: &CertificateDer<'_>,
    secrets: &Secrets,
    member: &str,
) -> bool {
    let Ok(parsed) = ParsedCertificate::try_from(certificate) else { return false };
    secrets.accepted().any(|secret| {
        rustls::client::verify_server_name(&parsed, &member_name(secret, member)).is_ok()
    })
}
