//! A lock: a lease in a linearizable bucket that renews itself.
//!
//! `starling-lease` has the protocol. This module sends its requests, and renews in a task.

use std::time::Duration;

use serde_json::{Value, json};
use starling_lease::{
    Held, Holder, Lease, LockKey, NOT_RENEWED, Renewal, TAKEN_AWAY, TTL_MAX_S, Terms, Trouble,
};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::{Bucket, Error, RawEntry, arguments, refused};

/// Options of [`Bucket::lock`].
#[derive(Clone, Debug)]
pub struct LockOptions {
    ttl: Duration,
    wait: Duration,
    owner: String,
}

/// A lock that this process has acquired. Dropping it releases it in the background.
#[derive(Debug)]
#[must_use = "dropping a lock releases it"]
pub struct Lock {
    token: u64,
    term: watch::Receiver<Term>,
    /// The task releases the lock when this is dropped.
    holder: oneshot::Sender<()>,
    task: JoinHandle<bool>,
}

/// How long a lock is held, and why no longer. Once `lost_at` has passed, it never changes.
#[derive(Debug)]
struct Term {
    lost_at: Instant,
    cause: String,
}

/// The requests for the key of a lock. A random id tells this holder's value from all others.
struct Requests {
    bucket: Bucket,
    key: String,
    ttl: Duration,
    value: Value,
    /// The zero of the lease's clock.
    origin: Instant,
}

impl Default for LockOptions {
    fn default() -> Self {
        Self { ttl: Duration::from_secs(30), wait: Duration::MAX, owner: String::new() }
    }
}

impl LockOptions {
    /// Sets the whole seconds after which the lock is free if this process dies. The default is 30.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }

    /// Sets the longest wait. By default there is no limit.
    #[must_use]
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    /// Sets a text that is stored with the lock, for people who read the key.
    #[must_use]
    pub fn owner(self, owner: &str) -> Self {
        Self { owner: owner.to_owned(), ..self }
    }
}

impl Bucket {
    /// Acquires a lock in a linearizable bucket. A task renews it until it is released.
    ///
    /// It waits, also through outages. `None`: another client held it until the wait was over.
    ///
    /// # Errors
    /// [`Error::Refused`] if the bucket is not linearizable. [`Error::Unavailable`] if the wait
    /// ends in an outage.
    pub async fn lock(&self, key: &str, options: LockOptions) -> Result<Option<Lock>, Error> {
        let terms = Terms {
            ttl: options.ttl,
            timeout: self.nodes.timeout,
            has_other_nodes: self.nodes.are_several(),
        };
        let lease = Lease::new(Requests::new(self, key, &options)?, terms);
        let held = lease.acquire(options.wait, |_| {}).await?;
        held.map(|held| Lock::new(lease, held)).transpose()
    }
}

impl Lock {
    /// Returns the fencing token. It is above that of every earlier holder, and never changes.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// True until the lock is lost. It reads the clock, so it is right even just after a pause.
    pub fn is_held(&self) -> bool {
        self.term.borrow().is_running()
    }

    /// Waits until the lock is lost, which is before another client can acquire it. Returns why.
    pub async fn lost(&self) -> String {
        let mut term = self.term.clone();
        while self.is_held() {
            let lost_at = term.borrow_and_update().lost_at;
            if let Ok(Err(_task_is_gone)) = timeout_at(lost_at, term.changed()).await {
                sleep_until(lost_at).await;
            }
        }
        self.term.borrow().cause.clone()
    }

    /// Releases the lock. True if it was held until now. If the store is unavailable, the lease is
    /// left to expire.
    pub async fn release(self) -> bool {
        let was_held = self.is_held();
        drop(self.holder);
        // The task fails only if its runtime has stopped.
        self.task.await.unwrap_or(true) && was_held
    }

    fn new(lease: Lease<Requests>, mut held: Held<String>) -> Result<Self, Error> {
        let token = arguments::etag(&held.etag)?;
        let lost_at = lease.key().origin + held.lost_at;
        let (terms, term) = watch::channel(Term { lost_at, cause: NOT_RENEWED.to_owned() });
        let (holder, mut released) = oneshot::channel();
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = &mut released => {}
                // A lost lease may still be running, and the holder needs that time to stop.
                () = keep(&lease, &mut held, &terms) => released.await.unwrap_or_default(),
            }
            lease.release(held).await.unwrap_or(true)
        });
        Ok(Self { token, term, holder, task })
    }
}

impl Term {
    fn is_running(&self) -> bool {
        Instant::now() < self.lost_at
    }
}

