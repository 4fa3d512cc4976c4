//! Requests that wait for a write of a key, and how writes wake them.
//!
//! ```text
//! request   note the key ─ read the copy ─ nothing new: sleep ◀─ wake ─ write, or merge
//!                              ▲────────────────────┘
//! ```
//!
//! A request notes its key before it reads the copy. So a write either is in what it reads, or
//! wakes it. While no request waits, this costs a write one look at a counter.
//!
//! A request is also woken when this node gives the replica away or gets it, since another node may
//! have to be asked then.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;

use super::Replica;
use super::requests::AnsweredHere;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::ReplicaId;
use crate::rpc::message::{RequestHead, Watch};
use crate::runtime::sync::lock;
use crate::runtime::{mutant, time};
use crate::storage::LocalCopy;

/// The keys that requests wait for.
#[derive(Debug, Default)]
pub struct Watches {
    /// Number of requests that wait.
    count: AtomicUsize,
    /// Wakes the requests that wait for each key.
    keys: Mutex<BTreeMap<Key, Arc<Notify>>>,
    is_closed: AtomicBool,
    closed: Notify,
}

/// A request that waits for a key, until this is dropped.
struct Watcher<'a> {
    watches: &'a Watches,
    key: &'a Key,
    changed: Arc<Notify>,
}

impl Watches {
    fn add<'a>(&'a self, key: &'a Key) -> Watcher<'a> {
        self.count.fetch_add(1, Ordering::SeqCst);
        let changed = self.lock().entry(key.clone()).or_default().clone();
        Watcher { watches: self, key, changed }
    }

    pub(crate) fn work_in_flight(&self) -> [(&'static str, usize); 2] {
        [("watchers", self.count.load(Ordering::SeqCst)), ("watched keys", self.lock().len())]
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Arc<Notify>>> {
        lock(&self.keys)
    }

    /// Wakes the requests that wait for `key`, which has changed.
    pub(super) fn wake(&self, key: &Key) {
        if self.count.load(Ordering::SeqCst) == 0 || mutant("writes-wake-no-watchers") {
            return;
        }
        match self.lock().get(key) {
            Some(changed) if mutant("write-wakes-one-watcher") => changed.notify_one(),
            Some(changed) => changed.notify_waiters(),
            None => {}
        }
    }

    /// Wakes the requests that wait for a key of which `is_moved` is true.
    pub(super) fn wake_all(&self, is_moved: impl Fn(&Key) -> bool) {
        if self.count.load(Ordering::SeqCst) > 0 {
            let keys = self.lock();
            let moved = keys.iter().filter(|(key, _)| is_moved(key));
            moved.for_each(|(_, changed)| changed.notify_waiters());
        }
    }

    /// Ends all waiting for good, since the node stops.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.closed.notify_waiters();
    }

    /// Completes when the node stops.
    pub async fn closed(&self) {
        let closed = self.closed.notified();
        tokio::pin!(closed);
        closed.as_mut().enable();
        if !self.is_closed.load(Ordering::Acquire) {
            closed.await;
        }
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        let mut keys = self.watches.lock();
        // One is in the map, and one is here.
        if Arc::strong_count(&self.changed) == 2 || mutant("leaving-watcher-ends-all-watches") {
            keys.remove(self.key);
        }
        drop(keys);
        if !mutant("watcher-counts-for-ever") {
            self.watches.count.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

impl Replica {
    /// Waits until this copy has a write of the key that the client has not seen.
    async fn news(&self, asked: &Watch) -> Result<Arc<Object>, Refusal> {
        let watcher = self.partitions.watches().add(&asked.key);
        loop {
            let changed = watcher.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            match self.read_as(asked.replica, &asked.key).await? {
                LocalCopy::Unverified(object) => {
                    let held = object.map(|object| object.digest());
                    return Err(Refusal::Unverified { held });
                }
                LocalCopy::Verified(Some(object)) if !asked.seen.covers(object.context()) => {
                    return Ok(object);
                }
                LocalCopy::Verified(_) => {}
            }
            changed.await;
        }
    }
}

impl AnsweredHere for Watch {
    fn replica(&self) -> ReplicaId {
        self.replica
    }

    async fn answer(
        &self,
        replica: Arc<Replica>,
        _: RequestHead,
    ) -> Result<Option<Arc<Object>>, Refusal> {
        tokio::select! {
            biased;
            () = replica.partitions.watches().closed() => Err(Refusal::Unready),
            news = replica.news(self) => news.map(Some),
            () = time::sleep(self.wait) => Ok(None),
        }
    }
}
