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

mod error;
mod finite;
mod json;
pub mod merges;
mod nodes;
mod raw;

use std::collections::VecDeque;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::time::Instant;

pub use error::Error;
use merges::Merge;
use nodes::{Nodes, Request};
pub use raw::RawEntry;
use raw::{Item, Page};

/// Characters to escape in a path or query: all but the unreserved ones (RFC 3986).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Errors that a listing holds back until its end. With more, it returns the oldest at once.
const DEFERRED_MAX: usize = 10_000;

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
    path: String,
    ttl_s: Option<u64>,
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

/// The keys that begin with a prefix. See [`Bucket::list`].
pub struct Listing {
    bucket: Bucket,
    prefix: String,
    /// Parameter with which the next page begins. `None`: there is none.
    next: Option<String>,
    items: std::vec::IntoIter<Item>,
    /// Errors of the keys that could not be read.
    deferred: VecDeque<Error>,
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
        let path = format!("/v1/kv/{}", utf8_percent_encode(name, ESCAPED));
        Bucket { nodes: self.nodes.clone(), path, ttl_s: None }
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
        Self { ttl_s: Some(time.as_secs()), ..self }
    }

    /// Changes a value and returns the new one.
    ///
    /// `change` gets the present value and returns another. It runs once. If the answer to the
    /// write is lost, the same write is repeated, and `merge` makes one value of the two. It also
    /// merges what others write at the same time.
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
        let answer = self.nodes.ask(&Request::get(&self.path_of(key)), deadline).await?;
        if answer.is_lww {
            let text = "update cannot merge in a last-write-wins bucket, which drops concurrent \
                        writes: use put, or a bucket that keeps siblings";
            let (text, kind) = (text.to_owned(), "lww-bucket".to_owned());
            return Err(Error::Refused { text, status: 400, kind });
        }
        let mut found = RawEntry::of_read(key, answer)?;
        let old = found.decode()?.stored(merge)?;
        let wanted = change(merge.read(&old));
        let mut value = merge.write(old, wanted);
        let mut siblings = self.write(&found, &value, deadline).await?;
        while siblings == 0 {
            // The key had too many siblings for one more. The next write replaces them.
            let expires_at = found.expires_at;
            found = self.read(key, deadline).await?;
            if found.values.is_empty() {
                found.expires_at = expires_at;
            }
            value = merge.merge(vec![found.decode()?.stored(merge)?, value]);
            siblings = self.write(&found, &value, deadline).await?;
        }
        if siblings > 1
            && let Ok(found) = self.read(key, deadline).await
            && !found.values.is_empty()
            && let Ok(merged) = found.decode().and_then(|entry| entry.stored(merge))
        {
            // Others wrote at the same time. If this fails, the next update merges.
            value = merged;
            let _merged_later = self.write(&found, &value, deadline).await;
        }
        Ok(merge.read(&value))
    }

    /// Returns what is under a key.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::Refused`], [`Error::Unavailable`].
    pub async fn get(&self, key: &str) -> Result<Entry, Error> {
        let found = self.get_raw(key).await?;
        if found.values.is_empty() {
            return Err(Error::NotFound { key: found.key });
        }
        found.decode()
    }

    /// Returns the values of a key as JSON text. It also reads what [`get`](Self::get) refuses
    /// because a [`Value`] cannot hold it exactly, such as a number beyond 64 bits.
    ///
    /// A missing key is no error here: it has no values, and a context.
    ///
    /// # Errors
    /// [`Error::Refused`], [`Error::Unavailable`].
    pub async fn get_raw(&self, key: &str) -> Result<RawEntry, Error> {
        self.read(key, self.nodes.deadline()).await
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

    /// Deletes what was read with `context`, or with an empty one what is there.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    pub async fn delete(&self, key: &str, context: &str) -> Result<(), Error> {
        let path = self.path_of(key);
        let request = Request { method: Method::DELETE, context, ..Request::get(&path) };
        let request = Request { may_repeat: false, ..request };
        self.nodes.ask(&request, self.nodes.deadline()).await?;
        Ok(())
    }

    /// Returns the keys that begin with `prefix`, in order. It must hold a whole tag, such as
    /// `{ada}/`.
    pub fn list(&self, prefix: &str) -> Listing {
        let prefix = format!("prefix={}&", utf8_percent_encode(prefix, ESCAPED));
        let next = Some(String::new());
        Listing {
            bucket: self.clone(),
            prefix,
            next,
            items: Vec::new().into_iter(),
            deferred: VecDeque::new(),
        }
    }

    async fn read(&self, key: &str, deadline: Instant) -> Result<RawEntry, Error> {
        RawEntry::of_read(key, self.nodes.ask(&Request::get(&self.path_of(key)), deadline).await?)
    }

    /// Replaces what was `found`. Returns how many siblings the key has now, or 0 if it had too
    /// many for one more.
    async fn write(
        &self,
        found: &RawEntry,
        value: &impl Serialize,
        deadline: Instant,
    ) -> Result<u64, Error> {
        let path = self.path_of(&found.key);
        let expires_at = found.expires_at.as_deref().filter(|_| self.ttl_s.is_none());
        // Older nodes ignore `Expires-At` and use the TTL.
        let ttl_s = self.ttl_s.or_else(|| seconds_until(expires_at?));
        let put = Request::put(&path, json::encode(value)?, ttl_s);
        let request = Request { context: &found.context, expires_at, may_repeat: true, ..put };
        match self.nodes.ask(&request, deadline).await {
            Ok(answer) => {
                let written: Value = answer.parse().unwrap_or_default();
                Ok(written["siblings"].as_u64().unwrap_or(1))
            }
            Err(Error::Refused { status: 409, .. }) => Ok(0),
            Err(error) => Err(error),
        }
    }

    async fn put_text(&self, key: &str, value: String, context: &str) -> Result<String, Error> {
        let path = self.path_of(key);
        let request = Request { context, ..Request::put(&path, value, self.ttl_s) };
        Ok(self.nodes.ask(&request, self.nodes.deadline()).await?.context)
    }

    fn path_of(&self, key: &str) -> String {
        format!("{}/{}", self.path, utf8_percent_encode(key, ESCAPED))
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

impl Listing {
    /// Returns the next key, or `None` after the last one.
    ///
    /// Keys that [`Bucket::get`] cannot read exactly come after all others, each as an error.
    ///
    /// # Errors
    /// [`Error::Refused`], [`Error::Unavailable`]: call it again to go on.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        loop {
            for item in self.items.by_ref() {
                match RawEntry::of_item(item).decode() {
                    Ok(entry) => return Ok(Some(entry)),
                    Err(error) => self.deferred.push_back(error),
                }
            }
            let has_room = self.deferred.len() <= DEFERRED_MAX;
            let Some(start) = self.next.as_ref().filter(|_| has_room) else {
                return self.deferred.pop_front().map_or(Ok(None), Err);
            };
            let query = format!("{}{start}", self.prefix);
            let request = Request { query, ..Request::get(&self.bucket.path) };
            let answer = self.bucket.nodes.ask(&request, self.bucket.nodes.deadline()).await?;
            let page: Page = answer.parse()?;
            self.next = page.next.map(|token| format!("start={token}&"));
            self.items = page.items.into_iter();
        }
    }
}

impl<'a> Request<'a> {
    fn get(path: &'a str) -> Self {
        let (query, value) = (String::new(), Bytes::new());
        Self {
            method: Method::GET,
            path,
            query,
            context: "",
            expires_at: None,
            value,
            may_repeat: true,
        }
    }

    fn put(path: &'a str, value: String, ttl_s: Option<u64>) -> Self {
        let query = ttl_s.map(|ttl| format!("ttl={ttl}&")).unwrap_or_default();
        let value = Bytes::from(value);
        Self { method: Method::PUT, query, value, may_repeat: false, ..Self::get(path) }
    }
}

/// Returns the TTL that ends nearest to a time in RFC 3339.
fn seconds_until(expires_at: &str) -> Option<u64> {
    let left = jiff::Timestamp::now().duration_until(expires_at.parse().ok()?);
    let left = Duration::try_from(left);
    let rounded = left.unwrap_or_default() + Duration::from_millis(500);
    Some(rounded.as_secs().clamp(1, TTL_MAX_S))
}
