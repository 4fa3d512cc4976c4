//! Background work: what a node does beside serving its clients.
//!
//! | worker | what it does |
//! |---|---|
//! | [`anti_entropy`](crate::service::repair::anti_entropy) | compares and repairs replicas |
//! | [`hints`](crate::service::repair::hints) | delivers hints to their owners |
//! | [`tombstones`](crate::service::repair::tombstones) | removes tombstones that nothing needs |
//! | [`ring`](crate::service::ring::transfer) | moves replicas when the ring changes |
//! | [`generation`](crate::service::gossip::generation) | raises the data folder's generation |
//! | `registers` | recovers votes, in a cluster with linearizable buckets |
//! | `policies` | asks for the bucket policies of the config, and aborts orphaned creations |
//! | [`Compaction`] | merges tables |
//!
//! The node starts them as one list, shows them in `GET /v1/cluster/work` and `starling status`,
//! and stops them together. How fast they work is up to the [`governor`](super::governor).

use std::sync::Mutex;

use futures_util::future::{self, BoxFuture};

use crate::runtime::sync::lock;
use crate::runtime::task::{self, JoinHandle};
use crate::storage::Engine;

/// One kind of background work.
pub trait Worker: Send + Sync {
    /// Its name, as operators see it.
    fn name(&self) -> &'static str;

    /// What it does now.
    fn status(&self) -> Status;

    /// Ends its tasks. Work that is not finished is given up; the next start begins it again.
    fn stop(&self) -> BoxFuture<'_, ()>;
}

/// What a worker does now, in words for an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// A clause whose subject is the worker: "delivers hints".
    pub doing: String,
    /// How far it is; `None`: its work has no end to measure.
    pub progress: Option<Progress>,
    /// Names what it waits for, and why; `None`: nothing holds it back.
    pub waits_for: Option<String>,
}

/// Parts of the work that are done, of all that are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Parts that are done.
    pub done: u64,
    /// All parts.
    pub all: u64,
    /// What the parts are: "partitions".
    pub of: &'static str,
}

/// Tasks that end together.
#[derive(Debug, Default)]
pub struct Tasks(Mutex<Vec<JoinHandle<()>>>);

impl Tasks {
    /// Starts one more.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.lock().push(task::spawn(work));
    }

    /// Aborts all of them, the last one first, and waits until they have ended.
    pub async fn stop(&self) {
        let tasks = std::mem::take(&mut *self.lock());
        for task in tasks.into_iter().rev() {
            task.abort();
            // The error says that the task was aborted.
            let _aborted = task.await;
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<JoinHandle<()>>> {
        lock(&self.0)
    }
}

/// Compaction, as operators see it. Its task belongs to the storage engine, which ends it when it
/// closes.
pub struct Compaction(pub Engine);

impl Worker for Compaction {
    fn name(&self) -> &'static str {
        "compaction"
    }

    fn status(&self) -> Status {
        let stats = self.0.stats();
        let doing = match (stats.compacting, stats.tables_level0) {
            (true, new) => format!("compacts SSTables, {new} in level 0"),
            (false, 0) => "idle".to_owned(),
            (false, new) => format!("idle, SSTables in level 0: {new}"),
        };
        let waits_for = stats.tables_stalled.map(|reason| format!("the disk: {reason}"));
        Status { doing, progress: None, waits_for }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(future::ready(()))
    }
}

/// Names as part of a sentence: "n1, n2 and 5 more".
pub(in crate::service) fn listed(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first, second] => format!("{first} and {second}"),
        [first, second, third] => format!("{first}, {second} and {third}"),
        [first, second, rest @ ..] => format!("{first}, {second} and {} more", rest.len()),
    }
}
