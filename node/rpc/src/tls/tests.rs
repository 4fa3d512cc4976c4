//! Two nodes over real sockets: who may connect, and what the others learn.

use super::*;
use rustls::pki_types::pem::PemObject;
use starling_domain::access::secret::Secret;
use starling_runtime::net::TcpListener;
use starling_runtime::{rng, task};
use tokio::io::AsyncWriteExt;

fn secrets(purpose: &str) -> Secrets {
    Secrets::new(Secret::random(&mut rng::fork(purpose)))
}

fn tls(secrets: &Secrets, member: &str) -> Tls {
    changing(secrets, member).1
}

/// Also returns what changes the secrets.
fn changing(secrets: &Secrets, member: &str) -> (watch::Sender<Arc<Secrets>>, Tls) {
    let hosts = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
    let options = Options { member: member.to_owned(), hosts, ..Options::default() };
    let (sender, secrets) = watch::channel(Arc::new(secrets.clone()));
    (sender, Tls::new(secrets, options).unwrap())
}

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (caller, called) =
        futures_util::future::join(TcpStream::connect(address), listener.accept()).await;
    (caller.unwrap(), called.unwrap().0)
}

/// What each side says of the connection, after one byte each way.
async fn meet(caller: &Tls, called: &Tls, expected: Option<&str>) -> (String, String) {
    let (a, b) = sockets().await;
    let calling = async {
        let mut stream = caller.connect(a, expected).await?;
        stream.write_all(b"?").await?;
        stream.flush().await?;
        stream.read_u8().await
    };
    let answering = async {
        let Accepted::Encrypted(mut stream) = called.accept_peer(b).await? else {
            return Err(io::Error::other("plain"));
        };
        let byte = stream.read_u8().await?;
        stream.write_all(b"!").await?;
        stream.flush().await?;
        Ok(byte)
    };
    let (a, b) = futures_util::future::join(calling, answering).await;
    let said = |outcome: io::Result<u8>| match outcome {
        Ok(byte) => char::from(byte).to_string(),
        Err(error) => error.to_string(),
    };
    (said(a), said(b))
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    task::block_on(1, future).unwrap()
}

#[test]
fn nodes_with_one_secret_meet_and_know_each_other() {
    let cluster = secrets("one");
    let (n1, n2) = (tls(&cluster, "n1"), tls(&cluster, "n2"));
    let good = ("!".to_owned(), "?".to_owned());
    assert_eq!(block_on(meet(&n1, &n2, Some("n2"))), good);
    assert_eq!(block_on(meet(&n1, &n2, None)), good);
    let (caller, _) = block_on(meet(&n1, &n2, Some("n3")));
    assert!(caller.contains("not valid for"), "{caller}");
}

#[test]
fn nodes_with_other_secrets_name_both() {
    let (one, two) = (secrets("one"), secrets("two"));
    let (caller, _) = block_on(meet(&tls(&one, "n1"), &tls(&two, "n2"), Some("n2")));
    for secrets in [&one, &two] {
        assert!(caller.contains(&secrets.signing.fingerprint()), "{caller}");
    }
}

#[test]
fn caller_of_a_side_that_does_not_encrypt_learns_why() {
    let n1 = tls(&secrets("one"), "n1");
    let failed = block_on(async {
        let (a, mut b) = sockets().await;
        b.write_all(b"HTTP/1.1 400 Bad Request").await.unwrap();
        n1.connect(a, None).await.err().unwrap()
    });
    assert!(failed.get_ref().is_some_and(|cause| cause.is::<super::NotEncrypted>()), "{failed}");
}

#[test]
fn nodes_meet_while_the_secret_changes() {
    let (old, new) = (secrets("old"), secrets("new"));
    let both = |first: &Secrets, second: &Secrets| Secrets {
        other: Some(second.signing.clone()),
        ..first.clone()
    };
    // Both steps of a change, each while one node has made it and the other has not.
    let steps = [
        (old.clone(), both(&old, &new)),
        (both(&old, &new), both(&new, &old)),
        (both(&new, &old), new.clone()),
    ];
    let good = ("!".to_owned(), "?".to_owned());
    for (before, after) in steps {
        let (n1, (secrets, n2)) = (tls(&before, "n1"), changing(&before, "n2"));
        secrets.send_replace(Arc::new(after));
        assert_eq!(block_on(meet(&n1, &n2, Some("n2"))), good);
        assert_eq!(block_on(meet(&n2, &n1, Some("n1"))), good);
    }
}

#[test]
fn a_certificate_is_that_of_one_member() {
    let cluster = secrets("one");
    // The random bytes of a certificate would now and then contain a short name.
    let name = "the-first-node";
    let (n1, n2) = (tls(&cluster, name), tls(&cluster, "n2"));
    let certificate = block_on(async {
        let (a, b) = sockets().await;
        let (_, accepted) =
            futures_util::future::join(n1.connect(a, Some("n2")), n2.accept_peer(b)).await;
        let Ok(Accepted::Encrypted(stream)) = accepted else { panic!("it is encrypted") };
        stream.certificate().unwrap()
    });
    assert!(n2.is_of_member(&certificate, name));
    assert!(!n2.is_of_member(&certificate, "n2"));
    let bytes = String::from_utf8_lossy(&certificate).into_owned();
    assert!(!bytes.contains(name), "a stranger does not learn the name");
    let stranger = tls(&secrets("two"), "n2");
    assert!(!stranger.is_of_member(&certificate, name), "a stranger cannot try names");
}

#[test]
fn all_nodes_derive_the_same_authority() {
    let cluster = secrets("one");
    let pem = || authority_pem(&cluster.signing).unwrap();
    assert_eq!(pem(), pem());
    assert!(pem().starts_with("-----BEGIN CERTIFICATE-----\nMII"));
}

