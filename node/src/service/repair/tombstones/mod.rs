//! Removes tombstones and expired values once it is proven that nothing needs them. It performs
//! what [`domain::tombstones`](crate::domain::tombstones) decides.
//!
//! Every member that holds partitions [answers](answering) questions. The first home replica of a
//! partition drives its rounds (`driver`): it asks all members about some keys, waits, asks again,
//! and tells the home replicas what to remove. While a member is away no round begins, since
//! nothing could be proven.
//!
//! Rounds overlap, so that keys are removed as steadily as clients delete them. A partition without
//! collectable objects costs nothing.

pub mod answering;
mod driver;
mod finder;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;

use self::answering::Answering;
use self::driver::{Driver, DriverStatus};
use crate::runtime::sync::lock;
use crate::service::base::metrics::Metrics;
use crate::service::base::worker::{Progress, Status, Tasks, Worker};
use crate::service::cluster::Cluster;
use crate::service::gossip::generation::Generation;
use crate::service::replica::Replica;

/// Searches for candidates in one quiet time.
const SEARCHES: u32 = 8;
/// Longest time between two searches.
const SEARCH_EVERY_MAX: Duration = Duration::from_secs(5);

/// Keys that are read or removed before other tasks get a turn.
const STEP_KEYS: usize = 64;

/// Times of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Time that every member must run between the two questions.
    pub quiet: Duration,
    /// Time for an answer.
    pub ask_timeout: Duration,
}

/// The worker that collects tombstones.
pub struct TombstoneCollection {
    answering: Arc<Answering>,
    driver_status: Arc<Mutex<DriverStatus>>,
    tasks: Tasks,
}

impl TombstoneCollection {
    /// Time between two searches for candidates, when members must run for `quiet` between two
    /// questions.
    pub(crate) fn search_every(quiet: Duration) -> Duration {
        (quiet / SEARCHES).min(SEARCH_EVERY_MAX)
    }

    /// Starts to collect tombstones in the partitions of which this node is the first home replica.
    /// A node that holds no partitions has nothing to do.
    pub fn start(
        replica: Arc<Replica>,
        cluster: Arc<Cluster>,
        metrics: Arc<Metrics>,
        generation: Arc<Generation>,
        options: Options,
    ) -> Self {
        let answering = Arc::new(Answering::new(replica, cluster, metrics, generation));
        let driver_status = Arc::new(Mutex::default());
        let tasks = Tasks::default();
        tasks.spawn(answering.clone().count_running_time());
        tasks.spawn(Driver::new(answering.clone(), driver_status.clone(), options).run());
        Self { answering, driver_status, tasks }
    }

    /// The answering side.
    pub fn answering(&self) -> &Arc<Answering> {
        &self.answering
    }

    /// Number of keys that this node is to collect, as far as they are known.
    pub fn candidates(&self) -> usize {
        let partitions = self.answering.replica.partitions();
        let listed = partitions.candidates().len();
        let dead = partitions.backlog().dead() as usize;
        dead.max(listed + lock(&self.driver_status).under_way)
    }
}

impl Worker for TombstoneCollection {
    fn name(&self) -> &'static str {
        "tombstones"
    }

    fn status(&self) -> Status {
        let left = self.candidates() as u64;
        let driver_status = lock(&self.driver_status);
        let doing = match left {
            0 => "has no deleted keys to remove",
            _ => "removes deleted and expired keys",
        };
        let all = driver_status.removed + left;
        let progress = Progress { done: driver_status.removed, all, of: "keys" };
        let cluster = &self.answering.cluster;
        let holds_data = self.answering.replica.partitions().all_held().next().is_some();
        let absent = cluster.absent_members().filter(|_| holds_data).map(|absent| {
            format!("{absent}: a key is removed only after every member said that it is not needed")
        });
        let waits_for = absent.or_else(|| driver_status.waits_for.clone().filter(|_| left > 0));
        Status { doing: doing.to_owned(), progress: (left > 0).then_some(progress), waits_for }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.tasks.stop())
    }
}
