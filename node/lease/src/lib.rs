//! The protocol of a lock: how a contender acquires, renews and releases its lease. The Rust client
//! and `starling lock` both use it, and `node/docs/locks.md` describes it.
//!
//! It decides which request comes next, and how long that may take. The caller's [`LockKey`] sends
//! the requests and has the clock. So this crate needs no runtime, and knows no HTTP.
#![forbid(unsafe_code)]

#[cfg(test)]
mod tests;

use std::time::Duration;

/// The longest lease. A holder that dies blocks the others for so long.
pub const TTL_MAX_S: u32 = 24 * 3600;

/// The pause after a request that failed.
pub const PAUSE: Duration = Duration::from_millis(50);

/// Why a lock is lost although its lease runs.
pub const TAKEN_AWAY: &str = "its key was deleted or replaced";

/// Why a lease has run out.
pub const NOT_RENEWED: &str = "no renewal succeeded in time";

/// The least time for a request, however little of the wait is left.
const REQUEST_MIN: Duration = Duration::from_secs(1);

/// The requests of one contender for the key of a lock. Each must end within its `timeout`.
#[expect(async_fn_in_trait, reason = "each caller has one concrete type, whose futures it knows")]
pub trait LockKey {
    /// A version of this contender's value.
    type Etag;
    /// What a wait for another holder needs to know of that holder's value.
    type Other;
    /// Why a request has failed.
    type Error;

    /// Reads a monotonic clock. All times of a lease are on it.
    fn now(&self) -> Duration;

    /// Lets this time pass.
    async fn sleep(&self, time: Duration);

    /// Says what `error` means for the lease.
    fn trouble(error: &Self::Error) -> Trouble;

    /// Writes this contender's value with the TTL. `None`: the key has a value already.
    async fn create(&self, timeout: Duration) -> Result<Option<Self::Etag>, Self::Error>;

    /// Starts the TTL again. `None`: the key has another version than `etag`.
    async fn prolong(
        &self,
        etag: &Self::Etag,
        timeout: Duration,
    ) -> Result<Option<Self::Etag>, Self::Error>;

    /// Reads the key.
    async fn read(&self, timeout: Duration) -> Result<Holder<Self>, Self::Error>;

    /// Reads the key once `other` is gone and it is this contender's turn, or after `wait`. The
    /// `timeout` comes on top of that.
    async fn await_turn(
        &self,
        other: Self::Other,
        wait: Duration,
        timeout: Duration,
    ) -> Result<Holder<Self>, Self::Error>;

    /// Deletes the key. False: it has another version than `etag`.
    async fn delete(&self, etag: &Self::Etag, timeout: Duration) -> Result<bool, Self::Error>;
}

/// Whose value the key has.
pub enum Holder<K: LockKey + ?Sized> {
    /// It has none.
    Nobody,
    /// This contender's.
    Own(K::Etag),
    /// Another contender's.
    Other(K::Other),
    /// One that never expires, and so is no lease. The error says that.
    NoLease(K::Error),
}

/// What a failed request means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The store is unavailable, and the request had no effect.
    Outage,
    /// The store is unavailable, and the request may have taken effect.
    UnknownOutcome,
    /// Another attempt would fail too.
    Refusal,
}

/// The settings of a lease.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// The time after which the lock is free if its holder dies.
    pub ttl: Duration,
    /// The time for a failover, and the bound of one request or long poll.
    pub timeout: Duration,
    /// True if a request can go to another node after a failure.
    pub has_other_nodes: bool,
}

/// Why [`Lease::acquire`] goes on.
#[derive(Debug)]
pub enum Delay<'a, E> {
    /// Another contender holds the lock.
    Taken,
    /// A request has failed, and `acquire` began at least one timeout ago.
    LongOutage(&'a E),
}

/// One contender for one lock.
#[derive(Debug)]
pub struct Lease<K> {
    key: K,
    terms: Terms,
}

/// A lease that was acquired.
#[derive(Debug)]
pub struct Held<Etag> {
    /// The latest version of the value. The first one is the fencing token.
    pub etag: Etag,
    /// When the lock counts as lost, unless it is renewed before.
    pub lost_at: Duration,
    /// When the next renewal is due.
    pub renew_at: Duration,
}

/// What has come of a renewal.
#[derive(Debug, PartialEq, Eq)]
pub enum Renewal<E> {
    /// The lock is lost later now.
    Done,
    /// An earlier renewal had changed the version. The next one is due at once.
    Outdated,
    /// The key has lost this holder's value.
    TakenAway,
    /// A request has failed. The next renewal is due after a pause.
    Failed(E),
}

impl<K: LockKey> Lease<K> {
    /// A contender that has sent no request yet.
    pub const fn new(key: K, terms: Terms) -> Self {
        Self { key, terms }
    }

    /// Its requests.
    pub const fn key(&self) -> &K {
        &self.key
    }

