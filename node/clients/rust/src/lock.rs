//! A lock: a lease in a linearizable bucket that renews itself.
//!
//! All clients and `starling lock` follow one protocol, which node/docs/locks.md describes.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::{Bucket, Error, RawEntry, arguments, refused};

/// Longest lease. A holder that dies blocks the others for so long.
const TTL_MAX_S: u64 = 24 * 3600;

/// The least time for a request, however little of the wait is left.
const REQUEST_MIN: Duration = Duration::from_secs(1);

/// Pause after a request that failed.
pub(crate) const PAUSE: Duration = Duration::from_millis(50);

const NOT_RENEWED: &str = "no renewal succeeded in time";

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
struct Lease {
    bucket: Bucket,
    key: String,
    ttl: Duration,
    value: Value,
    /// When the wait for the lease ends, also in an outage.
    give_up_at: Option<Instant>,
}

/// What a contender knows of the key.
enum Known {
    Nothing,
    Free,
    /// It has this contender's value, with this ETag.
    Own(String),
    /// It has another value, with this context.
    Taken(String),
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
        let (mut lease, began) = (Lease::new(self, key, &options)?, Instant::now());
        // Without a wait for other holders, a failover gets the time of any other call.
        let limit =
            if options.wait.is_zero() { self.nodes.timeout } else { options.wait.max(REQUEST_MIN) };
        lease.give_up_at = began.checked_add(limit);
        // One node that hangs must not use up the wait.
        let mut may_fail_over = self.nodes.are_several();
        // A short wait reads first, since it can give a read up at once.
        let mut known = if limit < self.nodes.timeout { Known::Nothing } else { Known::Free };
        loop {
            let (left, sent_at) = (options.wait.saturating_sub(began.elapsed()), Instant::now());
            let next = match known {
                Known::Nothing => lease.read().await,
                Known::Taken(_) if left.is_zero() => return Ok(None),
                Known::Taken(context) => lease.next_after(context, left).await,
                Known::Free | Known::Own(_) => match lease.start(known).await {
                    Ok(Some(etag)) if Instant::now() < lease.renew_at(sent_at) => {
                        return Lock::new(Lease { give_up_at: None, ..lease }, etag, sent_at)
                            .map(Some);
                    }
                    written => written.map(|_| Known::Nothing),
                },
            };
            if let Err(Error::Unavailable { outcome_unknown: true, .. }) = next {
                // To give up now could leave the lock taken by nobody.
                let settled_at = began + began.elapsed().min(options.wait) + self.nodes.timeout;
                lease.give_up_at = lease.give_up_at.map(|at| at.max(settled_at));
            }
            let has_time = lease.give_up_at.is_none_or(|at| Instant::now() < at);
            known = match next {
                Err(Error::Unavailable { .. }) if has_time || may_fail_over => {
                    may_fail_over = false;
                    sleep(PAUSE).await;
                    Known::Nothing
                }
                next => next?,
            };
        }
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

    fn new(lease: Lease, mut etag: String, sent_at: Instant) -> Result<Self, Error> {
        let token = arguments::etag(&etag)?;
        let first = Term { lost_at: lease.lost_at(sent_at), cause: NOT_RENEWED.to_owned() };
        let ((terms, term), (holder, mut released)) = (watch::channel(first), oneshot::channel());
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = &mut released => {}
                // A lost lease may still be running, and the holder needs that time to stop.
                () = lease.keep(&mut etag, sent_at, &terms) => released.await.unwrap_or_default(),
            }
            lease.remove(etag).await
        });
        Ok(Self { token, term, holder, task })
    }
}

impl Term {
    fn is_running(&self) -> bool {
        Instant::now() < self.lost_at
    }
}