/// A secret, and the `ca.pem` that release c791a8d prints for it.
const SECRET: &str = include_str!("../../../../tests/fixtures/certificates/derived/secret");
const RELEASED_CA: &str =
    include_str!("../../../../tests/fixtures/certificates/derived/c791a8d.pem");
/// Browsers have imported this one, so it must not change either.
const P256_CA: &str = include_str!("../../../../tests/fixtures/certificates/derived/p256.pem");

#[test]
fn authorities_of_a_secret_never_change() {
    let cluster: Secrets = SECRET.parse().unwrap();
    assert_eq!(authority_pem(&cluster.signing).unwrap(), [P256_CA, RELEASED_CA].concat());
}

/// A client that trusts only `ca`, and supports neither Ed25519 nor X25519.
fn with_p256_alone(ca: &str) -> Trust {
    let mut provider = starling_cryptography::of_connections();
    provider.kx_groups = vec![starling_cryptography::P256_EXCHANGE];
    let mut schemes = provider.signature_verification_algorithms.mapping.to_vec();
    schemes.retain(|(scheme, _)| *scheme == rustls::SignatureScheme::ECDSA_NISTP256_SHA256);
    provider.signature_verification_algorithms.mapping = schemes.leak();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(provider));
    let config =
        config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    Trust::new(config.with_no_client_auth(), "localhost".try_into().unwrap())
}

#[test]
fn each_client_gets_a_certificate_that_it_can_verify() {
    let node = tls(&SECRET.parse().unwrap(), "n1");
    for ca in [RELEASED_CA, P256_CA] {
        let ca = CertificateDer::from_pem_slice(ca.as_bytes()).unwrap();
        let client = Trust::in_authorities(vec![ca], "localhost").unwrap();
        assert!(node.is_of_member(&block_on(visit(&client, &node)).unwrap(), "n1"));
    }
    let browser = with_p256_alone(P256_CA);
    assert!(!node.is_of_member(&block_on(visit(&browser, &node)).unwrap(), "n1"));
    let foreign = block_on(visit(&browser, &tls(&secrets("two"), "n1"))).unwrap_err();
    assert!(foreign.to_string().contains("UnknownIssuer"), "{foreign}");
}

#[test]
fn p256_certificate_follows_a_secret_rotation() {
    let (secrets, node) = changing(&secrets("old"), "n1");
    let browser = with_p256_alone(P256_CA);
    assert!(block_on(visit(&browser, &node)).is_err());
    secrets.send_replace(Arc::new(SECRET.parse().unwrap()));
    block_on(visit(&browser, &node)).unwrap();
}

/// A certificate and its key in one PEM file, as OpenSSL writes them.
macro_rules! pem {
    ($name:literal) => {
        include_bytes!(concat!("../../../../tests/fixtures/certificates/", $name, ".pem"))
    };
}

/// What a client gets that connects to `called` and trusts so.
async fn visit(trust: &Trust, called: &Tls) -> io::Result<CertificateDer<'static>> {
    let (a, b) = sockets().await;
    let (visited, _) = futures_util::future::join(trust.connect(a), called.accept_client(b)).await;
    Ok(visited?.certificate().unwrap())
}

#[test]
fn clients_get_the_operators_certificate_and_commands_need_only_the_secret() {
    let cluster = secrets("one");
    let first = Arc::new(OwnCertificate::from_pem(pem!("rsa"), pem!("rsa")).unwrap());
    let (replace, own_certificate) = watch::channel(first);
    let (_, secrets) = watch::channel(Arc::new(cluster.clone()));
    let options = Options {
        member: "n1".to_owned(),
        own_certificate: Some(own_certificate),
        ..Options::default()
    };
    let node = Tls::new(secrets, options).unwrap();
    let authority = CertificateDer::from_pem_slice(pem!("authority")).unwrap();
    let client = Trust::in_authorities(vec![authority], "kv.example").unwrap();
    let command = Trust::in_cluster(&cluster).unwrap();

    for pem in [&pem!("rsa")[..], pem!("ecdsa"), pem!("ed25519")] {
        replace.send_replace(Arc::new(OwnCertificate::from_pem(pem, pem).unwrap()));
        let shown = block_on(visit(&client, &node)).unwrap();
        assert_eq!(shown, CertificateDer::from_pem_slice(pem).unwrap());
        let shown = block_on(visit(&command, &node)).unwrap();
        assert!(node.is_of_member(&shown, "n1"));
    }
}

#[test]
fn files_without_a_certificate_and_its_key_are_refused() {
    let problem = |certificate: &[u8], key: &[u8]| {
        OwnCertificate::from_pem(certificate, key).unwrap_err().to_string()
    };
    let damaged = b"-----BEGIN CERTIFICATE-----\nMAAA\n-----END CERTIFICATE-----\n";
    let problems = [
        problem(b"", pem!("rsa")),
        problem(pem!("rsa"), pem!("authority")),
        problem(pem!("rsa"), pem!("ecdsa")),
        problem(damaged, pem!("rsa")),
        problem(pem!("rsa"), b"-----BEGIN PRIVATE KEY-----\nMAAA\n-----END PRIVATE KEY-----\n"),
    ];
    insta::assert_snapshot!(problems.join("\n"), @r"
    the first file has no certificate (BEGIN CERTIFICATE)
    the second file has no private key (BEGIN PRIVATE KEY), or one with a passphrase
    the key does not belong to the first certificate in the file
    the first certificate in the file is damaged
    the key cannot be used; allowed: RSA, ECDSA with P-256 or P-384, and Ed25519
    ");
}
