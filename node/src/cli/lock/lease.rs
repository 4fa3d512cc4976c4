//! The lease of `starling lock`. It follows the protocol of the clients: node/docs/locks.md.
//!
//! Times are those of [`now`].

use std::cell::{Cell, RefCell};
use std::time::Duration;

use hyper::Method;
use hyper::header::{HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use rand::RngExt as _;
use serde_json::{Value, json};

use super::super::node_url::{ask_with, failure};
use super::super::{Exit, Failure};
use super::{Args, now};
use crate::client::{Request, Response, kv_target};
use crate::domain::key::Printable;
use crate::http::prefer;
use crate::runtime::{rng, time};

/// Longest lease. A holder that dies blocks the others for so long.
pub(super) const TTL_MAX_S: i64 = 24 * 3600;

/// Time for a failover, and the bound of one request or long poll. It is the clients' default.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The least time for a request, however little of the wait is left.
const REQUEST_MIN: Duration = Duration::from_secs(1);

/// Pause after a request that failed.
const PAUSE: Duration = Duration::from_millis(50);

/// Why a lock is lost although its lease runs.
pub(super) const TAKEN_AWAY: &str = "its key was deleted or replaced";

/// The requests for the key of a lock. A random id tells this holder's value from all others.
pub(super) struct Lease<'a> {
    args: &'a Args,
    value: Value,
    /// Requests that have failed. Each moves the next one to another node.
    failures: Cell<usize>,
    /// True if the last of them may have taken effect.
    is_outcome_unknown: Cell<bool>,
    /// When the wait for the lease ends, also in an outage.
    give_up_at: Cell<Duration>,
}

/// A lease that was acquired.
pub(super) struct Held {
    /// The fencing token.
    pub(super) token: u64,
    /// When it counts as lost, unless it is renewed before.
    pub(super) lost_at: Cell<Duration>,
    renew_at: Duration,
    etag: Cell<u64>,
    /// Why the last renewal has failed.
    error: RefCell<Option<String>>,
}

/// What a contender knows of the key.
#[derive(Clone, Copy)]
enum Known {
    Nothing,
    Free,
    /// It has this contender's value, with this ETag.
    Own(u64),
    /// It has another value, with this ETag.
    Taken(u64),
    /// It has another value, which never expires.
    Permanent,
}

impl Held {
    /// Says why the lease ran out.
    pub(super) fn cause(&self) -> String {
        let error = self.error.borrow();
        let error = error.as_deref().and_then(|error| error.lines().next());
        format!("no renewal succeeded in time{}", error.map_or(String::new(), |e| format!(": {e}")))
    }
}

impl<'a> Lease<'a> {
    pub(super) fn new(args: &'a Args) -> Self {
        let id = format!("{:032x}", rng::fork("lock").random::<u128>());
        let value = json!({ "lock": id, "owner": args.owner.as_deref().unwrap_or_default() });
        Self {
            args,
            value,
            failures: Cell::new(0),
            is_outcome_unknown: Cell::new(false),
            give_up_at: Duration::MAX.into(),
        }
    }

    pub(super) fn name(&self) -> String {
        format!("{}/{}", Printable(&self.args.bucket), Printable(&self.args.key))
    }

    pub(super) fn ttl(&self) -> Duration {
        Duration::from_secs(self.args.ttl.into())
    }

    /// Waits for the lease, also through outages. `None`: another client held it for all of `wait`.
    pub(super) async fn acquire(
        &self,
        wait: Duration,
        on_wait: impl FnOnce(),
    ) -> Result<Option<Held>, Failure> {
        let (began, mut on_wait) = (now(), Some(on_wait));
        let mut is_outage_reported = false;
        // Without a wait for other holders, a failover gets the time of any other call.
        let limit = if wait.is_zero() { TIMEOUT } else { wait.max(REQUEST_MIN) };
        self.give_up_at.set(began.saturating_add(limit));
        // A short wait reads first, since it can give a read up at once.
        let mut known = if limit < TIMEOUT { Known::Nothing } else { Known::Free };
        // One node that hangs must not use up the wait.
        let may_retry =
            || now() < self.give_up_at.get() || self.failures.get() < self.args.node.len().min(2);
        loop {
            let sent_at = now();
            let left = wait.saturating_sub(sent_at - began);
            let next = match known {
                Known::Nothing => self.read(None).await,
                Known::Permanent => {
                    let cause = "has a value that never expires: delete it, or lock another key";
                    return Err(Failure::usage(format!("{} {cause}", self.name())));
                }
                Known::Taken(_) if left.is_zero() => return Ok(None),
                Known::Taken(etag) => {
                    on_wait.take().into_iter().for_each(|report| report());
                    self.read(Some((etag, left.clamp(PAUSE, TIMEOUT)))).await
                }
                Known::Free | Known::Own(_) => match self.start(known).await {
                    Ok(Some(etag)) if now() < self.renew_at(sent_at) => {
                        self.give_up_at.set(Duration::MAX);
                        return Ok(Some(Held {
                            token: etag,
                            lost_at: self.lost_at(sent_at).into(),
                            renew_at: self.renew_at(sent_at),
                            etag: etag.into(),
                            error: RefCell::default(),
                        }));
                    }
                    Err(failed) if self.is_outcome_unknown.get() => {
                        // To give up now could leave the lock taken by nobody.
                        let settled_at = now().min(began.saturating_add(wait)) + TIMEOUT;
                        self.give_up_at.set(self.give_up_at.get().max(settled_at));
                        Err(failed)
                    }
                    written => written.map(|_| Known::Nothing),
                },
            };
            known = match next {
                Err(failed) if is_outage(&failed) && may_retry() => {
                    // Otherwise a wrong address would look like a lock that is never free.
                    if now() - began >= TIMEOUT && !std::mem::replace(&mut is_outage_reported, true)
                    {
                        super::note(&format!("starling: still trying: {}", failed.message));
                    }
                    time::sleep(PAUSE).await;
                    Known::Nothing
                }
                next => next?,
            };
        }
    }

