//! Client of a Starling cluster.
//!
//! ```no_run
//! # async fn example() -> Result<(), starling_client::Error> {
//! use starling_client::{Options, Store, merges};
//!
//! let nodes = ["http://10.0.0.1:8001", "http://10.0.0.2:8001"];
//! let carts = Store::new(&nodes, Options::default())?.bucket("cart");
//! let add = |mut cart: std::collections::BTreeMap<String, u64>| {
//!     *cart.entry("milk".to_owned()).or_default() += 2;
//!     cart
//! };
//! let cart = carts.update("ada", add, &merges::Cart).await?;
//! # Ok(())
//! # }
//! ```
//!
//! It runs on tokio. [`Bucket::update`] says how to change a value safely.

mod arguments;
mod batch;
mod error;
mod finite;
mod follow;
mod json;
mod linearizable;
mod listing;
mod lock;
pub mod merges;
mod nodes;
mod quorum;
mod raw;
mod retry;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use hyper::header::HeaderName;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::time::Instant;

pub use batch::{Operation, Outcome};
pub use error::Error;
pub use follow::Follow;
pub use listing::Listing;
pub use lock::{Lock, LockOptions};
use merges::Merge;
use nodes::{Nodes, Poll, Request, WAIT_MIN};
use quorum::parameter;
pub use quorum::{Level, Quorum};
pub use raw::RawEntry;

/// Characters to escape in a path or query: all but the unreserved ones (RFC 3986).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Longest single request of a watch. Proxies often end a request after 60 seconds.
const POLL_MAX: Duration = Duration::from_secs(30);

/// Longest TTL that a node accepts: 100 years.
const TTL_MAX_S: u64 = 100 * 365 * 24 * 3600;

/// Options of a [`Store`]. Debug output hides the token.
#[derive(Clone)]
pub struct Options {
    /// An access token.
    pub token: Option<String>,
    /// File with the certificates that nodes are verified with: `ca.pem` of the cluster. Addresses
    /// with `https` need it.
    pub authority: Option<PathBuf>,
    /// Time for each call.
    pub timeout: Duration,
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("token", &self.token.as_ref().map(|_| "(hidden)"))
            .field("authority", &self.authority)
            .field("timeout", &self.timeout)
            .finish()
    }
}

impl Default for Options {
    fn default() -> Self {
        Self { token: None, authority: None, timeout: Duration::from_secs(10) }
    }
}

/// A cluster. Clones share its connections.
#[derive(Clone)]
pub struct Store {
    nodes: Arc<Nodes>,
}

/// The keys of one bucket.
#[derive(Clone)]
pub struct Bucket {
    nodes: Arc<Nodes>,
    name: String,
    quorum: Quorum,
    expiry: Option<Expiry>,
}

/// When a written value expires.
#[derive(Clone, Copy)]
enum Expiry {
    After(Duration),
    At(jiff::Timestamp),
}

/// What is under a key: one value or several.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The values, as they are stored.
    pub values: Vec<Value>,
    /// Stands for what was read. A `put` or `delete` with it replaces exactly that.
    pub context: String,
}

impl Store {
    /// Creates a client of `nodes`, which are addresses such as `https://10.0.0.1:8001`.
    ///
    /// Connections are encrypted with the process's default provider of rustls, or else with
    /// graviola. That needs a processor from 2015 or later.
    ///
    /// # Errors
    /// [`Error::Invalid`] says what is wrong with an argument.
    pub fn new(nodes: &[impl AsRef<str>], options: Options) -> Result<Self, Error> {
        let Options { token, authority, timeout } = options;
        let tls = authority.map(|file| {
            let config = trust(&file);
            config.map_err(|error| Error::Invalid(format!("{}: {error}", file.display())))
        });
        let tls = tls.transpose()?;
        let urls: Vec<String> = nodes.iter().map(|url| url.as_ref().to_owned()).collect();
        let nodes = Nodes::new(&urls, token.as_deref(), tls.as_ref(), timeout)?;
        Ok(Self { nodes: Arc::new(nodes) })
    }

