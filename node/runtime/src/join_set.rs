//! Groups of tasks. They are built on the facade's own handles, so both worlds run this code.

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};

use crate::task::{self, AbortHandle, Aborted, JoinHandle};

/// Tasks whose results are taken as they end. Dropping the set aborts them.
#[derive(Debug)]
pub struct JoinSet<T>(FuturesUnordered<JoinHandle<T>>);

impl<T> JoinSet<T> {
    /// Returns an empty set.
    pub fn new() -> Self {
        Self(FuturesUnordered::new())
    }

    /// Returns the number of tasks whose results have not been taken.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// True if all results have been taken.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits for any task to end. `None`: the set is empty. A dropped call loses no result.
    pub async fn join_next(&mut self) -> Option<Result<T, Aborted>> {
        self.0.next().await
    }

    /// Takes a result if that needs no wait.
    pub fn try_join_next(&mut self) -> Option<Result<T, Aborted>> {
        let next = self.0.next();
        // After 128 results in a row, tokio would ask the task to yield.
        #[cfg(not(madsim))]
        let next = tokio::task::coop::unconstrained(next);
        next.now_or_never().flatten()
    }

    /// Waits for all results.
    ///
    /// # Panics
    /// If a task was aborted.
    pub async fn join_all(mut self) -> Vec<T> {
        let mut results = Vec::with_capacity(self.len());
        while let Some(result) = self.join_next().await {
            results.push(result.expect("a task of the set has no result"));
        }
        results
    }

    /// Aborts all tasks. They stay in the set until they are joined.
    pub fn abort_all(&mut self) {
        for handle in &self.0 {
            handle.abort();
        }
    }

    /// Aborts all tasks, and waits until they have ended.
    pub async fn shutdown(&mut self) {
        self.abort_all();
        while self.join_next().await.is_some() {}
    }

    /// Empties the set, and lets its tasks run on.
    pub fn detach_all(&mut self) {
        self.0.clear();
    }

    fn add(&mut self, handle: JoinHandle<T>) -> AbortHandle {
        let abort = handle.abort_handle();
        self.0.push(handle);
        abort
    }
}

impl<T: Send + 'static> JoinSet<T> {
    /// Starts `future` as a task of the set.
    #[track_caller]
    pub fn spawn(&mut self, future: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.add(task::spawn(future))
    }

    /// Starts `work`, which may block, as a task of the set.
    pub fn spawn_blocking(&mut self, work: impl FnOnce() -> T + Send + 'static) -> AbortHandle {
        self.add(task::spawn_blocking(work))
    }
}

impl<T> Default for JoinSet<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Send + 'static, F: Future<Output = T> + Send + 'static> FromIterator<F> for JoinSet<T> {
    fn from_iter<I: IntoIterator<Item = F>>(futures: I) -> Self {
        Self(futures.into_iter().map(task::spawn).collect())
    }
}

impl<T> Drop for JoinSet<T> {
    fn drop(&mut self) {
        self.abort_all();
    }
}
