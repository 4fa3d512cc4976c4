//! Bounds the callers that have not introduced themselves yet: the strangers.
//!
//! Any process that reaches the port can connect and stay silent. When there are too many
//! strangers, the oldest one is closed for each new one. So they take no connections from members,
//! which need only milliseconds to introduce themselves.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::lock;

/// Strangers that may be connected at one time.
const STRANGERS_MAX: usize = 256;

/// The strangers that are connected.
#[derive(Default)]
pub(super) struct Strangers {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    next: u64,
    /// In the order in which they came. Each has what tells it to close.
    connected: BTreeMap<u64, Arc<Notify>>,
}

impl Strangers {
    /// Adds a stranger. Tells the oldest one to close if there are too many.
    pub(super) fn enter(&self) -> Stranger<'_> {
        let mut inner = lock(&self.inner);
        if inner.connected.len() >= STRANGERS_MAX
            && let Some((_, oldest)) = inner.connected.pop_first()
        {
            oldest.notify_one();
        }
        let number = inner.next;
        let replaced = Arc::new(Notify::new());
        inner.next += 1;
        inner.connected.insert(number, replaced.clone());
        Stranger { number, replaced, all: self }
    }

    /// Number of strangers.
    pub(super) fn count(&self) -> usize {
        lock(&self.inner).connected.len()
    }
}

/// A caller that has not introduced itself. Dropping it says that it has, or that it is gone.
pub(super) struct Stranger<'a> {
    number: u64,
    replaced: Arc<Notify>,
    all: &'a Strangers,
}

impl Stranger<'_> {
    /// Completes when the connection has to close, since there are too many newer strangers.
    pub(super) async fn replaced(&self) {
        self.replaced.notified().await;
    }
}

impl Drop for Stranger<'_> {
    fn drop(&mut self) {
        lock(&self.all.inner).connected.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn oldest_stranger_is_replaced() {
        let all = Strangers::default();
        let mut strangers: Vec<Stranger<'_>> = (0..STRANGERS_MAX).map(|_| all.enter()).collect();
        // One has introduced itself, so there is room for the next.
        drop(strangers.remove(0));
        strangers.push(all.enter());
        assert!(strangers.iter().all(|stranger| stranger.replaced().now_or_never().is_none()));
        strangers.push(all.enter());
        let replaced = strangers.iter().map(|stranger| stranger.replaced().now_or_never());
        let replaced: Vec<bool> = replaced.map(|replaced| replaced.is_some()).collect();
        assert_eq!(replaced.iter().filter(|replaced| **replaced).count(), 1);
        assert!(replaced[0]);
        assert_eq!(all.count(), STRANGERS_MAX);
    }
}