    /// Returns a bucket. Buckets need not be created.
    pub fn bucket(&self, name: &str) -> Bucket {
        let (nodes, name) = (self.nodes.clone(), name.to_owned());
        Bucket { nodes, name, quorum: Quorum::default(), expiry: None }
    }
}

/// Trusts nodes whose certificate is signed by one of those in `file`.
fn trust(file: &std::path::Path) -> Result<Arc<ClientConfig>, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(file)? {
        roots.add(certificate?)?;
    }
    let provider = CryptoProvider::get_default().cloned();
    let provider = provider.unwrap_or_else(|| Arc::new(rustls_graviola::default_provider()));
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    Ok(Arc::new(config?.with_root_certificates(roots).with_no_client_auth()))
}

impl Bucket {
    /// Returns the same bucket, with writes that expire after `time`, in whole seconds.
    #[must_use]
    pub fn expiring_after(self, time: Duration) -> Self {
        Self { expiry: Some(Expiry::After(time)), ..self }
    }

    /// Returns the same bucket, with writes that expire at `time`, in RFC 3339. A put with
    /// [`RawEntry::expires_at`] keeps the expiry of the value that it replaces.
    ///
    /// # Errors
    /// [`Error::Invalid`]: it is no such time.
    pub fn expiring_at(self, time: &str) -> Result<Self, Error> {
        let invalid = |error| Error::Invalid(format!("{time:?} is no time in RFC 3339: {error}"));
        Ok(Self { expiry: Some(Expiry::At(time.parse().map_err(invalid)?)), ..self })
    }

    /// Returns the same bucket, with reads and writes that need `quorum`.
    #[must_use]
    pub fn with_quorum(self, quorum: Quorum) -> Self {
        Self { quorum, ..self }
    }

    /// Changes a value and returns the new one.
    ///
    /// `change` gets the present value and returns another. It runs once. If the answer to the
    /// write is lost, the same write is repeated, and `merge` makes one value of the two. It also
    /// merges what others write at the same time. In a linearizable bucket it is refused with 412
    /// if what it has read was deleted or replaced meanwhile: call it again.
    ///
    /// The key keeps its expiry, unless [`expiring_after`](Self::expiring_after) sets a new one. A
    /// last-write-wins bucket is refused: it drops concurrent writes before they can be merged.
    ///
    /// # Errors
    /// [`Error::Refused`]: nothing was written. [`Error::Unavailable`] says if something may have
    /// been. [`Error::Foreign`].
    pub async fn update<M: Merge>(
        &self,
        key: &str,
        change: impl FnOnce(M::Seen) -> M::Seen,
        merge: &M,
    ) -> Result<M::Seen, Error> {
        let deadline = self.nodes.deadline();
        let path = self.path_of(key)?;
        let answer = self.nodes.ask(&self.request_to_read(&path, "")?, deadline).await?;
        if answer.is_lww {
            let text = "update cannot merge in a last-write-wins bucket, which drops concurrent \
                        writes: use put, or a bucket that keeps siblings";
            return Err(refused("lww-bucket", text));
        }
        let is_linearizable = answer.is_linearizable;
        let mut found = RawEntry::of_read(key, answer)?;
        let old = found.decode()?.stored(merge)?;
        let wanted = change(merge.read(&old));
        let mut value = merge.write(old, wanted);
        let mut siblings = self.write(&found, &value, is_linearizable, deadline).await?;
        while siblings == 0 {
            // Too many siblings, or a linearizable key has changed. The next write merges them.
            let again = self.read(key, "", deadline).await?;
            if is_linearizable {
                retry::check_is_kept(&found, &again, merge)?;
            }
            let expires_at = std::mem::replace(&mut found, again).expires_at;
            if found.values.is_empty() {
                found.expires_at = expires_at;
            }
            value = merge.merge(vec![found.decode()?.stored(merge)?, value]);
            siblings = self.write(&found, &value, is_linearizable, deadline).await?;
        }
        if siblings > 1
            && let Ok(found) = self.read(key, "", deadline).await
            && !found.values.is_empty()
            && let Ok(merged) = found.decode().and_then(|entry| entry.stored(merge))
        {
            // Others wrote at the same time. If this fails, the next update merges.
            value = merged;
            let _merged_later = self.write(&found, &value, is_linearizable, deadline).await;
        }
        Ok(merge.read(&value))
    }

