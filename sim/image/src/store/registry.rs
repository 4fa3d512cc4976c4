//! Pulls from a registry. `oci-client` speaks the protocol, with its redirects. This adds
//! retries, and downloads that go on where they broke off.

use std::cell::RefCell;
use std::error::Error as _;
use std::fs::File;
use std::io::{self, Read, Seek as _, Write as _};
use std::net::IpAddr;
use std::time::Duration;

use futures_util::StreamExt as _;
use oci_client::client::{BlobResponse, ClientConfig, ClientProtocol};
use oci_client::errors::{OciDistributionError as Failure, OciErrorCode};
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, Reference, manifest as media};
use oci_spec::image::Descriptor;
use tokio::runtime::{self, Runtime};

use super::digest::{self, Hashing};
use super::manifest::{self, Blobs};
use super::{Progress, Store, about, login, refuse};
use crate::Image;

pub(super) const ACCEPTED: [&str; 4] = [
    media::OCI_IMAGE_INDEX_MEDIA_TYPE,
    media::OCI_IMAGE_MEDIA_TYPE,
    media::IMAGE_MANIFEST_LIST_MEDIA_TYPE,
    media::IMAGE_MANIFEST_MEDIA_TYPE,
];

/// The pauses between the attempts of one request. The client does not show `Retry-After`.
const PAUSES_MS: [u64; 5] = [250, 1_000, 2_000, 4_000, 8_000];
/// The time for a connection, for the next bytes of a blob, and for all of another response.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The status that proxies use for this. No further attempt helps, and plain HTTP must not.
const BAD_CERTIFICATE: u16 = 526;

/// Names the registries beside those on loopback that may speak plain HTTP, with commas.
const INSECURE: &str = "STARLING_INSECURE_REGISTRIES";

struct Registry<'a> {
    store: &'a Store,
    image: &'a Reference,
    protocol: ClientProtocol,
    /// It keeps the first token that it gets, so each new one needs a new client.
    client: RefCell<Client>,
    /// The error says why there is none.
    login: Result<RegistryAuth, String>,
    progress: Progress<'a>,
    runtime: Runtime,
}

pub(super) fn pull(store: &Store, image: &Reference, progress: Progress<'_>) -> io::Result<Image> {
    // An error says that an earlier pull has installed it.
    rustls_graviola::default_provider().install_default().ok();
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let mut registry = Registry {
        store,
        image,
        protocol: ClientProtocol::Https,
        client: client(ClientProtocol::Https).or_else(|failure| refuse(cause(&failure)))?.into(),
        login: login::find(image.registry()),
        progress,
        runtime,
    };
    if may_be_plain(image.registry())
        && matches!(registry.runtime.block_on(registry.log_in()), Err(failure) if status(&failure).is_none())
    {
        registry.protocol = ClientProtocol::Http;
    }
    registry.retry(async || registry.log_in().await)?;
    let bytes = registry.manifest_of(image)?;
    image.digest().map_or(Ok(()), |expected| digest::check(&digest::of(&bytes), expected))?;
    manifest::import(store, &registry, bytes, progress)
}

impl Registry<'_> {
    fn auth(&self) -> &RegistryAuth {
        self.login.as_ref().unwrap_or(&RegistryAuth::Anonymous)
    }

    async fn log_in(&self) -> Result<(), Failure> {
        let auth = timely(login::authorize(self.image, &self.protocol, self.auth())).await?;
        let client = client(self.protocol.clone())?;
        client.store_auth_if_needed(self.image.resolve_registry(), &auth).await;
        self.client.replace(client);
        Ok(())
    }

    fn client(&self) -> Client {
        self.client.borrow().clone()
    }

    fn manifest_of(&self, image: &Reference) -> io::Result<Vec<u8>> {
        let (bytes, _) = self.retry(async || {
            timely(self.client().pull_manifest_raw(image, self.auth(), &ACCEPTED)).await
        })?;
        manifest::read(&*bytes)
    }

    /// Appends what `file` lacks of the blob. The inner error is one of the file.
    async fn download(
        &self,
        mut file: &File,
        blob: &Descriptor,
        progress: Progress<'_>,
    ) -> Result<io::Result<()>, Failure> {
        let (mut done, digest): (_, &str) = (file.metadata()?.len(), blob.digest().as_ref());
        if done >= blob.size() {
            return Ok(Ok(()));
        }
        let mut parts =
            match timely(self.client().pull_blob_stream_partial(self.image, &digest, done, None))
                .await?
            {
                BlobResponse::Partial(rest) => rest,
                BlobResponse::Full(all) => {
                    done = 0;
                    file.set_len(0)?;
                    all
                }
            };
        while done < blob.size() {
            let part = parts
                .next()
                .await
                .ok_or_else(|| io::Error::other("the blob is shorter than its manifest says"))??;
            if let Err(error) = file.write_all(&part) {
                return Ok(Err(error));
            }
            done += part.len() as u64;
            progress(&format!("{} of {} MiB", done >> 20, blob.size().div_ceil(1 << 20)));
        }
        Ok(Ok(()))
    }

    fn retry<T>(&self, attempt: impl AsyncFn() -> Result<T, Failure>) -> io::Result<T> {
        let (host, mut pauses) = (self.image.registry(), PAUSES_MS.into_iter());
        loop {
            let failure = match self.runtime.block_on(attempt()) {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            let login = self.login.as_ref().map_or_else(String::as_str, |_| "your login was sent");
            let (why, attempts) = match status(&failure) {
                Some(401 | 403) => (
                    format!(
                        "{host} denies access, or has no such image: {login}. Try `docker login {host}`"
                    ),
                    2,
                ),
                Some(BAD_CERTIFICATE) => (
                    format!(
                        "{host} has an {}. Name its authority in SSL_CERT_FILE",
                        cause(&failure)
                    ),
                    1,
                ),
                Some(404) => (format!("{host} does not have it: {}", cause(&failure)), 1),
                Some(429) => (
                    format!("{host} limits the rate of pulls: wait, or try `docker login {host}`"),
                    usize::MAX,
                ),
                None | Some(408 | 500..) => {
                    (format!("cannot pull from {host}: {}", cause(&failure)), usize::MAX)
                }
                Some(_) => (format!("cannot pull from {host}: {}", cause(&failure)), 1),
            };
            let Some(pause) = pauses.next().filter(|_| PAUSES_MS.len() - pauses.len() < attempts)
            else {
                return refuse(why);
            };
            (self.progress)(&format!("trying again: {why}"));
            std::thread::sleep(Duration::from_millis(pause));
            if status(&failure) == Some(401) {
                // The token may have expired. If this fails, so does the next attempt.
                self.runtime.block_on(self.log_in()).ok();
            }
        }
    }
}