impl Requests {
    fn new(bucket: &Bucket, key: &str, options: &LockOptions) -> Result<Self, Error> {
        let (ttl, ttl_s) = (options.ttl, arguments::exact_ttl(options.ttl)?);
        if ttl_s > u64::from(TTL_MAX_S) {
            let cause = format!("ttl={ttl_s} is too long for a lock, which renews itself");
            return Err(refused("bad-parameter", &format!("{cause}: give at most {TTL_MAX_S}")));
        }
        let mut id = [0; 16];
        getrandom::fill(&mut id)
            .map_err(|error| Error::Invalid(format!("a lock needs a random id: {error}")))?;
        let id = format!("{:032x}", u128::from_le_bytes(id));
        let value = json!({ "lock": id, "owner": options.owner });
        Ok(Self {
            bucket: bucket.clone().expiring_after(ttl),
            key: key.to_owned(),
            ttl,
            value,
            origin: Instant::now(),
        })
    }

    fn holder(&self, found: RawEntry) -> Result<Holder<Self>, Error> {
        let Some(text) = found.values.first() else { return Ok(Holder::Nobody) };
        let Some(etag) = found.etag else { return Err(not_linearizable(&self.key)) };
        let value: Value = serde_json::from_str(text.get()).unwrap_or_default();
        if value["lock"] == self.value["lock"] {
            return Ok(Holder::Own(etag));
        }
        if found.expires_at.is_none() {
            let cause = "has a value that never expires: delete it, or lock another key";
            return Ok(Holder::NoLease(refused("not-a-lock", &format!("{} {cause}", self.key))));
        }
        Ok(Holder::Other(found.context))
    }
}

impl LockKey for Requests {
    type Etag = String;
    /// The causal context of the value.
    type Other = String;
    type Error = Error;

    fn now(&self) -> Duration {
        self.origin.elapsed()
    }

    async fn sleep(&self, time: Duration) {
        sleep(time).await;
    }

    fn trouble(error: &Error) -> Trouble {
        let Error::Unavailable { outcome_unknown, .. } = error else { return Trouble::Refusal };
        if *outcome_unknown { Trouble::UnknownOutcome } else { Trouble::Outage }
    }

    async fn create(&self, timeout: Duration) -> Result<Option<String>, Error> {
        match self.bucket.create_by(&self.key, &self.value, Instant::now() + timeout).await? {
            Some(etag) if etag.is_empty() => Err(not_linearizable("the response")),
            created => Ok(created),
        }
    }

    async fn prolong(&self, etag: &String, timeout: Duration) -> Result<Option<String>, Error> {
        self.bucket.prolong_if(&self.key, etag, self.ttl.as_secs(), Instant::now() + timeout).await
    }

    async fn read(&self, timeout: Duration) -> Result<Holder<Self>, Error> {
        self.holder(self.bucket.read(&self.key, "", Instant::now() + timeout).await?)
    }

    async fn await_turn(
        &self,
        context: String,
        wait: Duration,
        timeout: Duration,
    ) -> Result<Holder<Self>, Error> {
        match self.bucket.poll(&self.key, &context, wait, timeout, Some("turn")).await? {
            Some(found) => self.holder(found),
            None => Ok(Holder::Other(context)),
        }
    }

    async fn delete(&self, etag: &String, timeout: Duration) -> Result<bool, Error> {
        self.bucket.delete_if(&self.key, etag, Instant::now() + timeout).await
    }
}

/// Renews the lease until it is lost.
async fn keep(lease: &Lease<Requests>, held: &mut Held<String>, terms: &watch::Sender<Term>) {
    loop {
        lease.await_renewal(held).await;
        if !terms.borrow().is_running() {
            return;
        }
        let sent_at = Instant::now();
        let renewal = lease.renew(held).await;
        let lost_at = lease.key().origin + held.lost_at;
        let next = match renewal {
            Renewal::Outdated => continue,
            Renewal::Done => Term { lost_at, cause: NOT_RENEWED.to_owned() },
            Renewal::Failed(error) => Term { lost_at, cause: format!("{NOT_RENEWED}: {error}") },
            Renewal::TakenAway => Term { lost_at: sent_at, cause: TAKEN_AWAY.to_owned() },
        };
        terms.send_modify(|term| {
            if term.is_running() {
                *term = next;
            }
        });
    }
}

fn not_linearizable(what: &str) -> Error {
    let text = format!("a lock needs a linearizable bucket, but {what} has no ETag");
    Error::Refused { text, status: 501, kind: "no-conditions".to_owned() }
}