    /// Returns what is under a key.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::Refused`], [`Error::Unavailable`].
    pub async fn get(&self, key: &str) -> Result<Entry, Error> {
        self.get_raw(key).await?.parse()
    }

    /// Returns the values of a key as JSON text, and their expiry. It also reads what
    /// [`get`](Self::get) refuses because a [`Value`] cannot hold it exactly, such as `1e400`.
    ///
    /// A missing key is no error here: it has no values, and a context.
    ///
    /// # Errors
    /// [`Error::Refused`], [`Error::Unavailable`].
    pub async fn get_raw(&self, key: &str) -> Result<RawEntry, Error> {
        self.get_after(key, "").await
    }

    /// Like [`get_raw`](Self::get_raw), but at least as new as `after`, the context of an earlier
    /// call.
    ///
    /// # Errors
    /// [`Error::Refused`], [`Error::Unavailable`].
    pub async fn get_after(&self, key: &str, after: &str) -> Result<RawEntry, Error> {
        self.read(key, after, self.nodes.deadline()).await
    }

    /// Waits for a write that the context `after` does not cover, and returns what
    /// [`get_raw`](Self::get_raw) would. That has no values once the value is deleted or has
    /// expired.
    ///
    /// With an empty `after` it waits until the key has a value. Returns `None` if nothing happens
    /// within `wait`, which may be [`Duration::MAX`]. Drop the future to stop waiting.
    ///
    /// # Errors
    /// [`Error::Refused`], [`Error::Unavailable`].
    pub async fn watch(
        &self,
        key: &str,
        after: &str,
        wait: Duration,
    ) -> Result<Option<RawEntry>, Error> {
        let began = Instant::now();
        loop {
            let left = wait.saturating_sub(began.elapsed());
            if let Some(found) = self.poll(key, after, left, self.nodes.timeout, None).await? {
                return Ok(Some(found));
            }
            // Also after a response that came a moment early.
            if began.elapsed() + WAIT_MIN >= wait {
                return Ok(None);
            }
        }
    }

    /// Writes any JSON. It replaces what was read with `context`, or everything if that is `*`.
    /// With an empty one it stands beside other values. Returns a context for the next write.
    ///
    /// # Errors
    /// [`Error::Refused`]: nothing was written. [`Error::Unavailable`] says if it may have been.
    /// [`Error::Invalid`]: [`get`](Self::get) could not read the value again, such as NaN.
    pub async fn put(
        &self,
        key: &str,
        value: &impl Serialize,
        context: &str,
    ) -> Result<String, Error> {
        self.put_text(key, json::encode(value)?, context).await
    }

    /// Writes JSON text unchanged, otherwise like [`put`](Self::put).
    ///
    /// # Errors
    /// [`Error::Refused`]: nothing was written. [`Error::Unavailable`] says if it may have been.
    pub async fn put_raw(
        &self,
        key: &str,
        value: &RawValue,
        context: &str,
    ) -> Result<String, Error> {
        self.put_text(key, value.get().to_owned(), context).await
    }