impl Blobs for Registry<'_> {
    fn manifest(&self, digest: &str) -> io::Result<Vec<u8>> {
        self.manifest_of(&self.image.clone_with_digest(digest.into()))
    }

    fn blob(&self, of: &Descriptor, progress: Progress<'_>) -> io::Result<Box<dyn Read>> {
        let path = self.store.path("partial", of.digest().as_ref())?;
        let mut file = File::options().read(true).append(true).create(true).open(&path)?;
        // Who has waited here finds the file whole, though it has lost its name.
        file.lock()?;
        let mut is_resumed = file.metadata()?.len() > 0;
        loop {
            self.retry(async || self.download(&file, of, progress).await)?
                .map_err(about(path.display()))?;
            file.rewind()?;
            let Err(wrong) = digest::check(&Hashing::new(&file).finish()?, of.digest().as_ref())
            else {
                break;
            };
            file.set_len(0)?;
            if !std::mem::take(&mut is_resumed) {
                return Err(wrong);
            }
        }
        std::fs::remove_file(path).ok();
        file.rewind()?;
        Ok(Box::new(file))
    }
}

fn client(protocol: ClientProtocol) -> Result<Client, Failure> {
    let config = ClientConfig {
        protocol,
        read_timeout: Some(TIMEOUT),
        connect_timeout: Some(TIMEOUT),
        ..ClientConfig::default()
    };
    Client::try_from(config)
}

async fn timely<T>(request: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::time::timeout(TIMEOUT, request).await.map_err(io::Error::from)?
}

pub(super) fn may_be_plain(registry: &str) -> bool {
    let host = registry.rsplit_once(':').map_or(registry, |(host, _)| host);
    host == "localhost"
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        || std::env::var(INSECURE).is_ok_and(|all| all.split(',').any(|one| one.trim() == registry))
}

/// The HTTP status that a failure stands for. `None`: no whole response has come.
#[expect(clippy::wildcard_enum_match_arm, reason = "most errors are about pushes")]
fn status(failure: &Failure) -> Option<u16> {
    Some(match failure {
        // The client has no type for it.
        Failure::RequestError(_) if cause(failure).contains("certificate") => BAD_CERTIFICATE,
        Failure::RequestError(_) | Failure::IoError(_) => return None,
        Failure::UnauthorizedError { .. } | Failure::AuthenticationFailure(_) => 401,
        Failure::ServerError { code, .. } => *code,
        Failure::RegistryError { envelope, .. } => {
            match envelope.errors.first().map(|one| &one.code) {
                Some(OciErrorCode::Toomanyrequests) => 429,
                Some(OciErrorCode::Denied | OciErrorCode::Unauthorized) => 403,
                Some(
                    OciErrorCode::ManifestUnknown
                    | OciErrorCode::NameUnknown
                    | OciErrorCode::BlobUnknown,
                ) => 404,
                _ => 400,
            }
        }
        _ => 400,
    })
}

/// The innermost cause. The others have URLs, which after a redirect may hold a signature.
fn cause(failure: &Failure) -> String {
    if let Failure::ServerError { code, .. } = failure {
        format!("status {code}")
    } else if let Failure::RegistryError { envelope, .. } = failure {
        Vec::from_iter(envelope.errors.iter().map(|one| &*one.message)).join(", ")
    } else {
        std::iter::successors(failure.source(), |&one| one.source())
            .last()
            .unwrap_or(failure)
            .to_string()
    }
}
