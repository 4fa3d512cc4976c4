//! Which part of this node's copy counts.
//!
//! Damage of a file may take acked writes from a range of keys. Such a range is
//! [unverified](ranges): reads do not count it, and a write to it needs a new actor. It is verified
//! again after an exchange with every other live home replica.
//!
//! ```text
//! damage met ──► unverified for reads ──► newer objects kept apart ──► unverified in the manifest
//!                                              (salvage)
//! exchanged with all others ──► verified in the manifest ──► verified for reads
//! ```
//!
//! The [view](super::tree::version::View) holds the ranges that reads see. This module decides
//! which they are, and what is written to the manifest.
//!
//! Invariant: each range that the manifest does not know yet to be unverified is unverified for
//! reads.

pub(super) mod ranges;
pub(super) mod salvage;
pub(super) mod written_since;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use starling_domain::event;
use starling_runtime::mutant;
use starling_runtime::sync::lock;
use tokio::sync::{Notify, oneshot};

use self::ranges::{TokenRange, UnverifiedRanges};
use super::commits::Commits;
use super::manifest::edit::Change;
use super::stats::Stats;
use super::tree::Tree;

/// A change of the unverified ranges that must be written to the manifest.
#[derive(Debug)]
pub(super) struct RangeChange {
    /// `None`: the edit only stores the [loss mark](super::loss_mark).
    pub(super) change: Option<Change>,
    /// Notified when the change is durable.
    pub(super) done: Option<oneshot::Sender<()>>,
}

/// Decides which ranges are unverified.
#[derive(Debug)]
pub(super) struct Verification {
    commits: Arc<Commits>,
    tree: Arc<Tree>,
    changes: Mutex<Changes>,
    damages: AtomicU64,
    unsalvaged: AtomicU64,
    /// Notified when a salvage ends.
    salvaged: Notify,
}

/// Changes that are not in the manifest yet.
#[derive(Debug, Default)]
struct Changes {
    /// Not yet taken by the flush task.
    waiting: Vec<RangeChange>,
    /// Unverified ranges that are written to the manifest once their newer objects are
    /// [kept apart](salvage).
    salvaging: Vec<TokenRange>,
    /// Number of changes, waiting or being written, that make a range verified.
    verifying: usize,
}

