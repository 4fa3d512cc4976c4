//! The worker of bucket policies.
//!
//! - It asks the cluster for each policy of the config that is not in force, as an operator would.
//! - It has the voters record a common base when a member goes by other policies.
//! - It aborts a creation whose creator is gone, which opens the bucket again.
//! - It saves the base once it has heard of all storage nodes. Until then the cluster may not have
//!   begun, and the config can still correct it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::domain::event;
use crate::runtime::mutant;
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};
use crate::service::base::worker::{Status, Tasks, Worker};
use crate::service::replica::policies::{BucketPolicies, Start};
use crate::service::ring::RingKeeper;
use crate::service::ring::buckets::{CreateError, SURVEY_WITHIN};

/// Time between two looks at what is to do.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A bucket that is pending for this long has no creator any more.
const PENDING_MAX: Duration = SURVEY_WITHIN.saturating_mul(2);

/// The worker.
pub(crate) struct PolicyWorker {
    shared: Arc<Shared>,
    tasks: Tasks,
}

struct Shared {
    keeper: Arc<RingKeeper>,
    /// Why the config's policy for a bucket is not in force. The empty name stands for the base.
    obstacles: Mutex<BTreeMap<String, String>>,
}

impl PolicyWorker {
    /// Starts the worker.
    pub(crate) fn start(keeper: Arc<RingKeeper>, start: &Start) -> Self {
        let shared = Arc::new(Shared { keeper, obstacles: Mutex::default() });
        let tasks = Tasks::default();
        tasks.spawn(shared.clone().follow_config(start.is_saved()));
        tasks.spawn(shared.clone().abort_orphans());
        Self { shared, tasks }
    }
}

impl Shared {
    fn policies(&self) -> &BucketPolicies {
        self.keeper.replica().policies()
    }

    fn obstacles(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        lock(&self.obstacles)
    }

    async fn follow_config(self: Arc<Self>, mut is_saved: bool) {
        loop {
            let catalog = self.policies().catalog();
            if catalog.is_recorded() {
                self.obstacles().remove("");
            } else if self.policies().is_disputed() {
                let recorded = self.keeper.record_base().await;
                self.note("", "members have different bucket policies", recorded);
            } else if !is_saved && self.keeper.has_heard_of_all_owners() {
                is_saved =
                    self.keeper.replica().engine().save_base_policies(&catalog).await.is_ok();
            }
            let wishes = self.policies().wishes();
            for (bucket, policy) in wishes {
                let created = self.keeper.decide_bucket(&bucket, policy).await;
                if created.as_ref().err().is_none_or(CreateError::is_final) {
                    self.policies().drop_wish(&bucket);
                }
                let what = format!("the config's `conflicts: {policy}` is not in force");
                self.note(&bucket, &what, created);
            }
            time::sleep(LOOK_EVERY).await;
        }
    }

    /// Keeps the outcome of an attempt for operators, and logs it if it is news.
    fn note(&self, bucket: &str, what: &str, outcome: Result<(), CreateError>) {
        let Err(error) = outcome else {
            self.obstacles().remove(bucket);
            return;
        };
        let text = format!("{what}: {error}");
        if self.obstacles().insert(bucket.to_owned(), text.clone()).as_ref() != Some(&text) {
            tracing::warn!(bucket, "{text}");
        }
    }

    async fn abort_orphans(self: Arc<Self>) {
        // By the ring that made each bucket pending.
        let mut seen: BTreeMap<u32, Instant> = BTreeMap::new();
        loop {
            time::sleep(LOOK_EVERY).await;
            let (view, now) = (self.keeper.view(), time::now());
            let pending = || view.ring().catalog().entries().filter(|(_, entry)| entry.is_pending);
            seen = pending().map(|(_, e)| (e.ring, *seen.get(&e.ring).unwrap_or(&now))).collect();
            let orphan = pending().find(|(_, entry)| now.since(seen[&entry.ring]) >= PENDING_MAX);
            if let Some((bucket, _)) = orphan
                && self.keeper.is_first_voter()
                && !mutant("orphaned-creation-stays")
                && self.keeper.abort_creation(&view, bucket).await.is_ok()
            {
                event::BucketOrphanAborted.note();
                tracing::warn!(bucket, "its creation was not finished, and is given up");
            }
        }
    }
}

impl Worker for PolicyWorker {
    fn name(&self) -> &'static str {
        "bucket policies"
    }

    fn status(&self) -> Status {
        let catalog = self.shared.policies().catalog();
        let doing = match catalog.entries().find(|(_, entry)| entry.is_pending) {
            Some((bucket, _)) => format!("bucket {bucket:?} is being created"),
            None => format!("idle, buckets with a policy: {}", catalog.created().count()),
        };
        let waits_for =
            self.shared.obstacles().values().next().map(|why| format!("an operator: {why}"));
        Status { doing, progress: None, waits_for }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.tasks.stop())
    }
}