    /// Lets a value expire `time` from now, in whole seconds, without sending it. Returns a
    /// context. With an empty `context` it prolongs whatever is there, so renew a lease with
    /// [`compare_and_prolong`](Self::compare_and_prolong).
    ///
    /// # Errors
    /// [`Error::NotFound`]: it is gone. [`Error::Refused`] with status 409: the key has siblings,
    /// or another value than the one that was read with `context`, unless that is empty.
    /// [`Error::Unavailable`].
    pub async fn prolong(&self, key: &str, time: Duration, context: &str) -> Result<String, Error> {
        let path = self.path_of(key)?;
        let query = self.quorum.of_writes() + &parameter("ttl", Some(arguments::ttl(time)?));
        // Without a context, a second request could reach a value that was written after the first.
        let may_repeat = !matches!(context.trim(), "" | "*");
        let request =
            Request { method: Method::PATCH, context, may_repeat, ..Request::get(&path, query) };
        let answer = self.nodes.ask(&request, self.nodes.deadline()).await?;
        if answer.status == 404 {
            return Err(Error::NotFound { key: key.to_owned() });
        }
        Ok(answer.context)
    }

    /// Deletes what was read with `context`, or with an empty one what is there.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    pub async fn delete(&self, key: &str, context: &str) -> Result<(), Error> {
        let path = self.path_of(key)?;
        let request = Request::get(&path, self.quorum.of_writes());
        let request = Request { method: Method::DELETE, context, may_repeat: false, ..request };
        self.nodes.ask(&request, self.nodes.deadline()).await?;
        Ok(())
    }

    /// Returns the keys that begin with `prefix`, which may be empty. They come in order if it
    /// holds a whole tag, such as `{ada}/`.
    pub fn list(&self, prefix: &str) -> Listing {
        Listing::new(self.clone(), prefix)
    }

    async fn read(&self, key: &str, after: &str, deadline: Instant) -> Result<RawEntry, Error> {
        let path = self.path_of(key)?;
        RawEntry::of_read(
            key,
            self.nodes.ask(&self.request_to_read(&path, after)?, deadline).await?,
        )
    }

    /// Makes one long poll of at most `wait`, with `timeout` on top. `None`: there is no news.
    async fn poll(
        &self,
        key: &str,
        after: &str,
        wait: Duration,
        timeout: Duration,
        preference: Option<&str>,
    ) -> Result<Option<RawEntry>, Error> {
        let path = self.path_of(key)?;
        let no_news = if after.is_empty() { 404 } else { 304 };
        // No longer than the timeout of a write, which the node must allow anyway.
        let wait = wait.min(self.nodes.timeout / 10 * 9).min(POLL_MAX);
        let poll = Some(Poll { until: Instant::now() + wait, no_news });
        let condition = preference.map(|one| (HeaderName::from_static("prefer"), one.to_owned()));
        let request = Request { poll, condition, ..self.request_to_read(&path, after)? };
        let answer =
            self.nodes.ask(&request, Instant::now() + wait.max(WAIT_MIN) + timeout).await?;
        (answer.status != no_news).then(|| RawEntry::of_read(key, answer)).transpose()
    }

    fn request_to_read<'a>(&self, path: &'a str, after: &str) -> Result<Request<'a>, Error> {
        let after = arguments::context(after)?;
        let after = parameter("after", (!after.is_empty()).then(|| escaped(after)));
        Ok(Request::get(path, self.quorum.of_reads() + &after))
    }

    /// Replaces what was `found`. Returns how many siblings the key has now, or 0 if it had too
    /// many for one more.
    async fn write(
        &self,
        found: &RawEntry,
        value: &impl Serialize,
        is_linearizable: bool,
        deadline: Instant,
    ) -> Result<u64, Error> {
        let path = self.path_of(&found.key)?;
        let kept = || Some(Expiry::At(found.expires_at.as_ref()?.parse().ok()?));
        let put = self.request_to_put(&path, json::encode(value)?, self.expiry.or_else(kept))?;
        // The condition "no value" can hold twice, with a delete in between.
        let may_repeat = !(is_linearizable && found.values.is_empty());
        let request = Request { context: &found.context, may_repeat, ..put };
        match self.nodes.ask(&request, deadline).await {
            Ok(answer) => {
                let written: Value = answer.parse().unwrap_or_default();
                Ok(written["siblings"].as_u64().unwrap_or(1))
            }
            Err(Error::Refused { status: 409 | 412, .. }) => Ok(0),
            Err(Error::Refused { status: status @ 413, text, kind }) => {
                let advice = "a linearizable bucket needs no merge, so its values need not grow";
                Err(Error::Refused { text: format!("{text}; {advice}"), status, kind })
            }
            Err(error) => Err(error),
        }
    }

    async fn put_text(&self, key: &str, value: String, context: &str) -> Result<String, Error> {
        let path = self.path_of(key)?;
        let request = Request { context, ..self.request_to_put(&path, value, self.expiry)? };
        Ok(self.nodes.ask(&request, self.nodes.deadline()).await?.context)
    }

    fn request_to_put<'a>(
        &self,
        path: &'a str,
        value: String,
        end: Option<Expiry>,
    ) -> Result<Request<'a>, Error> {
        let (ttl_s, expires_at) = match end {
            None => (None, None),
            Some(Expiry::After(time)) => (Some(arguments::ttl(time)?), None),
            // Older nodes ignore `Expires-At` and use the TTL.
            Some(Expiry::At(time)) => (Some(seconds_until(time)), Some(format!("{time:.3}"))),
        };
        let get = Request::get(path, self.quorum.of_writes() + &parameter("ttl", ttl_s));
        Ok(Request {
            method: Method::PUT,
            value: value.into(),
            expires_at,
            may_repeat: false,
            ..get
        })
    }

    fn path(&self) -> Result<String, Error> {
        Ok(format!("/v1/kv/{}", segment(&self.name)?))
    }

    fn path_of(&self, key: &str) -> Result<String, Error> {
        Ok(format!("{}/{}", self.path()?, segment(key)?))
    }
}