    /// Waits for the lease, also through outages. `None`: another client held it for all of `wait`.
    ///
    /// # Errors
    /// A refusal, or the last error of an outage that has outlasted `wait`.
    pub async fn acquire(
        &self,
        wait: Duration,
        mut on_delay: impl FnMut(Delay<'_, K::Error>),
    ) -> Result<Option<Held<K::Etag>>, K::Error> {
        let Self { key, terms } = self;
        let began = key.now();
        // Without a wait for other holders, a failover gets the time of any other call.
        let limit = if wait.is_zero() { terms.timeout } else { wait.max(REQUEST_MIN) };
        let mut give_up_at = began.saturating_add(limit);
        // One node that hangs must not use up the wait.
        let mut may_fail_over = terms.has_other_nodes;
        // `None`: the key is read next. A short wait reads first, since it can give a read up.
        let mut known = if limit < terms.timeout { None } else { Some(Holder::<K>::Nobody) };
        loop {
            let sent_at = key.now();
            let wait_left = wait.saturating_sub(sent_at - began);
            let time_left = give_up_at.saturating_sub(sent_at);
            let timeout = self.timeout_within(time_left);
            let sent = match known {
                None => key.read(timeout).await.map(Sent::Read),
                Some(Holder::NoLease(error)) => return Err(error),
                Some(Holder::Other(_)) if wait_left.is_zero() => return Ok(None),
                Some(Holder::Other(other)) => {
                    on_delay(Delay::Taken);
                    let poll = wait_left.max(PAUSE).min(terms.timeout);
                    let timeout = self.timeout_within(time_left.saturating_sub(poll));
                    key.await_turn(other, poll, timeout).await.map(Sent::Read)
                }
                Some(Holder::Nobody) => key.create(timeout).await.map(Sent::Write),
                // A create has worked unnoticed. A renewal gives the lease a known start.
                Some(Holder::Own(etag)) => key.prolong(&etag, timeout).await.map(Sent::Write),
            };
            let error = match sent {
                Ok(Sent::Read(holder)) => {
                    known = Some(holder);
                    continue;
                }
                Ok(Sent::Write(etag)) => {
                    // After a late response, too little of the lease is left.
                    if let Some(held) = etag.map(|etag| self.held_from(sent_at, etag))
                        && key.now() < held.renew_at
                    {
                        return Ok(Some(held));
                    }
                    known = None;
                    continue;
                }
                Err(error) => error,
            };

            let waited = key.now() - began;
            match K::trouble(&error) {
                Trouble::Refusal => return Err(error),
                Trouble::Outage => {}
                // To give up now could leave the lock taken by nobody.
                Trouble::UnknownOutcome => {
                    let settled_at = (began + waited.min(wait)).saturating_add(terms.timeout);
                    give_up_at = give_up_at.max(settled_at);
                }
            }
            if key.now() >= give_up_at && !may_fail_over {
                return Err(error);
            }
            if waited >= terms.timeout {
                on_delay(Delay::LongOutage(&error));
            }
            may_fail_over = false;
            key.sleep(PAUSE).await;
            known = None;
        }
    }

    /// Waits until the next renewal is due.
    pub async fn await_renewal(&self, held: &Held<K::Etag>) {
        self.key.sleep(held.renew_at.saturating_sub(self.key.now())).await;
    }

    /// Tries once to renew the lease.
    pub async fn renew(&self, held: &mut Held<K::Etag>) -> Renewal<K::Error> {
        let sent_at = self.key.now();
        let own = match self.key.prolong(&held.etag, self.timeout()).await {
            Ok(Some(etag)) => {
                *held = self.held_from(sent_at, etag);
                return Renewal::Done;
            }
            // An earlier renewal, whose response was lost, may have changed the version.
            Ok(None) => self.own_etag().await,
            Err(error) => Err(error),
        };
        match own {
            Ok(Some(etag)) => {
                held.etag = etag;
                Renewal::Outdated
            }
            Ok(None) => Renewal::TakenAway,
            Err(error) => {
                held.renew_at = self.key.now() + PAUSE;
                Renewal::Failed(error)
            }
        }
    }

    /// Deletes the key if it has this holder's value. False: that was gone already.
    ///
    /// # Errors
    /// The lease is left to expire.
    pub async fn release(&self, held: Held<K::Etag>) -> Result<bool, K::Error> {
        let give_up_at = self.key.now() + self.terms.ttl.min(self.terms.timeout);
        let mut etag = held.etag;
        let mut may_have_deleted = false;
        loop {
            let own = match self.key.delete(&etag, self.timeout()).await {
                Ok(true) => return Ok(true),
                Ok(false) => self.own_etag().await,
                Err(error) => Err(error),
            };
            let has_time = self.key.now() < give_up_at;
            match own {
                Ok(Some(own)) if has_time => etag = own,
                Ok(Some(_)) => return Ok(true),
                Ok(None) => return Ok(may_have_deleted),
                Err(error) => {
                    let trouble = K::trouble(&error);
                    if trouble == Trouble::Refusal || !has_time {
                        return Err(error);
                    }
                    may_have_deleted |= trouble == Trouble::UnknownOutcome;
                    self.key.sleep(PAUSE).await;
                }
            }
        }
    }

    /// The lease that a write has begun which was sent at `sent_at`.
    fn held_from(&self, sent_at: Duration, etag: K::Etag) -> Held<K::Etag> {
        let quarter = self.terms.ttl / 4;
        // The last quarter is for clock skew, and to stop.
        Held { etag, renew_at: sent_at + quarter, lost_at: sent_at + quarter * 3 }
    }

    async fn own_etag(&self) -> Result<Option<K::Etag>, K::Error> {
        match self.key.read(self.timeout()).await? {
            Holder::Own(etag) => Ok(Some(etag)),
            Holder::Nobody | Holder::Other(_) | Holder::NoLease(_) => Ok(None),
        }
    }

    /// The time for one request. It is so short that a renewal outlasts a node that hangs.
    fn timeout(&self) -> Duration {
        (self.terms.ttl / 5).min(self.terms.timeout)
    }

    /// The same if only `left` remains of a wait.
    fn timeout_within(&self, left: Duration) -> Duration {
        self.timeout().min(left.max(REQUEST_MIN))
    }
}

/// The response to a request of [`Lease::acquire`].
enum Sent<K: LockKey> {
    Read(Holder<K>),
    /// The new version; `None`: the condition was false.
    Write(Option<K::Etag>),
}
