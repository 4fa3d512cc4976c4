//! Tickets: how a caller learns that its write is durable.

use std::sync::Arc;

use super::Commits;
use crate::SyncPolicy;
use crate::error::WriteError;
use starling_runtime::mutant;

/// A write that was accepted. It goes to the disk as soon as a caller waits for it, and also if the
/// ticket is dropped.
#[derive(Debug, Clone)]
#[must_use = "a write is not durable before its ticket says so"]
pub struct Ticket {
    commits: Arc<Commits>,
    batch: u64,
}

impl Ticket {
    pub(super) fn new(commits: Arc<Commits>, batch: u64) -> Self {
        Self { commits, batch }
    }

    /// Number of the log's batch that has the write. Events name it, so that the simulator sees
    /// whether an ack came before the sync.
    pub fn batch(&self) -> u64 {
        self.batch
    }

    /// True if a client may be told now that the write is stored.
    pub fn is_ackable(&self) -> bool {
        match self.commits.options.sync {
            SyncPolicy::Interval { .. } => true,
            SyncPolicy::Always => self.commits.is_durable(self.batch) || mutant("ack-before-sync"),
        }
    }

    /// Waits until a client may be told that the write is stored: with [`SyncPolicy::Always`] until
    /// it is [durable](Self::durable), with [`SyncPolicy::Interval`] not at all.
    ///
    /// # Errors
    /// [`WriteError::Closed`]: the engine was closed first, and the write may be lost.
    pub async fn ackable(self) -> Result<(), WriteError> {
        match self.commits.options.sync {
            SyncPolicy::Interval { .. } => Ok(()),
            SyncPolicy::Always if mutant("ack-before-sync") => Ok(()),
            SyncPolicy::Always => self.durable().await,
        }
    }

    /// [`ackable`](Self::ackable), for a task that has nothing else to do meanwhile. If the log is
    /// free, this task writes the batch itself, which saves two hops between threads. Other futures
    /// of the task wait as long.
    ///
    /// # Errors
    /// As of [`ackable`](Self::ackable).
    pub async fn ackable_here(self) -> Result<(), WriteError> {
        if self.commits.options.sync == SyncPolicy::Always {
            self.commits.write_inline(self.batch);
        }
        self.ackable().await
    }

    /// Waits until the write is synced, whatever the policy. Use this before you remove another
    /// copy of the data: that copy was acked long ago, and no policy allows to lose it. While the
    /// disk fails, this waits as long as the caller does.
    ///
    /// # Errors
    /// [`WriteError::Closed`]: the engine was closed first, and the write may be lost.
    pub async fn durable(self) -> Result<(), WriteError> {
        self.commits.synced(self.batch).await
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        // The write goes to the disk even if no caller waited for it.
        self.commits.hurry(self.batch);
    }
}