    /// Renews the lease. It returns, with the cause, only if the key has lost this holder's value.
    pub(super) async fn keep(&self, held: &Held) -> String {
        let mut due = held.renew_at;
        loop {
            time::sleep(due.saturating_sub(now())).await;
            let sent_at = now();
            let known = match self.prolong(held.etag.get()).await {
                Ok(Some(etag)) => {
                    held.lost_at.set(self.lost_at(sent_at));
                    held.error.take();
                    due = self.renew_at(sent_at);
                    Ok(Known::Own(etag))
                }
                // An earlier renewal, whose response was lost, may have changed the ETag.
                Ok(None) => self.read(None).await,
                Err(failed) => Err(failed),
            };
            match known {
                Ok(Known::Own(etag)) => held.etag.set(etag),
                Ok(_) => return TAKEN_AWAY.to_owned(),
                Err(failed) => {
                    held.error.replace(Some(failed.message));
                    due = now() + PAUSE;
                }
            }
        }
    }

    /// Deletes the key if it has this holder's value. False: that was gone already.
    pub(super) async fn release(&self, held: &Held) -> Result<bool, Failure> {
        let (mut etag, give_up_at) = (held.etag.get(), now() + self.ttl().min(TIMEOUT));
        let mut may_have_deleted = false;
        loop {
            let known = match self.send(Method::DELETE, Some((IF_MATCH, Some(etag))), None).await {
                Ok((response, _)) if response.status == 412 => self.read(None).await,
                Ok(_) => return Ok(true),
                Err(failed) => {
                    may_have_deleted |= self.is_outcome_unknown.get();
                    Err(failed)
                }
            };
            match known {
                Ok(Known::Own(own)) if now() < give_up_at => etag = own,
                Ok(Known::Own(_)) => return Ok(true),
                Ok(_) => return Ok(may_have_deleted),
                Err(failed) if is_outage(&failed) && now() < give_up_at => time::sleep(PAUSE).await,
                Err(failed) => return Err(failed),
            }
        }
    }

    fn renew_at(&self, sent_at: Duration) -> Duration {
        sent_at + self.ttl() / 4
    }

    /// The rest of the TTL is for clock skew, and to stop.
    fn lost_at(&self, sent_at: Duration) -> Duration {
        sent_at + self.ttl() / 4 * 3
    }

    /// Starts the lease, and returns its ETag. If a create has worked unnoticed, a renewal gives it
    /// a known start.
    async fn start(&self, known: Known) -> Result<Option<u64>, Failure> {
        if let Known::Own(etag) = known {
            return self.prolong(etag).await;
        }
        self.written(self.send(Method::PUT, Some((IF_NONE_MATCH, None)), None).await?)
    }

    async fn prolong(&self, etag: u64) -> Result<Option<u64>, Failure> {
        self.written(self.send(Method::PATCH, Some((IF_MATCH, Some(etag))), None).await?)
    }

    /// Returns the new ETag; `None`: the condition was false.
    fn written(&self, (response, etag): (Response, Option<u64>)) -> Result<Option<u64>, Failure> {
        (response.status == 200).then(|| etag.ok_or_else(|| self.has_no_etag())).transpose()
    }

    /// Reads the key. With `poll`, it waits so long for its turn.
    async fn read(&self, poll: Option<(u64, Duration)>) -> Result<Known, Failure> {
        let condition = poll.map(|(etag, _)| (IF_NONE_MATCH, Some(etag)));
        let (response, etag) = self.send(Method::GET, condition, poll.map(|poll| poll.1)).await?;
        if response.status == 404 {
            return Ok(Known::Free);
        }
        let etag = etag.ok_or_else(|| self.has_no_etag())?;
        let value: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        Ok(if response.status == 304 {
            // A node that stops ends its long polls at once.
            time::sleep(PAUSE).await;
            Known::Taken(etag)
        } else if value["lock"] == self.value["lock"] {
            Known::Own(etag)
        } else if response.expires_at.is_some() {
            Known::Taken(etag)
        } else {
            Known::Permanent
        })
    }

    /// Sends one request to one node. A `condition` without an ETag has `*`.
    async fn send(
        &self,
        method: Method,
        condition: Option<(HeaderName, Option<u64>)>,
        wait: Option<Duration>,
    ) -> Result<(Response, Option<u64>), Failure> {
        let left = self.give_up_at.get().saturating_sub(now() + wait.unwrap_or_default());
        // So short that a renewal outlasts a node that hangs.
        let timeout = (self.ttl() / 5).min(left.clamp(REQUEST_MIN, TIMEOUT));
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
        self.is_outcome_unknown.set(match &answer {
            Ok((response, _)) => leaves_doubt(response),
            Err(unanswered) => unanswered.may_have_effect,
        });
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
        Err(failed)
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

fn is_outage(failure: &Failure) -> bool {
    failure.exit == Exit::Unavailable
}