impl Verification {
    pub(super) fn new(commits: Arc<Commits>, tree: Arc<Tree>) -> Self {
        Self {
            commits,
            tree,
            changes: Mutex::default(),
            damages: AtomicU64::new(0),
            unsalvaged: AtomicU64::new(0),
            salvaged: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Changes> {
        lock(&self.changes)
    }

    /// How often damage was met since the start.
    pub(super) fn damages(&self) -> u64 {
        self.damages.load(Ordering::Acquire)
    }

    pub(super) fn add_stats(&self, stats: &mut Stats) {
        stats.unsalvaged = self.unsalvaged.load(Ordering::Relaxed);
    }

    /// Makes `ranges` unverified for reads. Returns the ranges that were unverified before, and
    /// those that were not: these are written to the manifest by
    /// [`end_salvage`](Self::end_salvage). `None`: all were unverified.
    fn mark_unverified(
        &self,
        ranges: &[TokenRange],
    ) -> Option<(UnverifiedRanges, Vec<TokenRange>)> {
        if ranges.is_empty() {
            return None;
        }
        let mut changes = self.lock();
        let mut before = UnverifiedRanges::default();
        let mut new = Vec::new();
        self.tree.change_unverified(|unverified| {
            // Ranges that were unverified before count again: what is lost now may be newer.
            self.damages.fetch_add(1, Ordering::AcqRel);
            before = unverified.clone();
            let mut unverified = unverified.clone();
            for range in ranges {
                if event::ARE_READ {
                    event::DamageFound { first: range.first, last: range.last }.note();
                }
                // A range that is about to be verified must stay unverified where this damage is.
                if !unverified.covers(*range) || changes.verifying > 0 {
                    event::RangeUnverified { first: range.first, last: range.last }.note();
                    unverified.add(*range);
                    new.push(*range);
                }
            }
            unverified
        });
        changes.salvaging.extend(&new);
        drop(changes);
        self.tree.wake_compaction();
        (!new.is_empty()).then_some((before, new))
    }

    /// Has `ranges` written to the manifest as unverified: their newer objects are kept apart.
    fn end_salvage(&self, ranges: &[TokenRange]) {
        let mut changes = self.lock();
        for range in ranges {
            if let Some(at) = changes.salvaging.iter().position(|salvaging| salvaging == range) {
                changes.salvaging.swap_remove(at);
            }
            let change = Some(Change::Unverified(*range));
            changes.waiting.push(RangeChange { change, done: None });
        }
        drop(changes);
        self.tree.flush_task.notify_one();
        self.salvaged.notify_waiters();
    }

    /// Waits until no salvage is under way.
    pub(super) async fn salvaged(&self) {
        loop {
            let ended = self.salvaged.notified();
            if self.lock().salvaging.is_empty() {
                return;
            }
            ended.await;
        }
    }

    /// Makes `range` verified. The receiver is notified when that is durable. `None`: damage was
    /// met more often than `damages` times, so the range stays unverified.
    pub(super) fn mark_verified(
        &self,
        range: TokenRange,
        damages: u64,
    ) -> Option<oneshot::Receiver<()>> {
        let (done, receiver) = oneshot::channel();
        let mut changes = self.lock();
        if self.damages() != damages && !mutant("new-damage-stops-no-verification") {
            return None;
        }
        if !self.commits.is_closing() {
            let change = Some(Change::Verified(range));
            changes.waiting.push(RangeChange { change, done: Some(done) });
            changes.verifying += 1;
        }
        drop(changes);
        self.tree.flush_task.notify_one();
        Some(receiver)
    }

    /// Makes `range` unverified at once. `is_loss`: its data may lack acked writes, so all that was
    /// exchanged so far does not count. The receiver is notified when that is durable.
    pub(super) fn unverify(&self, range: TokenRange, is_loss: bool) -> oneshot::Receiver<()> {
        let (done, receiver) = oneshot::channel();
        let mut changes = self.lock();
        let is_closing = self.commits.is_closing();
        self.tree.change_unverified(|unverified| {
            self.damages.fetch_add(u64::from(is_loss), Ordering::AcqRel);
            let mut unverified = unverified.clone();
            if !is_closing {
                event::RangeUnverified { first: range.first, last: range.last }.note();
                unverified.add(range);
            }
            unverified
        });
        if !is_closing {
            let change = Some(Change::Unverified(range));
            changes.waiting.push(RangeChange { change, done: Some(done) });
        }
        drop(changes);
        self.tree.flush_task.notify_one();
        receiver
    }

    /// Has the loss mark written to the manifest. The receiver is notified when that is durable.
    pub(super) fn store_loss_mark(&self) -> oneshot::Receiver<()> {
        let (done, receiver) = oneshot::channel();
        let mut changes = self.lock();
        if !self.commits.is_closing() {
            changes.waiting.push(RangeChange { change: None, done: Some(done) });
        }
        drop(changes);
        self.tree.flush_task.notify_one();
        receiver
    }

    /// Takes the changes that must be written to the manifest.
    pub(super) fn take_changes(&self) -> Vec<RangeChange> {
        std::mem::take(&mut self.lock().waiting)
    }

    /// Shows reads the ranges that are unverified now: those in the manifest, `durable`, and those
    /// that are not written to it yet. `verified` is the number of written changes that made a
    /// range verified.
    pub(super) fn changes_durable(&self, durable: UnverifiedRanges, verified: usize) {
        let mut changes = self.lock();
        changes.verifying -= verified;
        let mut unverified = durable;
        for waiting in &changes.waiting {
            if let Some(Change::Unverified(range)) = waiting.change {
                unverified.add(range);
            }
        }
        for range in &changes.salvaging {
            if mutant("salvaged-range-counts-meanwhile") {
                continue;
            }
            unverified.add(*range);
        }
        self.tree.change_unverified(|_before| unverified);
    }

    fn count_unsalvaged(&self) {
        self.unsalvaged.fetch_add(1, Ordering::Relaxed);
    }
}
