//! The requests of `starling lock` for the key of its lease. `starling-lease` has the protocol.

use std::cell::Cell;
use std::time::Duration;

use hyper::Method;
use hyper::header::{HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use rand::RngExt as _;
use serde_json::{Value, json};
use starling_lease::{Holder, LockKey, PAUSE, Trouble};

use super::super::node_url::{ask_with, failure};
use super::super::{Exit, Failure};
use super::{Args, now};
use crate::client::{Request, Response, kv_target};
use crate::domain::key::Printable;
use crate::http::prefer;
use crate::runtime::{rng, time};

/// The requests for the key of a lock. A random id tells this holder's value from all others.
pub(super) struct Requests<'a> {
    args: &'a Args,
    value: Value,
    /// Requests that have failed. Each moves the next one to another node.
    failures: Cell<usize>,
}

/// Why a request has failed.
pub(super) struct Failed {
    pub(super) failure: Failure,
    /// True if it may have taken effect.
    is_outcome_unknown: bool,
}

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self { failure, is_outcome_unknown: false }
    }
}

/// A response, and the ETag in it.
type Tagged = (Response, Option<u64>);

impl LockKey for Requests<'_> {
    type Etag = u64;
    /// The ETag of the value.
    type Other = u64;
    type Error = Failed;

    fn now(&self) -> Duration {
        now()
    }

    async fn sleep(&self, length: Duration) {
        time::sleep(length).await;
    }

    fn trouble(failed: &Failed) -> Trouble {
        if failed.failure.exit != Exit::Unavailable {
            Trouble::Refusal
        } else if failed.is_outcome_unknown {
            Trouble::UnknownOutcome
        } else {
            Trouble::Outage
        }
    }

    async fn create(&self, timeout: Duration) -> Result<Option<u64>, Failed> {
        self.written(self.send(Method::PUT, Some((IF_NONE_MATCH, None)), None, timeout).await?)
    }

    async fn prolong(&self, etag: &u64, timeout: Duration) -> Result<Option<u64>, Failed> {
        self.written(self.send(Method::PATCH, Some((IF_MATCH, Some(*etag))), None, timeout).await?)
    }

    async fn read(&self, timeout: Duration) -> Result<Holder<Self>, Failed> {
        self.holder(self.send(Method::GET, None, None, timeout).await?)
    }

    async fn await_turn(
        &self,
        etag: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<Holder<Self>, Failed> {
        let condition = Some((IF_NONE_MATCH, Some(etag)));
        let (response, present) = self.send(Method::GET, condition, Some(wait), timeout).await?;
        if response.status == 304 {
            // A node that stops ends its long polls at once.
            time::sleep(PAUSE).await;
            return Ok(Holder::Other(etag));
        }
        self.holder((response, present))
    }

    async fn delete(&self, etag: &u64, timeout: Duration) -> Result<bool, Failed> {
        let condition = Some((IF_MATCH, Some(*etag)));
        let (response, _) = self.send(Method::DELETE, condition, None, timeout).await?;
        Ok(response.status != 412)
    }
}

impl<'a> Requests<'a> {
    pub(super) fn new(args: &'a Args) -> Self {
        let id = format!("{:032x}", rng::fork("lock").random::<u128>());
        let value = json!({ "lock": id, "owner": args.owner.as_deref().unwrap_or_default() });
        Self { args, value, failures: Cell::new(0) }
    }

    pub(super) fn name(&self) -> String {
        format!("{}/{}", Printable(&self.args.bucket), Printable(&self.args.key))
    }

    /// Returns the new ETag; `None`: the condition was false.
    fn written(&self, (response, etag): Tagged) -> Result<Option<u64>, Failed> {
        if response.status != 200 {
            return Ok(None);
        }
        Ok(Some(etag.ok_or_else(|| self.has_no_etag())?))
    }

    fn holder(&self, (response, etag): Tagged) -> Result<Holder<Self>, Failed> {
        if response.status == 404 {
            return Ok(Holder::Nobody);
        }
        let etag = etag.ok_or_else(|| self.has_no_etag())?;
        let value: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if value["lock"] == self.value["lock"] {
            return Ok(Holder::Own(etag));
        }
        if response.expires_at.is_none() {
            let cause = "has a value that never expires: delete it, or lock another key";
            return Ok(Holder::NoLease(Failure::usage(format!("{} {cause}", self.name())).into()));
        }
        Ok(Holder::Other(etag))
    }

    /// Sends one request to one node. A `condition` without an ETag has `*`.
    async fn send(
        &self,
        method: Method,
        condition: Option<(HeaderName, Option<u64>)>,
        wait: Option<Duration>,
        timeout: Duration,
    ) -> Result<Tagged, Failed> {
        let is_write = method != Method::GET;
        // The node gives up a little earlier, so that it can say why.
        let timeout_ms = (timeout.as_millis() * 9 / 10).to_string();
        let ttl = matches!(method, Method::PUT | Method::PATCH).then(|| self.args.ttl.to_string());
        let wait_ms = wait.map(|wait| format!("{}ms", wait.as_millis()));
        let mut parameters = vec![("timeout_ms", &*timeout_ms)];
        parameters.extend(ttl.as_deref().map(|ttl| ("ttl", ttl)));
        parameters.extend(wait_ms.as_deref().map(|wait| ("wait", wait)));
        let target = kv_target(&self.args.bucket, &self.args.key, &parameters);
        let request = match method {
            Method::PUT => Request::put(target, self.value.to_string()),
            _ => Request::new(method, target),
        };
        let headers = condition.into_iter().filter_map(|(name, etag)| {
            let tag = etag.map_or("*".to_owned(), |etag| format!("\"{etag}\""));
            Some((name, tag.parse().ok()?))
        });
        let headers =
            headers.chain(wait.map(|_| (prefer::PREFER, HeaderValue::from_static(prefer::TURN))));
        let node = &self.args.node[self.failures.get() % self.args.node.len()];
        let timeout = timeout + wait.unwrap_or_default();
        let answer = ask_with(node, request, headers.collect(), timeout).await;
        let has_doubt = match &answer {
            Ok((response, _)) => leaves_doubt(response),
            Err(unanswered) => unanswered.may_have_effect,
        };
        let failed = match answer {
            Ok((response, etag)) if is_about_the_key(&response) => {
                let digits = etag.as_deref().map(|etag| etag.trim_start_matches("W/\""));
                return Ok((response, digits.and_then(|digits| digits.parse().ok())));
            }
            Ok((response, _)) if response.status == 501 => self.has_no_etag(),
            Ok((response, _)) => failure(&format!("cannot lock {}", self.name()), &response),
            Err(unanswered) => unanswered.failure,
        };
        self.failures.set(self.failures.get() + 1);
        Err(Failed { failure: failed, is_outcome_unknown: is_write && has_doubt })
    }

    fn has_no_etag(&self) -> Failure {
        let (name, bucket) = (self.name(), Printable(&self.args.bucket));
        Failure::usage(format!("cannot lock {name}: the bucket {bucket} is not linearizable"))
    }
}

/// True if `response` says what the key holds. A 404 for an unknown route has no context.
fn is_about_the_key(response: &Response) -> bool {
    matches!(response.status, 200 | 304 | 412)
        || response.status == 404 && response.context.is_some()
}

/// True for an error that does not say that nothing was written.
fn leaves_doubt(response: &Response) -> bool {
    let problem = || serde_json::from_slice::<Value>(&response.body).unwrap_or_default();
    response.status >= 500 && problem()["outcome"] != "nothing-written"
}