impl Entry {
    /// Returns the value.
    ///
    /// # Errors
    /// [`Error::Conflict`]: there are several.
    pub fn one(mut self) -> Result<Value, Error> {
        match self.values.pop() {
            Some(value) if self.values.is_empty() => Ok(value),
            last => {
                self.values.extend(last);
                let Self { key, values, context } = self;
                Err(Error::Conflict { key, values, context })
            }
        }
    }

    /// Merges all values to one.
    ///
    /// # Errors
    /// [`Error::Foreign`]: a value was not written with this merge. [`Error::Refused`]: a sum is
    /// out of range.
    pub fn merged<M: Merge>(&self, merge: &M) -> Result<M::Seen, Error> {
        Ok(merge.read(&self.stored(merge)?))
    }

    fn stored<M: Merge>(&self, merge: &M) -> Result<M::Stored, Error> {
        let stored = self.values.iter().map(|value| {
            let stored = serde_json::from_value(value.clone());
            stored.map_err(|source| Error::Foreign { value: value.clone(), source })
        });
        let merged = merge.merge(stored.collect::<Result<_, _>>()?);
        if merge.overflows(&merged) {
            return Err(raw::unreadable(&self.key, "a sum does not fit in 64 bits"));
        }
        Ok(merged)
    }
}

/// Returns the TTL that ends nearest to `time`.
fn seconds_until(time: jiff::Timestamp) -> u64 {
    let left = Duration::try_from(jiff::Timestamp::now().duration_until(time));
    let rounded = left.unwrap_or_default() + Duration::from_millis(500);
    rounded.as_secs().clamp(1, TTL_MAX_S)
}

/// Escapes the name of a bucket or key for a path.
fn segment(name: &str) -> Result<impl fmt::Display, Error> {
    if name.is_empty() {
        return Err(refused("bad-key", "the name of a bucket or key cannot be empty"));
    }
    Ok(escaped(name))
}

fn escaped(text: &str) -> impl fmt::Display {
    utf8_percent_encode(text, ESCAPED)
}

/// Makes the error for a request that the client itself refuses.
fn refused(kind: &str, text: &str) -> Error {
    Error::Refused { text: text.to_owned(), status: 400, kind: kind.to_owned() }
}
