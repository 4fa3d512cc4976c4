//! The calls for linearizable buckets. None repeats a write whose outcome is unknown.

use std::time::Duration;

use hyper::Method;
use hyper::header::{IF_MATCH, IF_NONE_MATCH};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::nodes::Request;
use crate::quorum::parameter;
use crate::{Bucket, Error, Expiry, arguments, json, raw};

/// First and longest bound of the random pause after a lost compare-and-set.
const BACKOFF: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(200)];

impl Bucket {
    /// Writes a key if it has no value. Returns the ETag; `None`: it has one.
    ///
    /// # Errors
    /// As [`put`](Self::put). [`Error::Refused`] if the bucket is not linearizable.
    pub async fn create(&self, key: &str, value: &impl Serialize) -> Result<Option<String>, Error> {
        self.create_by(key, value, self.nodes.deadline()).await
    }

    /// Replaces the value with `etag`. Returns the new ETag; `None`: the key has another value, or
    /// none.
    ///
    /// # Errors
    /// As [`create`](Self::create).
    pub async fn compare_and_set(
        &self,
        key: &str,
        etag: &str,
        value: &impl Serialize,
    ) -> Result<Option<String>, Error> {
        let path = self.path_of(key)?;
        let put = self.request_to_put(&path, json::encode(value)?, self.expiry)?;
        self.write_if(Some(etag), put, self.nodes.deadline()).await
    }

    /// Lets the value with `etag` expire `time` from now, which must be whole seconds. Returns the
    /// new ETag; `None`: the key has another value, or none.
    ///
    /// # Errors
    /// As [`create`](Self::create).
    pub async fn compare_and_prolong(
        &self,
        key: &str,
        etag: &str,
        time: Duration,
    ) -> Result<Option<String>, Error> {
        self.prolong_if(key, etag, arguments::exact_ttl(time)?, self.nodes.deadline()).await
    }

    /// Deletes the value with `etag`. False: the key has another value, or none.
    ///
    /// # Errors
    /// As [`create`](Self::create).
    pub async fn compare_and_delete(&self, key: &str, etag: &str) -> Result<bool, Error> {
        self.delete_if(key, etag, self.nodes.deadline()).await
    }

    /// [`update`](Self::update) without a merge. `change` gets the present value, and runs again
    /// whenever another client wrote first. If it returns `None`, nothing is written. Returns what
    /// it returned last.
    ///
    /// # Errors
    /// As [`create`](Self::create). [`Error::Refused`] if the value is no `T`.
    pub async fn update_exactly<T: Serialize + DeserializeOwned>(
        &self,
        key: &str,
        mut change: impl FnMut(Option<T>) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let (path, deadline, mut backoff) = (self.path_of(key)?, self.nodes.deadline(), BACKOFF[0]);
        loop {
            let found = self.read(key, "", deadline).await?;
            let old = found.values.first().map(|value| serde_json::from_str(value.get()));
            let old = old.transpose().map_err(|why| raw::unreadable(key, &why.to_string()))?;
            let Some(value) = change(old) else { return Ok(None) };
            let kept = || Some(Expiry::At(found.expires_at.as_ref()?.parse().ok()?));
            let put =
                self.request_to_put(&path, json::encode(&value)?, self.expiry.or_else(kept))?;
            if self.write_if(found.etag.as_deref(), put, deadline).await?.is_some() {
                return Ok(Some(value));
            } else if Instant::now() + backoff >= deadline {
                let reason = format!("other clients kept writing {key} first");
                return Err(Error::Unavailable { reason, outcome_unknown: false });
            }
            sleep(backoff / 256 * (getrandom::u32().unwrap_or_default() % 256)).await;
            backoff = (2 * backoff).min(BACKOFF[1]);
        }
    }

    pub(crate) async fn create_by(
        &self,
        key: &str,
        value: &impl Serialize,
        deadline: Instant,
    ) -> Result<Option<String>, Error> {
        let path = self.path_of(key)?;
        let put = self.request_to_put(&path, json::encode(value)?, self.expiry)?;
        self.write_if(None, put, deadline).await
    }

    pub(crate) async fn prolong_if(
        &self,
        key: &str,
        etag: &str,
        ttl_s: u64,
        deadline: Instant,
    ) -> Result<Option<String>, Error> {
        let path = self.path_of(key)?;
        let get = Request::get(&path, parameter("ttl", Some(ttl_s)));
        let renewed = self.write_if(Some(etag), Request { method: Method::PATCH, ..get }, deadline);
        // A key without a value gets 404, which has no ETag.
        Ok(renewed.await?.filter(|etag| !etag.is_empty()))
    }

    pub(crate) async fn delete_if(
        &self,
        key: &str,
        etag: &str,
        deadline: Instant,
    ) -> Result<bool, Error> {
        let path = self.path_of(key)?;
        let delete = Request { method: Method::DELETE, ..Request::get(&path, String::new()) };
        Ok(self.write_if(Some(etag), delete, deadline).await?.is_some())
    }

    /// Writes if the key has `etag`, or without one no value. Returns the new ETag, which is empty
    /// after a delete. `None`: it has not.
    async fn write_if(
        &self,
        etag: Option<&str>,
        request: Request<'_>,
        deadline: Instant,
    ) -> Result<Option<String>, Error> {
        let condition = match etag {
            None => (IF_NONE_MATCH, "*".to_owned()),
            Some(etag) => (IF_MATCH, format!("\"{}\"", arguments::etag(etag)?)),
        };
        let request = Request { condition: Some(condition), may_repeat: false, ..request };
        match self.nodes.ask(&request, deadline).await {
            Ok(answer) => Ok(Some(answer.etag.unwrap_or_default())),
            Err(Error::Refused { status: 412, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