impl Lease {
    fn new(bucket: &Bucket, key: &str, options: &LockOptions) -> Result<Self, Error> {
        let (ttl, ttl_s) = (options.ttl, arguments::exact_ttl(options.ttl)?);
        if ttl_s > TTL_MAX_S {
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
            give_up_at: None,
        })
    }

    fn renew_at(&self, sent_at: Instant) -> Instant {
        sent_at + self.ttl / 4
    }

    /// The rest of the TTL is for clock skew, and to stop.
    fn lost_at(&self, sent_at: Instant) -> Instant {
        sent_at + self.ttl / 4 * 3
    }

    /// The time for a request from `start` on. It lets a renewal outlast a node that hangs.
    fn request_time(&self, start: Instant) -> Duration {
        let left = self.give_up_at.map_or(Duration::MAX, |at| at.saturating_duration_since(start));
        (self.ttl / 5).min(self.bucket.nodes.timeout).min(left.max(REQUEST_MIN))
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.request_time(Instant::now())
    }

    /// Starts the lease, and returns its ETag. If a create has worked unnoticed, a renewal gives it
    /// a known start.
    async fn start(&self, known: Known) -> Result<Option<String>, Error> {
        if let Known::Own(etag) = known {
            return self.prolong(&etag).await;
        }
        match self.bucket.create_by(&self.key, &self.value, self.deadline()).await? {
            Some(etag) if etag.is_empty() => Err(not_linearizable("the response")),
            created => Ok(created),
        }
    }

    async fn prolong(&self, etag: &str) -> Result<Option<String>, Error> {
        self.bucket.prolong_if(&self.key, etag, self.ttl.as_secs(), self.deadline()).await
    }

    async fn read(&self) -> Result<Known, Error> {
        self.classify(self.bucket.read(&self.key, "", self.deadline()).await?)
    }

    /// Waits a while for its turn, and returns what the key holds then.
    async fn next_after(&self, context: String, wait: Duration) -> Result<Known, Error> {
        let timeout = self.request_time(self.bucket.nodes.deadline());
        let found = self.bucket.poll(&self.key, &context, wait, timeout, Some("turn")).await?;
        found.map_or(Ok(Known::Taken(context)), |found| self.classify(found))
    }

    fn classify(&self, found: RawEntry) -> Result<Known, Error> {
        if found.values.is_empty() {
            Ok(Known::Free)
        } else if let Some(etag) = self.own_etag(&found) {
            Ok(Known::Own(etag))
        } else if found.etag.is_none() {
            Err(not_linearizable(&self.key))
        } else if found.expires_at.is_none() {
            let cause = "has a value that never expires: delete it, or lock another key";
            Err(refused("not-a-lock", &format!("{} {cause}", self.key)))
        } else {
            Ok(Known::Taken(found.context))
        }
    }

    fn own_etag(&self, found: &RawEntry) -> Option<String> {
        let value: Value = serde_json::from_str(found.values.first()?.get()).ok()?;
        found.etag.clone().filter(|_| value["lock"] == self.value["lock"])
    }

    async fn read_own_etag(&self) -> Result<Option<String>, Error> {
        Ok(self.own_etag(&self.bucket.read(&self.key, "", self.deadline()).await?))
    }

    /// Renews the lease until it is lost.
    async fn keep(&self, etag: &mut String, sent_at: Instant, terms: &watch::Sender<Term>) {
        let change = |lost_at: Option<Instant>, cause: String| {
            terms.send_modify(|term| {
                if term.is_running() {
                    *term = Term { lost_at: lost_at.unwrap_or(term.lost_at), cause };
                }
            });
        };
        let mut due = self.renew_at(sent_at);
        loop {
            sleep_until(due).await;
            if !terms.borrow().is_running() {
                return;
            }
            let sent_at = Instant::now();
            let own = match self.prolong(etag).await {
                Ok(Some(renewed)) => {
                    change(Some(self.lost_at(sent_at)), NOT_RENEWED.to_owned());
                    due = self.renew_at(sent_at);
                    Ok(Some(renewed))
                }
                // An earlier renewal, whose response was lost, may have changed the ETag.
                Ok(None) => self.read_own_etag().await,
                Err(error) => Err(error),
            };
            match own {
                Ok(Some(own)) => *etag = own,
                Ok(None) => change(Some(sent_at), "its key was deleted or replaced".to_owned()),
                Err(error) => {
                    change(None, format!("{NOT_RENEWED}: {error}"));
                    due = Instant::now() + PAUSE;
                }
            }
        }
    }

    /// Deletes the key if it has this holder's value. False: that was gone already.
    async fn remove(&self, mut etag: String) -> bool {
        let give_up_at = Instant::now() + self.ttl.min(self.bucket.nodes.timeout);
        let mut may_have_deleted = false;
        while Instant::now() < give_up_at {
            let own = match self.bucket.delete_if(&self.key, &etag, self.deadline()).await {
                Ok(true) => break,
                Ok(false) => self.read_own_etag().await,
                Err(error) => Err(error),
            };
            match own {
                Ok(Some(own)) => etag = own,
                Ok(None) => return may_have_deleted,
                Err(Error::Unavailable { outcome_unknown, .. }) => {
                    may_have_deleted |= outcome_unknown;
                    sleep(PAUSE).await;
                }
                Err(_) => break,
            }
        }
        true
    }
}

fn not_linearizable(what: &str) -> Error {
    let text = format!("a lock needs a linearizable bucket, but {what} has no ETag");
    Error::Refused { text, status: 501, kind: "no-conditions".to_owned() }
}
